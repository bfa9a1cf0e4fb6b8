# Bugs in a replica's role, and in the log and the queues that it copies.

- name: ExpiredQueueBeginsAtZero
  what: a new replica numbers a queue whose messages have expired from 0
  test: tests::numbering::a_replica_that_joins_after_a_queue_has_expired_goes_on_with_its_numbers
  edits:
    - sound: self.keep_queue_ends(&unknown)
      faulty: Ok::<(), StoreError>(())

- name: SlaveIgnoresQueueEnds
  what: a slave does not keep the queue ends that its master tells
  test: delayed::a_replica_that_joins_after_a_queue_has_expired_goes_on_with_its_numbers
  edits:
    - file: broker/src/peers/sync.rs
      sound: store.raise_queue_ends(&ends)
      faulty: Ok(())

- name: RenumberedDelayedMessagesAreSkipped
  what: what a delay level got after it began anew is never delivered
  test: delay::level::tests::what_a_queue_that_began_anew_got_meanwhile_is_not_skipped
  edits:
    - sound: Next::Clamp(first)
      faulty: Next::Clamp(max)

- name: WinnerRetriesItsEpochForEver
  what: a winner that cannot begin its epoch never gives it back
  test: replica::role::tests::scripts::an_elected_replica_that_cannot_begin_gives_its_epoch_back
  edits:
    - sound: self.withdraw(now, out)
      faulty: self.change(out)

- name: StuckWinnerLooksHealthy
  what: a winner that cannot begin its epoch sends healthy heartbeats
  test: a_replica_that_cannot_begin_its_epoch_says_so_and_is_back_once_it_can_write
  edits:
    - sound: self.published.heartbeats.exclude_from_elections()
      faulty: ()

- name: FullDiskPassesProbe
  what: the disk probe only overwrites, which works on a full disk
  test: tests::failing::a_full_disk_fails_the_probe_until_there_is_room
  edits:
    - sound: turn.is_multiple_of(NEW_FILE_EACH)
      faulty: 'false'

- name: EqualHistoriesProveEqualLogs
  what: a slave takes two logs with the same history for the same (S9)
  test: replica::slave::tests::scripts::a_log_with_the_same_history_and_other_bytes_is_set_aside
  edits:
    - sound: end - self.config.compared_bytes as Offset
      faulty: end

- name: RestartedMasterBreaksItsSilence
  what: a restarted master asks for elections while it has to be silent
  test: replica::role::tests::scripts::a_restarted_master_never_resumes_its_epoch
  edits:
    - file: broker/ha/src/replica/role.rs
      sound: now >= self.silent_until
      faulty: 'true'

- name: ResumedJavaEpochIsNotCommon
  what: an epoch that a Java master began anew counts as another one (S9)
  test: replica::epochs::tests::a_java_master_that_began_its_epoch_anew_is_still_the_same_one
  edits:
    - sound: master.0[theirs] == self.0[mine]
      faulty: 'true'

- name: SlaveCutsResumedJavaEpoch
  what: a slave cuts the whole epoch of a Java master that restarted (S9)
  test: replica::slave::tests::scripts::a_java_master_that_began_its_epoch_anew_costs_no_byte
  edits:
    - sound: facts.history.common_point_with_java(facts.max, &self.master, master_end)
      faulty: facts.history.common_point(facts.max, &self.master, master_end)

- name: NewMasterCutsAtDamage
  what: a new master cuts intact records behind a damaged one (S9)
  test: tests::truncating::a_log_with_intact_records_behind_a_damaged_one_is_not_cut_for_a_new_epoch
  edits:
    - sound: return Err(self.damaged(end, &why))
      faulty: self.cut_log(end)?

