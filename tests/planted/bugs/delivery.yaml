# Ways in which a group misses acknowledged messages although the log has kept them.

- name: EmptyQueueIsReadTwice
  what: a queue that gets its first message between two reads of its bounds counts as empty behind it
  test: tests::interleavings::a_consumer_gets_the_first_messages_of_a_new_queue
  edits:
    - sound: own.map_or(0, |(_, max)| max)
      faulty: self.queues.get(topic, queue_id).map_or(0, |queue| queue.max())

- name: CorrectionReadsBoundsAgain
  what: a consumer beyond the end is moved to an end that has passed it meanwhile
  test: tests::interleavings::a_consumer_beyond_the_end_is_not_moved_past_messages_that_arrive_meanwhile
  edits:
    - after: GetStatus::OffsetOverflowBadly, self.corrected(
      sound: (min_offset, max_offset)
      faulty: self.queue_bounds(topic, queue_id).unwrap_or_default()

- name: UnreadMessagesExpire
  what: a file expires although a group has not read it
  test: remoting::tests::unread::a_message_stays_until_its_group_has_consumed_it
  edits:
    - sound: unread.first_position()
      faulty: Offset::MAX

- name: DeadLettersExpire
  what: dead letters expire with their file
  test: remoting::tests::unread::dead_letters_stay_once_and_keep_no_file
  edits:
    - sound: is_read(&topic)
      faulty: 'true'

- name: SkipIsSilent
  what: a pull moves a group past expired messages without a word
  test: remoting::tests::unread::a_group_whose_messages_have_expired_keeps_nothing_and_is_reported_when_it_returns
  edits:
    - sound: '!found.gaps.is_empty()'
      faulty: 'false'

- name: GroupBeginsWithItsFirstConsumer
  what: a group that was created ahead skips what came before its first consumer
  test: remoting::tests::new_groups::a_group_gets_all_since_its_creation_however_late_its_first_consumer_comes
  edits:
    - sound: created.min(lately)
      faulty: lately.max(created.min(lately))

- name: SubscriptionToMissingTopicIsForgotten
  what: a group skips the beginning of a topic that it subscribed to before the topic existed
  test: remoting::tests::new_groups::a_group_gets_all_of_a_topic_that_it_has_subscribed_to_before_it_existed
  edits:
    - sound: '!wants_last_offset(consumer)'
      faulty: 'true'

- name: MemberPassesWhatAnotherWants
  what: a consumer passes messages that only another member of its group wants
  test: remoting::tests::filters::a_pull_stops_at_a_message_that_only_another_member_wants
  edits:
    - sound: '!self.differ()'
      faulty: 'true'

- name: PopDoesNotWaitForDispatch
  what: a pop that does not wait misses the message that was just acknowledged
  test: remoting::tests::pop::a_pop_that_does_not_wait_finds_the_message_that_was_just_acknowledged
  edits:
    - sound: pops.replica.undispatched()
      faulty: None::<queues::LogOffset>

- name: SecondSendCountsAsRepeat
  what: an object that is sent again on purpose is stored once, and each send gets SEND_OK
  test: tests::one_object_that_is_sent_a_hundred_times_is_stored_as_often
  edits:
    - sound: '!has_response || is_overdue'
      faulty: has_response || !is_overdue || true

- name: MinimumStaysOne
  what: a set of three acknowledges with one copy
  test: replicas::tests::scripts::the_minimum_follows_the_set
  edits:
    - sound: if self.has_had_three { 2 } else { 1 }
      faulty: '1'
