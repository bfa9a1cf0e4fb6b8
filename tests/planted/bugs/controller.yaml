# Bugs in elections and leases.

- name: WithdrawnMasterStays
  what: a winner that gives its epoch back stays the master (S7)
  test: replicas::tests::scripts::another_replica_leads_a_new_set_whose_first_master_cannot_begin
  edits:
    - sound: set.withdraw_master(index, command.at_ms)
      faulty: ()

- name: PromisedEpochsAreIgnored
  what: new controllers begin at epoch 1 whatever replicas have promised (S1)
  test: replicas::tests::scripts::a_set_with_lost_metadata_is_led_by_the_newest_log_at_an_epoch_that_was_never_used
  edits:
    - sound: epoch <= self.master_epoch
      faulty: 'true'

- name: ElectionReusesPromisedEpoch
  what: an election gives an epoch that a candidate has promised before (S1)
  test: replicas::tests::scripts::an_erased_set_keeps_its_epoch_and_its_ids
  edits:
    - sound: self.master_epoch.max(reported)
      faulty: self.master_epoch

- name: ErasedSetLosesItsEpoch
  what: a set that was erased begins with its epochs and ids again (S1)
  test: replicas::tests::scripts::an_erased_set_keeps_its_epoch_and_its_ids
  edits:
    - sound: self.erased.remove(name)
      faulty: None

- name: OnlyIdOneComesFirst
  what: new controllers refuse every replica until id 1 has registered
  test: replicas::tests::scripts::a_set_with_lost_metadata_is_led_by_the_newest_log_at_an_epoch_that_was_never_used
  edits:
    - sound: id < BrokerId::FIRST
      faulty: id < BrokerId::FIRST || (id > BrokerId::FIRST && self.get(&command.broker_set).is_none())

- name: NewReplicaTakesOldId
  what: new controllers give a new replica the id of one with a past
  test: liveness::tests::scripts::a_new_replica_does_not_lead_a_set_whose_others_are_about_to_register
  edits:
    - sound: it.1.newest_epoch > Epoch::ZERO && it.0 < BrokerId(LARGEST_GAP)
      faulty: 'false'

