//! Masters and slaves of one set, without a network between them.

mod deltas;
mod updates;

use super::*;
use crate::files::lost;
use crate::settings::{groups, topics};
use proto::Epoch;
use proto::body::UserInfo;
use tempfile::TempDir;

struct Replica {
    catalog: Catalog,
    folder: TempDir,
}

impl Replica {
    fn new() -> Replica {
        Self::on(tempfile::tempdir().expect("temp dir"))
    }

    fn on(folder: TempDir) -> Replica {
        Replica { catalog: Catalog::open(options(&folder)).expect("opened"), folder }
    }

    fn has(&self, topic: &str) -> bool {
        self.catalog.settings().topics.get(topic).is_some()
    }

    /// One round of the slave's poll; `None` when there was nothing new.
    async fn sync(&self, master: &Replica, has: SyncVersion) -> Option<SyncVersion> {
        let (version, body) = master.catalog.newer_than(has)?;
        self.catalog.take(version, body).await.expect("taken");
        Some(version)
    }
}

const NOTHING: SyncVersion = SyncVersion::NOTHING;

fn options(folder: &TempDir) -> CatalogOptions {
    CatalogOptions { folder: folder.path().join("config"), ..CatalogOptions::default() }
}

impl Catalog {
    fn newer_than(&self, has: SyncVersion) -> Option<(SyncVersion, SyncBody)> {
        self.lacking(&SyncRequest { has, applied: has.offsets, ..SyncRequest::default() }, || 0)
    }

    fn delta_since(&self, has: SyncVersion) -> Option<(SyncVersion, SyncBody)> {
        self.lacking(&SyncRequest { has, takes_delta: true, ..SyncRequest::default() }, || 0)
    }

    /// As a slave whose log keeps up.
    async fn take(&self, version: SyncVersion, body: SyncBody) -> Result<Vec<String>, CatalogError> {
        let mut body: Box<SyncBody> = proto::json::from_slice(&proto::json::to_vec(&body)).expect("readable");
        let updates = body.updates.take().expect("the updates");
        self.apply(version.master_epoch, Some(body).filter(|body| body.has_settings()), updates).await
    }
}

fn put(name: &str) -> Vec<Change> {
    vec![Change::PutTopic(topics::derived(name.into(), 1))]
}

#[tokio::test]
async fn new_groups_that_wait_together_are_one_version() {
    let folder = tempfile::tempdir().expect("temp dir");
    let (catalog, writer) = Catalog::load(options(&folder)).expect("loaded");
    tokio::spawn(writer.run_as_task());
    let before = catalog.become_master(Epoch(1)).await.expect("running").settings;
    let group = |name| vec![Change::CreateGroup(groups::auto_created(name))];
    let changes = [group("A"), group("B"), put("T"), group("C")].map(|it| catalog.change(it));
    let applied = futures_util::future::try_join_all(changes).await.expect("changed");
    assert_eq!(applied.iter().map(|it| it.version.settings - before).collect::<Vec<_>>(), [1, 1, 2, 3]);
    assert!(["A", "B", "C"].iter().all(|it| catalog.settings().groups.get(it).is_some()));
}

#[tokio::test]
async fn what_was_acknowledged_is_there_on_the_successor_and_after_its_restart() {
    let (old, new) = (Replica::new(), Replica::new());
    old.catalog.become_master(Epoch(1)).await.expect("running");
    new.catalog.follow(Epoch(1)).await.expect("running");
    let has = new.sync(&old, NOTHING).await.expect("everything");
    old.catalog.change(put("T")).await.expect("changed");
    old.catalog.change(vec![Change::PutGroup(groups::auto_created("G"))]).await.expect("changed");
    old.catalog.edit(|progress| progress.commit("G", "T", 0, 5));
    old.catalog.publish(|| 0);
    let has = new.sync(&old, has).await.expect("both changes");
    assert_eq!(new.sync(&old, has).await, None);

    let before = old.catalog.settings().topics.version;
    new.catalog.become_master(Epoch(2)).await.expect("running");
    assert!(new.has("T"));
    assert_eq!(new.catalog.offset("G", "T", 0), Some(5));
    assert!(new.catalog.settings().topics.version.compare(&before).is_gt(), "nameservers take the new master's topics");
    new.catalog.edit(|progress| progress.commit("G", "T", 0, 6));
    new.catalog.save_offsets(async { false }).await;
    let file = std::fs::read_to_string(new.folder.path().join("config/consumerOffset.json")).unwrap_or_default();
    assert!(!file.contains("T@G"), "the disk may lack the copies of messages 4 and 5: {file}");
    new.catalog.save_offsets(async { true }).await;
    let Replica { catalog, folder } = new;
    drop(catalog);
    let again = Replica::on(folder);
    assert!(again.has("T"));
    assert_eq!(again.catalog.offset("G", "T", 0), Some(6));
}

