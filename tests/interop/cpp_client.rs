//! RocketMQ's C++ client: applications that use its features while the master dies.

use crate::features::all_work;
use baton_tests::cpp::Cpp;

#[test]
fn cpp_applications_use_every_feature_although_the_master_dies() {
    if Cpp::find().is_some() {
        all_work("C++");
    }
}