- name: EmptyReplicaLeadsForgottenSet
  what: new controllers elect an empty replica beside a living set (S1)
  test: liveness::tests::scripts::a_new_replica_does_not_lead_a_set_whose_others_are_about_to_register
  edits:
    - after: fn doubts_about_history(
      sound: it.1.newest_epoch > Epoch::ZERO
      faulty: 'false'

- name: FirstElectionDoesNotWait
  what: a new leader elects an empty replica before it has heard the others (S1)
  test: liveness::tests::scripts::a_new_leader_hears_all_replicas_before_it_takes_a_set_for_new
  edits:
    - after: fn doubts_about_history(
      sound: now < self.all_heard_at(now)
      faulty: 'false'

- name: LeaseOutlastsNewLeadersWait
  what: a lease is longer than a new controller leader waits (S5)
  test: liveness::tests::scripts::a_lease_is_never_longer_than_a_new_leader_waits
  edits:
    - after: fn lease_for(
      sound: timeout.min(settings.default_timeout)
      faulty: timeout

- name: RequestedElectionGrantsLeases
  what: a master gets leases while a requested election replaces it (S5)
  test: rpc::tests::election::a_master_gets_no_lease_while_a_requested_election_is_under_way
  edits:
    - sound: leader.stop_leases(&asked.broker_set).await
      faulty: leader.stop_leases("another set").await

- name: RequestedElectionPassesWitnesses
  what: a broker's election does not wait for the other controllers (S5)
  test: liveness::tests::scripts::a_broker_that_asks_waits_for_the_other_controllers_answer_too
  edits:
    - sound: it.has_open_check(now, &self.settings)
      faulty: 'false'

- name: ChosenMasterWaitsForNoLease
  what: electMaster replaces a relaxed master whose lease still holds (S4)
  test: rpc::tests::election::an_operators_choice_waits_for_the_lease_of_a_master_that_counts_copies_and_for_no_other
  edits:
    - sound: it.lease_of_replaced(now, &change)
      faulty: Ok(None)

- name: OutsiderReplacesLiveMaster
  what: electMaster puts a replica outside the set over a live master (S7)
  test: replicas::tests::scripts::a_replica_outside_the_set_is_not_elected_over_a_live_master_unless_ordered
  edits:
    - after: 'let may_lose_messages = match'
      sound: 'unclean'
      faulty: 'if elect.unclean == UncleanElection::Allowed { UncleanElection::Ordered } else { elect.unclean }'

- name: UncleanLastMemberLeadsUncompared
  what: the last member leads though it may have lost what others have (S7)
  test: replicas::tests::scripts::an_unclean_replica_loses_its_place_unless_it_is_the_last
  edits:
    - sound: may_lead && self.replicas.len() > 1 && !self.compares_logs()
      faulty: 'false'

- name: RaftLeaseOutlivesPausedMachine
  what: a request trusts the Raft lease right after a machine's pause (S5)
  test: clock::tests::a_reader_trusts_no_lease_after_a_pause_that_its_owner_has_yet_to_notice
  edits:
    - after: pub fn left_ms(
      sound: detector.happened()
      faulty: 'false'

- name: SilentSlaveIsElected
  what: a slave that has fallen silent with its master is elected, and becomes the only member (S14)
  test: liveness::tests::scripts::a_set_that_falls_silent_together_keeps_its_members
  edits:
    - sound: it.is_quiet(now)
      faulty: 'false'

- name: SlaveOfAKilledMasterIsRemoved
  what: a slave that is killed with its master leaves the SyncStateSet, so only the master can lead again (S14)
  test: liveness::tests::scripts::a_slave_that_is_killed_with_its_master_keeps_its_place
  edits:
    - after: fn dead_members(
      sound: it.connection.is_some()
      faulty: 'true'

- name: EmptyControllersFoundASecondGroup
  what: two empty controllers found a second group beside one that was restored, and elect a second master (S1)
  test: tests::membership::empty_controllers_found_no_second_group_beside_one_with_other_founders
  edits:
    - sound: raft::is_founded(&identity, &others, connector).await
      faulty: 'false'

- name: RestoredStoreCountsAsInSync
  what: the last member leads with a backup of its store, and the others cut acknowledged messages (S7)
  test: restored_store::the_last_member_does_not_lead_with_a_backup_while_another_replica_has_more
  edits:
    - sound: '!boot_ids.contains(last)'
      faulty: 'false'

- name: EmptyMasterOfAnErasedSetCutsTheOthers
  what: the replicas of an erased set follow an empty master that came first, and cut their whole logs (S7)
  test: replicas::tests::scripts::an_empty_master_of_an_erased_set_takes_no_replica_with_its_messages
  edits:
    - sound: self.erased_epoch.is_some_and(|it| (Epoch::FIRST..=it).contains(&epoch))
      faulty: 'false'

- name: EmptyFirstMasterCutsOldReplicas
  what: new controllers elect an empty broker at epoch 1, and a replica of the old epoch 1 follows it
  test: replicas::tests::scripts::a_first_master_that_began_empty_takes_no_replica_with_a_past
  edits:
    - sound: 'self.knows_all_replicas && promised > Epoch::ZERO'
      faulty: 'false'

- name: BackupLeadsBeforeTheOthersCome
  what: the last member starts on a backup, and is elected before the replicas that have more (S7)
  test: replicas::tests::scripts::a_last_member_with_an_older_copy_waits_for_all_other_replicas
  edits:
    - sound: 'have_all_come || may_do_without'
      faulty: 'true'

- name: ElectionWaitsForALearner
  what: a set with a learner gets no master after its last member has lost messages
  test: restored_store::the_last_member_does_not_lead_with_an_empty_store_and_its_old_id
  edits:
    - sound: 'elect.learners.contains(id)'
      faulty: 'false'

- name: OldStoreTakesItsIdBack
  what: a stale store of an older history is elected under the id that an empty master had
  test: replicas::tests::scripts::an_old_store_does_not_take_its_id_back_from_an_empty_first_master
  edits:
    - sound: 'is_other && command.has_lost'
      faulty: 'false'

- name: EmptyMasterOfARestoredSetCutsTheOthers
  what: after a restore of the controllers the old replicas follow an empty master
  test: replicas::tests::scripts::an_empty_master_of_a_restored_set_takes_no_replica_with_its_messages
  edits:
    - sound: 'Some(set.master_epoch.previous())'
      faulty: 'None'

- name: OperatorElectsAnOlderLogCleanly
  what: a plain electMaster chooses a replica that is behind, while the controllers compare the logs (S7)
  test: replicas::tests::scripts::an_operator_chooses_no_older_log_without_an_unclean_election
  edits:
    - sound: newest == Some(id)
      faulty: 'true'

- name: RestoredControllersWaitFromTheFirstReplicaOnly
  what: after a restore the replica with the newest log comes too late, although the replicas start in a row
  test: liveness::tests::scripts::each_replica_that_a_backup_knows_begins_the_wait_anew
  edits:
    - sound: 'was_away && self.arrived.insert(id)'
      faulty: 'false'

- name: HangingLeaderStaysLeader
  what: a controller whose disk hangs tells brokers that it leads
  test: disks::a_controller_leader_whose_disk_hangs_stops_calling_itself_the_leader
  edits:
    - after: 'let published = *self.leadership.borrow();'
      sound: 'hangs'
      faulty: 'false'

- name: ReplacedControllerIsNotToldSo
  what: with a shared secret, a controller with a new disk never joins others that were replaced too
  test: tests::membership::a_removed_controller_is_told_so_by_others_that_were_replaced
  edits:
    - sound: 'self.check(&first, is_ours)'
      faulty: 'self.check(&first, Ok(is_ours?))'

- name: MastershipReturnsToDamage
  what: a preferred replica with a lost queue becomes master every minute
  test: liveness::tests::scripts::mastership_does_not_return_to_a_replica_with_damage
  edits:
    - sound: '!it.impairments.has_damage'
      faulty: 'true'
    - file: controller/src/liveness/failback.rs
      sound: 'self.impairments(now, it)'
      faulty: 'crate::replicas::Impairments { has_damage: false, ..self.impairments(now, it) }'

- name: FullReplicaIsElected
  what: a replica that refuses sends for lack of room is elected instead of one that has room
  test: disks::a_replica_that_would_refuse_sends_is_elected_last
  edits:
    - file: controller/src/replicas/impairment.rs
      sound: 'self.is_full'
      faulty: 'false'

- name: StaleTablesWinAmongEqualLogs
  what: a replica with old topics and users is elected instead of the last member (S13)
  test: replicas::tests::scripts::among_equal_logs_the_last_member_wins_unless_it_lacks_its_tables
  edits:
    - sound: 'it.unclean_last == Some(id)'
      faulty: 'false'

- name: AddedLeaderHearsNobody
  what: a leader that the brokers' files do not name takes all replicas for dead
  test: lost_metadata::a_leader_that_no_file_names_hears_the_brokers_and_replaces_their_master
  edits:
    - sound: 'controllers.unlisted_leader()'
      faulty: 'None::<String>'

- name: UncleanElectionPassesRestartedMember
  what: an unclean election does not wait for the member that has just registered (S7)
  test: liveness::tests::scripts::an_unclean_election_waits_for_a_member_that_has_just_registered
  edits:
    - sound: 'is_starting(id, it)'
      faulty: 'false'

- name: ReplayedEntryRestoresOldAddress
  what: a new controller calls a replaced one at the address from before its move
  test: tests::membership::a_new_controller_knows_where_a_replaced_one_has_moved
  edits:
    - sound: 'self.members.readdress(&self.options.founders, self.options.id, &self.options.address)'
      faulty: '()'

- name: FailedHandOverRepeatsForEver
  what: controllers offer their leadership in turns to one that cannot lead, and never elect (S14)
  test: liveness::tests::scripts::a_failed_offer_of_the_leadership_does_not_delay_the_election_for_ever
  edits:
    - sound: 'now < it + pause'
      faulty: 'now < it + 5_000'

- name: ControllersStayBehindTheirMaster
  what: controllers on an older state refuse their master's proposals, and sends stop (S14)
  test: lost_metadata::controllers_that_get_their_old_disks_back_learn_that_the_set_has_gone_on
  edits:
    - sound: 'self.unknown_promise_of_master(now, settings)'
      faulty: 'None'

- name: TwoGroupsDeposeEachOther
  what: two groups of controllers end each other's epochs for ever (S1)
  test: liveness::tests::scripts::only_controllers_that_start_behind_their_master_report_its_epoch
  edits:
    - file: controller/src/liveness/lost_metadata.rs
      sound: 'self.was_current'
      faulty: 'false'

- name: OtherStoreReplacesTheLastMember
  what: a store from another life of the set has the longest log, and the replicas cut theirs (S7)
  test: replicas::tests::scripts::only_the_last_masters_own_store_may_bring_an_unknown_epoch
  edits:
    - sound: 'has_past && self.has_history()'
      faulty: 'has_past && self.has_history() && self.replicas.len() == 1'

- name: RestartedMasterIsRefusedByOlderState
  what: controllers on an older state refuse their restarted master, and elect a stale replica (S7)
  test: replicas::tests::scripts::only_the_last_masters_own_store_may_bring_an_unknown_epoch
  edits:
    - sound: 'was_last && restarted'
      faulty: 'false'

- name: NewStoreTakesAMembersPlace
  what: an empty broker with its id from other controllers is elected as in sync (S7)
  test: replicas::tests::scripts::only_the_last_masters_own_store_may_bring_an_unknown_epoch
  edits:
    - sound: 'command.has_new_id'
      faulty: 'false'

- name: OldStoreTakesAnUnregisteredId
  what: an old store registers under the id that a new one has just got, and follows an empty master (S9)
  test: replicas::tests::scripts::an_old_store_does_not_take_the_id_of_a_new_one_that_has_yet_to_register
  edits:
    - sound: 'command.promised == Some(Epoch::ZERO)'
      faulty: 'false'

- name: OldStoresFollowAnEmptyWinner
  what: after a reported promise an empty replica wins, and the old ones set their logs aside (S9)
  test: replicas::tests::scripts::no_old_store_follows_an_empty_replica_that_has_won_by_the_absence_of_all_others
  edits:
    - sound: 'Some(self.master_epoch.previous())'
      faulty: 'self.erased_epoch.map(|_| self.master_epoch.previous())'

- name: OldWaitRefusesEveryReplica
  what: controllers that catch up still wait for an unclean member, and refuse all replicas
  test: replicas::tests::scripts::controllers_that_waited_after_an_unclean_restart_catch_up
  edits:
    - after: 'What these controllers waited for is over.'
      sound: 'LogComparison::default()'
      faulty: 'LogComparison { unclean_last: self.comparison.and_then(|it| it.unclean_last), ..Default::default() }'

- name: FirstPromiseWinsAfterACatchUp
  what: after a further unknown epoch the first replica that promises is elected, whatever its log (S7)
  test: liveness::tests::scripts::a_further_unknown_epoch_begins_the_wait_anew
  edits:
    - file: controller/src/liveness/reconcile.rs
      after: 'let compares_logs ='
      sound: 'view.master_epoch != old.master_epoch'
      faulty: 'false'

- name: EveryDiskCountsAsStalled
  what: diskStallTimeoutMills=0 is accepted, and nobody can be elected
  test: config::tests::a_disk_has_more_time_than_lies_between_two_probes
  edits:
    - sound: 'self.disk_stall_timeout_mills.max(SHORTEST_DISK_STALL)'
      faulty: 'self.disk_stall_timeout_mills'

- name: StaleControllerEndsMajority
  what: one controller of an earlier group ends the two others
  test: tests::membership::a_controller_of_an_earlier_group_ends_no_majority_and_joins_it_once_it_is_empty
  edits:
    - file: controller/src/raft/thread/membership.rs
      sound: '!has_majority'
      faulty: 'true'

- name: LearnersNewerLogIsCut
  what: the last member leads with an empty store, although a learner has the messages (S7)
  test: restored_store::the_last_member_does_not_lead_with_an_empty_store_while_only_a_learner_has_the_messages
  edits:
    - sound: 'Some(log(it.1)) <= newest'
      faulty: 'true'
    - sound: 'self.awaits_unelectable(now)'
      faulty: 'false'

- name: ElectMasterPassesOverLiveMember
  what: without --unclean an operator elects a replica outside the set beside a live member (S7)
  test: replicas::tests::scripts::a_replica_outside_the_set_is_not_elected_beside_a_live_member_unless_ordered
  edits:
    - after: 'UncleanElection::Allowed =>'
      sound: '!is_alive(&self.complete_replicas())'
      faulty: '!is_alive(&self.master.into_iter().collect())'

- name: RestartEndsTheWaitForTheNewestLog
  what: an older log is elected while the replica with the newest one restarts after a failed write (S7)
  test: liveness::tests::scripts::the_newest_log_is_awaited_while_its_replica_restarts_after_a_failed_write
  edits:
    - sound: 'self.view.replicas.contains_key(it.0)'
      faulty: 'self.statuses.get(it.0).is_some_and(|it| it.speaks(now))'

- name: ForcedGroupWaitsForLostBroker
  what: after force-new-cluster a DLedger group waits for a broker that is lost
  test: replicas::tests::scripts::a_forced_dledger_group_waits_for_none_of_its_lost_brokers
  edits:
    - file: controller/src/replicas.rs
      sound: 'LogComparison::default()'
      faulty: 'LogComparison { awaits_all: false, ..set.comparison.filter(|_| from != RestoredFrom::Backup).unwrap_or_default() }'

- name: LateRegistrationCountsAsBackup
  what: the late registration of an ended process makes a set wait for all its replicas
  test: rpc::tests::election::the_late_registration_of_an_earlier_process_leaves_a_live_one_in_its_place
  edits:
    - sound: 'register.has_lost'
      faulty: 'false'

- name: DamageCausesUncleanElection
  what: one damaged message lets a replica outside the set depose a master that takes writes (S7)
  test: liveness::tests::scripts::a_master_with_damage_is_replaced_only_by_a_member
  edits:
    - after: 'pub(super) fn unclean('
      sound: 'self.has_damaged_master(now)'
      faulty: 'false'

- name: SlaveNeverFollowsDamagedMaster
  what: a restarted slave never follows a master whose disk has lost a queue
  test: rpc::tests::election::a_restarted_slave_learns_of_a_master_with_damage
  edits:
    - file: controller/src/liveness.rs
      sound: 'it.has_damaged_master(now)'
      faulty: 'false'

- name: ResetConnectionReplacesDamagedMaster
  what: a closed connection lets an unclean election replace a master with one damaged message
  test: liveness::tests::scripts::a_master_with_damage_is_replaced_only_by_a_member
  edits:
    - file: controller/src/liveness/reconcile.rs
      after: 'it.impairments.has_damage &&'
      sound: '!it.is_proven_dead()'
      faulty: 'it.connection.is_some()'

- name: RequestClearsDamagedMaster
  what: an election without an id clears a master with one damaged message
  test: rpc::tests::election::an_election_without_an_id_leaves_a_master_with_damage_in_its_place
  edits:
    - sound: 'request.id.is_none()'
      faulty: 'false'

- name: JoiningReplicaWinsUnderALease
  what: electMaster of a replica that is just joining passes over the lease of a relaxed master (S4)
  test: monitor::tests::no_election_of_an_outsider_is_proposed_while_the_master_has_a_lease
  edits:
    - sound: 'Err(view.why_nobody(it).to_string())'
      faulty: 'Ok(None)'

- name: NewerLogIsRefusedForItsId
  what: a copy of a store keeps the id, and the newest log takes no part in the election
  test: restored_store::the_last_member_takes_its_id_back_from_a_copy_of_its_store
  edits:
    - sound: '!takes_over'
      faulty: 'true'

- name: EmptyReplicaKeepsTheOldMastersId
  what: new controllers refuse the old master, because an empty replica has got its id
  test: rpc::tests::election::an_old_store_takes_its_id_back_from_a_shorter_log_while_the_logs_are_compared
  edits:
    - file: controller/src/replicas/register.rs
      sound: '!is_compared'
      faulty: 'true'

- name: RefusedCopyInheritsTheId
  what: a refused copy of a store gets the id as soon as the original stops
  test: rpc::tests::election::a_process_that_was_refused_beside_a_live_replica_does_not_inherit_its_id
  edits:
    - sound: 'is_live || has_lived_on'
      faulty: 'is_live'

- name: NewReplicaIsFasterThanRestartedOnes
  what: new controllers give away an id before a restarted replica has found their leader
  test: liveness::tests::scripts::a_new_replica_does_not_lead_a_set_whose_others_are_about_to_register
  edits:
    - sound: 'self.leading_since.unwrap_or(now) + ALL_HEARD_AFTER'
      faulty: 'ALL_HEARD_AFTER'

- name: LostIdMissesTheElection
  what: a replica that has lost its id gets a new one only after new controllers have elected another
  test: liveness::tests::scripts::a_new_replica_gets_no_id_of_a_set_with_lost_metadata_before_its_election
  edits:
    - sound: 'if has_past { quiet } else { late }'
      faulty: 'late.max(quiet + u64::from(has_past))'

- name: IdTakenBackMissesTheElection
  what: new controllers elect before the store that has taken its id back has promised their epoch
  test: liveness::tests::scripts::a_store_that_takes_its_id_back_begins_the_wait_anew
  edits:
    - sound: 'was.first_boot_id.is_some() && it.first_boot_id.is_none()'
      faulty: 'false'

- name: EmptyReplicaLeadsWhileAnOldOneRestarts
  what: an old replica registers with new controllers and stops, and later follows an empty master (S7)
  test: replicas::tests::scripts::an_empty_replica_waits_for_an_old_one_that_has_registered
  edits:
    - sound: 'has_old_log || self.erased_epoch.is_none()'
      faulty: 'true'

- name: ReplicaWithCopiedAddressIsElected
  what: a replica with the brokerIP1 of another one becomes master, and no send succeeds
  test: explained::a_replica_with_the_address_of_another_one_is_elected_last
  edits:
    - sound: self.is_unreachable(now, it)
      faulty: '!it.impairments.is_unreachable && self.is_unreachable(now, it)'

- name: CopiedAddressRemovesMasterFromRoutes
  what: a slave with the brokerIP1 of another replica takes that one's place in the routes
  test: explained::a_replica_with_the_address_of_another_one_is_elected_last
  edits:
    - after: 'Role::Slave { .. } if '
      sound: server.presence.is_address_taken.load(Ordering::Relaxed)
      faulty: 'false'
    - after: if registered && !
      sound: server.presence.is_address_taken.load(Ordering::Relaxed)
      faulty: 'false'

- name: HiddenReplicaIsElected
  what: a replica with a wrong namesrvAddr becomes master, and clients find none
  test: explained::a_replica_that_no_nameserver_registers_is_elected_last
  edits:
    - sound: 'self.lacks_nameserver'
      faulty: 'false'

- name: RestoredControllerLeadsBesideAnotherGroup
  what: a restored controller leads although the others in its file are a majority too (S1)
  test: tests::membership::a_controller_that_has_begun_a_new_group_does_not_start_beside_another_majority
  edits:
    - sound: '*it <= addresses.len()'
      faulty: '*it == 0'

- name: UnreachableMasterCannotBeReplaced
  what: an operator cannot elect a former member while a master lives that no slave reaches
  test: partition::a_master_that_no_slave_reaches_is_replaced_as_explain_advises
  edits:
    - sound: '!is_alive(&self.sync_state_set) || elect.designated().is_some()'
      faulty: '!is_alive(&self.sync_state_set)'

- name: RestoreKeepsPause
  what: a restore deposes the masters, and an old pause prevents new ones
  test: replicas::tests::scripts::a_restore_ends_a_pause_and_forgets_removals
  edits:
    - sound: 'set.paused_until_ms = 0'
      faulty: '()'

- name: RestoreKeepsRemoval
  what: after a restore an old removal keeps the replica with the newest log out
  test: replicas::tests::scripts::a_restore_ends_a_pause_and_forgets_removals
  edits:
    - sound: 'set.retired.clear()'
      faulty: '()'

- name: UnreachableReplicaIsElected
  what: a replica with a wrong brokerIP1 becomes master, and clients reach none
  test: explained::a_replica_with_a_wrong_address_is_elected_last
  edits:
    - file: controller/src/replicas/impairment.rs
      sound: 'self.is_unreachable'
      faulty: 'false'

- name: UncleanElectionNeedsKeyForAllSets
  what: the way back for one set lets all other sets lose messages
  test: explained::the_advised_unclean_election_needs_no_key
  edits:
    - file: controller/src/rpc/election.rs
      sound: 'it.eq_ignore_ascii_case("true")'
      faulty: 'it.is_empty()'

- name: OldAdvicePassesOverNewerLog
  what: electMaster --unclean elects an older log although a newer one has returned
  test: replicas::tests::scripts::an_unclean_election_passes_over_no_newer_log_unless_ordered
  edits:
    - sound: 'it.log_end() > chosen.log_end()'
      faulty: 'false'

- name: DamagedReplicaIsElected
  what: a replica with damage becomes master although an intact one is in sync
  test: replicas::tests::scripts::a_replica_with_damage_is_elected_last
  edits:
    - file: controller/src/replicas/impairment.rs
      sound: 'self.has_damage'
      faulty: 'false'

- name: PlainElectionPassesOverLearner
  what: without metadata `electMaster` cuts a learner's newer log, and counts as clean
  test: monitor::tests::without_metadata_an_operator_does_not_pass_over_a_learners_newer_log
  edits:
    - sound: 'request.unclean == UncleanElection::Allowed || compares_logs'
      faulty: 'request.unclean == UncleanElection::Allowed'

- name: EmptyBrokerMakesMajority
  what: a DLedger group elects a log that is behind, with the vote of an empty broker
  test: dledger_groups::a_broker_that_is_behind_and_an_empty_one_wait_for_the_third
  edits:
    - sound: "present().count() < settings.dledger_brokers"
      faulty: "false"