#[tokio::test]
async fn an_old_masters_tables_are_refused_after_a_change_of_epoch() {
    let (old, new) = (Replica::new(), Replica::new());
    old.catalog.become_master(Epoch(1)).await.expect("running");
    old.catalog.change(put("Unacknowledged")).await.expect("applied there");
    let (version, body) = old.catalog.newer_than(NOTHING).expect("everything");
    new.catalog.become_master(Epoch(2)).await.expect("running");
    assert_eq!(new.catalog.take(version, body).await, Err(CatalogError::NotMaster));
    assert!(!new.has("Unacknowledged"));
    // A late report about the old master does not change the owner.
    new.catalog.follow(Epoch(1)).await.expect("running");
    new.catalog.change(put("T")).await.expect("still the master");
    // The old master returns as a slave, and loses the topic that no other replica had. A late report about its own
    // mastership does not change that.
    old.catalog.follow(Epoch(2)).await.expect("running");
    old.catalog.become_master(Epoch(1)).await.expect("running");
    assert_eq!(old.catalog.change(put("X")).await, Err(CatalogError::NotMaster));
    let replaced = {
        let (version, body) = new.catalog.newer_than(NOTHING).expect("everything");
        old.catalog.take(version, body).await.expect("taken")
    };
    assert_eq!(replaced, ["Unacknowledged"]);
    assert!(old.has("T") && !old.has("Unacknowledged"));
}

