//! RocketMQ's Go client: applications that use its features while the master dies.

use crate::features::all_work;
use baton_tests::go::Go;
use baton_tests::three_at_a_time;

#[test]
fn go_applications_use_every_feature_although_the_master_dies() {
    let _turn = three_at_a_time();
    if Go::find().is_some() {
        all_work("Go");
    }
}
