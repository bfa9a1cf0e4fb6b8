//! A master that steps down with a freeze stays away from mastership, although it is preferred (S10).

use crate::observers::until_told;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, http, wait_until};

#[test]
fn a_freeze_outlasts_the_controllers_leader_and_ends_by_itself() {
    let spec = ClusterSpec::default().controller_key("enablePreferredMaster=true");
    let mut cluster = Cluster::start(spec.controller_key("preferredMasterDelayMills=200"));
    let all = &cluster.controller_list();
    let wait_master = |id: i64| until_told(all, "getSyncStateSet -b broker-a", &format!("#MasterBrokerId\t{id}"));
    wait_master(1);
    let step_down = "switchover -b broker-a -i 3 --freeze 1h";
    // If only the answer was lost, a second command would freeze the next master.
    wait_until("it steps down", TIMEOUT, || {
        cluster.wait_whole().master_id != 1 || cluster.mqadmin(&Vec::from_iter(step_down.split(' '))).status.success()
    });
    // The next in rank is preferred meanwhile.
    wait_master(2);

    let leader = cluster.wait_leader();
    cluster.controllers[leader].kill();
    until_told(all, "switchover -b broker-a -i 1", "is frozen");
    let other = &cluster.controllers[(leader + 1) % 3].address;
    wait_until("the freeze is counted", TIMEOUT, || http::metric(other, "baton_replicas_frozen") == Some(1.0));
    until_told(all, "freeze -b broker-a -i 1 --for 1s", "frozen for 1 s");
    wait_master(1);
}
