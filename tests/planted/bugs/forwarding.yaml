# Bugs in sends whose master was replaced.

- name: CutSendSurvivesAsItsTwin
  what: a deposed master's send counts as stored, because an equal one before it is (S3)
  test: remoting::tests::relayed_repeats::a_deposed_masters_send_is_not_taken_for_the_twin_before_it
  edits:
    - sound: LogOffset::new(first.begin)..LogOffset::new(first.end).min(kept_to)
      faulty: LogOffset::ZERO..LogOffset::new(first.end).min(kept_to)

- name: OversizedRequestIsForwarded
  what: a slave passes on a request that the master cannot read
  test: forwarding::a_slave_refuses_what_would_not_fit_a_frame_when_it_is_passed_on
  edits:
    - sound: '!fits_a_frame(&request.frame)'
      faulty: 'false'

- name: GoAwayEndsEarlierSends
  what: GO_AWAY closes a connection on which sends wait, so they are repeated
  test: a_client_that_is_sent_away_connects_anew_and_still_gets_its_earlier_answers
  edits:
    - sound: self.slots.lock().retain(|_, slot| !matches!(slot, Slot::Open(it) if Arc::ptr_eq(it, connection)))
      faulty: connection.close()

- name: PausedClientCountsAsGone
  what: a stopping server closes the connection of a paused client, whose next send fails
  test: a_stopping_server_keeps_the_connection_of_a_paused_client_and_sends_it_away
  edits:
    - sound: last_traffic.elapsed() < UNUSED
      faulty: 'false'

- name: StoppingSlaveDropsWaitingPops
  what: a pop that waits on the master gets no answer when its slave stops
  test: forwarding::a_stopping_slave_answers_the_pops_that_wait_on_its_master
  edits:
    - sound: tokio::time::timeout(STOP_GRACE, answer)
      faulty: tokio::time::timeout(100 * STOP_GRACE, answer)

- name: RefusedOffsetSkipsTheBacklog
  what: an old client begins at the end of a queue after its offset was refused
  test: remoting::tests::consumers::after_a_refused_offset_a_client_is_not_told_the_end_of_the_queue
  edits:
    - sound: 'monotonic_ms() < until()'
      faulty: 'until() == 1'

- name: SendIsFoundInAnotherQueue
  what: a send is acknowledged with the record of the same message in another queue
  test: remoting::tests::relayed_repeats::another_time_body_or_queue_makes_another_send
  edits:
    - sound: 'message.queue_id != record.queue_id'
      faulty: 'message.queue_id < -1'

- name: SendForAnotherSetIsStored
  what: a send that names another broker set creates its topic, and is acknowledged
  test: remoting::tests::traffic::a_send_that_names_another_broker_set_is_stored_but_creates_no_topic
  edits:
    - sound: '&self.request.broker_set'
      faulty: '""'

- name: AbsenceOutlivesItsMaster
  what: after two quick elections a send is stored twice
  test: relay::tests::scripts::a_repeat_that_one_master_refuses_stays_a_repeat
  edits:
    - sound: 'lost.attempt == attempt'
      faulty: 'lost.attempt <= attempt'

- name: RefusedSendIsRepeatedOutOfOrder
  what: a slave repeats a send that found no place, behind later sends of its client
  test: remoting::tests::held_writes::a_forwarded_send_without_a_place_is_refused_for_good
  edits:
    - after: 'later requests of its client may have found room.'
      sound: 'answer'
      faulty: 'ForwardOutcome::NotAppended.write(answer)'

- name: BusyConnectionStaysInTheQueue
  what: a healthy master refuses the sends of a connection that is never idle
  test: remoting::tests::held_writes::a_busy_connection_leaves_the_queue_of_held_writes
  edits:
    - file: broker/src/wire/send.rs
      sound: 'Stage::Unconfirmed'
      faulty: 'Stage::Waiting'

- name: RefusedOffsetRewindsTheGroup
  what: an old client begins at offset 0 after its offset was refused
  test: remoting::tests::consumers::an_old_java_client_gives_up_before_its_offset_is_refused
  edits:
    - sound: 'tokio::time::sleep(self.delay).await'
      faulty: '()'

- name: SlaveKeepsItsCopyOfTheOffset
  what: a client in C++ begins at offset 0 while its set has no master
  test: forwarding::without_a_master_an_old_client_gets_the_slaves_copy_of_its_offset
  edits:
    - sound: 'it.answer_from_copy(&server.broker)'
      faulty: 'it.answer_from_copy(&server.broker).and(None)'

- name: DelayedRefusalSkipsTheBacklog
  what: an old pull consumer in Java is told the queue's end after its question for the offset has timed out
  test: remoting::tests::consumers::an_old_java_client_gives_up_before_its_offset_is_refused
  edits:
    - sound: 'self.delay.as_millis() as Millis + FOLLOWS_MS'
      faulty: 'FOLLOWS_MS'

