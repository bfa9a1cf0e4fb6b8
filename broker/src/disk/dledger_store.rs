//! Finds the messages that RocketMQ's DLedger has stored, in a format and a folder of its own. The brokers of a DLedger
//! group carry them over at their first start.
//!
//! In every other form such a store is refused. It would seem to be empty, or one replica might lack messages that the
//! others have. RocketMQ's broker takes it for empty too if `enableDLegerCommitLog` is switched off, and deletes its
//! consume queues.

use config::Config;
use std::fs::DirEntry;
use std::path::{Path, PathBuf};
use store::dledger::{KEPT_PREFIX, OnDamage};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnreadLog {
    #[error(
        "{found}: RocketMQ's DLedger has messages there, and this broker is not `{id}` of a DLedger group. To keep \
         them, start all brokers of the group once with `enableDLegerCommitLog=true` and their old `dLegerGroup`, \
         `dLegerPeers` and `dLegerSelfId`. To begin a new set without them, give its brokers other folders as \
         `storePathRootDir`"
    )]
    OtherForm { found: String, id: String },
    #[error(
        "{found}: RocketMQ's DLedger has messages, but no file of them is here. First stop this broker and whatever \
         restarts it: a start with only some of the files loses later messages. Move the files that are in the folder \
         of `storePathDLedgerCommitLog` there"
    )]
    Elsewhere { found: String },
    #[error(
        "{found}: RocketMQ's DLedger has written there, but Baton has run on this store before. Do not just remove \
         that folder: follow `RocketMQ ran again` in docs/DEPLOYMENT.md"
    )]
    SecondMove { found: String },
}

/// Returns the folder in which DLedger has messages that this broker has to carry over, if there is one.
pub fn find(config: &Config) -> Result<Option<PathBuf>, UnreadLog> {
    let id_of = |it: &DirEntry| it.file_name().to_str()?.strip_prefix("dledger-").map(str::to_owned);
    let has = |it: &DirEntry, name: &str| entries(&it.path().join(name)).next().is_some();
    let mut logs = entries(&config.root()).filter_map(|it| Some((id_of(&it)?, it)));
    let Some((id, folder)) = logs.find(|(_, it)| has(it, "data") || has(it, "index")) else { return Ok(None) };
    let found = folder.path().display().to_string();
    match config.dledger_group() {
        Some(group) if group.own.id == id && has(&folder, "data") => Ok(Some(folder.path())),
        Some(group) if group.own.id == id => Err(UnreadLog::Elsewhere { found: format!("{found}/data") }),
        _ => Err(UnreadLog::OtherForm { found, id }),
    }
}

/// Carries the messages in `from` over into the commit log. Blocks for as long as a copy takes. Fails when `is_stopped`
/// returns true.
pub fn carry_over(config: &Config, from: &Path, is_stopped: &dyn Fn() -> bool) -> anyhow::Result<()> {
    let ha = config.ha(config.listen_port)?;
    // The group's controllers would elect by what they knew before RocketMQ ran, and not by the newest log.
    anyhow::ensure!(!ha.promise_file.exists(), UnreadLog::SecondMove { found: from.display().to_string() });
    let has_others = config.dledger_group().is_some_and(|it| it.peers.len() > 1);
    let on_damage = if has_others { OnDamage::EndLog } else { OnDamage::Fill };
    let carried = store::dledger::convert(config.store(), from, on_damage, is_stopped)?;
    ha::files::create_for_existing_log(&ha, carried.epochs.clone())?;
    let kept = carried.put_in_place()?;
    tracing::warn!(
        folder = %kept.display(),
        "the files of RocketMQ's DLedger are kept: delete them when the group serves all messages"
    );
    Ok(())
}

/// The folder with DLedger's files after they were carried over, until the operator deletes it.
pub fn kept_folder(config: &Config) -> Option<PathBuf> {
    entries(&config.root()).find(|it| it.file_name().to_string_lossy().starts_with(KEPT_PREFIX)).map(|it| it.path())
}

/// If a folder cannot be read, the store reports the error.
fn entries(folder: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    std::fs::read_dir(folder).into_iter().flatten().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_dledger_are_carried_over_by_their_own_broker_only() {
        let root = tempfile::tempdir().expect("temp dir");
        let alone = Config { store_path_root_dir: Some(root.path().display().to_string()), ..Config::default() };
        let group = |own: &str| Config {
            enable_dledger_commit_log: true,
            d_leger_group: "orders".into(),
            d_leger_peers: "n0-a:1;n1-b:1;n2-c:1".into(),
            d_leger_self_id: own.into(),
            ..alone.clone()
        };
        let folder = root.path().join("dledger-n0");
        std::fs::create_dir_all(folder.join("data")).expect("created");
        std::fs::create_dir_all(folder.join("index")).expect("created");
        assert_eq!([find(&alone), find(&group("n0"))], [Ok(None), Ok(None)], "no message yet");
        std::fs::write(folder.join("index/00000000000000000000"), "x").expect("written");
        assert!(matches!(find(&group("n0")), Err(UnreadLog::Elsewhere { .. })));
        std::fs::write(folder.join("data/00000000000000000000"), "x").expect("written");
        assert_eq!(find(&group("n0")), Ok(Some(folder.clone())));
        std::fs::write(root.path().join("epochPromise"), "").expect("written");
        let again = carry_over(&group("n0").named(), &folder, &|| false).expect_err("a second move").to_string();
        assert!(again.contains("Baton has run on this store before"), "{again}");
        for other in [alone.clone(), group("n1")] {
            let why = find(&other).expect_err("messages of another broker").to_string();
            assert!(why.contains("this broker is not `n0` of a DLedger group"), "{why}");
        }
    }
}
