# Bugs in what the gRPC SDKs are told, and in where their messages go.

- name: OldSdkHearsOfAllTypes
  what: a route names message types at which an older SDK throws
  test: grpc::tests::routes::a_route_names_only_the_types_that_its_sdk_knows
  edits:
    - sound: arrival.abilities().message_types
      faulty: '&MessageType::ALL[..]'

- name: EverySdkGetsReplicas
  what: an SDK that does not leave a dead address is given all addresses
  test: grpc::tests::routes::a_client_stays_at_its_endpoint_unless_that_is_a_replica_and_it_can_use_the_others
  edits:
    - sound: arrival.abilities().replicas
      faulty: Replicas::List(Syntax::Plain)

- name: ReplicasAreNumberedAnew
  what: a broker's name in a route passes from one replica to another
  test: grpc::tests::routes::a_replica_has_a_name_of_its_own_and_keeps_its_host_name
  edits:
    - sound: i64::from(proto::properties::java_hash(address) as u32)
      faulty: set.replicas.iter().position(|replica| replica == address)? as i64

- name: ConnectionIsTheClient
  what: a client loses its messages when its connection closes
  test: grpc::tests::sessions::a_client_keeps_its_ordered_batch_across_connections_until_it_terminates
  edits:
    - sound: node::task::spawn(self.clone().run(session.clone(), requests, caller.peer.graceful_stop.clone()))
      faulty: >-
        let (leaving, closed) = (session.clone(), caller.peer.closed.clone());
        node::task::spawn(async move { closed.cancelled().await; leaving.end(); renewal::release(&leaving).await });
        node::task::spawn(self.clone().run(session.clone(), requests, caller.peer.graceful_stop.clone()))

- name: SharedConnectionHasFewClients
  what: the 65th client of a proxy's connection is refused
  test: grpc::tests::sessions::a_shared_connection_brings_as_many_clients_as_its_address_may_have
  edits:
    - sound: of_address >= MOST_OF_ADDRESS
      faulty: of_address >= 64

- name: AcknowledgedElsewhereStaysHeld
  what: a client whose acknowledgements take another way gets no more messages
  test: grpc::tests::sessions::what_a_client_has_acknowledged_elsewhere_does_not_count_as_held
  edits:
    - sound: monotonic_ms() >= renewals.next_look.load(Ordering::Relaxed)
      faulty: 'false'

- name: MovedClientLosesItsMessages
  what: a replica stops renewing for a client that has gone on at another one
  test: grpc::tests::two_sets::a_client_that_moves_to_another_broker_keeps_its_messages
  edits:
    - sound: ids.contains(&session.id)
      faulty: 'false'

- name: AssignmentReadsAnyQueue
  what: the receive of an ordered assignment reads other queues than it names
  test: grpc::tests::sessions::each_assignment_of_an_ordered_group_reads_its_own_queue
  edits:
    - sound: named.is_some_and(is_assigned)
      faulty: 'false'

- name: RepeatedReceiveMissesItsBatch
  what: a repeated ordered receive gets other messages, and its queue stands
  test: grpc::tests::sessions::a_repeated_receive_gets_the_lost_batch_whatever_else_is_waiting
  edits:
    - sound: table.batches_of_attempt(&topics, &self.from.group, &self.order)
      faulty: Vec::new()

- name: AbandonedReceiveTakesOver
  what: a receive that its client has given up takes the batch of its successor
  test: grpc::tests::sessions::a_waiting_receive_does_not_take_over_the_batch_of_one_with_the_same_attempt_id
  edits:
    - sound: '!self.request.is_continued'
      faulty: 'true'

- name: HungSetDelaysRenewals
  what: a set that hangs lets the messages of another set run out
  test: grpc::renewal::tests::a_set_that_hangs_delays_neither_the_renewals_in_another_set_nor_the_next_round
  edits:
    - sound: tokio::time::timeout(period, working)
      faulty: tokio::time::timeout(60 * period, working)

