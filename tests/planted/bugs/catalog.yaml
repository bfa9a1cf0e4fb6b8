# The replication of the tables, and the journal of the progress (S13).

- name: AnswerCountsUpdatesThatWaitForTheLog
  what: a consumer is answered although a member has not applied the update
  test: leader::tests::scripts::an_answer_waits_for_every_possible_member
  edits:
    - sound: position.applied >= version.offsets
      faulty: position.has.offsets >= version.offsets

- name: SlaveJoinsWithoutUpdates
  what: a slave joins the SyncStateSet without what consumers were told
  test: leader::tests::scripts::a_slave_joins_only_with_all_that_is_confirmed
  edits:
    - sound: applied < self.confirmed
      faulty: 'false'

- name: AnswerOvertakesAProposal
  what: a consumer is answered without a slave that has just been proposed
  test: leader::tests::scripts::a_candidate_that_falls_behind_may_be_proposed_already
  edits:
    - sound: '!has_reported'
      faulty: 'true'

- name: StalledMemberStays
  what: a member that takes no updates stops all consumers for good
  test: leader::tests::scripts::a_member_that_takes_no_updates_has_to_leave
  edits:
    - sound: slave.is_overdue(now, self.member_timeout.max(time_for_files))
      faulty: 'false'

- name: SuccessorAcknowledgesOldMaster
  what: a replaced master still gets its locks and pops confirmed (S2)
  test: handle::tests::updates::a_successor_takes_no_update_of_the_master_that_it_has_replaced
  edits:
    - sound: self.epoch <= epoch
      faulty: 'true'

- name: SlaveKeepsNoJournal
  what: a slave acknowledges updates that it has only in memory
  test: handle::tests::updates::master_and_slave_have_each_stored_update_after_a_kill
  edits:
    - sound: self.journal(update)
      faulty: ()

- name: JournalOvertakesTheLog
  what: after a power failure a group skips messages whose copies the log has lost
  test: handle::tests::updates::updates_that_are_ahead_of_the_log_are_dropped_for_good
  edits:
    - sound: entry.update.needs <= log_end
      faulty: 'true'

- name: JournalIsReplayedAcrossAGap
  what: a start applies changes of pops to a table that they do not continue
  test: handle::tests::updates::a_replay_ends_at_a_torn_line_at_damage_and_at_a_gap
  edits:
    - sound: entry.line == *last_line + 1
      faulty: 'true'

- name: InheritedLockExpiresEarly
  what: a successor gives a lock away whose holder still relies on it
  test: progress::tests::an_inherited_lock_gets_its_full_time
  edits:
    - sound: self.locks.refresh_all(now)
      faulty: self.locks.refresh_all(0)

- name: SuccessorTrustsUnconfirmedTopic
  what: a successor acknowledges messages to a topic that the next master lacks
  test: metadata_follows::a_successor_takes_no_message_for_a_topic_that_another_member_lacks
  edits:
    - sound: replica.catalog.is_inheritance_replicated(epoch)
      faulty: 'true'
