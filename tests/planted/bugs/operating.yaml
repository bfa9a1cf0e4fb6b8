# Faults that operators run into, and faults of elections.

- name: UnmountedLogCountsAsNew
  what: an empty folder in place of the commit log is taken for a new log
  test: tests::folders::a_log_that_is_missing_is_not_taken_for_a_new_one_and_nothing_is_lost_when_it_is_back
  edits:
    - sound: foreign("the commit log is not here")
      faulty: None

- name: ForeignLogIsOpened
  what: a log is opened with the checkpoint and the queues of another one
  test: tests::folders::the_log_of_another_store_is_refused_until_somebody_accepts_it
  edits:
    - sound: mine.id != its.id
      faulty: 'false'

- name: MissingLogEmptiesQueues
  what: a log without files counts as new although the store had messages
  test: recovery::provenance::tests::missing_is_never_taken_for_new_while_something_says_otherwise
  edits:
    - sound: self.traces.as_ref()
      faulty: None::<&String>

- name: LogFolderIsShared
  what: the lock of the commit log's folder excludes no second broker
  test: tests::folders::two_stores_do_not_write_one_log
  edits:
    - sound: LockFile::acquire(folder, "storePathCommitLog")
      faulty: '{ let own = folder.join(new_id()); let _ = std::fs::create_dir(&own); LockFile::acquire(&own, "") }'

- name: PromiseFileIsShared
  what: two brokers write their promises to one file (S2)
  test: files::promise_file::tests::a_second_broker_with_the_same_file_is_refused_by_the_name_of_the_key
  edits:
    - file: broker/ha/src/files/promise_file.rs
      sound: file.try_lock()
      faulty: Ok::<(), TryLockError>(())

- name: UnsyncedPromiseIsTrusted
  what: a restarted slave acts on a promise that only the page cache has (S2)
  test: files::promise_file::tests::a_start_writes_the_newest_promise_again_and_keeps_the_one_before
  edits:
    - sound: opened.write(sequence, promise)
      faulty: '{ opened.sequence = sequence; Ok(()) }'

- name: EpochFolderIsBlamedOnDamage
  what: a folder in place of the epoch file is reported as a damaged file
  test: files::epoch_file::tests::a_mistyped_path_is_answered_with_its_key_first
  edits:
    - file: broker/ha/src/files/epoch_file.rs
      sound: path.is_dir()
      faulty: 'false'

- name: DelayLevelStaysBeyondItsQueue
  what: a delay level beyond its queue's end skips the next messages
  test: tests::no_delayed_message_is_skipped_because_more_was_delivered_than_the_queue_has
  edits:
    - sound: from > to
      faulty: 'false'
    - after: let Some((min, max)) = bounds else
      sound: unread
      faulty: None::<i64>

- name: DeletedTopicComesBack
  what: the messages of a deleted topic are put into its queues again
  test: tests::deleting::what_a_deleted_topic_had_comes_back_neither_from_the_log_s_tail_nor_from_a_rebuild
  edits:
    - file: broker/store/src/queues/dispatch.rs
      sound: self.is_deleted(record)
      faulty: 'false'

- name: OffsetBeyondTheEndIsKept
  what: a consumer offset beyond its queue's end is kept
  test: remoting::tests::settings::an_offset_beyond_the_end_of_its_queue_is_kept_as_the_end
  edits:
    - sound: offset.min(end + coming)
      faulty: offset

- name: DLedgerBrokersAllLead
  what: each broker of a DLedger group is a master of its own
  test: keys::dledger::tests::four_lines_are_enough
  edits:
    - sound: self.enable_controller_mode || self.enable_dledger_commit_log
      faulty: self.enable_controller_mode