/// Slaves get the progress of the delay levels with the offsets, and keep it in Java's file.
#[tokio::test]
async fn a_successor_knows_how_far_the_delay_levels_are_delivered() {
    let (old, new) = (Replica::new(), Replica::new());
    old.catalog.become_master(Epoch(1)).await.expect("running");
    new.catalog.follow(Epoch(1)).await.expect("running");
    old.catalog.edit(|progress| progress.delivered(3, 7));
    let has = new.sync(&old, NOTHING).await.expect("everything");
    old.catalog.edit(|progress| progress.commit("G", "T", 0, 5));
    old.catalog.publish(|| 0);
    let (version, body) = old.catalog.newer_than(has).expect("one commit");
    assert_eq!(
        body.updates.iter().flatten().flat_map(|update| &update.edits).count(),
        1,
        "nothing was delivered meanwhile"
    );
    new.catalog.take(version, body).await.expect("taken");
    old.catalog.edit(|progress| progress.delivered(3, 8));
    old.catalog.edit(|progress| progress.delivered(3, 6));
    old.catalog.publish(|| 0);
    new.sync(&old, version).await.expect("one delivery");
    assert_eq!(new.catalog.delay_offset(3), 8, "what is late does not count");

    new.catalog.save_delays(async { false }).await;
    let file = std::fs::read_to_string(new.folder.path().join("config/delayOffset.json")).unwrap_or_default();
    assert!(!file.contains(r#""3":"#), "the disk may lack the delivered messages: {file}");
    new.catalog.save_delays(async { true }).await;
    let Replica { catalog, folder } = new;
    drop(catalog);
    let file = std::fs::read_to_string(folder.path().join("config/delayOffset.json")).expect("written");
    let want = r#","dataVersion":{"counter":0,"stateVersion":0,"timestamp":0},"offsetTable":{"3":8}}"#;
    assert!(file.ends_with(want), "{file}");
    let java = r#"{"dataVersion":{"counter":3,"stateVersion":1,"timestamp":9},"offsetTable":{1:35,3:12}}"#;
    std::fs::write(folder.path().join("config/delayOffset.json"), java).expect("as Java writes it");
    let again = Replica::on(folder);
    let table = again.catalog.read(|progress| progress.delays().to_file());
    assert_eq!((table.data_version.counter, table.offset_table), (3, [(1, 35), (3, 12)].into()));
}

#[tokio::test]
async fn a_new_topic_counts_as_replicated_once_the_slaves_have_it() {
    let master = Replica::new();
    master.catalog.become_master(Epoch(1)).await.expect("running");
    let applied = master.catalog.change(put("T")).await.expect("changed");
    let created = |it: &Replica| it.catalog.settings().topics.get("T").map(|it| it.created);
    assert_eq!(created(&master), Some(applied.version.settings));
    assert!(!master.catalog.is_replicated(applied.version.settings));
    master.catalog.set_replicated(applied.version);
    assert!(master.catalog.is_replicated(applied.version.settings));
    let unchanged = master.catalog.change(put("T")).await.expect("nothing to do");
    assert_eq!((unchanged.touched.any(), unchanged.version), (false, applied.version));
}

#[tokio::test]
async fn a_topic_that_nobody_confirmed_is_not_replicated_when_its_maker_is_elected_again() {
    let (replica, other) = (Replica::new(), Replica::new());
    let is_replicated = |topic: &str| {
        let created = replica.catalog.settings().topics.get(topic).map(|it| it.created);
        created.is_some_and(|it| replica.catalog.is_replicated(it))
    };
    replica.catalog.become_master(Epoch(1)).await.expect("running");
    let confirmed = replica.catalog.change(put("Confirmed")).await.expect("changed");
    replica.catalog.set_replicated(confirmed.version);
    replica.catalog.change(put("T")).await.expect("applied here, and maybe here alone");
    replica.catalog.become_master(Epoch(2)).await.expect("running");
    assert_eq!([is_replicated("Confirmed"), is_replicated("T")], [true, false], "nobody else is known to have T");
    let waits_for = replica.catalog.change(Vec::new()).await.expect("what a send asks for").version;
    assert_eq!(waits_for.master_epoch, Epoch(2), "who has that has T");
    replica.catalog.set_replicated(waits_for);
    assert!(is_replicated("T"));

    replica.catalog.change(put("U")).await.expect("applied here, and maybe here alone");
    assert!(!is_replicated("U"));
    replica.catalog.follow(Epoch(3)).await.expect("running");
    other.catalog.become_master(Epoch(3)).await.expect("running");
    other.catalog.change(put("U")).await.expect("changed");
    replica.sync(&other, NOTHING).await.expect("everything");
    replica.catalog.become_master(Epoch(4)).await.expect("running");
    assert!(is_replicated("U"), "it is another master's now");
}

#[tokio::test]
async fn a_change_that_a_new_master_finds_made_is_not_taken_for_replicated() {
    let (old, new) = (Replica::new(), Replica::new());
    old.catalog.become_master(Epoch(1)).await.expect("running");
    new.catalog.follow(Epoch(1)).await.expect("running");
    old.catalog.change(put("T")).await.expect("applied there, and here alone");
    new.sync(&old, NOTHING).await.expect("everything");
    new.catalog.become_master(Epoch(2)).await.expect("running");
    let again = new.catalog.change(put("T")).await.expect("nothing to do");
    assert!(!again.touched.any() && !new.catalog.is_replicated(again.version.settings), "others may lack it");
    let created = new.catalog.settings().topics.get("T").map(|it| it.created);
    assert!(created.is_some_and(|it| new.catalog.is_replicated(it)), "sends do not wait for what was there before");
}

#[tokio::test]
async fn a_deleted_topic_is_not_made_anew_before_its_messages_are_gone_also_by_a_successor() {
    let (old, new) = (Replica::new(), Replica::new());
    old.catalog.become_master(Epoch(1)).await.expect("running");
    new.catalog.follow(Epoch(1)).await.expect("running");
    old.catalog.change(put("T")).await.expect("changed");
    old.catalog.change(vec![Change::RemoveTopic("T".into())]).await.expect("changed");
    let too_early = Err(CatalogError::BeingDeleted("T".into()));
    assert_eq!(old.catalog.change(put("T")).await, too_early);
    old.catalog.change(put("U")).await.expect("another topic");
    new.sync(&old, NOTHING).await.expect("everything");
    let Replica { catalog, folder } = new;
    drop(catalog);

    let new = Replica::on(folder);
    new.catalog.become_master(Epoch(2)).await.expect("running");
    assert_eq!(new.catalog.change(put("T")).await, too_early, "it knows that it has to finish the deletion");
    new.catalog.change(vec![Change::EndDeletion("T".into(), Epoch(1), None)]).await.expect("changed");
    new.catalog.change(put("T")).await.expect("changed");
}

#[tokio::test]
async fn damaged_tables_are_taken_from_the_master_and_never_given_away() {
    let master = Replica::new();
    master.catalog.become_master(Epoch(1)).await.expect("running");
    master.catalog.change(put("T")).await.expect("changed");

    let folder = tempfile::tempdir().expect("temp dir");
    let tables = folder.path().join("config");
    std::fs::create_dir_all(&tables).expect("created");
    for name in ["topics.json", "topics.json.bak"] {
        std::fs::write(tables.join(name), "<nil>").expect("damaged");
    }
    let why = Catalog::open(options(&folder)).err().expect("nobody else has them").to_string();
    assert!(why.contains("topics.json"), "{why}");
    let open = || Catalog::open(CatalogOptions { may_be_slave: true, ..options(&folder) }).expect("opened");
    assert!(open().is_lost());
    let slave = open();
    assert!(slave.is_lost(), "after another restart too");
    assert_eq!(std::fs::read(tables.join("topics.json.damaged")).expect("kept"), b"<nil>");

    slave.follow(Epoch(1)).await.expect("running");
    // An operator has removed the marker.
    std::fs::remove_file(tables.join(lost::MARKER)).expect("there");
    let (version, body) = master.catalog.newer_than(NOTHING).expect("everything");
    slave.take(version, body).await.expect("taken");
    assert!(!slave.is_lost() && slave.settings().topics.get("T").is_some());
    slave.renew_backups().await;
    drop(slave);
    let whole = open();
    assert!(!whole.is_lost() && !whole.is_from_backup());
    drop(whole);
    std::fs::write(tables.join("topics.json"), "<nil>").expect("damaged");
    let older = open();
    assert!(!older.is_lost() && older.is_from_backup(), "the controllers hear of it");
    assert!(older.settings().topics.get("T").is_some(), "the backup has the last change");
}

#[tokio::test]
async fn users_that_a_promotion_creates_are_on_disk() {
    let (old, folder) = (Replica::new(), tempfile::tempdir().expect("temp dir"));
    let root = UserInfo { username: Some("root".into()), password: Some("secret".into()), ..UserInfo::default() };
    let system = vec![Change::Directory(auth::Change::CreateUser(root))];
    let new =
        Replica { catalog: Catalog::open(CatalogOptions { system, ..options(&folder) }).expect("opened"), folder };
    let is_saved =
        || std::fs::read_to_string(new.folder.path().join("config/users.json")).is_ok_and(|it| it.contains("root"));
    old.catalog.become_master(Epoch(1)).await.expect("running");
    new.catalog.follow(Epoch(1)).await.expect("running");
    new.sync(&old, NOTHING).await.expect("everything");
    assert!(!is_saved(), "a slave has the users of its master");
    new.catalog.become_master(Epoch(2)).await.expect("running");
    new.catalog.change(put("T")).await.expect("written after the promotion");
    assert!(is_saved());
}

#[tokio::test]
async fn a_new_master_sends_no_declaration_that_the_slave_has() {
    use crate::declaration::propose::set_state;
    let (master, slave) = (Replica::new(), Replica::new());
    let declare = async |set: &str| {
        let entries = set_state(&master.catalog.settings().declaration, set, proto::body::SetState::Serving);
        let change = Change::Declare(entries.into_iter().map(Arc::new).collect());
        master.catalog.change(vec![change]).await.expect("changed");
    };
    let is_sent_in = async |epoch: Epoch| {
        master.catalog.become_master(epoch).await.expect("the master");
        slave.catalog.follow(epoch).await.expect("a slave");
        let declaration = slave.catalog.settings().declaration.attached_version();
        let request = SyncRequest { has: NOTHING, declaration, ..SyncRequest::default() };
        let request = proto::remoting::Frame::request(0).with_header(&request).header().expect("readable");
        let (version, body) = master.catalog.lacking(&request, || 0).expect("tables");
        let is_sent = body.declaration.is_some();
        slave.catalog.take(version, body).await.expect("taken");
        assert_eq!(slave.catalog.settings().declaration, master.catalog.settings().declaration);
        is_sent
    };
    master.catalog.become_master(Epoch(1)).await.expect("the master");
    declare("a").await;
    assert_eq!([is_sent_in(Epoch(2)).await, is_sent_in(Epoch(3)).await], [true, false]);
    declare("b").await;
    assert!(is_sent_in(Epoch(4)).await);
}
