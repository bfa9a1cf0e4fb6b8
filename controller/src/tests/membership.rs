//! Tests controllers that join, leave, lose their disks and take over the leadership, with real sockets and
//! directories.

use super::*;
use crate::raft::{DataDirectory, MemberRefusal};
use baton_rocksdb::RocksDb;
use futures_util::future::join_all;
use proto::BrokerId;

impl Group {
    /// Starts controller `n<i>` with a file that names all controllers so far.
    async fn launch(&mut self, i: usize, join: bool) -> anyhow::Result<()> {
        let all = (0..self.addresses.len()).collect::<Vec<_>>();
        self.launch_by(&all, i, join).await
    }

    /// Starts controller `n<i>` with a file that names the controllers `named`.
    async fn launch_by(&mut self, named: &[usize], i: usize, join: bool) -> anyhow::Result<()> {
        let peers = named.iter().map(|i| format!("n{i}-{}", self.addresses[*i])).collect::<Vec<_>>().join(";");
        let config = Config {
            controller_d_leger_peers: peers,
            controller_d_leger_self_id: format!("n{i}"),
            controller_store_path: self._dir.path().join(format!("n{i}")).display().to_string(),
            controller_join: join,
            access: self.access.clone(),
            ..Config::default()
        };
        let stop = CancellationToken::new();
        let running = start(config, &RocksDb, stop.clone()).await?;
        self.running.resize_with(self.running.len().max(i + 1), || None);
        self.running[i] = Some((running, stop));
        Ok(())
    }