- name: RepeatLeavesItsSet
  what: a send that is to be stored once goes to another set when its own fails
  test: grpc::tests::two_sets::a_repeat_at_another_set_finds_its_first_copy
  edits:
    - after: is_given_up).into_iter().take(
      sound: '1'
      faulty: '2'

- name: FewThreadsWaitAtOneQueueEach
  what: an SDK with fewer threads than assignments leaves queues unread
  test: grpc::tests::sessions::an_sdk_with_few_threads_for_its_assignments_reads_any_queue
  edits:
    - sound: abilities.receives_side_by_side
      faulty: 'true'

- name: SuccessorRenewsForEver
  what: a successor renews a message whose acknowledgement was lost with the old master
  test: remoting::tests::pop::a_successor_does_not_renew_what_may_have_been_acknowledged_at_the_old_master
  edits:
    - file: broker/pop/src/receipts.rs
      sound: time.needs_issuer
      faulty: 'false'

- name: UnseenMessageUsesAnAttempt
  what: a pop that outlives its receive keeps its messages
  test: grpc::tests::two_sets::a_pop_that_outlives_its_receive_gives_its_message_back_uncounted
  edits:
    - sound: '!self.polled.is_retry'
      faulty: 'false'

- name: LiteReceiveReadsOneSet
  what: a simple consumer of lite topics gets only those of the first set
  test: grpc::tests::two_sets::a_simple_consumer_of_lite_topics_gets_those_of_both_sets_from_the_first
  edits:
    - sound: 'set.read_queues > 0 && !cluster.is_in_trouble(set)'
      faulty: 'false'

- name: PackedBodiesGoOut
  what: bodies that do not fit one answer go out packed, with a wrong label
  test: grpc::tests::consuming::bodies_that_cannot_be_unpacked_into_one_answer_come_with_the_next
  edits:
    - sound: is_packed && !messages.is_empty()
      faulty: 'false'

- name: NewSetLacksGroups
  what: a new set does not get the cluster's groups
  test: sets::a_new_set_has_users_groups_and_attributes_when_it_registers
  edits:
    - sound: 'group.settings.values().into_iter().min_by_key(|it| !it.consume_message_orderly)'
      faulty: 'None'

- name: OneEndpointUsesOneSet
  what: a producer behind a proxy sends everything to the proxy's own set
  test: grpc::tests::two_sets::a_producer_behind_one_endpoint_uses_both_sets_and_one_with_its_own_routes_the_set_that_it_calls
  edits:
    - file: broker/src/grpc/produce.rs
      sound: session.chooses_sets.load(Ordering::Relaxed)
      faulty: 'true'

- name: RefusedSendTriesNoOtherSet
  what: a send without a group fails although another set would take it
  test: grpc::tests::two_sets::a_message_without_a_group_goes_to_a_set_that_takes_it
  edits:
    - sound: places_without_group(session, topic, sets, &first.id, arrival.relayed())
      faulty: places_without_group(session, topic, sets, &first.id, arrival.relayed()).into_iter().take(1).collect()

- name: OldLayoutTakesSends
  what: a broker that has not heard of new queues still gets a message group into its old one
  test: declaration::tests::a_message_group_moves_when_its_old_set_has_closed_and_is_read_when_that_is_finished
  edits:
    - sound: last.number == layout
      faulty: last.number >= layout

- name: GroupMovesBeforeItsSetCloses
  what: a message group goes to its new queue while its old set still takes its sends
  test: declaration::tests::a_message_group_moves_when_its_old_set_has_closed_and_is_read_when_that_is_finished
  edits:
    - after: pub fn layout_for
      sound: '!layout.closed.contains_key(set)'
      faulty: 'false'

- name: PopPassesTheBarrier
  what: a message is delivered while an earlier one of its group waits in another queue
  test: sets::a_message_waits_for_the_earlier_ones_of_its_group_in_another_queue
  edits:
    - sound: self.barrier(replica, &queue).unwrap_or(i64::MAX)
      faulty: i64::MAX

- name: AbsentSetIsForgotten
  what: a broker takes the message groups of a set that is down
  test: sets::the_message_groups_of_a_set_that_is_down_stay_there_until_it_is_given_up
  edits:
    - sound: self.state(set) == Some(SetState::Retired)
      faulty: set == "broker-b"

- name: JoiningSetWidensRights
  what: a set that joins takes a user that it never had
  test: declaration::tests::a_set_that_brings_tables_along_widens_no_right
  edits:
    - sound: '*value == own || !insists'
      faulty: 'true'

- name: TopicIsDeletedTwice
  what: a deletion that is not confirmed yet takes the topic that was created again
  test: declaration::tests::a_topic_is_deleted_once_and_never_because_an_entry_lacks_it
  edits:
    - sound: '!was_deleted'
      faulty: 'true'

- name: TransactionEndsInAnyTopic
  what: the rights for one topic end a transaction of another
  test: grpc::tests::producing::a_transaction_is_ended_only_in_its_own_topic
  edits:
    - sound: real_topic != request.topic.as_deref()
      faulty: 'false'

- name: FifoTopicIsUnordered
  what: a group without the setting gets a FIFO topic in any order
  test: grpc::tests::topic_kinds::any_group_receives_a_fifo_topic_in_order
  edits:
    - file: broker/src/grpc/cluster.rs
      sound: '!settings.consume_message_orderly'
      faulty: 'false'

- name: BridgeIsRefused
  what: a message with the copied properties of a received one is refused
  test: grpc::tests::producing::a_bridge_may_copy_the_properties_of_a_received_message
  edits:
    - sound: 'is_stamp(name)'
      faulty: 'is_stamp(name) && name.is_empty()'

- name: FailedMessageIsRenewed
  what: a replica renews a message whose failure its consumer has reported at another
  test: remoting::tests::pop::no_renewal_replaces_the_time_that_a_consumer_has_chosen
  edits:
    - sound: was_chosen && !changed.is_timed_by_consumer
      faulty: was_chosen && false