- name: ReplicaIsNamedAfterItsHost
  what: replicas without a brokerName each form a set of their own
  test: keys::tests::a_broker_without_controllers_is_named_after_its_host
  edits:
    - file: broker/config/src/keys.rs
      after: pub fn named(
      sound: self.fixed_role().is_some_and(FixedRole::is_master)
      faulty: 'true'

- name: RocksDbStoreTypeIsIgnored
  what: a broker starts with storeType=defaultRocksDB
  test: keys::tests::each_mistake_names_the_key_and_the_cure
  edits:
    - sound: self.store_type != "default"
      faulty: 'false'

- name: TablesInRocksDbCountAsNone
  what: topics and offsets that RocketMQ kept in RocksDB are forgotten
  test: files::missing_tables::tests::tables_that_are_kept_elsewhere_are_not_taken_for_none
  edits:
    - sound: found.join("CURRENT").exists()
      faulty: 'false'

- name: LmqOffsetsCountAsNone
  what: offsets in lmqConsumerOffset.json are forgotten
  test: files::missing_tables::tests::tables_that_are_kept_elsewhere_are_not_taken_for_none
  edits:
    - sound: lmq.exists()
      faulty: 'false'

- name: LivingSetIsErased
  what: cleanBrokerMetadata without -b erases a set whose replicas live
  test: replicas::tests::scripts::a_set_with_live_replicas_is_not_erased_while_it_has_no_master
  edits:
    - sound: '!command.alive.is_empty()'
      faulty: 'false'

- name: ErasedReplicaStaysUnregistered
  what: a living replica that the controllers erased does not register again
  test: replica::role::tests::scripts::a_process_whose_registration_was_replaced_registers_again
  edits:
    - after: Input::Unregistered if
      sound: self.asking.is_some_and(ControllerRequest::registers)
      faulty: 'true'

- name: SilentJoinerVotes
  what: a new controller becomes a voter before it has confirmed the log
  test: raft::tests::a_joiner_that_is_not_there_stays_a_learner_and_takes_no_quorum_away
  edits:
    - sound: it.recent_active && it.matched > 0
      faulty: 'true'

- name: DeadMasterCountsAsServing
  what: metrics and health checks count a dead master as a master
  test: rpc::tests::served::a_set_whose_master_is_dead_counts_as_one_that_nobody_can_write_to
  edits:
    - file: controller/src/liveness/replica_health.rs
      after: pub fn is_served(
      sound: set.is_alive(now, self.leading_since, id) && !set.is_behind(now, id)
      faulty: 'true'

- name: ExplainNamesDeadMaster
  what: explain does not say that nobody can write if the master is dead
  test: rpc::tests::served::a_set_whose_master_is_dead_counts_as_one_that_nobody_can_write_to
  edits:
    - file: controller/src/replicas/explain.rs
      after: fn is_served(
      sound: it.is_electable() || matches!(it, Learner | Presumed)
      faulty: 'true'

- name: JavaMasterInheritsMinimum
  what: former members stay eligible while a RocketMQ master is alone (S7)
  test: replicas::tests::scripts::a_java_master_does_not_inherit_the_minimum_of_its_predecessor
  edits:
    - sound: winner.and_then(|it| it.min_in_sync).unwrap_or(1)
      faulty: winner.and_then(|it| it.min_in_sync).unwrap_or(self.min_in_sync.max(1))

- name: MigratedSetCountsAsEmpty
  what: an empty replica leads a set whose first master had older messages
  test: replicas::tests::scripts::no_empty_replica_leads_a_set_whose_first_master_has_older_messages
  edits:
    - sound: '!self.began_with_messages'
      faulty: 'true'

- name: StalledOlderMessagesAreIgnored
  what: an empty replica leads first while the disk with the messages stalls
  test: liveness::tests::scripts::a_set_with_older_messages_waits_for_the_disk_that_has_them
  edits:
    - after: pub fn lacks_messages(
      sound: it.1.speaks(now)
      faulty: it.1.is_electable(now)

- name: UncleanFormerMemberIsNotCompared
  what: the last former member leads after a power failure, uncompared (S7)
  test: replicas::tests::scripts::an_unclean_former_member_that_is_the_last_is_compared_too
  edits:
    - file: controller/src/replicas/register.rs
      after: let may_lead =
      sound: self.eligible.contains(&command.id)
      faulty: 'false'

- name: UnheardLastMemberIsPassedOver
  what: logs are compared without the last member, who is not heard (S7)
  test: replicas::tests::scripts::an_unclean_last_member_that_is_only_presumed_alive_is_awaited
  edits:
    - after: fn has_awaited_logs(
      sound: self.is_fit(it)
      faulty: self.has_promised(it)

- name: ResetMissesFixedSlave
  what: a reset never reaches a consumer that reads from a slave with a fixed role
  test: fixed_roles::a_reset_reaches_a_consumer_that_reads_from_the_slave
  edits:
    - sound: file.reset_queues.clone()
      faulty: Default::default()

- name: SlaveWithoutOffsetsAnswers
  what: a slave that has lost its offsets lets groups begin at the end of their queues
  test: fixed_roles::a_slave_that_has_lost_its_offsets_tells_no_group_where_to_begin
  edits:
    - sound: 'self.catalog.is_lost()'
      faulty: 'false'

- name: WrongControllersMakeASecondMaster
  what: a slave with the address of other controllers becomes a second master (S1)
  test: lost_metadata::a_slave_with_the_address_of_other_controllers_does_not_become_a_second_master
  edits:
    - sound: self.nameservers == 0
      faulty: 'true'

- name: MissingOffsetsAreTakenForNone
  what: a master without consumerOffset.json erases the offsets of all replicas
  test: files::missing_tables::tests::topics_that_the_store_has_messages_of_are_not_forgotten
  edits:
    - sound: 'root.join("commitLogIdentity").exists()'
      faulty: 'false'

- name: WrongEpochPathStartsWithoutEpochs
  what: with a wrong storePathEpochFile a complete log counts as the oldest one, and is cut
  test: identity::a_log_whose_epoch_file_was_deleted_is_refused
  edits:
    - sound: matches!(self.identity, Identity::Known(_))
      faulty: 'false'

- name: LightQueuesExceedTheirLimit
  what: one message makes more light queues than the broker allows
  test: limits::coming_queues::tests::a_name_counts_until_its_queue_exists_or_for_an_hour
  edits:
    - sound: 'self.0.len() + new.len() <= room'
      faulty: 'room > 0'

- name: NameIsWrittenAsJson
  what: a name that a client has chosen becomes part of the structure of the tables
  test: json::tests::no_key_that_a_client_chooses_is_written_as_json
  edits:
    - sound: '(IS_OBJECT_KEY.get(), escape)'
      faulty: '(true, escape)'

- name: PullOfAnotherSetIsServed
  what: a consumer with an old route takes offsets of another set, and skips messages
  test: remoting::tests::consumers::a_pull_for_another_broker_set_gets_no_messages_of_this_one
  edits:
    - sound: row.has_offsets
      faulty: 'false'

- name: EachPullParsesItsTags
  what: waiting pulls each keep a copy of a large subscription
  test: clients::subscriptions::tests::pulls_share_the_codes_of_their_subscription
  edits:
    - sound: 'self.tags.get_or_init(|| TagFilter::parse(&self.data.sub_string)).clone()'
      faulty: 'TagFilter::parse(&self.data.sub_string)'

- name: WaitingPullKeepsItsOldFilter
  what: a waiting pull passes messages that its consumer has subscribed to meanwhile
  test: remoting::tests::filters::a_waiting_pull_does_not_pass_what_a_new_subscription_wants
  edits:
    - sound: '!Arc::ptr_eq(&present.to, own)'
      faulty: present.version < 0

- name: HeartbeatsPassTheLimitOfGroups
  what: many heartbeats at once create more groups than a slave can take
  test: settings::tests::creations_that_were_counted_together_stop_at_the_limit
  edits:
    - after: 'Change::CreateGroup(_) => '
      sound: has_all_groups()
      faulty: 'false'

- name: StaleSlaveLeadsUnderMovedControllers
  what: a slave that reaches new controllers before its live master does is elected
  test: lost_metadata::a_stale_slave_waits_until_its_live_master_has_the_addresses_of_new_controllers
  edits:
    - file: broker/ha/src/registered_replicas.rs
      sound: 'own.is_empty() && !others.is_empty()'
      faulty: 'false'

- name: UnconfirmedRetryCountsAsStored
  what: a Java consumer's retry that only a deposed master has is never delivered
  test: fixed_roles::a_retry_that_no_slave_confirms_fails
  edits:
    - sound: 'stored.is_retry'
      faulty: 'false'

- name: StaleSlaveStopsWaitingForItsMaster
  what: a slave enters new controllers while its master restarts with their addresses
  test: lost_metadata::a_stale_slave_waits_until_its_live_master_has_the_addresses_of_new_controllers
  edits:
    - sound: master_elsewhere(&self.config, &self.client, seen)
      faulty: master_elsewhere(&self.config, &self.client, None)

- name: SecondMasterAfterColdStart
  what: a replica with the address of other controllers leads, because it has started before its master
  test: lost_metadata::a_slave_that_starts_first_with_other_controllers_does_not_become_a_second_master
  edits:
    - sound: self.was_unknown && self.last_role.is_none()
      faulty: 'false'

- name: OtherLogIsForgotten
  what: a slave with another log than its master's serves consumers after its restart
  test: fixed_roles::a_slave_with_another_log_than_its_master_serves_no_consumer
  edits:
    - file: broker/ha/src/files/other_log_file.rs
      sound: 'path.exists()'
      faulty: 'false'

- name: LightGroupsOffsetsAreIgnored
  what: RocketMQ's second table of offsets is not read
  test: progress::tests::rocketmqs_offsets_of_light_groups_are_read
  edits:
    - sound: std::mem::take(&mut file.lmq_offset_table)
      faulty: Default::default()

- name: StaleJsonBesideVersion2
  what: a store of configManagerVersion=v2 opens with stale tables
  test: files::missing_tables::tests::tables_that_are_kept_elsewhere_are_not_taken_for_none
  edits:
    - sound: 'version_2.join("CURRENT").exists()'
      faulty: 'false'

- name: ClientStaysWithARouteWithoutMaster
  what: a producer stays with a nameserver that the master does not reach
  test: producer::tests::a_second_nameserver_stands_in_for_the_first
  edits:
    - sound: 'route.publish_queues(topic).is_empty()'
      faulty: 'false'

- name: BrokersKnowOnlyTheirFilesControllers
  what: brokers whose files name one controller have no failover without it
  test: controllers_die::brokers_whose_files_name_one_controller_outlive_it_and_their_master
  edits:
    - sound: 'self.members.len() > self.configured.len()'
      faulty: 'false'

- name: DeletedControllerStoreGoesUnnoticed
  what: a controller says nothing when its store is deleted
  test: controllers_die::controllers_whose_stores_are_deleted_say_so
  edits:
    - sound: 'engine.has_its_files(&folder)'
      faulty: 'folder.is_absolute()'

- name: DeletedGroupsOffsetsReturn
  what: the offsets of a deleted group are back after a crash
  test: remoting::tests::resets::the_offsets_of_a_deleted_group_have_left_the_disk_with_the_answer
  edits:
    - file: broker/src/remoting/groups.rs
      sound: 'keep_offsets(&broker).await'
      faulty: 'Ok::<(), Frame>(())'

- name: RestartedSlaveMissesStalledMaster
  what: a restarted slave asks for elections for ever, and never follows a master with a full disk
  test: replica::role::tests::scripts::a_restarted_slave_finds_a_master_that_its_registration_did_not_name
  edits:
    - sound: 'self.is_news(hinted)'
      faulty: 'hinted.0 > self.promise.epoch'

- name: LongTopicEndsTheRegistration
  what: a client's question about a long topic makes the nameserver drop this broker
  test: remoting::tests::new_groups::a_nameserver_is_not_asked_for_a_topic_that_cannot_exist
  edits:
    - file: broker/src/peers/nameservers.rs
      sound: 'topic.len() > MAX_RETRY_TOPIC'
      faulty: 'topic.len() > MAX_RETRY_TOPIC << 20'

- name: FasterReplicaLeadsFirst
  what: brokers with fixed roles get controllers together, and an empty or lagging one becomes their first master
  test: liveness::tests::scripts::the_longest_older_log_leads_first_although_another_replica_registers_earlier
  edits:
    - sound: 'self.unregistered.older_log_end(now, broker_set) > end'
      faulty: 'self.unregistered.older_log_end(now, broker_set) < 0'

- name: FormerMasterFollowsShorterLog
  what: a master with a fixed role gets controllers after its lagging slave, and cuts acknowledged messages
  test: dledger_groups::a_former_master_keeps_the_messages_that_the_first_master_of_its_group_lacks
  edits:
    - sound: 'it.at >= end'
      faulty: 'it.at >= 0'

- name: RestoredLogJoinsNewSet
  what: a restored replica takes a new, empty set for its own, because both begin with epoch 1, and cuts its log
  test: dledger_groups::a_restored_broker_keeps_its_log_if_the_others_have_begun_a_new_one
  edits:
    - sound: it.at > begin
      faulty: 'true'

- name: EmptyBrokerLeadsRestoredGroup
  what: the empty brokers of a DLedger group elect a master while the restored one applies for its id
  test: dledger_groups::a_lost_group_comes_back_also_if_only_the_restored_broker_knows_the_archive
  edits:
    - after: async fn next_id(
      sound: '*it > Epoch::ZERO'
      faulty: '*it > Epoch::ZERO && self.config.preferred_id.is_none()'

- name: SlaveJoinsWithoutOldFiles
  what: a former slave that lacks its master's oldest files counts as in sync
  test: conversion::a_slave_without_the_oldest_files_does_not_join_the_set
  edits:
    - sound: 'oldest < begin'
      faulty: 'oldest < 0'

- name: OlderLogJoinsUncompared
  what: a former master joins while the elected master is down, and later cuts acknowledged messages
  test: conversion::a_longer_log_that_comes_while_the_first_master_is_down_is_not_cut
  edits:
    - sound: 'it.set.members.contains(&me)'
      faulty: 'me >= BrokerId::FIRST'

- name: ElectedBesideFixedMaster
  what: a slave with an id from earlier controllers is elected while its master runs with a fixed role
  test: conversion::a_slave_with_an_id_from_earlier_controllers_waits_for_its_fixed_master
  edits:
    - sound: '!settings.has_controllers()?'
      faulty: 'settings.has_controllers().map(|_| false)?'

- name: BootIdsOutliveTheStore
  what: with an epoch file outside the store a backup counts as in sync, and the other replicas cut their logs
  test: restored_store::the_last_member_does_not_lead_with_a_backup_while_another_replica_has_more
  edits:
    - sound: 'config.boot_ids_files.clone()'
      faulty: '[0; 2].map(|_| config.promise_file.with_file_name("bootIds"))'

- name: LightQueuesByOwnFile
  what: a replica without `enableLmq` builds no light queues, and its consumers later skip their messages
  test: tests::deleting::light_queues_follow_the_log_and_not_the_configuration
  edits:
    - file: broker/store/src/queues/dispatch.rs
      sound: 'light_queue::appearances(record)'
      faulty: 'if self.config.light_queues { light_queue::appearances(record) } else { Vec::new() }'

- name: OlderLogsComparedByLength
  what: a former master joins a longer log with other messages, and cuts its own
  test: conversion::a_former_master_with_other_messages_does_not_join_a_longer_log
  edits:
    - sound: 'answer.body != own'
      faulty: 'false'

- name: LastMemberLeadsWithoutCheckpoint
  what: the last member leads after 5 s without its checkpoint and its newest files
  test: restored_store::the_last_member_without_its_checkpoint_waits_for_all_replicas
  edits:
    - file: broker/store/src/store.rs
      sound: '(true, true)'
      faulty: '(true, is_lost)'

- name: TablesLostWithQueues
  what: a master without tables and queues starts, and its slaves forget their topics
  test: identity::a_log_without_tables_and_queues_is_refused
  edits:
    - sound: missing_tables::is_batons(&files.root)
      faulty: 'false'

- name: SkewCancelsLongDelay
  what: a successor whose clock is seconds behind delivers delayed messages hours early
  test: delay::level::tests::a_message_is_due_at_its_time_or_when_its_time_makes_no_sense
  edits:
    - sound: 'CLOCK_SKEW_MS.max(delay)'
      faulty: 'CLOCK_SKEW_MS'

- name: LateReplicaLacksQueueBegins
  what: on a replica that has joined late, groups skip the messages of a queue that has begun anew
  test: tests::deleting::an_expired_light_queue_leaves_no_folder_and_goes_on_with_its_number
  edits:
    - sound: 'earlier.end.max(*begin)'
      faulty: '*begin'

- name: DelayProgressTakenForNew
  what: a store without `delayOffset.json` delivers all delayed messages again
  test: files::missing_tables::tests::topics_that_the_store_has_messages_of_are_not_forgotten
  edits:
    - sound: 'is_batons && has_delays'
      faulty: 'false'

- name: EmptyReplicaLeadsBesideLearner
  what: new controllers elect an empty replica, and the learner cuts the only log
  test: restored_store::new_controllers_elect_no_empty_replica_while_a_learner_has_the_messages
  edits:
    - sound: 'heartbeat.is_stalled(settings) || heartbeat.is_learner'
      faulty: 'heartbeat.is_stalled(settings)'
    - file: controller/src/replicas/elect.rs
      sound: 'unclean != UncleanElection::Forbidden'
      faulty: 'true'

- name: ReplicaWithoutOldFilesIsElected
  what: a replica without the backlog is elected although another one has it
  test: restored_store::a_replica_without_the_oldest_files_is_elected_last
  edits:
    - sound: 'status.min_offset > wanted'
      faulty: 'false'

- name: DeletedLightQueueEndsEarly
  what: a successor gives an offset of a deleted light queue twice
  test: tests::deleting::a_deleted_light_queue_counts_the_messages_that_were_not_dispatched_yet
  edits:
    - file: broker/store/src/queues/topics.rs
      sound: 'light_queue::appearances(record)'
      faulty: 'Vec::new()'

- name: RestoredLogCountsAsInSync
  what: the last member leads with the log of a backup, and the others cut theirs
  test: files::boot_ids::tests::a_store_of_which_either_folder_is_a_backup_knows_no_later_process
  edits:
    - sound: 'of_log.contains(it)'
      faulty: 'true'

- name: OldEpochsLabelNewerLog
  what: the last member starts with an older root folder, and cuts its complete log
  test: files::boot_ids::tests::a_store_of_which_either_folder_is_a_backup_knows_no_later_process
  edits:
    - sound: 'of_log.starts > of_store.starts'
      faulty: 'false'

- name: ConsumersPassTheWriter
  what: a renumbered queue shows its old end, and a group skips the next messages
  test: tests::deleting::an_expired_queue_that_was_renumbered_ends_where_the_next_message_goes
  edits:
    - sound: 'limits.is_renumbered(topic, queue_id, next)'
      faulty: 'false'

- name: BrokerRegistersWithTwoGroups
  what: a broker goes to a foreign controller of its file while its own ones are down
  test: lost_metadata::a_broker_whose_file_names_two_groups_of_controllers_registers_with_one_at_most
  edits:
    - after: drop(wrong.insert(why))
      sound: 'self.other_groups.lock().contains(&it.group)'
      faulty: 'false'

- name: BrokerObeysMemberWithWrongList
  what: a broker registers with a controller that was set up anew as a group of its own
  test: lost_metadata::brokers_ignore_a_controller_that_was_set_up_anew_with_itself_as_the_only_member
  edits:
    - sound: self.is_own_word && other.is_own_word
      faulty: 'false'

- name: HeartbeatLeadsIntoAnotherGroup
  what: a replica registers with any leader that answers a heartbeat, and cuts its log
  test: controllers::tests::a_heartbeat_finds_no_leader_that_does_not_know_this_process
  edits:
    - sound: answer.registered != Some(false)
      faulty: 'true'

- name: ExplainSkipsSlaveWithFailedDisk
  what: explain names the cure for a slave's failed disk only during the first two seconds
  test: disks::a_slave_whose_disk_fails_leaves_the_set_and_returns_when_it_starts_anew
  edits:
    - sound: alive_at(address)
      faulty: alive_at(address).or(Some(proto::MASTER_ID))

- name: SecretTravelsToSlaves
  what: the shared secret can be read on the network
  test: remoting::tests::access_control::the_users_travel_to_a_slave_without_the_shared_secret
  edits:
    - sound: 'body.hide_secret(&secret.keys().current)'
      faulty: '()'

- name: DLedgerMasterIsOverlooked
  what: a broker of a DLedger group becomes a second master at other controllers
  test: master_settings::tests::the_controllers_of_a_dledger_master_are_its_peers
  edits:
    - sound: 'self.get("enableDLegerCommitLog")'
      faulty: 'None'

- name: RestartForgetsSecondMaster
  what: a second master that restarts advises to move the real one
  test: lost_metadata::a_slave_that_starts_first_with_other_controllers_does_not_become_a_second_master
  edits:
    - sound: 'set.master_epoch > promised'
      faulty: 'false'

- name: MistypedIdAdmitsOtherHistory
  what: erasing an unknown id lets in a replica whose log is then cut
  test: replicas::tests::scripts::a_first_master_that_began_empty_takes_no_replica_with_a_past
  edits:
    - sound: '!ids.iter().any(|id| self.replicas.contains_key(id))'
      faulty: 'false'

- name: SplitMessageIsNotRescued
  what: truncatedMessages misses the message that two cuts have split
  test: tests::truncating::a_message_that_two_cuts_have_split_is_read_with_the_earlier_part
  edits:
    - sound: 'it.from == part.end'
      faulty: 'it.from < 0'

- name: SilentSetReplaysOldTopic
  what: a new group reads days of history because another broker set does not answer
  test: remoting::tests::new_groups::beside_an_undeclared_set_a_new_group_reads_a_young_history_and_no_other
  edits:
    - sound: warm_beginning(&replica.log, queue).is_some()
      faulty: 'true'

- name: OutageHidesFirstMessages
  what: a running consumer skips a new topic's first messages after an outage
  test: remoting::tests::new_groups::a_consumer_that_returns_after_an_outage_gets_what_came_just_before_it
  edits:
    - sound: outage.map_or(subscribed, |outage| outage.min(subscribed))
      faulty: subscribed

- name: QuotaQueueNeverEmpties
  what: on a broker that lacks processors, modest clients wait for a quota that they have not used
  test: remoting::server::turn::tests::a_slow_queue_delays_only_an_address_that_has_used_its_quota
  edits:
    - sound: '*self.used_until.lock() > Instant::now()'
      faulty: '(*self.used_until.lock() > Instant::now() || self.queue.try_lock().is_err())'

- name: CutTimersAreNotSentAgain
  what: truncatedMessages skips delayed messages and timers
  test: mistakes::cut_messages_that_still_waited_wait_again_and_are_sent_once
  edits:
    - sound: "is_system_topic(destination(message).0)"
      faulty: "is_system_topic(&message.topic)"

- name: StoppedBrokersStoreIsTaken
  what: a broker with a fixed role starts on the store of another set
  test: roles::a_slave_that_does_not_fit_its_master_says_what_to_change
  edits:
    - file: broker/src/lib.rs
      after: .decide(&config,
      sound: store.max_offset() > 0
      faulty: 'false'

- name: MissingUsersAreNoUsers
  what: a store that has lost users.json starts without users
  test: remoting::tests::access_control::nobody_copies_the_users_of_a_single_broker
  edits:
    - sound: "!lacks(HAS_USERS)"
      faulty: "false"

- name: SameIdCountsAsStored
  what: truncatedMessages takes another message with the same id for the cut one
  test: mistakes::cut_messages_that_still_waited_wait_again_and_are_sent_once
  edits:
    - file: admin/src/mqadmin/commands/truncated_messages.rs
      sound: "hasher.finish()"
      faulty: "hasher.finish() & 0"

- name: RecalledTimerIsSentAgain
  what: truncatedMessages delivers a timer that was recalled
  test: mistakes::cut_messages_that_still_waited_wait_again_and_are_sent_once
  edits:
    - sound: "is_recalled(it, &recalls)"
      faulty: "false"

- name: ExpiredLogIsSentAgain
  what: truncatedMessages repeats a whole log that has only expired
  test: left_behind::a_replica_that_was_away_for_too_long_begins_anew_and_keeps_its_old_log
  edits:
    - sound: "message.physical_offset >= log_start"
      faulty: "true"

- name: UnreadAnswersBelowOneMibAreFree
  what: answers that nobody reads escape the quota, and large ones that are read do not
  test: remoting::server::turn::tests::large_answers_are_exempt_once_the_peer_has_read_as_much
  edits:
    - sound: "left > self.taken"
      faulty: "left >= 1 << 20"

- name: EachPieceWaitsForQuota
  what: each piece of a large answer waits for its address's quota
  test: remoting::server::turn::tests::an_answer_that_has_begun_needs_no_further_quota
  edits:
    - sound: "self.unread.is_some()"
      faulty: "false"

- name: PromotionSavesNoUsers
  what: users that a promotion creates are lost at the next restart
  test: handle::tests::users_that_a_promotion_creates_are_on_disk
  edits:
    - sound: "self.owned.become_master(epoch, next, wall_ms()).and(created)"
      faulty: "self.owned.become_master(epoch, next, wall_ms())"

- name: UpdateTopicHidesQueues
  what: producers write to queues that nobody reads
  test: remoting::tests::slips::no_change_of_a_topic_hides_a_queue_that_has_or_gets_unread_messages
  edits:
    - sound: 'write > read'
      faulty: 'false'

- name: FixedRoleOnAReplicasStore
  what: a replica without `enableControllerMode` acknowledges what its set cuts
  test: remoting::tests::slips::a_store_with_controllers_gets_no_fixed_role
  edits:
    - sound: '!identity.exists()'
      faulty: 'true'

- name: HalfUndeletedTopicIsRead
  what: a consumer is moved past the messages that are being undeleted
  test: remoting::tests::undeleted_topics::an_undeletion_that_was_begun_is_finished_by_the_next_process
  edits:
    - sound: replica.check_undeleted(&settings, &topic)
      faulty: 'Ok::<(), OperationError>(())'

- name: DeletedTopicExpiresEarly
  what: the messages of a deleted topic expire while its deletion can be undone
  test: remoting::tests::undeleted_topics::the_log_keeps_the_unread_messages_of_a_deleted_topic_for_the_time_that_was_promised
  edits:
    - sound: 'now_ms < it.kept_until'
      faulty: 'now_ms < 0'

- name: DeadLetterIsConsumed
  what: a trace takes a dead letter for consumed, because its group has passed it
  test: remoting::tests::traces::a_failed_message_is_followed_to_its_dead_letter_and_beyond
  edits:
    - after: 'pub(super) fn fate('
      sound: last.is_dead_letter
      faulty: 'false'

- name: TraceHidesPacksOfOtherSets
  what: a trace leaves out another set's packed messages, and does not say so
  test: packs::a_trace_searches_the_packs_of_all_sets_or_says_that_it_has_not
  edits:
    - sound: search.leave_packs_out(topic)
      faulty: if !found.is_empty() { search.leave_packs_out(topic) }
