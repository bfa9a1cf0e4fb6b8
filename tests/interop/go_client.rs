//! RocketMQ's Go client: applications that use its features while the master dies.

use crate::features::all_work;
use baton_tests::go::Go;

#[test]
fn go_applications_use_every_feature_although_the_master_dies() {
    if Go::find().is_some() {
        all_work("Go");
    }
}
