# Faults of transactions, timers, delay levels, pops, resets and deletions.

- name: LostRollbackEndsAnother
  what: the rollback of a lost transaction ends another one at its place
  test: remoting::tests::transactions::the_end_of_a_transaction_that_an_old_master_has_lost_ends_no_other
  edits:
    - sound: names_another(request, &half)
      faulty: 'false'

- name: LateCommitIsDropped
  what: the commit of a transaction that was given up delivers nothing
  test: tests::a_transaction_that_was_given_up_is_delivered_by_its_first_commit
  edits:
    - sound: half.original.into_iter().collect()
      faulty: Vec::new()

- name: ForgottenCommitSucceeds
  what: a new master answers success to a commit of what was given up
  test: tests::the_commit_of_what_rocketmq_has_given_up_is_refused_with_the_cure
  edits:
    - sound: may_be_given_up(replica, request.position)
      faulty: 'false'

- name: ChangedHalfMessageIsCommitted
  what: a half message that the disk has changed gets a new checksum
  test: remoting::tests::transactions::a_prepared_message_that_the_disk_has_changed_is_not_committed_as_it_is
  edits:
    - sound: replica.log.intact_record_at(request.position)
      faulty: replica.log.record_at(request.position)

- name: ForgedHalfMessageEndsAnother
  what: what looks like a half message inside a body ends a transaction
  test: remoting::tests::transactions::what_looks_like_a_half_message_in_a_body_ends_nothing
  edits:
    - sound: '!claims.is_at(half_offset, request.position)'
      faulty: 'false'

- name: MovedTimerOutlivesRecall
  what: a successor delivers a timer that was moved behind its recall
  test: wheel::schedule::tests::a_timer_that_was_moved_behind_its_recall_stays_recalled_for_a_successor
  edits:
    - sound: '!self.first_waiting_due().is_some_and(recalls)'
      faulty: 'true'

- name: DeliveredTimerIsRecalled
  what: a timer that came while a clock was ahead is recalled with success
  test: remoting::tests::timers::what_may_have_been_delivered_too_early_cannot_be_recalled
  edits:
    - sound: timers.may_have_delivered(handle.due, latest)
      faulty: 'false'

- name: DelayedMessageExpires
  what: a log file is deleted while a message in it waits for its level
  test: remoting::tests::redelivery::an_expired_file_stays_while_a_message_in_it_waits_for_its_level
  edits:
    - sound: timers::first_delayed_position(&broker.replica).get()
      faulty: Offset::MAX

- name: ShortenedLevelDeliversAtOnce
  what: delayed messages come at once if their level was shortened
  test: delay::level::tests::a_message_is_due_at_its_time_or_when_its_time_makes_no_sense
  edits:
    - sound: stored().is_none_or(|stored| stored > latest)
      faulty: 'true'

- name: ClockSkewDeliversAtOnce
  what: delayed messages come at once if the new master's clock is behind
  test: delay::level::tests::a_message_is_due_at_its_time_or_when_its_time_makes_no_sense
  edits:
    - sound: now.saturating_add(skew)
      faulty: now

