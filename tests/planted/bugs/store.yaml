# Faults of the store and of replication, mostly with disks that fail or change bytes.

- name: UnwritableQueuePassesProbe
  what: a disk counts as healthy while no consume queue can be written (S14)
  test: tests::failing::the_probe_fails_while_a_queue_cannot_be_written
  edits:
    - after: fn probe_queues(
      sound: self.health.dispatch_fails.load(Ordering::Acquire)
      faulty: 'false'

- name: RefusedLogFilePassesProbe
  what: a disk that has room but refuses log files counts as healthy (S14)
  test: tests::failing::the_probe_fails_while_the_log_gets_no_file_although_the_disk_has_room
  edits:
    - after: fn note_refused(
      sound: '!lacks_descriptor(error)'
      faulty: is_full(error)

- name: LogDiskIsNotProbed
  what: a commit log on a disk of its own is not probed (S14)
  test: tests::failing::the_probe_fails_with_the_disk_of_a_log_outside_the_root_folder
  edits:
    - file: broker/store/src/log/flush.rs
      sound: log_folder::on_own_disk(&self.config)
      faulty: None::<std::path::PathBuf>

- name: ZeroedEntriesAreSkipped
  what: consumers skip queue entries that read as zeroes
  test: tests::damaged::queue_entries_that_read_as_zeroes_move_no_consumer
  edits:
    - sound: (it.offset, it.size) == (0, 0)
      faulty: 'false'

- name: ChangedEntryIsSkipped
  what: consumers skip a changed entry of a quiet queue
  test: tests::damaged::a_changed_entry_of_a_quiet_queue_moves_no_consumer
  edits:
    - sound: 'self.next_entries(queue, index, 1)?.first().map(place) != Some(place(entry))'
      faulty: 'true'

- name: OldChangedBodyCutsLog
  what: a start that builds lost queues cuts the log at an old changed body
  test: tests::damaged::a_start_that_verifies_the_whole_log_of_a_replica_leaves_an_old_changed_body_to_its_reader
  edits:
    - sound: size > 0 && end <= repairable
      faulty: 'false'

- name: ChangedByteMakesLogForeign
  what: a slave takes its log for another one if its disk has changed a byte
  test: tests::damaged::neither_master_nor_slave_compares_a_changed_message
  edits:
    - sound: '!holds && is_repairable'
      faulty: 'false'

- name: ChangedQueueOffsetIsCopied
  what: slaves copy a record whose queue offset the disk has changed
  test: tests::damaged::neither_master_nor_slave_compares_a_changed_message
  edits:
    - file: broker/store/src/log/readable.rs
      sound: self.is_misnumbered(&record, &mut numbers)
      faulty: 'false'

- name: SizeFieldAloneIsTrusted
  what: a changed size field makes acknowledged records look unfinished (S7)
  test: tests::recovering::what_was_on_disk_and_is_gone_is_said_until_it_is_reported
  edits:
    - sound: size.min(reader.size_by_lengths(&file, end, file.end()).unwrap_or(size))
      faulty: size
    - sound: DiskReader::default().size_by_lengths(&file, at, file.end())
      faulty: None

- name: RecordInBodyBlocksEpoch
  what: half a record counts as damage if its body looks like a record
  test: tests::recovering::a_half_record_with_records_in_its_body_is_no_damage
  edits:
    - sound: DiskReader::default().size_by_lengths(&file, end, max)
      faulty: DiskReader::default().first_intact(&file, end + 1, max).map(|at| (at - end) as usize)

- name: NewLogForgetsQueueEnds
  what: a log that begins anew numbers its idle queues from 0 again
  test: tests::truncating::a_log_that_begins_anew_keeps_the_queue_ends_that_its_master_has_told
  edits:
    - sound: self.ends_in_log.lock().clone()
      faulty: Vec::new()

- name: TailsFillTheRootDisk
  what: what is cut from a log on its own disk is copied to the root folder
  test: tests::truncating::a_log_outside_the_root_folder_keeps_its_tails_beside_it
  edits:
    - after: fn parent_of_tails(
      sound: log_folder::on_own_disk(&self.config)
      faulty: None::<PathBuf>

- name: LogSetAsideKeepsDiskFull
  what: a log that was set aside leaves no room for the master's
  test: disk::retention::tests::a_log_that_was_set_aside_makes_room_on_an_almost_full_disk
  edits:
    - sound: config.max_truncated_bytes.min(space.total / 100)
      faulty: config.max_truncated_bytes

- name: LeftBehindUnderJavaControllers
  what: under RocketMQ's controllers a slave that is left behind stays out
  test: replica::slave::tests::scripts::a_log_that_the_master_has_left_behind_is_set_aside
  edits:
    - after: let tells_next_offset =
      sound: self.config.peer != Peer::Fixed
      faulty: self.config.peer == Peer::Baton

- name: RecordThatEntersItsQueueIsDamage
  what: a race with the dispatcher makes a master take an intact record for damaged, and no slave joins (S14)
  test: tests::damaged::a_message_that_enters_its_queue_during_the_check_for_a_slave_is_no_damage
  edits:
    - sound: index != record.queue_offset
      faulty: 'true'
    # The second walk would find the message in its queue.
    - sound: 'self.verify_records(file, self.record_before(file, from, is_queued), from..to)'
      faulty: 'Err(from)'

- name: FullQueueDiskKeepsExpiredFiles
  what: a full disk keeps its expired queue files if the log is on another disk (S14)
  test: tests::deleting::a_full_disk_gets_its_room_from_expired_files
  edits:
    - sound: self.expire_queues()
      faulty: self.keep_ends(self.log.min()).and_then(|()| self.expire_queues())

- name: MissingFirstQueueFileHidesMessages
  what: a start takes the messages of a queue's missing first file for expired
  test: tests::damaged::a_queue_that_has_lost_its_first_file_is_built_again
  edits:
    - sound: 'self.lacks_beginning(&queue)?'
      faulty: 'false'

- name: ChangedQueueOffsetHidesTheQueue
  what: one changed queue offset hides all other messages of a queue that is built again
  test: tests::damaged::a_changed_queue_offset_hides_no_message_when_its_queue_is_built_again
  edits:
    - sound: '!is_new()'
      faulty: 'true'

- name: SlaveCopiesChangedQueueId
  what: a new replica copies a record whose queue id the disk has changed
  test: tests::damaged::no_slave_copies_a_changed_queue_id_unless_another_replica_has_the_same
  edits:
    - sound: 'has_passed(it)'
      faulty: 'false'
    - sound: 'at < self.dispatched_offset() && has_queue_offset(record)'
      faulty: 'false'

- name: NewestMessagesAreNeverChecked
  what: a quiet broker delivers changed messages, however old they are
  test: tests::damaged::a_message_of_this_process_is_checked_after_a_minute
  edits:
    - sound: 'now >= aging.since + IN_MEMORY_MS'
      faulty: 'false'

- name: FillerBeforeTheMemberIsBack
  what: a message is given up while the only replica with a copy restarts
  test: peers::copies::tests::a_member_is_missed_for_ten_minutes_or_until_it_is_back
  edits:
    - sound: 'now < left + LONGEST_ABSENCE_MS'
      faulty: 'false'

- name: EmptyQueueKeepsItsOldEnd
  what: an empty queue that had begun again with 0 moves consumers beyond its next messages
  test: tests::numbering::a_topic_that_a_java_master_has_made_anew_keeps_its_messages_and_consumers_under_its_successor
  edits:
    - sound: 'it.end < self.queue_begin(&it.topic, it.queue_id)'
      faulty: 'false'

- name: FixedMasterOverwritesAChangedBody
  what: a start gives up a message that the slave has
  test: tests::damaged::a_master_with_a_fixed_role_leaves_an_old_changed_body_to_its_reader_too
  edits:
    - file: broker/store/src/recovery/log_end.rs
      after: '(false, _) =>'
      sound: 'flushed'
      faulty: '0'

- name: UnreadablePageGetsAFillerAtOnce
  what: a message is given up although its page is unreadable for a moment only
  test: tests::damaged::a_message_that_reaches_into_a_bad_page_gets_no_filler_as_a_changed_one
  edits:
    - sound: 'self.is_unreadable_instead(&file, damage, &part)'
      faulty: 'false'

- name: DamagedLastRecordStopsTheSet
  what: no slave copies past a damaged last message, and without the slave no next one comes
  test: tests::damaged::readers_go_on_behind_a_message_that_no_replica_has
  edits:
    - sound: '(at + 1..=until).contains(it)'
      faulty: '*it < 0'

- name: BlankSlotsStayInMemory
  what: a new replica keeps megabytes for each queue of an old broker
  test: queues::consume_queue::tests::blank_slots_take_no_memory_once_they_are_written
  edits:
    - sound: 'writer.staged.shrink_to(KEPT_CAPACITY)'
      faulty: '()'

- name: ChangedEntryLosesAWaitingMessage
  what: a delayed message is skipped because the disk has changed its entry
  test: tests::damaged::a_waiting_message_is_found_although_its_entry_points_outside_the_log
  edits:
    - after: 'self.belongs_elsewhere(record, entry, &queue, index)) {'
      sound: 'self.search_record(&queue, index, entry)'
      faulty: 'Ok(None)'

- name: RepairAsksForALaterEpoch
  what: the only replica that has a damaged message says that it has none
  test: damaged_log::a_slave_that_was_away_for_an_epoch_repairs_a_message_near_its_end
  edits:
    - sound: 'damage.kind == DamageKind::Changed && offset < it.end'
      faulty: 'it.end < 0'

- name: ChangedSectorHidesMessages
  what: consumers skip the messages of a sector of their queue that the disk has changed
  test: tests::damaged::a_sector_of_changed_entries_moves_no_consumer
  edits:
    - sound: 'is_in_order && entry.offset < self.log.min()'
      faulty: 'entry.offset < self.log.min()'

- name: FailedRepairHidesTheMessage
  what: a message whose repair has reached only the page cache is skipped from then on
  test: tests::damaged::a_message_that_is_changed_again_is_repaired_again
  edits:
    - sound: 'self.damages.forget_wrong_entry(found.offset, found.size as usize)'
      faulty: '()'

- name: RecordsBehindABadPageAreDestroyed
  what: a start cuts intact records behind a bad page without a copy, and reports no loss (S12)
  test: tests::recovering::records_behind_a_zeroed_stretch_are_kept_and_count_as_a_possible_loss
  edits:
    - sound: 'near.or_else(far)'
      faulty: 'near'

- name: ReelectedMasterSkipsItsOwnMessage
  what: a master that is elected again moves consumers past its own last message
  test: tests::numbering::a_queue_does_not_begin_behind_a_message_of_an_earlier_mastership
  edits:
    - sound: 'self.positions.copied_to.fetch_max(end, Ordering::AcqRel)'
      faulty: '0'

- name: FixedPairWaitsForEachOther
  what: damage in the last bytes of a fixed master is never repaired, although its slave has them
  test: fixed_roles::a_message_that_the_masters_disk_has_changed_comes_from_its_slave
  edits:
    - sound: '!error.is::<CallError>()'
      faulty: 'error.is::<CallError>()'

- name: RemovedIntentReturnsAfterPowerFailure
  what: a power failure brings back the intent of a cut, and the next start cuts flushed messages (S12)
  test: tests::failing::a_start_after_a_crash_syncs_the_stores_folder
  edits:
    - sound: 'disk.sync_dir(root)'
      faulty: 'Ok(())'

- name: OldIntentCutsWhatRocketMqStored
  what: an unfinished cut is finished although RocketMQ's broker has run since (S9)
  test: tests::truncating::an_intent_is_dropped_only_if_rocketmq_has_stored_messages_since
  edits:
    - sound: 'saved.logics_timestamp > dispatched_at'
      faulty: 'false'

- name: OldIntentCutsAcceptedLog
  what: the unfinished cut of a lost log is done on the log that takes its place (S9)
  test: tests::folders::the_log_of_another_store_is_refused_until_somebody_accepts_it
  edits:
    - after: fn take_log_as_it_is(
      sound: 'self.intent_done()?'
      faulty: '()'

- name: MistypedRootIsALostStore
  what: the last member starts on a wrong folder, and a stale replica is elected (S7)
  test: tests::recovering::a_new_store_of_a_replica_with_an_id_is_a_loss_until_it_is_reported
  edits:
    - file: broker/store/src/recovery/provenance.rs
      sound: 'config.has_id'
      faulty: 'false'

- name: QueueDiskIsNotProbed
  what: a master whose queues hang on a disk of their own stays master (S14)
  test: tests::failing::the_probe_fails_with_the_disk_of_the_queues
  edits:
    - sound: 'self.queues.on_own_disk()'
      faulty: 'self.queues.on_own_disk().filter(|_| false)'

- name: FailedRepairCountsAsDone
  what: a page that stays unreadable is repaired for ever, and no other replica takes over
  test: tests::damaged::a_page_that_stays_unreadable_does_not_count_as_repaired
  edits:
    - sound: 'file.populate(damage.position..damage.position + size)'
      faulty: 'Ok(())'

- name: LostCheckpointHidesLostFiles
  what: a member without its checkpoint and its newest log files is elected, and the others cut theirs (S7)
  test: restored_store::a_member_without_its_checkpoint_and_its_newest_log_file_does_not_lead
  edits:
    - sound: 'store.detect_lost_checkpoint()?'
      faulty: 'false'

- name: SlaveExpiresBeforeItsMaster
  what: a slave with a shorter retention deletes a backlog, and may be elected
  test: left_behind::a_slave_with_a_shorter_retention_keeps_what_its_master_has
  edits:
    - sound: 'min_offset.unwrap_or(0)'
      faulty: 'Offset::MAX'

- name: FullQueueDiskFreesNothing
  what: replicas without a master delete no expired file while the disk of their queues is full
  test: disk::retention::tests::a_full_disk_of_the_queues_lets_expired_files_go_and_no_others
  edits:
    - sound: 'disks.fullest.is_almost_full(config)'
      faulty: 'disks.log.is_almost_full(config)'

- name: QueueVolumeIsNotMeasured
  what: a volume of the consume queues fills without a warning
  test: disks::a_disk_of_the_queues_alone_has_the_same_thresholds
  edits:
    - file: broker/config/src/disk_space.rs
      after: 'config.root(),'
      sound: 'queue_folder(config)'
      faulty: 'config.root()'

- name: SmallDiskNeverCountsAsFull
  what: a disk without room for another log file stays below all thresholds, and nothing is deleted
  test: disk_full::a_disk_without_room_for_another_log_file_counts_as_full
  edits:
    - after: 'far below all thresholds.'
      sound: 'broker.store.lacks_room()'
      faulty: 'false'

- name: DeletedFilesKeepTheDiskFull
  what: log files that an operator has deleted keep their room
  test: tests::appending::files_that_an_operator_has_deleted_give_their_room_back
  edits:
    - sound: '!first.path.is_symlink()'
      faulty: 'false'

- name: OneRefusalDeletesTheWholeLog
  what: a disk counts as full although deletions have made room
  test: tests::failing::a_lack_of_room_has_to_show_again_after_a_deletion
  edits:
    - file: broker/store/src/log/retention.rs
      after: 'self.probe.was_refused_for_room.store('
      sound: 'false'
      faulty: 'true'

- name: RegistrationErasesALoss
  what: the answer to an earlier registration erases the note of a log that is being set aside
  test: tests::damaged::a_log_that_was_set_aside_counts_as_lost_until_it_is_copied_again
  edits:
    - sound: 'self.positions.lost_until.load(Ordering::Acquire) > 0'
      faulty: 'self.lacks_lost_bytes()'

- name: FillerCoversEarlierMessages
  what: a filler covers earlier damaged messages that a copying replica has
  test: tests::damaged::a_filler_leaves_earlier_damaged_messages_to_be_repaired
  edits:
    - sound: 'from_message(part, damage)'
      faulty: 'part'

- name: FlushedRecordLooksTorn
  what: a takeover cuts RocketMQ's log at an intact record with a zero in a property
  test: dledger::tests::zeroes_in_a_property_do_not_end_a_log_that_was_carried_over
  edits:
    - sound: 'self.checkpoint.saved().flushed_before_ms()'
      faulty: '0'

- name: DeletedFileTakesMessages
  what: a broker acknowledges messages in a log file that was deleted
  test: tests::failing::a_store_whose_last_log_file_is_deleted_takes_no_more_messages
  edits:
    - sound: 'missing().is_none()'
      faulty: 'true'

- name: LoneMasterKeepsChangedQueueOffset
  what: a new replica numbers a queue by a header that the disk of its lone master has changed
  test: tests::damaged::a_changed_header_that_no_replica_has_is_restored_before_a_slave_copies_it
  edits:
    - sound: 'self.restore_header(&file, damage)?'
      faulty: 'false'

- name: LostSectorMakesAnotherLog
  what: healthy slaves set their logs aside because of zeroes in properties on their master
  test: tests::damaged::zeroes_that_a_lost_sector_has_left_in_the_masters_log_do_not_make_it_another_log
  edits:
    - sound: 'self.lacks_only_properties(&it, bytes)'
      faulty: 'it.is_empty()'

- name: RenamedQueueIsNotRebuilt
  what: a queue whose folder was renamed begins again with 0
  test: tests::folders::a_queue_whose_folder_was_renamed_is_built_again
  edits:
    - sound: 'weight(&it.topic, it.id)'
      faulty: '1'

- name: DamageEndsCarriedOverLog
  what: damage in the last file of DLedger drops all later messages
  test: dledger::tests::damage_in_the_last_file_is_not_taken_for_the_end
  edits:
    - sound: 'is_blank(&rest)'
      faulty: 'true'

- name: RaisedTermEndsCarriedOverLog
  what: a damaged term in DLedger's log wins the election, and the other replicas cut all later messages
  test: dledger::tests::a_raised_term_is_not_taken_for_a_cut
  edits:
    - sound: 'converter.may_have_raised_term(&rest, end)'
      faulty: 'false'

- name: RecordInTornBodyIsRecovered
  what: after a crash a record that a producer has put into a body becomes a message of another topic
  test: log::disk_reader::tests::a_record_in_the_body_of_a_torn_one_is_not_found
  edits:
    - sound: 'self.skip_bodies(file, at, until)'
      faulty: 'at'

- name: DeletedFilesLeaveNoQueueEnds
  what: a queue whose log files were deleted by hand begins at 0 when it is built again
  test: tests::numbering::files_that_an_operator_has_deleted_count_as_expired
  edits:
    - file: broker/store/src/recovery.rs
      sound: 'self.keep_ends(min)'
      faulty: 'self.keep_ends(0)'

- name: RecordInBodyStopsReplication
  what: a record inside a body makes a master report damage, and refuse slaves
  test: tests::damaged::a_record_in_a_body_does_not_make_the_rest_of_that_body_look_damaged
  edits:
    - sound: 'accepts(*it)'
      faulty: 'true'

- name: QueueIdThatFitsIsCopied
  what: a new replica copies a changed queue id if the record continues the queue that it now names
  test: tests::damaged::no_slave_copies_a_changed_queue_id_that_continues_the_other_queue
  edits:
    - file: broker/store/src/log/readable.rs
      sound: 'entries.has(&self.queues, &record)'
      faulty: 'false'

- name: ZeroedEntryCountsAsExpired
  what: a reset by time moves a group past messages before a zeroed queue entry
  test: tests::damaged::a_search_by_time_does_not_take_zeroed_entries_for_expired_ones
  edits:
    - sound: 'it.is_written() && it.offset < self.log.min()'
      faulty: 'it.offset < self.log.min()'

- name: ForcedAfterRoomWasMade
  what: messages are deleted forcibly although an old log has just made room
  test: disk_full::no_message_is_deleted_forcibly_for_the_room_that_old_logs_take
  edits:
    - sound: "matches!(deleted, Ok(Ok(1..)))"
      faulty: "false"

- name: ForcedBesideDLedgersFiles
  what: messages are deleted forcibly because DLedger's kept files fill the disk
  test: disk_full::no_message_is_deleted_forcibly_for_the_room_that_old_logs_take
  edits:
    - sound: "beside_old_log(free, &folder)"
      faulty: "(beside_old_log(free, &folder), free).1"

- name: OldLogExpiresBeforeSync
  what: a replica that begins anew deletes its old log before it is in sync
  test: left_behind::a_replica_that_was_away_for_too_long_begins_anew_and_keeps_its_old_log
  edits:
    - sound: "free == FreeSpace::Enough && is_catching_up(broker)"
      faulty: "false"

- name: MasterDeletesWhatMemberLacks
  what: a master deletes what it has sent to a member that has not got it
  test: left_behind::a_master_keeps_what_a_member_of_its_set_lacks
  edits:
    - sound: 'members.min(others)'
      faulty: 'others'

- name: SecondMoveTrustsOldControllers
  what: DLedger's log is carried over under the controllers of an earlier move
  test: disk::dledger_store::tests::messages_of_dledger_are_carried_over_by_their_own_broker_only
  edits:
    - sound: "!ha.promise_file.exists()"
      faulty: "true"

- name: DeletedTopicIsServedAfterMove
  what: consumers read a deleted topic while the queues of DLedger's log are built
  test: dledger::tests::a_topic_that_was_created_again_never_shows_its_old_messages
  edits:
    - sound: "(node::clock::wall_ms(), it)"
      faulty: "(node::clock::wall_ms(), it & 0)"

- name: TimestampsVouchForMissingQueues
  what: after a killed Java broker without queue files, consumers get only the newest log file
  test: tests::recovering::all_queues_are_built_for_a_killed_java_broker_that_had_no_queue_files
  edits:
    - sound: "first.physical_offset <= built"
      faulty: "known.unclean || first.physical_offset <= built"

- name: HalfBuiltQueuesAreTrusted
  what: RocketMQ's checkpoint vouches for queues that a killed start had begun to build
  test: tests::recovering::queues_that_a_killed_start_had_begun_to_build_are_not_trusted
  edits:
    - sound: "saved.logics_timestamp > 0"
      faulty: "false"

- name: PassingReadErrorGetsFiller
  what: a read error of a moment makes recovery overwrite intact messages
  test: tests::recovering::a_record_that_the_disk_reads_at_the_second_attempt_gets_no_filler
  edits:
    - sound: "matches!(again, Step::Record(_) | Step::NextFile(_))"
      faulty: "false"

- name: MovedFilesExpire
  what: unread messages expire while an operator moves their files to another disk
  test: tests::appending::files_that_an_operator_has_deleted_give_their_room_back
  edits:
    - sound: "age == AgeOf::FileUnlessMissing"
      faulty: "true"

- name: IndexSkipsFileBehindDamage
  what: a damaged header keeps the rest of its log file out of the index
  test: tests::damaged::an_index_that_is_built_anew_has_the_messages_behind_a_damaged_header
  edits:
    - sound: intact.flatten().unwrap_or(next_file)
      faulty: next_file

- name: QueryMissesUndispatchedMessages
  what: a query misses acknowledged messages until their dispatch, so a dead letter seems to be consumed
  test: index::tests::a_query_finds_confirmed_messages_while_the_index_thread_stands_still
  edits:
    - sound: self.confirm_offset().max(dispatched)
      faulty: dispatched

- name: QuerySkipsHalfConfirmedMessage
  what: a query takes a message that is confirmed in part for damage
  test: index::tests::a_query_finds_a_message_as_soon_as_all_of_it_is_confirmed
  edits:
    - sound: self.is_record_beyond(from, confirmed)
      faulty: 'false'

- name: QueryKeepsKeysOfCutLog
  what: after a cut, a query misses the messages that have taken the place of the old ones
  test: index::tests::a_query_follows_a_cut_before_the_index_thread_does
  edits:
    - sound: known.generation != generation
      faulty: 'false'

- name: StopLeavesMessagesUndispatched
  what: a clean stop leaves the last messages out of queues and index
  test: tests::restarting::a_clean_stop_leaves_each_acknowledged_message_in_its_queue_and_in_the_index
  edits:
    - sound: self.run_task(BackgroundTask::Dispatch)
      faulty: '()'

- name: StopHidesUndispatchedMessages
  what: RocketMQ's broker takes a stopped slave's store over, and leaves a message out of its queue
  test: tests::restarting::a_clean_stop_with_unconfirmed_messages_is_a_crash_only_for_rocketmq
  edits:
    - sound: self.dispatched_offset() >= self.log.max()
      faulty: 'true'

- name: LinkedTopicIsOverlooked
  what: each start builds all queues anew if a topic's folder is a link
  test: tests::restarting::a_start_finds_the_queues_of_a_topic_whose_folder_is_a_link
  edits:
    - sound: kind.is_symlink()
      faulty: 'false'

- name: ZeroesLandOnMessages
  what: the zeroes ahead of the log overwrite the message that was just appended
  test: tests::flushing::most_small_flushes_only_overwrite_blocks_and_no_zeroes_land_on_a_message
  edits:
    - sound: position.next_multiple_of(PAGE)
      faulty: position - position % PAGE