- name: SwitchoverRefusesHeldCommits
  what: a master refuses the commits that it has held, in the moment before its role changes
  test: planned_change::commits_that_meet_a_switchover_go_to_the_new_master
  edits:
    - sound: matches!(self.admit(), Err(Refusal::NotMaster(_))) || self.check_open().is_err()
      faulty: 'false'

- name: OneWayRequestEndsWithConnection
  what: a commit is dropped because its producer has closed the connection
  test: a_one_way_request_takes_effect_although_its_sender_has_closed_the_connection
  edits:
    - after: let outlives =
      sound: 'request.one_way'
      faulty: 'false'

- name: SlaveTakesOffsetsOfOtherLog
  what: a slave with another log stores offsets that belong to the master's
  test: fixed_roles::a_slave_with_another_log_than_its_master_serves_no_consumer
  edits:
    - sound: broker.replica.check_log().map_err(wire::refusal)?
      faulty: "()"

- name: OutdatedRequestIsPassedOn
  what: a master that wakes up passes on sends that their clients have given up
  test: relay::tests::scripts::an_acknowledgement_is_sent_after_any_pause
  edits:
    - sound: 'request.send_by.is_none_or(|latest| now > latest)'
      faulty: 'false'

- name: IdleReceivesCrowdOutSends
  what: reads that wait at a slave take the places of sends
  test: remoting::tests::held_writes::idle_consumers_leave_the_places_of_writes_free
  edits:
    - after: 'let budget = if'
      sound: 'is_waiting_read'
      faulty: 'false'

- name: ProxyRepeatsWithoutMark
  what: a send that a proxy repeats is stored twice
  test: proxy::sends_that_a_hanging_master_has_stored_or_never_read_are_stored_once_and_in_order
  edits:
    - sound: 'knows_repeats.then(|| now - lost.sent_at)'
      faulty: '(lost.attempt > 9).then(|| now - lost.sent_at)'

- name: ProxyMovesNoRegistration
  what: the next master learns of a proxy's consumer only at its next heartbeat
  test: proxy::a_consumers_registration_and_its_waiting_pull_move_to_the_next_master
  edits:
    - sound: 'Registration::is_changed_by(frame.code)'
      faulty: 'Registration::is_changed_by(-frame.code)'

- name: PipelineWaitsForItsFirstSend
  what: the sends of one read are acknowledged when the first is copied (S3)
  test: remoting::tests::pipelines::the_copy_of_the_first_message_acknowledges_no_later_one
  edits:
    - sound: self.end.max(end)
      faulty: self.end.min(end)

- name: ChangeKillsTheHandle
  what: after a repeated change of the invisible time an acknowledgement is answered and ignored
  test: queue::tests::a_change_of_the_time_can_be_repeated_and_keeps_the_handle
  edits:
    - sound: pop_time.max(receipt.pop_time)
      faulty: pop_time.max(changed.pop_time)

- name: SendIsTakenForItsTwin
  what: a send in doubt is acknowledged with the record of an equal one, and never stored
  test: proxy::a_send_in_doubt_is_not_taken_for_an_equal_one_by_a_proxy_or_a_slave
  edits:
    - sound: 'mark.earlier_twins as usize'
      faulty: '0'

- name: SlaveDropsPoppedMessages
  what: a slave throws popped messages away when its consumer reads slowly
  test: proxy_as_broker::a_slow_reader_gets_all_that_it_has_popped_through_a_proxy_or_a_slave
  edits:
    - sound: self.handler.keeps_answer(asked.code)
      faulty: self.handler.keeps_answer(-asked.code)

- name: RepeatsWaitForAMaster
  what: a new master refuses a proxy's repeats beyond the places for writes that wait
  test: remoting::tests::relayed_repeats::repeats_need_no_place_among_the_writes_that_wait
  edits:
    - after: '((Location::Here | Location::Draining, epoch), Some(named)) =>'
      sound: 'named == epoch'
      faulty: 'named != epoch'

- name: OwnPropertiesDoNotTellSendsApart
  what: a repeat is acknowledged and never stored, because another producer's message has its id and body
  test: remoting::tests::relayed_repeats::another_property_of_the_application_makes_another_send
  edits:
    - file: proto/src/message/identity.rs
      sound: '!is_reserved(name)'
      faulty: 'false'

- name: LostDeliveriesWaitForTheirTime
  what: popped messages whose answer is lost with the master's host stay invisible
  test: lost_deliveries::messages_whose_answer_is_lost_come_again_at_once_and_no_others
  edits:
    - file: broker/pop/src/request/read.rs
      sound: 'self.request.is_repeat'
      faulty: 'false'