- name: PanicLeavesProcessAlive
  what: a server goes on after one of its threads has panicked
  test: tests::a_panic_on_one_thread_ends_the_process
  edits:
    - after: pub fn end_on_panic(
      sound: std::process::abort()
      faulty: ()

- name: PausedMachineGoesUnnoticed
  what: nobody notices that the machine stood still with its clock (S5)
  test: clock::tests::a_wall_clock_that_leaps_forward_shows_that_the_machine_stood_still
  edits:
    - sound: ahead > before + SLEWED_MS
      faulty: 'false'

- name: LeaseOutlivesPausedMachine
  what: a master trusts its lease after its machine stood still (S5)
  test: replica::tests::no_lease_from_before_the_machine_stood_still_counts
  edits:
    - sound: self.suspend_leases(env, self.lease_until)
      faulty: ()

- name: TopicIsMadeAnewDuringDeletion
  what: a topic is made anew while its messages are still to be deleted
  test: handle::tests::a_deleted_topic_is_not_made_anew_before_its_messages_are_gone_also_by_a_successor
  edits:
    - sound: self.owned.settings().topics.is_being_deleted(name)
      faulty: 'false'

# The deletion does its work before it waits for the checkpoint.
- name: DeletionFailsCheckpoint
  what: 'a deletion removes queues that a checkpoint syncs: the store fails'
  test: tests::deleting::a_topic_that_is_deleted_while_another_is_synced_leaves_the_store_in_service
  edits:
    - file: broker/store/src/queues/topics.rs
      after: pub fn delete_topic(
      sound: self.checkpoint_lock.lock()
      faulty: >-
        { self.forget_topic(&self.dispatch.lock(), topic, below, required)?;
        self.queues.remove_topic(topic)?; self.checkpoint_lock.lock() }

# The test fails by SIGBUS.
- name: UnreadablePageEndsProcess
  what: a read of a page that the disk has lost ends the process
  test: tests::failing::a_message_that_the_disk_cannot_read_fails_its_readers_and_not_the_process
  edits:
    - sound: file.populate(range.clone())
      faulty: Ok::<(), std::io::Error>(())

- name: BusErrorNamesNoFile
  what: SIGBUS ends the process without a word
  test: disk::bus_error::tests::a_file_that_cannot_be_read_is_named_before_the_process_ends
  edits:
    - after: 'pub fn new(path: &Path'
      sound: install()
      faulty: ()

- name: LeftBehindSlaveIsNotTold
  what: a master does not tell a slave that its next bytes are deleted
  test: a_slave_whose_next_bytes_are_deleted_while_it_copies_is_told
  edits:
    - after: if self.next < oldest {
      sound: self.kind != SlaveKind::Java
      faulty: 'false'

- name: LeftBehindSlaveNeverReturns
  what: a slave whose next bytes are deleted is refused for ever
  test: replica::slave::tests::scripts::a_log_that_the_master_has_left_behind_is_set_aside
  edits:
    - sound: header.offset > self.facts.max
      faulty: 'false'

- name: EmptiedSlaveAsksFromItsOldStart
  what: a slave that has set its log aside asks from where that began
  test: replica::slave::tests::scripts::a_log_of_unknown_origin_is_set_aside_whole
  edits:
    - after: Reported::Nothing if self.facts.is_empty() =>
      sound: '0'
      faulty: self.facts.max

- name: RefusedSlaveNeverPauses
  what: a slave that is refused connects again every 10 ms
  test: replica::slave::tests::scripts::a_slave_that_is_not_served_asks_ever_less_often
  edits:
    - sound: (self.pause * 2).min(LONGEST_RETRY_MS)
      faulty: FIRST_RETRY_MS

- name: CutTailIsCopiedWhole
  what: a slave copies whole files of a cut tail, which takes time and room
  test: tests::truncating::whole_files_of_a_cut_tail_are_kept_without_a_copy_where_the_disk_can_link_them
  edits:
    - sound: '!self.link(file, &path)'
      faulty: 'true'

- name: CutTailsNeverExpire
  what: tails that were cut from the log stay for ever
  test: tests::truncating::tails_that_were_cut_expire_like_messages
  edits:
    - sound: now_ms.saturating_sub(self.reserved_ms())
      faulty: i64::MIN

- name: BlankSlotsHideEntryFromCut
  what: a cut leaves a queue entry beyond it that stands before blank slots
  test: queues::consume_queue::tests::a_cut_drops_what_is_beyond_it_before_blank_slots_too
  edits:
    - sound: '!passes(&entry)'
      faulty: 'false'

- name: RetentionRunsBesideDispatcher
  what: a queue's expired files are deleted while it may be emptied
  test: tests::deleting::expired_files_go_without_holding_up_appends_and_not_beside_the_dispatcher
  edits:
    - after: // Hold the dispatch lock. If the queue
      sound: self.dispatch.lock()
      faulty: return queue.remove_expired(self.log.min())

- name: RetentionHoldsUpAppends
  what: appends wait while an expired log file is deleted
  test: tests::deleting::expired_files_go_without_holding_up_appends_and_not_beside_the_dispatcher
  edits:
    - after: self.log.forget_first();
      sound: drop(writer)
      faulty: ()

- name: HistoryOutgrowsHandshake
  what: a master tells more epochs than a handshake takes
  test: replica::epochs::tests::a_history_that_no_handshake_takes_loses_its_oldest_entries
  edits:
    - sound: self.0.len().saturating_sub(most)
      faulty: 0_usize

- name: IdentityIsTriedOnce
  what: a replica that could not write its id stays out until its restart
  test: identity::an_identity_that_cannot_be_written_is_completed_as_soon_as_it_can_be
  edits:
    - sound: tokio::time::sleep(IDENTIFY_AGAIN).await
      faulty: return

- name: MemberThatStopsPollingStays
  what: a member that gets no consumer offsets any more stays in the SyncStateSet (S13)
  test: leader::tests::scripts::a_slave_that_stops_polling_is_behind_once_the_progress_has_moved
  edits:
    - sound: now >= polled_at + POLL_TIMEOUT_MS
      faulty: 'false'

- name: FixedSlaveMissesADeletion
  what: a slave with a fixed role keeps the messages of a topic that was deleted while it was away
  test: fixed_roles::a_slave_that_was_away_while_a_topic_was_deleted_and_created_again_has_only_its_new_messages
  edits:
    - sound: command.ext.contains_key(DELETED_TOPICS)
      faulty: 'false'

- name: MissingEpochFileIsTakenForNew
  what: a log whose epoch file was deleted counts as the oldest one, and is cut (S7)
  test: identity::a_log_whose_epoch_file_was_deleted_is_refused
  edits:
    - sound: has_had_epochs && !self.has_epoch_file
      faulty: 'false'

- name: UnheardSlaveKeepsOthersOut
  what: each proposal names a slave that the controllers do not hear, so no other one joins
  test: replica::master::tests::scripts::a_slave_that_the_controllers_refuse_keeps_no_other_one_out
  edits:
    - sound: 'self.joining == Joining::Together'
      faulty: 'false'

- name: RefusalsPutOffTheFence
  what: sends wait for a dead slave, because refused proposals take the place of the fence (S3)
  test: replica::master::tests::scripts::refused_proposals_do_not_put_off_the_fence
  edits:
    - sound: '!self.in_sync.is_certain()'
      faulty: 'false'

- name: EmptiedLogLeads
  what: a former member that has set its log aside is elected with a part of it (S7)
  test: a_replica_that_has_set_its_log_aside_does_not_lead_before_it_has_copied_it_again
  edits:
    - sound: 'env.lacks_lost_bytes()'
      faulty: 'false'

- name: EmptyStoreWithOldIdIsInSync
  what: a replica that has kept only its id is elected, and the others cut their logs (S7)
  test: tests::recovering::a_new_store_of_a_replica_with_an_id_is_a_loss_until_it_is_reported
  edits:
    - after: 'fn detect_lost_store('
      sound: 'self.config.has_id'
      faulty: 'false'

- name: MemberHasOffsetsOnlyInMemory
  what: a new member that restarts has no consumer offsets, and groups skip their backlog (S13)
  test: follower::tests::scripts::a_slave_acknowledges_what_it_has_stored
  edits:
    - sound: is_first || updates.iter().any(|update| update.must_be_saved())
      faulty: 'false'

- name: SendsDoNotWaitForNewQueues
  what: messages are acknowledged in queues that no slave knows (S13)
  test: settings::topics::tests::an_unchanged_topic_does_not_move_the_version
  edits:
    - sound: 'queues(&it.config) >= queues(&config)'
      faulty: 'true'

- name: RefusedMasterLeadsOn
  what: a master whose id another process has taken goes on acknowledging (S2)
  test: role_switch::a_master_whose_id_another_process_has_taken_steps_down
  edits:
    - sound: 'self.stage != Stage::Unassigned'
      faulty: 'false'

- name: MasterOutlivesSuccessorAtItsAddress
  what: a replaced master goes on acknowledging, because its successor has the same brokerIP1 (S2)
  test: role_switch::a_master_steps_down_for_a_successor_with_its_own_address
  edits:
    - after: ControllerAnswer::AddressTaken(epoch) if
      sound: epoch > self.promise.epoch
      faulty: epoch < Epoch::ZERO

- name: SlowJavaMasterCutsAConfirmedEpoch
  what: a slave takes a slow RocketMQ master's last epoch for an empty one, and cuts it (S9)
  test: replica::slave::tests::a_java_master_has_long_to_begin_its_epoch_before_confirmed_messages_are_cut
  edits:
    - sound: 'self.facts.confirm > start'
      faulty: 'false'

- name: FarSlaveNeverJoins
  what: under steady load a slave with a round trip above 50 ms stays outside the SyncStateSet
  test: replica::master::tests::scripts::a_slave_with_a_long_round_trip_joins_under_load
  edits:
    - sound: '(3 * last).clamp(JOIN_LAG_MS, LONGEST_JOIN_LAG_MS)'
      faulty: 'JOIN_LAG_MS'

- name: SlaveOfAnotherSetAcknowledges
  what: a wrong HA address lets a slave copy and acknowledge for another set (S3)
  test: role_switch::a_master_refuses_the_slave_of_another_set
  edits:
    - after: 'of_process].contains('
      sound: '&self.set_digest'
      faulty: '&0'

- name: SlaveTriesOneAddressOnly
  what: no slave connects to a master whose name has several addresses
  test: links::slave::tests::a_slave_tries_each_address_of_its_masters_name
  edits:
    - sound: 'node::resolver::first_connected(targets, |it| connect_to(own_for(&it), it)).await'
      faulty: 'node::resolver::first_connected(targets[..1].to_vec(), |it| connect_to(own_for(&it), it)).await'

- name: EpochsOfAnotherSetAreTaken
  what: a broker with a copied file takes over the epochs of a stopped one
  test: files::provenance::tests::epochs_are_used_only_with_their_own_log_and_set
  edits:
    - sound: owner != own && self.has_epochs
      faulty: owner != own && !self.has_epochs

- name: RepairMissesCarriedOverCopy
  what: after a carry-over from DLedger a filler replaces a message that other replicas have
  test: tests::a_first_epoch_that_was_carried_over_is_the_same_wherever_it_has_begun
  edits:
    - sound: 'self.start == start || self.start == 0 || start == 0'
      faulty: 'self.start == start'

- name: CarriedOverLogsHaveNothingInCommon
  what: the slaves of a DLedger group set their logs aside after the carry-over, and stay electable
  test: replica::epochs::tests::scripts::replicas_of_dledger_have_expired_different_terms
  edits:
    - sound: '!is_unknown'
      faulty: 'true'

- name: SlaveFollowsAnyProcessAtTheAddress
  what: a slave cuts its log to that of an empty master from other controllers (S9)
  test: lost_metadata::a_slave_does_not_follow_an_empty_master_from_other_controllers
  edits:
    - file: broker/ha/src/lib.rs
      sound: '&self.boot_id'
      faulty: '&None::<String>'

- name: EmptyRootCutsTheEpochFile
  what: a start without the store's disk cuts an epoch file that is kept elsewhere (S9)
  test: identity::an_epoch_file_without_its_store_is_refused
  edits:
    - sound: self.identity == Identity::Unknown && self.log_end == 0
      faulty: 'false'

- name: SlaveCopiesTablesOfAnyProcess
  what: a slave takes the tables of an empty master from other controllers (S13)
  test: remoting::tests::settings::a_slave_gets_no_tables_from_another_process_at_its_masters_address
  edits:
    - after: 'if let Some(boot_id) ='
      sound: '&master.boot_id'
      faulty: '&None::<String>'

- name: RefusedStoreObeysNotification
  what: a store that the controllers refuse follows their notification, and cuts its log (S9)
  test: replica::role::tests::scripts::a_refused_store_follows_no_notification
  edits:
    - sound: 'self.registration == Registration::Missing && self.stage == Stage::Unassigned'
      faulty: 'false'

- name: LostListMakesAnotherStore
  what: a store that has lost `bootIds` and starts twice is refused as another store
  test: files::boot_ids::tests::a_lost_list_begins_anew_with_a_process_that_the_controllers_know
  edits:
    - sound: 'has_id && earlier.is_empty()'
      faulty: 'has_id && false'

- name: AnyProcessObeysNotification
  what: a replica obeys other controllers that mean an earlier process at its address (S9)
  test: a_notification_for_another_process_is_dropped
  edits:
    - sound: 'Some(it) == self.boot_id()'
      faulty: '!it.is_empty()'

- name: UnregisteredProcessLearnsARole
  what: a running slave follows an empty master of new controllers, and cuts its log (S9)
  test: lost_metadata::a_running_slave_does_not_follow_an_empty_broker_that_new_controllers_have_elected
  edits:
    - file: controller/src/leader/registration.rs
      sound: 'boot_id.is_none()'
      faulty: 'true'

- name: OldStoreGetsAnIdInAnotherHistory
  what: a store that applies for its id while an empty one is elected follows it, and cuts its log (S9)
  test: replicas::tests::scripts::an_old_store_that_applies_during_the_first_election_is_not_lost
  edits:
    - after: 'None if set.is_foreign('
      sound: 'promised'
      faulty: Epoch::ZERO

- name: SlowNameServerStopsReplication
  what: each connection waits for a new lookup, which takes longer than it may
  test: resolver::tests::a_slow_name_server_delays_only_the_first_caller_and_changes_still_arrive
  edits:
    - sound: 'name.newest.borrow().clone().and_then(Result::ok)'
      faulty: 'None'

- name: LongTailDeposesEveryMaster
  what: each master of a large log without queues is replaced before it has read the log
  test: role_requests::tests::a_replica_that_reads_a_long_tail_is_not_stuck
  edits:
    - sound: 'is_old(&store.tail_read_at())'
      faulty: 'true'

- name: DivergedEndStaysUnderJavaMaster
  what: a slave keeps an unacknowledged end in place of what a restarted Java master has acknowledged (S9)
  test: replica::slave::tests::scripts::an_unconfirmed_end_is_compared_with_a_java_master_that_may_have_restarted
  edits:
    - sound: 'self.facts.history.last_epoch() >= self.config.promised'
      faulty: 'true'

- name: SlaveNeverJoinsUpgradedJavaMaster
  what: a slave copies for ever what a Java master had before its first epoch
  test: replica::slave::tests::scripts::a_java_master_sends_what_it_had_before_its_first_epoch_as_part_of_it
  edits:
    - sound: 'entry.epoch == Epoch::ZERO'
      faulty: 'false'

- name: RefusedCopyLeadsAtOnce
  what: a refused copy of a running replica's store leads as soon as that replica stops
  test: restored_store::the_last_member_takes_its_id_back_from_a_copy_of_its_store
  edits:
    - sound: 'refused_for.is_some()'
      faulty: 'false'

- name: NewMasterKeepsOffsetsBeyondTheEnd
  what: a new master keeps offsets beyond its queues' ends
  test: metadata_follows::a_new_master_moves_back_an_offset_beyond_the_end_of_its_queue
  edits:
    - sound: 'lowered.is_empty()'
      faulty: 'true'

- name: SlaveBelievesFalseMaster
  what: a program at the address of a dead master makes a slave cut its log
  test: untrusted_peers::a_program_at_the_address_of_a_dead_master_erases_no_messages
  edits:
    - sound: 'access.checks_master'
      faulty: 'false'

- name: RefusedCopyOvertakesMaster
  what: after a restart of the controller a refused copy of a store takes the id of its live master
  test: rpc::tests::election::a_refused_process_does_not_take_the_id_of_a_replica_that_is_not_heard_yet
  edits:
    - sound: 'refused_for > 0'
      faulty: 'false'

- name: FormerSlavesAddressStaysAdmitted
  what: whoever gets the address of a former slave copies the log, and acknowledges messages
  test: untrusted_peers::fixed_roles::the_address_of_a_former_slave_gets_no_log
  edits:
    - sound: 'Known { addresses: BTreeSet::new(), ..before }'
      faulty: 'before'

- name: ReusedAddressStopsTheStart
  what: a master does not start because another set's broker has its former address
  test: roles::a_master_starts_although_another_set_has_got_its_former_address
  edits:
    - sound: 'it == config.broker_name'
      faulty: '!it.is_empty()'

- name: ReusedAddressHoldsTheRoute
  what: a nameserver refuses a master because another set's broker has its former address
  test: roles::a_master_starts_although_another_set_has_got_its_former_address
  edits:
    - sound: 'it.broker_set == broker_set'
      faulty: 'true'

- name: LearnerAcknowledgesForMember
  what: another set's learner acknowledges in a member's name
  test: replica::master::tests::scripts::a_learner_acknowledges_for_no_member
  edits:
    - sound: 'slave.kind != SlaveKind::Learner'
      faulty: 'true'

- name: StrictKeyEndsDoubleWrite
  what: with allAckInSyncStateSet a SYNC_MASTER ignores inSyncReplicas
  test: keys::tests::keys_for_controllers_do_not_weaken_a_double_write_and_are_named
  edits:
    - sound: "!counts_copies"
      faulty: "true"

- name: OvertakenSlaveIsServed
  what: a Java slave that was ahead appends the master's log to other messages
  test: fixed_roles::a_slave_that_was_ahead_gets_nothing_until_it_is_emptied
  edits:
    - sound: "!was_longer"
      faulty: "true"

- name: OnePacketForEachConfirmation
  what: a replica never catches up with fast producers whose confirmations are slow
  test: links::catch_up::tests::a_replica_gains_on_producers_that_send_more_than_a_packet_between_two_pauses
  edits:
    - sound: "self.owed == 0"
      faulty: "true"

- name: NeededCopyLeavesForMetadata
  what: a relaxed master removes the slave that every send needs, because it gets no topics
  test: replica::master::tests::scripts::a_member_without_metadata_stays_if_sends_need_its_copy
  edits:
    - sound: "copies.max(minimum)"
      faulty: "copies.min(1).max(minimum)"

- name: ReplacedControllersAreIgnored
  what: a broker ignores the controllers that have replaced those of its file
  test: controllers::addresses::tests::a_controller_that_replaces_one_of_the_file_counts
  edits:
    - sound: "self.had_all_members"
      faulty: "false"

- name: AddedControllersStayUnknown
  what: running brokers have no failover when only controllers are left that were added
  test: controllers_die::running_brokers_fail_over_under_controllers_that_were_added
  edits:
    - sound: "own.shares_member(&group)"
      faulty: "false"

- name: OtherLogTakesMastersTables
  what: a slave whose log an operator may still choose takes the topics and deletions of another log
  test: peers::sync::tests::a_slave_keeps_its_tables_until_its_log_from_the_time_of_fixed_roles_has_matched
  edits:
    - sound: replication.may_keep_other_log()
      faulty: 'false'

- name: FixedSlaveWaitsForDeletedBytes
  what: a slave with a fixed role waits without a word for bytes that RocketMQ's master has deleted
  test: replica::slave::tests::scripts::a_slave_of_a_fixed_master_cuts_nothing_and_names_what_it_cannot_copy
  edits:
    - sound: self.master_end > self.next_offset
      faulty: 'false'

- name: DeposedMasterAnswersAtOnce
  what: a deposed master acknowledges messages with waitStoreMsgOK=false, and then cuts them
  test: master_hangs::a_resumed_master_acknowledges_only_what_its_successor_stores
  edits:
    - sound: 'confirmation.map(|it| it.wait())'
      faulty: 'confirmation.filter(|_| !requests[0].frame.ext["i"].contains("WAIT\u{1}false")).map(|it| it.wait())'

- name: PartOfMessageCountsAsConfirmed
  what: a slave of RocketMQ's master takes a part of a message for a confirmed one, and waits for ten minutes
  test: slave_session::a_message_that_was_confirmed_in_part_keeps_no_slave_from_a_master_of_rocketmqs
  edits:
    - sound: env.store().dispatched_offset()
      faulty: env.store().confirm_offset()

- name: SlaveBlamesMasterForOwnDisk
  what: a slave that cannot write a new epoch sends the operator to its master's log
  test: disks::a_slave_that_cannot_write_a_new_epoch_names_its_own_disk
  edits:
    - sound: ended.is::<StoreError>() || ended.is::<HaError>()
      faulty: 'false'
