# Bugs in what notices a failure before its timeout.

- name: StalledControllerSuspects
  what: a controller that has stood still believes the witnesses (S14)
  test: liveness::tests::scripts::a_controller_that_has_stalled_suspects_nobody
  edits:
    - sound: 'now > due + STALL'
      faulty: 'false'

- name: RelaxedMasterIsSuspected
  what: a relaxed master is suspected before its timeout (S5)
  test: liveness::tests::scripts::relaxed_masters_and_fixed_timeouts_are_not_suspected
  edits:
    - sound: 'heartbeat.profile == Profile::Strict'
      faulty: 'true'

- name: NewLeaderAwaitsOldLeases
  what: a master that has died with the controllers' leader is left to its timeout
  test: liveness::tests::scripts::a_new_leader_suspects_a_master_that_has_died_with_the_old_one
  edits:
    - sound: 'not_before.max(leading_since)'
      faulty: 'not_before.max(leading_since + 2_000)'

- name: OldLeaseMovesAConsumer
  what: a master with a lease from a deposed leader moves a consumer's offset back (S5)
  test: suspicion::a_master_moves_no_consumer_back_on_a_lease_that_is_older_than_the_pull
  edits:
    - sound: '!replica.was_master_at(self.arrived)'
      faulty: 'false'

- name: LateHeartbeatCountsForNothing
  what: a master is replaced although it has spoken since it was suspected
  test: liveness::tests::scripts::a_master_that_answers_after_all_stays
  edits:
    - sound: 'it.state == State::Asked(inquiry.began)'
      faulty: 'true'

- name: SuspicionsCauseBackoff
  what: wrong suspicions may delay the election after a real failure
  test: liveness::tests::scripts::suspicions_do_not_use_up_the_allowed_changes_of_master
  edits:
    - sound: 'self.is_near_backoff(now, settings)'
      faulty: 'false'

- name: SilentSlaveWinsEarly
  what: a slave is elected early that may have failed with its master (S7)
  test: liveness::tests::scripts::a_master_that_a_witness_hears_keeps_its_timeout
  edits:
    - sound: 'self.suspicion.witnesses().contains(&winner)'
      faulty: 'true'

- name: JitterIsNotLearned
  what: a master on an uneven path is suspected as soon as any other
  test: liveness::pace::tests::jitter_is_learned_and_forgotten
  edits:
    - sound: 'now.saturating_sub(expected)'
      faulty: '0'

- name: HeartbeatsNeverSlowDown
  what: thousands of masters send twenty heartbeats a second
  test: liveness::pace::tests::heartbeats_slow_down_as_the_cluster_grows
  edits:
    - sound: 'sets as u64 * 1_000 / MASTER_RATE'
      faulty: '0'

- name: LeadersDoNotOverlap
  what: a new leader overlooks the last leases of one that a firewall hides (S5)
  test: liveness::tests::scripts::a_new_leader_allows_for_a_predecessor_that_was_wrongly_taken_for_dead
  edits:
    - sound: 'Some(now + self.settings.leader_overlap)'
      faulty: 'Some(now)'

- name: OldProofDeposesLeader
  what: the death of an earlier leader counts against the present one (S6)
  test: raft::tests::succession::a_dead_leader_is_replaced_as_soon_as_a_majority_has_the_proof
  edits:
    - sound: 'raft.term != term'
      faulty: 'false'

- name: SuccessorsSplitTheVote
  what: two followers back each other after the death of their leader
  test: raft::tests::succession::successors_whose_requests_cross_do_not_split_the_vote
  edits:
    - sound: 'message.from > raft.id'
      faulty: 'false'

- name: SlowSlavesCountAsDead
  what: a slave that was asked for rare heartbeats cannot be elected
  test: liveness::tests::scripts::a_slave_with_slow_heartbeats_stays_electable
  edits:
    - sound: 'heartbeat.pace.map_or(0, Pace::least_timeout)'
      faulty: '0'