    async fn change(&self, action: &str, i: usize) -> String {
        let request = Frame::request(31020)
            .with_ext("action", action)
            .with_ext("controllerId", format!("n{i}"))
            .with_ext("controllerAddress", &self.addresses[i]);
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let answer = self.ask(request.clone(), &[0, 2005]).await;
            let text = String::from_utf8_lossy(&answer.body).into_owned();
            let busy = answer.remark.as_ref().is_some_and(|it| it.contains("under way"));
            if !busy || Instant::now() > deadline {
                return answer.remark.unwrap_or(text);
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    async fn listed(&self, is_so: impl Fn(&str) -> bool) -> String {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let text = self.change("list", 0).await;
            if is_so(&text) {
                return text;
            }
            assert!(Instant::now() < deadline, "{text}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Adds `n<i>` at a free port, with a file that names `named` and itself. Returns when it is a voter.
    async fn grow(&mut self, named: &[usize], i: usize) {
        let held = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        self.addresses.push(held.local_addr().expect("bound").to_string());
        drop(held);
        self.add(i).await;
        self.launch_by(&[named, &[i]].concat(), i, true).await.expect("joins");
        self.becomes_voter(i).await;
    }

    /// Repeats the request until the controller is removed. Which members are heard and which one leads may change at
    /// any time.
    async fn remove(&self, i: usize) {
        self.order("remove", i, |members| !members.contains(&format!("n{i}\t"))).await;
    }

    async fn add(&self, i: usize) {
        self.order("add", i, |members| members.contains(&format!("n{i}\t"))).await;
    }

    async fn order(&self, action: &str, i: usize, is_so: impl Fn(&str) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let answer = self.change(action, i).await;
            let members = self.change("list", 0).await;
            if is_so(&members) {
                return;
            }
            assert!(Instant::now() < deadline, "{answer}");
            if answer.contains("transfer the leadership") {
                let other = (0..self.running.len()).find(|it| *it != i && self.running[*it].is_some());
                self.change("transfer", other.expect("another one runs")).await;
            }
        }
    }

    async fn becomes_voter(&self, i: usize) {
        self.listed(|it| it.lines().any(|it| it.starts_with(&format!("n{i}\t")) && it.contains("voter"))).await;
    }

    /// Waits until controller `n<i>` has ended by itself, and returns the reason.
    async fn end(&mut self, i: usize) -> String {
        let (running, _) = self.running[i].take().expect("runs");
        let ended = tokio::time::timeout(TIMEOUT, running.finished()).await.expect("ends in time");
        ended.expect_err("has a reason to end").to_string()
    }

    /// Waits until the leader has heard controller `n<i>`, and knows its disk.
    async fn knows_disk_of(&self, i: usize) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let leader = self.leader().await;
            let (running, _) = self.running[leader].as_ref().expect("the leader runs");
            let answer = running.raft.newcomer(&format!("n{i}")).await;
            if matches!(answer, Ok(Err(MemberRefusal::DiskLost { .. }))) {
                return;
            }
            assert!(Instant::now() < deadline, "{answer:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits until controller `n<i>`, which was started with an empty disk, votes under this Raft id only.
    async fn rejoins(&mut self, i: usize, raft_id: u64) {
        let (running, stop) = self.running[i].take().expect("runs");
        let anew = tokio::time::timeout(TIMEOUT, running.rejoined()).await.expect("in time").expect("joins");
        self.running[i] = Some((anew.expect("serves again"), stop));
        self.becomes_voter_as(i, raft_id).await;
    }

    /// Waits until controller `n<i>` votes under this Raft id only.
    async fn becomes_voter_as(&self, i: usize, raft_id: u64) {
        let line = format!("n{i}\t{}\tvoter\traft id {raft_id}\t{}", self.addresses[i], proto::release::Release::own());
        let is_alone = |it: &str| it.lines().filter(|it| it.starts_with(&format!("n{i}\t"))).eq([&*line]);
        self.listed(is_alone).await;
    }

    fn wipe(&self, i: usize) {
        std::fs::remove_dir_all(self._dir.path().join(format!("n{i}"))).expect("removes");
    }

    async fn lead(&self, i: usize) {
        let deadline = Instant::now() + TIMEOUT;
        while self.leader().await != i {
            assert!(Instant::now() < deadline, "n{i} does not lead");
            self.change("transfer", i).await;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

pub(super) fn take_id(id: BrokerId) -> Frame {
    Frame::request(1013)
        .with_ext("clusterName", "c")
        .with_ext("brokerName", "a")
        .with_ext("appliedBrokerId", id)
        .with_ext("registerCheckCode", format!("h{id}:1;1"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_controllers_become_five_and_three_again() {
    let mut group = Group::start().await;
    group.ask(take_id(BrokerId(1)), &[0]).await;
    group.grow(&[0, 1, 2], 3).await;
    group.lead(3).await;
    let metrics = get(&group.addresses[3], "/metrics", "").await;
    assert!(metrics.lines().any(|it| it.starts_with("role{") && it.ends_with(" 3.0")), "{metrics}");
    // Only the leader knows the joining controller, whose file does not name the leader.
    group.grow(&[0, 1, 2], 4).await;
    group.ask(take_id(BrokerId(2)), &[0]).await;
    for i in 0..2 {
        group.remove(i).await;
        // The controller applies its removal, or the first one that it talks to refuses it. Both end it with the
        // reason.
        let why = group.end(i).await;
        assert!(why.contains("removed") || why.contains("not a member any more"), "{why}");
    }
    // The others know what the first three have written, and can write without the removed ones.
    group.ask(take_id(BrokerId(3)), &[0]).await;
    let next = group.ask(Frame::request(1012).with_ext("clusterName", "c").with_ext("brokerName", "a"), &[0]).await;
    assert_eq!(&next.ext["nextBrokerId"], "4");
    for i in 2..5 {
        group.stop(i).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_that_has_lost_its_disk_joins_by_itself_under_a_new_raft_id() {
    let mut group = Group::start().await;
    group.ask(take_id(BrokerId(1)), &[0]).await;
    let lost = (group.leader().await + 1) % 3;
    group.knows_disk_of(lost).await;
    // Its second disk is lost, too.
    for raft_id in [4, 5] {
        group.stop(lost).await;
        group.wipe(lost);
        group.launch(lost, false).await.expect("starts, and hears of it a moment later");
        group.rejoins(lost, raft_id).await;
    }
    // It restarts under its new id.
    group.stop(lost).await;
    group.launch(lost, false).await.expect("starts again");
    group.lead(lost).await;
    group.ask(take_id(BrokerId(2)), &[0]).await;
    for i in 0..3 {
        group.stop(i).await;
    }
}

/// Two empty disks must not become a new group, in which the state of the third controller is missing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_lost_disks_of_three_wait_for_an_operator() {
    let mut group = Group::start().await;
    group.ask(take_id(BrokerId(1)), &[0]).await;
    group.lead(0).await;
    let lost = [1, 2];
    for i in lost {
        group.knows_disk_of(i).await;
    }
    for i in lost {
        group.stop(i).await;
        group.wipe(i);
    }
    let (mut finished, mut stops) = (Vec::new(), Vec::new());
    for i in lost {
        group.launch(i, false).await.expect("starts, and hears of it a moment later");
        let (running, stop) = group.running[i].take().expect("runs");
        finished.push(running.finished());
        stops.push(stop);
    }
    // Each of them gives up its old Raft id, and then waits for a leader.
    let look = async {
        let deadline = Instant::now() + TIMEOUT;
        let has_identity =
            |i: usize| DataDirectory::has_identity(&RocksDb, &group._dir.path().join(format!("n{i}"))).unwrap_or(true);
        let leads = || group.running[0].as_ref().is_some_and(|it| it.0.raft.is_leading());
        while leads() || lost.into_iter().any(has_identity) {
            assert!(Instant::now() < deadline, "they do not wait");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        stops.iter().for_each(CancellationToken::cancel);
    };
    let (finished, ()) = tokio::join!(join_all(finished), look);
    finished.into_iter().for_each(|it| it.expect("stops cleanly"));
    group.stop(0).await;
}

/// The third controller knows the other two with their lost disks, and refuses them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_of_an_earlier_group_ends_no_majority_and_joins_it_once_it_is_empty() {
    let mut group = Group::start().await;
    group.lead(2).await;
    for i in 0..2 {
        group.knows_disk_of(i).await;
    }
    for i in 0..3 {
        group.stop(i).await;
    }
    for i in 0..2 {
        group.wipe(i);
        group.launch(i, false).await.expect("founds a new group");
    }
    group.ask(take_id(BrokerId(1)), &[0]).await;
    group.launch(2, false).await.expect("starts");
    group.knows_disk_of(2).await;
    // They are refused again after a restart, before they have a leader.
    group.stop(0).await;
    group.launch(0, false).await.expect("starts");
    group.ask(take_id(BrokerId(2)), &[0]).await;

    group.stop(2).await;
    group.wipe(2);
    group.launch(2, false).await.expect("starts, and hears of it a moment later");
    group.rejoins(2, 4).await;
    for i in 0..3 {
        group.stop(i).await;
    }
}

/// The removed controller looks for the others under Raft ids that they no longer have, and signs for these.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_controller_is_told_so_by_others_that_were_replaced() {
    let (controller_access_key, controller_secret_key) = ("baton".to_owned(), "12345678".to_owned());
    let secret = crate::config::AccessSettings {
        controller_acl_enable: Some(true),
        controller_access_key,
        controller_secret_key,
        ..Default::default()
    };
    let mut group = Group::start_with(secret).await;
    group.lead(2).await;
    group.stop(0).await;
    group.remove(0).await;
    for (i, leader) in [(1, 2), (2, 1)] {
        group.lead(leader).await;
        group.remove(i).await;
        group.end(i).await;
        group.wipe(i);
        group.add(i).await;
        group.launch(i, true).await.expect("joins");
        group.becomes_voter(i).await;
    }
    group.launch(0, false).await.expect("starts, and hears of it a moment later");
    let why = group.end(0).await;
    assert!(why.contains("controller n0 (Raft id 1) is not a member any more"), "{why}");
    for i in 1..3 {
        group.stop(i).await;
    }
}

/// The log still has the entry that has added n2 again, with its address of that time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_controller_knows_where_a_replaced_one_has_moved() {
    let mut group = Group::start().await;
    group.lead(0).await;
    group.knows_disk_of(2).await;
    group.stop(2).await;
    group.wipe(2);
    group.launch(2, true).await.expect("joins");
    group.becomes_voter_as(2, 4).await;
    let held = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    for i in 0..3 {
        group.stop(i).await;
    }
    group.addresses[2] = held.local_addr().expect("bound").to_string();
    drop(held);
    for i in 0..3 {
        group.launch(i, false).await.expect("starts");
    }
    group.grow(&[0, 1, 2], 3).await;
    let (newest, _) = group.running[3].as_ref().expect("runs");
    let deadline = Instant::now() + TIMEOUT;
    while newest.raft.members().last_id < 5 {
        assert!(Instant::now() < deadline, "n3 does not apply its own addition");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(newest.raft.members().get(4).map(|it| &it.address), Some(&group.addresses[2]));
    for i in 0..4 {
        group.stop(i).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_disk_of_three_begins_a_new_group() {
    let mut group = Group::start().await;
    group.ask(take_id(BrokerId(1)), &[0]).await;
    group.ask(take_id(BrokerId(2)), &[0]).await;
    // n0 knows everything once it leads.
    group.lead(0).await;
    for i in 0..3 {
        group.stop(i).await;
    }
    let base = group._dir.path().to_owned();
    let dir = |i: usize| base.join(format!("n{i}"));
    let file = group._dir.path().join("backup.json");
    let text = crate::raft::offline::backup(&RocksDb, &dir(0), &file).expect("backs up");
    assert!(text.starts_with("group group1: 1 broker sets, controllers n0, n1, n2, raft index "), "{text}");
    assert!(crate::raft::offline::backup(&RocksDb, &dir(0), &file).is_err(), "never overwrites");
    (1..3).for_each(|i| std::fs::remove_dir_all(dir(i)).expect("removes"));

    let text = crate::raft::offline::force_new_cluster(&RocksDb, &dir(0)).expect("begins");
    assert_eq!(text, "group group1: 1 broker sets, and n0 is its only controller");
    group.launch(0, false).await.expect("starts alone");
    for i in 1..3 {
        group.add(i).await;
        group.launch(i, true).await.expect("joins");
        group.becomes_voter(i).await;
    }
    group.lead(2).await;
    group.ask(take_id(BrokerId(3)), &[0]).await;
    for i in 0..3 {
        group.stop(i).await;
    }
    // The backup has what was written before it, and nothing that was written later.
    let (restored, address) = (group._dir.path().join("restored"), group.addresses[0].clone());
    crate::raft::offline::restore(&file, &RocksDb, &restored, "n0", &address).expect("restores");
    std::fs::remove_dir_all(dir(0)).expect("removes");
    std::fs::rename(&restored, dir(0)).expect("moves");
    group.launch(0, false).await.expect("starts alone");
    let next = group.ask(Frame::request(1012).with_ext("clusterName", "c").with_ext("brokerName", "a"), &[0]).await;
    assert_eq!(&next.ext["nextBrokerId"], "3");
    group.stop(0).await;
}

/// After `force-new-cluster` or `restore` the group has one founder, and the files of the others name three.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_controllers_found_no_second_group_beside_one_with_other_founders() {
    let mut group = Group::start().await;
    for i in 0..3 {
        group.stop(i).await;
        group.wipe(i);
    }
    group.launch_by(&[0], 0, false).await.expect("starts");
    group.ask(take_id(BrokerId(1)), &[0]).await;
    for i in 1..3 {
        group.add(i).await;
        group.launch(i, false).await.expect("joins");
        group.becomes_voter(i).await;
    }
    group.stop(0).await;
    group.launch_by(&[0], 0, false).await.expect_err("after the loss of its disk it would ask nobody");
    group.launch(0, false).await.expect("starts");
    group.lead(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_that_has_begun_a_new_group_does_not_start_beside_another_majority() {
    let mut group = Group::start().await;
    group.ask(take_id(BrokerId(1)), &[0]).await;
    // First the other two are a majority. Then one of them has begun a group of its own, too.
    for (forced, refused) in [(0, 0), (1, 0)] {
        group.stop(forced).await;
        let directory = group._dir.path().join(format!("n{forced}"));
        crate::raft::offline::force_new_cluster(&RocksDb, &directory).expect("begins");
        if forced != refused {
            group.stop(2).await;
            group.launch(2, false).await.expect("starts");
            group.launch(forced, false).await.expect("one old controller is no majority");
        }
        let why = group.launch(refused, false).await.expect_err("a second group").to_string();
        assert!(why.contains("lead another group"), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_does_not_start_beside_the_group_that_it_has_begun_before() {
    let mut group = Group::start().await;
    for i in 0..3 {
        group.stop(i).await;
    }
    let directory = group._dir.path().join("n0");
    crate::raft::offline::force_new_cluster(&RocksDb, &directory).expect("begins");
    group.launch(0, false).await.expect("starts alone");
    for i in 1..3 {
        group.wipe(i);
        group.add(i).await;
        group.launch(i, true).await.expect("joins");
        group.becomes_voter(i).await;
    }
    group.stop(0).await;
    crate::raft::offline::force_new_cluster(&RocksDb, &directory).expect("begins again");
    let why = group.launch(0, false).await.expect_err("a second group").to_string();
    assert!(why.contains("lead another group"), "{why}");
    group.wipe(0);
    group.launch(0, true).await.expect("joins, as the refusal advises");
    group.becomes_voter(0).await;
}