- name: OrderedPopGoesToRetryTopic
  what: what an earlier master handed out in order never comes again
  test: table::tests::what_an_earlier_master_has_handed_out_in_order_stays_in_its_queue
  edits:
    - file: broker/pop/src/queue.rs
      after: fn keep_order(
      sound: '!self.is_orderly()'
      faulty: 'false'

- name: ForeignReceiptEndsMessage
  what: a receipt of another broker set ends a message that nobody popped
  test: remoting::tests::pop::a_receipt_of_another_broker_set_is_named_so_whatever_its_topic_and_offset
  edits:
    - sound: named == own
      faulty: 'true'

- name: ForeignPopIsServed
  what: a pop that is meant for another broker set takes messages
  test: remoting::tests::pop::a_pop_for_another_broker_set_takes_nothing
  edits:
    - sound: frame.ext.get(BROKER_SET).unwrap_or("")
      faulty: '""'

- name: CommitEndsReset
  what: a commit ends a reset although the group never went back
  test: remoting::tests::resets::a_consumer_that_reads_ahead_follows_a_reset_to_the_offset_that_it_commits
  edits:
    - sound: by != CommittedBy::Pull
      faulty: 'false'

- name: ReplacedMasterDeletesTopic
  what: a replaced master deletes a topic that its successor has made anew
  test: tests::deleting::a_master_that_was_replaced_deletes_no_topic
  edits:
    - sound: '!matches!(writer.gate, AppendGate::Open(epoch) if epoch == required)'
      faulty: 'false'

- name: LateDeletionTakesLaterEpochs
  what: a deletion that is finished late takes the messages of later masters
  test: remoting::tests::settings::a_deletion_that_is_finished_late_leaves_the_messages_of_later_epochs
  edits:
    - sound: end_of_epoch(broker, removed_in)
      faulty: None::<Offset>

- name: DeletionEndsLaterMark
  what: the end of a deletion removes the mark of a later one (S13)
  test: settings::topics::tests::an_unchanged_topic_does_not_move_the_version
  edits:
    - sound: self.being_deleted.get(name) == Some(&removed_in)
      faulty: self.being_deleted.contains_key(name)

- name: BegunDeletionIsLeft
  what: nobody finishes a deletion that an earlier process has begun
  test: remoting::tests::settings::a_deletion_that_was_begun_is_finished_by_the_next_process
  edits:
    - sound: marked.is_empty()
      faulty: 'true'

- name: ReturningMasterSkipsTimers
  what: a returning master takes over the progress of a slave that has never had its oldest timers
  test: peers::sync::returning_master::tests::a_master_takes_only_what_is_further_than_its_own
  edits:
    - sound: has_from(TIMER_TOPIC, 0, first_open.unwrap_or(0))
      faulty: 'true'

- name: FixedSlaveForgetsTheFirstTimer
  what: a slave with a fixed role does not know which files its master's timers need
  test: peers::sync::java::tests::a_master_without_timers_leaves_their_progress_as_it_is
  edits:
    - sound: delays.as_ref().and_then(|it| it.timers.clone())
      faulty: None

- name: SlaveKeepsConsumersThatItCannotServe
  what: a slave that cannot read a queue does not send its consumers to the master
  test: pull::decision::tests::only_a_master_that_knows_its_queues_moves_a_consumer_back
  edits:
    - sound: slave && master_may_have(status)
      faulty: slave && master_may_have(status) && status != GetStatus::OffsetFoundNull

- name: FirstLiteMessagesAreSkipped
  what: a client that has subscribed to a new lite topic gets only the last of its first messages
  test: remoting::tests::light_queues::a_client_gets_the_messages_of_its_lite_topics_in_order
  edits:
    - after: no queue to keep an offset for.
      sound: 'false'
      faulty: 'true'

- name: FixedSlaveKnowsNoPops
  what: a slave that acts for its master hands out again all that follows one unacknowledged pop
  test: acting::a_slave_delivers_to_another_master_and_gives_the_progress_back
  edits:
    - sound: it.next <= end
      faulty: 'false'

- name: OldPopsOfRocketmqAreDropped
  what: what a RocketMQ broker has popped before a pause of hours never comes again
  test: revive::tests::a_checkpoint_from_before_a_long_pause_counts_when_its_timer_brings_it
  edits:
    - sound: wall_ms().saturating_sub(point.pop_time)
      faulty: '0'

- name: PullsFillTheOffsetTable
  what: pulls store offsets for light queues that do not exist, until no slave can copy the table
  test: remoting::tests::light_queues::a_pull_stores_no_offset_for_a_light_queue_that_does_not_exist
  edits:
    - sound: '!replica.has_queue(topic, *queue_id)'
      faulty: 'false'

- name: MisdatedTimerKeepsTheLog
  what: a timer that was stored while the clock was far ahead keeps every later file of the log
  test: wheel::schedule::tests::a_timer_is_moved_when_its_file_expires_or_when_many_came_after_it_and_it_is_not_new
  edits:
    - sound: stored > now.saturating_add(MISDATED_MS)
      faulty: 'false'

- name: ReturningMasterDropsPops
  what: a returning master hands out again all that its slave has popped behind a message that only it had finished
  test: peers::sync::returning_master::tests::a_master_takes_the_pops_of_a_slave_that_still_waits_for_what_the_master_has_finished
  edits:
    - sound: popped.above(done)
      faulty: popped.above(0)

- name: SilentNameserverHoldsUpAssignments
  what: while the first nameserver is silent, consumers that ask the broker for their queues get none
  test: remoting::tests::new_groups::a_silent_nameserver_keeps_no_consumer_from_its_queues
  edits:
    - sound: if is_last { TIMEOUT } else { NEXT_AFTER }
      faulty: TIMEOUT

- name: LaggingSlaveSkipsWaitingMessages
  what: a returning master skips the delayed messages that its slave had not copied
  test: peers::sync::returning_master::tests::a_slave_has_read_no_message_before_its_log_or_behind_it
  edits:
    - file: broker/src/peers/sync/returning_master.rs
      sound: 'log.contains(&position)'
      faulty: 'log.start <= position'

- name: RefusedCommitsUseUpChecks
  what: a transaction is given up although its producer has committed it at each check
  test: remoting::tests::transactions::a_commit_that_the_broker_cannot_store_uses_up_no_check
  edits:
    - file: broker/transactions/src/claims.rs
      sound: 'open.forget_checks(half_offset)'
      faulty: '()'

- name: LaggingSlaveTakesProgress
  what: a slave passes messages whose copies it lacks, and loses them when it is made the master
  test: follower::tests::scripts::updates_wait_for_the_log_and_settings_do_not
  edits:
    - sound: self.offsets.at(key, *queue).is_some()
      faulty: 'false'

- name: LateTimersBehindTheHorizonArePassed
  what: a successor skips late timers that did not fit the memory
  test: wheel::schedule::tests::late_timers_that_do_not_fit_the_memory_are_not_passed_either
  edits:
    - sound: self.complete_to().is_some_and(|complete| complete < delivered)
      faulty: 'false'

- name: RunningConsumerSkipsAfterALoss
  what: a running consumer does not hear that its offset was moved back
  test: progress::tests::offsets_beyond_their_queue_are_clamped_to_its_end
  edits:
    - file: broker/catalog/src/progress.rs
      sound: is_brokers_group(group)
      faulty: 'true'

- name: ProgressOvertakesTheLog
  what: a lagging member takes a waiting message for delivered, and lacks its copy (S13)
  test: peers::sync::tests::a_slave_takes_no_progress_that_is_ahead_of_its_log
  edits:
    - sound: batch.needs <= log_end
      faulty: 'true'

- name: PopSkipsAnAddedQueue
  what: a group that pops begins at the end of a queue that was added while it was away
  test: remoting::tests::pop::a_group_gets_all_of_a_queue_that_was_added_while_it_was_away
  edits:
    - sound: self.replica.queues.get(topic, *queue_id).first()
      faulty: self.replica.queues.get(topic, *queue_id).end()

- name: LateDeletionTakesNewLightMessages
  what: a deletion that is finished late deletes what a light queue has got since
  test: remoting::tests::light_queues::a_deletion_that_is_finished_late_leaves_what_a_light_queue_has_got_since
  edits:
    - after: removed_in).into_iter().chain(
      sound: at_removal
      faulty: None::<Offset>

- name: DeletionStopsDispatchInsideARecord
  what: a deletion whose limit is inside a record stops all consume queues
  test: remoting::tests::light_queues::a_deletion_that_is_finished_late_leaves_what_a_light_queue_has_got_since
  edits:
    - file: broker/store/src/queues/topics.rs
      sound: 'self.record_start(below)'
      faulty: 'below'

- name: ExpiredLightQueueBeginsAtZero
  what: a consumer with its own offsets skips the next messages of an expired light queue
  test: remoting::tests::light_queues::an_expired_light_queue_goes_on_with_its_numbers
  edits:
    - sound: unused.iter().filter(|it| light_queue::is_light(it)).count() <= light_queues
      faulty: 'false'

- name: ExpiredPopsStayInFlight
  what: expired messages in flight use up the limit of all groups
  test: table::tests::what_is_never_due_stops_other_groups_only_until_it_has_expired_or_its_group_is_deleted
  edits:
    - sound: 'entry.queue.committed() >= first'
      faulty: 'true'

- name: ClientsForgePopCheckpoints
  what: a producer writes a checkpoint, and a group skips its messages
  test: remoting::tests::pop::what_a_rocketmq_master_has_popped_comes_again_unless_it_is_acknowledged
  edits:
    - sound: '!topic.starts_with(REVIVE_TOPIC_PREFIX)'
      faulty: 'true'

- name: EarlyAcknowledgementsGrowWithoutBound
  what: a consumer fills the memory with acknowledgements of an earlier master
  test: table::tests::what_is_acknowledged_before_it_is_handed_out_has_a_limit_for_all_queues
  edits:
    - sound: self.done_ahead < MAX_DONE_AHEAD_TOTAL.get()
      faulty: 'true'

- name: BusyJavaMastersPopsAreDropped
  what: the newest messages in flight of a busy RocketMQ master never come again
  test: revive::checkpoints::tests::a_queue_with_too_many_records_is_popped_again
  edits:
    - sound: self.dropped_from.get(&id.queue).is_none_or(|from| id.start_offset < *from)
      faulty: 'false'

- name: LostTimerKeepsTheLog
  what: a timer that the disk has lost keeps the whole log until it is due
  test: remoting::tests::timers::a_timer_that_the_disk_has_lost_does_not_keep_the_log
  edits:
    - sound: matches!(queue(replica).local_record(ranked.1, entry), Ok(None))
      faulty: 'false'

- name: ActingSlaveMovesConsumers
  what: an acting slave moves consumers past messages that only its master has
  test: acting::a_slave_delivers_to_another_master_and_gives_the_progress_back
  edits:
    - file: broker/groups/src/pull.rs
      sound: 'ReadAuthority::Slave'
      faulty: 'master_authority(replica)'

- name: TimersKeepAFullDiskFull
  what: timers that cannot be delivered keep a full disk full, whatever the operator sets
  test: timers::timers_that_have_filled_a_disk_give_way_only_if_the_operator_accepts_their_loss
  edits:
    - sound: 'free != FreeSpace::Forced'
      faulty: 'true'

- name: StoppedGroupSkipsANewSet
  what: a stopped group is not owed what a new broker set gets meanwhile
  test: sets::a_stopped_group_is_owed_the_messages_of_a_further_set
  edits:
    - file: broker/groups/src/owed.rs
      sound: settings.declaration.group(group)?.reads_elsewhere_since(&replica.config.broker_name, topic)
      faulty: 'None::<i64>'

- name: TimersWithOneKeyCountAsOne
  what: of two moved timers with one unique key only the first is delivered
  test: tests::copies_of_timers_that_differ_only_in_their_bodies_all_come
  edits:
    - sound: 'timer.body_crc'
      faulty: '0'

- name: OpenTransactionExpires
  what: a log file is deleted while a transaction in it is open
  test: remoting::tests::transactions::an_open_transaction_outlives_its_file
  edits:
    - sound: transactions::first_half_position(&broker.replica).get()
      faulty: 'Offset::MAX'

- name: ProgressIsCheckedAgainstAnUncutLog
  what: a slave takes progress for bytes that it is about to cut, and skips a waiting message as master (S13)
  test: peers::sync::tests::a_slave_takes_no_progress_that_is_ahead_of_its_log
  edits:
    - sound: replication.log_epoch() >= self.following.epoch
      faulty: 'true'

- name: LitePopsTakeAllMemory
  what: waiting pops of many lite topics take gigabytes
  test: waiting_pops::tests::pops_of_many_lite_topics_share_a_limit_that_spares_the_others
  edits:
    - sound: 'retry_topics.len() > FEW_TOPICS'
      faulty: 'false'

- name: CopiesDisplaceRecalls
  what: after a million moved timers a recalled one is delivered
  test: wheel::schedule::ended::tests::copies_leave_room_for_recalls
  edits:
    - file: broker/timers/src/wheel/schedule/ended.rs
      sound: 'self.has_room()'
      faulty: 'true'

- name: CopyingReplicaDeletesTimers
  what: a replica without the progress of the timers deletes those that wait
  test: remoting::tests::timers::a_slave_keeps_timers_of_whose_progress_it_knows_nothing
  edits:
    - sound: 'read_to == 0'
      faulty: 'false'

- name: SlaveOfJavaKeepsTimersForEver
  what: a slave of a RocketMQ master without timers never deletes the log behind an old timer
  test: peers::sync::tests::timers_do_not_keep_the_log_under_a_java_master_that_has_none
  edits:
    - sound: polled.pending.applied() > 0
      faulty: 'false'

- name: RewrittenCheckPointIsDropped
  what: a popped message that a RocketMQ master could not copy to the retry topic never comes again
  test: revive::checkpoints::tests::a_checkpoint_that_was_written_again_outlives_the_first_one
  edits:
    - sound: finished.contains(&check_point.0)
      faulty: finished.iter().any(|done| done.0 == check_point.0.0)

- name: RepeatedCommitSucceedsAtOnce
  what: a commit that no slave has is answered with success
  test: remoting::tests::transactions::a_commit_succeeds_only_when_the_slave_has_it
  edits:
    - sound: writer.log_confirmed().await
      faulty: 'Ack::Acknowledged'

- name: TimersWithOtherPropertiesAreOne
  what: moved timers with one id and different user properties are delivered once
  test: wheel::schedule::ended::tests::a_copy_replaces_its_own_timer_only
  edits:
    - sound: '!is_added(name)'
      faulty: 'is_added(name) && name.is_empty()'

- name: SwitchoverLeavesProgressBehind
  what: the successor in a planned change lacks the last offsets, and delivers delayed messages again
  test: delayed::a_switchover_repeats_no_delivery_and_keeps_the_last_offset
  edits:
    - after: pub async fn pass_on_progress
      sound: self.replica.mastership()
      faulty: None::<Arc<Mastership>>

- name: SwitchoverLeavesPopUnanswered
  what: the successor in a planned change has a pop without an answer, so its messages stay invisible
  test: router::tests::a_planned_change_waits_for_a_pop_that_has_taken_messages
  edits:
    - sound: popped.has_messages().then_some(permit)
      faulty: Some(permit).filter(|_| false)

- name: SlaveDeletesOpenTransaction
  what: a slave deletes the expired file of a transaction that is open on its master
  test: left_behind::a_slave_keeps_an_expired_file_while_a_transaction_in_it_is_open
  edits:
    - sound: replica.queues.get(TRANS_HALF_TOPIC, 0).bounds()
      faulty: replica.queues.get(TRANS_HALF_TOPIC, 0).bounds().filter(|_| replica.is_master())

- name: ChecksOverflowProducer
  what: a producer drops checks, and their transactions are never decided
  test: check_window::tests::a_producer_gets_more_checks_after_a_response_or_after_a_while
  edits:
    - sound: 'checks.len() < WINDOW.get()'
      faulty: 'true'

- name: UnansweredCheckCounts
  what: a transaction is given up although no producer has answered
  test: tests::no_transaction_is_given_up_while_its_producer_is_silent
  edits:
    - file: broker/transactions/src/scan.rs
      sound: open.checked(due.half_offset, policy, wall_ms())
      after: 'Ok(true) =>'
      faulty: '{ open.responded(due.half_offset); open.checked(due.half_offset, policy, wall_ms()) }'

- name: CutDeliveryEndsTimer
  what: a master that is elected again skips a timer whose delivery it has cut
  test: wheel::schedule::tests::a_new_mastership_keeps_recalls_and_trusts_no_earlier_delivery
  edits:
    - sound: 'std::mem::take(&mut self.ended).only_recalls()'
      faulty: 'std::mem::take(&mut self.ended)'

- name: PopRetryEscapesToAnySet
  what: an acting slave sends a popped message to a set where nobody pops its topic
  test: peers::other_brokers::tests::a_popped_message_needs_a_master_with_the_topic_that_was_popped
  edits:
    - sound: "popped_topic(group, &message.topic)"
      faulty: "None"

- name: PopRetryTopicIsTakenForGroup
  what: a master that creates no groups refuses the popped messages of an acting slave
  test: acting::popped_messages_go_only_to_a_master_that_has_their_topic
  edits:
    - sound: "group_of(retry).is_some_and(is_group)"
      faulty: "true"

- name: PopRetryOfOtherVersionIsTaken
  what: a master takes a popped message into a retry topic that its pops do not read
  test: remoting::tests::pop::a_popped_message_of_another_set_is_taken_only_where_its_group_will_find_it
  edits:
    - sound: retry_topics(replica, group, popped).contains(retry)
      faulty: "true"

- name: RereadHidesNewTimers
  what: new timers and recalls are not seen while more than a million timers are read again
  test: wheel::schedule::tests::new_timers_and_recalls_do_not_wait_while_the_queue_is_read_again
  edits:
    - file: broker/timers/src/wheel/schedule.rs
      after: fn next(&self
      sound: self.next.max(min)
      faulty: 'if self.again.is_empty() { self.next.max(min) } else { i64::MAX }'

- name: LiteOffsetsStayForEver
  what: the offsets of expired lite topics fill the table of consumer offsets
  test: remoting::tests::light_queues::the_offset_of_a_lite_topic_goes_with_its_last_message_and_reader
  edits:
    - sound: expired.contains(queue)
      faulty: 'false'

- name: ReceiptMovesBrokersProgress
  what: a client acknowledges for the broker's own group, and a new master skips an open transaction
  test: remoting::tests::pop::a_batch_of_acknowledgements_and_wrong_requests_get_rocketmqs_codes
  edits:
    - file: broker/pop/src/receipts.rs
      sound: is_brokers_group(group)
      faulty: 'false'

- name: OldHalfMessageKeepsTheLog
  what: an open transaction keeps its file for ever
  test: remoting::tests::transactions::a_transaction_that_was_given_up_outlives_its_file_and_can_be_resumed
  edits:
    - sound: now.abs_diff(it.stored) >= policy.max_stay_ms.unsigned_abs()
      faulty: now < 0 && policy.max_stay_ms < it.stored

- name: GroupGetsForeignRetries
  what: a group gets the retries of another one whose retry topic has the same name
  test: remoting::tests::retry_topics::a_retry_topic_that_an_older_release_has_shared_gives_each_group_its_own
  edits:
    - sound: 'owner != group'
      faulty: 'false'

- name: PullRetriesAreLeftBehind
  what: a group that begins to pop never gets its earlier retries
  test: remoting::tests::retry_topics::a_group_that_begins_to_pop_gets_what_it_has_failed_at_while_it_pulled
  edits:
    - sound: 'subscribes(&pulled) == Some(true)'
      faulty: 'true'

- name: PopRetriesAreLeftBehind
  what: a group that begins to pull never gets its earlier retries
  test: remoting::tests::retry_topics::a_group_that_begins_to_pull_gets_what_it_has_failed_at_while_it_popped
  edits:
    - sound: 'subscribes(topic) != Some(false)'
      faulty: 'false'

- name: JavaDropsWithoutDeadLetter
  what: Java's popping consumer gets a message that it would drop
  test: remoting::tests::retry_topics::a_message_that_javas_consumer_would_drop_becomes_a_dead_letter
  edits:
    - sound: retry.consumer_drops
      faulty: 'false'

- name: SentOnKeepsItsHistory
  what: a message that is sent on keeps its old marks
  test: remoting::tests::sent_on::a_message_that_is_sent_on_is_a_new_one
  edits:
    - sound: '!pairs.names().any(is_trace)'
      faulty: 'true'

- name: BatchLosesItsProperties
  what: a hook's property on a batch reaches no message
  test: remoting::tests::sent_on::each_message_of_a_batch_gets_what_a_hook_has_set_on_the_batch
  edits:
    - sound: 'properties::get(own, name).is_none()'
      faulty: 'name.is_empty()'

- name: BroadcastLocksAreExclusive
  what: only one ordered member of a broadcasting group gets messages
  test: remoting::tests::consumers::each_member_of_a_broadcasting_group_gets_the_lock_of_a_queue
  edits:
    - sound: 'data.message_model == BROADCASTING'
      faulty: 'false'
