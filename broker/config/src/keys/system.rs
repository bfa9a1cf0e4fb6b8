//! The topics, groups and users that a broker's configuration asks for.

use crate::{Config, FlushDiskType};
use auth::PlainAclFiles;
use catalog::json_file::FileError;
use catalog::topics::{auto_create_template, derived};
use catalog::{CatalogOptions, Change, groups};
use proto::Offset;
use proto::body::TopicConfig;
use proto::topic::{self, perm};

impl Config {
    /// How to open the tables beside a commit log that ends at `log_end`.
    pub fn catalog(&self, log_end: Offset) -> Result<CatalogOptions, FileError> {
        Ok(CatalogOptions {
            folder: self.root().join("config"),
            system: system_settings(self)?,
            may_be_slave: self.may_be_slave(),
            sync_flush: self.flush_disk_type == FlushDiskType::SyncFlush,
            // Without controllers there is no format version to wait for.
            begins_journal: !self.has_controllers(),
            log_end,
        })
    }
}

/// Creates the topics, groups and users that a broker always has. Fails if there are users in a file that has a
/// mistake.
fn system_settings(config: &Config) -> Result<Vec<Change>, FileError> {
    let topics = system_topics(config).into_iter().map(Change::CreateTopic);
    let groups = proto::topic::SYSTEM_GROUPS.map(|it| Change::CreateGroup(groups::auto_created(it)));
    // [`Config::validate`] has refused users that cannot be read.
    let users =
        config.init_users().unwrap_or_default().into_iter().map(auth::Change::CreateUser).map(Change::Directory);
    // Otherwise a replaced secret would remain the password of a super user.
    let secret = config.secret().unwrap_or_default().map(|secret| match (secret.is_password(), secret.keys()) {
        (true, keys) => auth::Change::SetSecret {
            name: secret.access_key,
            secret: keys.current.clone(),
            former: keys.other().map(str::to_owned),
        },
        (false, _) => auth::Change::DeleteUser(secret.access_key),
    });
    let accounts = config.accounts_folder().filter(|_| config.migrate_auth_from_v1_enabled);
    let migrated = accounts.map(|it| PlainAclFiles::migrated(&it)).transpose()?.unwrap_or_default();
    Ok(topics.chain(groups).chain(users).chain(migrated.into_iter().chain(secret).map(Change::Directory)).collect())
}

/// The topics that a broker always has.
fn system_topics(config: &Config) -> Vec<TopicConfig> {
    const RW: i32 = perm::READ | perm::WRITE;
    let one = |name: &str, queues, perm| TopicConfig { perm, ..derived(name.to_owned(), queues) };
    let mut all = vec![
        one(topic::SELF_TEST_TOPIC, 1, RW),
        one(topic::BENCHMARK_TOPIC, 1024, RW),
        one(topic::OFFSET_MOVED_EVENT, 1, RW),
        one(topic::SCHEDULE_TOPIC, 18, RW),
        one(&topic::reply_topic(&config.broker_cluster_name), 1, RW),
        one(&topic::revive_topic(&config.broker_cluster_name), 8, RW),
        one(&topic::sync_broker_member_topic(&config.broker_name), 1, perm::INHERIT),
        one(topic::TRANS_HALF_TOPIC, 1, RW),
        one(topic::TRANS_OP_HALF_TOPIC, 1, RW),
        one(topic::TIMER_TOPIC, 1, RW),
    ];
    all.extend(config.auto_create_topic_enable.then(|| auto_create_template(config.default_topic_queue_nums)));
    let cluster_perm = if config.cluster_topic_enable { RW | perm::INHERIT } else { perm::INHERIT };
    all.push(one(&config.broker_cluster_name, 16, cluster_perm));
    all.push(one(&config.broker_name, 1, if config.broker_topic_enable { RW | perm::INHERIT } else { perm::INHERIT }));
    all.extend(config.trace_topic_enable.then(|| one(&config.msg_trace_topic_name, 1, RW)));
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn system_topics_are_there_from_the_start() {
        let config = Config { broker_cluster_name: "C".into(), broker_name: "b".into(), ..Config::default() };
        let text: Vec<String> = system_topics(&config)
            .iter()
            .map(|it| format!("{} {} {}", it.topic_name, it.write_queue_nums, it.perm))
            .collect();
        expect![[r#"
            SELF_TEST_TOPIC 1 6
            BenchmarkTest 1024 6
            OFFSET_MOVED_EVENT 1 6
            SCHEDULE_TOPIC_XXXX 18 6
            C_REPLY_TOPIC 1 6
            rmq_sys_REVIVE_LOG_C 8 6
            rmq_sys_SYNC_BROKER_MEMBER_b 1 1
            RMQ_SYS_TRANS_HALF_TOPIC 1 6
            RMQ_SYS_TRANS_OP_HALF_TOPIC 1 6
            rmq_sys_wheel_timer 1 6
            TBW102 8 7
            C 16 7
            b 1 7"#]]
        .assert_eq(&text.join("\n"));
    }
}
