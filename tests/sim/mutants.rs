//! Planted bugs. Each is a real failure of RocketMQ, or Baton without one of its rules. They are in the simulated
//! environment, so no released code contains them.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    ResumesMastership,
    ForgetsPromises,
    KeepsOldLink,
    KeepsServingWhenDeposed,
    AcksByCommittedSetOnly,
    TakesSilenceForRefusal,
    ForgetsDisconnectedMembers,
    StartsWithItselfAlone,
    CountsWhatWasSent,
    CountsConnectionsAsCopies,
    ShrinksOnItsOwn,
    AltersWithoutCompare,
    AcksBelowMinimum,
    BelievesLateNotices,
    CountsUnflushed,
    ElectsAnyone,
    HidesHostRestart,
    KeepsIdentityOfLostDisk,
    HidesOlderStore,
    KeepsEpochsBeyondTheEnd,
    KeepsTornTail,
    SkipsCuts,
    CutsEverything,
    CutsInMemoryOnly,
    DropsEmptyEpochs,
    TakesClosedForDead,
    ForgetsRaftTail,
    ReactsToEventsOnly,
    NewLeaderForgets,
    CountsLeaseFromItsAnswer,
    GrantsLeasesWithoutRaftLease,
    TrustsLeaseWhileDraining,
    NewLeaderDoesNotWait,
    NeedsNoLease,
    ExpiresBeforeTheLease,
    TakesUnreachableForDead,
    RemembersEveryLeaver,
    CutsToItsConfirmOffset,
    DrainsWithoutWaiting,
    GrantsLeasesWhileSwitching,
    StopsWithoutControllers,
    AcknowledgesTopicsAlone,
    ShowsUnconfirmed,
    GivesUpTooSoon,
    TakesJavaSlavesForWhole,
    SkipsCutsUnderJava,
    BelievesJavaLabels,
    TakesJavaForBaton,
    AwaitsBytesUnderJava,
    PromisesNothingToJava,
    HidesThatItCannotLead,
    BeginsLostSetsAnew,
    HidesDeletedTopics,
    ExpiresUncopiedFiles,
    CountsDelaysTooSoon,
    TakesLostForNotAppended,
    ForgetsOpenTransactions,
    TakesUnknownForCommitted,
    ForgetsTimers,
    RoundsTimersDown,
    RecallsInVain,
    ForgetsWhatIsPopped,
    ForgetsAcknowledgedPops,
    ShowsPoppedTooSoon,
    OverlooksFrozenClock,
    DesignatesAtOnce,
    OverlooksRefusedPromise,
    HidesQueueEnds,
    ForgetsQueueOfDelayed,
    StoresRepeats,
    TakesClosedLeaderForDead,
    IgnoresSlavesThatHear,
    IgnoresControllersThatHear,
    TakesNoAnswerForSilence,
    SuspectsWithinTheLease,
    TakesReconnectionForLeaving,
    HidesLostAnswers,
    ProxyMarksNoRepeat,
    SendsWithoutLayout,
    ClosesForOtherSets,
    FinishesForOtherSets,
    LetsUnreadMessagesExpire,
    ListsIncompletePacks,
    ForgetsWhenGroupsWereCreated,
    AnswersConsumersAlone,
    LosesJournal,
    AcknowledgesUnappliedUpdates,
    PassesNoLocksOn,
    JoinsWithoutUpdates,
    HidesFailedPuts,
    WritesNoChecksums,
}

impl Mutant {
    /// Whether the bug shows only when the queues of a FIFO topic change.
    pub fn is_in_layouts(self) -> bool {
        matches!(self, Mutant::SendsWithoutLayout | Mutant::ClosesForOtherSets | Mutant::FinishesForOtherSets)
    }

    /// Whether the bug is in what replicas remember for clients.
    pub fn is_in_tables(self) -> bool {
        matches!(
            self,
            Mutant::CountsDelaysTooSoon
                | Mutant::ForgetsOpenTransactions
                | Mutant::ForgetsTimers
                | Mutant::ForgetsWhatIsPopped
                | Mutant::ForgetsAcknowledgedPops
        )
    }
}

pub struct Planted {
    pub mutant: Mutant,
    /// The rule that is missing, or the issue that describes the failure.
    pub from: &'static str,
    pub what: &'static str,
    /// Whether `make test` plants it, too.
    pub is_sampled: bool,
}

/// Returns a bug that `make test` plants. 30 seeds must find it, whatever the first seed is.
const fn sampled(mutant: Mutant, from: &'static str, what: &'static str) -> Planted {
    Planted { mutant, from, what, is_sampled: true }
}

/// Returns a bug that only `make mutants` plants.
const fn planted(mutant: Mutant, from: &'static str, what: &'static str) -> Planted {
    Planted { mutant, from, what, is_sampled: false }
}

pub const ALL: &[Planted] = &[
    planted(Mutant::StoresRepeats, "RIP-46", "a master does not look for the first copy of a repeated send"),
    planted(Mutant::ResumesMastership, "S2", "a restarted master resumes its old epoch"),
    sampled(Mutant::ForgetsPromises, "S2", "a slave does not keep its promise on disk"),
    planted(Mutant::OverlooksRefusedPromise, "S2", "a slave takes a promise for written that its disk has refused"),
    sampled(Mutant::KeepsOldLink, "S2", "a slave goes on copying from the old master"),
    sampled(Mutant::KeepsServingWhenDeposed, "S2", "a deposed master goes on"),
    planted(Mutant::AcksByCommittedSetOnly, "S3, rmq#5663", "a proposed member does not count"),
    planted(Mutant::TakesSilenceForRefusal, "S3, rmq#5663", "a lost answer is taken for a refusal"),
    sampled(Mutant::ForgetsDisconnectedMembers, "S3, rmq#6662", "a member without connection does not count"),
    planted(Mutant::StartsWithItselfAlone, "S3, rmq#6342", "a new master counts itself alone"),
    planted(Mutant::CountsWhatWasSent, "S3, rmq#3016", "what was sent counts as acknowledged"),
    planted(Mutant::CountsConnectionsAsCopies, "S3", "a slave that has connected counts as having everything"),
    sampled(Mutant::ShrinksOnItsOwn, "S3, rmq#6342", "a master shrinks its set before the controllers agree"),
    planted(Mutant::AltersWithoutCompare, "S3", "the controllers take a set without comparing versions"),
    planted(Mutant::AcksBelowMinimum, "S7", "a master acknowledges with fewer members than the minimum"),
    planted(Mutant::BelievesLateNotices, "S2", "a late notification of an older epoch is believed"),
    sampled(Mutant::CountsUnflushed, "S11", "with synchronous flush, bytes count before they are on disk"),
    sampled(Mutant::ElectsAnyone, "S7", "a replica outside the set is elected"),
    planted(Mutant::HidesHostRestart, "S7", "a replica whose host lost its memory does not say so"),
    planted(Mutant::KeepsIdentityOfLostDisk, "S7", "a replica whose disk was exchanged keeps its id"),
    planted(Mutant::HidesOlderStore, "S7", "a store from a backup does not name its processes"),
    planted(Mutant::KeepsEpochsBeyondTheEnd, "S9", "a log that lost its tail keeps the epochs that began in it"),
    planted(Mutant::KeepsTornTail, "S9", "an epoch begins in the middle of a message"),
    sampled(Mutant::SkipsCuts, "S9", "a diverged tail is kept"),
    planted(Mutant::CutsEverything, "S9, rmq#6665", "the whole log is cut instead of the tail"),
    planted(Mutant::CutsInMemoryOnly, "S9, rmq#10666", "a cut tail is back after a crash"),
    planted(Mutant::DropsEmptyEpochs, "S9, KIP-279", "an epoch without bytes is left out of the history"),
    planted(Mutant::TakesClosedForDead, "S6", "a closed connection is taken for proof of death"),
    sampled(Mutant::ForgetsRaftTail, "Raft", "a controller acknowledges entries before they are on disk"),
    planted(Mutant::ReactsToEventsOnly, "S14, rmq#9717", "a controller looks at a set only when it hears of it"),
    planted(Mutant::NewLeaderForgets, "S14, rmq#5712", "a new controller leader watches nobody"),
    planted(Mutant::CountsLeaseFromItsAnswer, "S5", "a lease runs from when the answer came"),
    planted(Mutant::GrantsLeasesWithoutRaftLease, "S5", "a controller grants leases without its own"),
    planted(Mutant::NeedsNoLease, "S4", "a relaxed master acknowledges without a lease"),
    planted(Mutant::NewLeaderDoesNotWait, "S5", "a new controller leader does not wait for leases to end"),
    sampled(Mutant::ExpiresBeforeTheLease, "S5", "a master is replaced before its lease has ended"),
    planted(Mutant::OverlooksFrozenClock, "S5", "a lease outlives a pause of the machine and its monotonic clock"),
    planted(Mutant::TakesUnreachableForDead, "S6", "an unreachable host is taken for a refusing one"),
    planted(Mutant::RemembersEveryLeaver, "S7", "whoever leaves the set stays eligible"),
    sampled(Mutant::StopsWithoutControllers, "S8", "a master without controllers takes no messages"),
    planted(Mutant::CutsToItsConfirmOffset, "S9, KIP-101", "a slave cuts to what it knows to be confirmed"),
    planted(Mutant::TrustsLeaseWhileDraining, "S10", "a drained master soon goes on, and trusts its lease"),
    sampled(Mutant::GrantsLeasesWhileSwitching, "S10", "a controller grants leases while it moves mastership"),
    planted(Mutant::DrainsWithoutWaiting, "S10", "mastership is moved before the target has everything"),
    sampled(Mutant::AcknowledgesTopicsAlone, "S13, rmq#9804", "a topic is acknowledged before the members have it"),
    sampled(Mutant::GivesUpTooSoon, "S6, rmq#4800", "a controller waits for half of a master's timeout"),
    planted(Mutant::ShowsUnconfirmed, "S3, rmq#6618", "consumers are shown what is not confirmed"),
    planted(Mutant::HidesDeletedTopics, "S13", "a slave does not hear that a topic was deleted"),
    planted(Mutant::ExpiresUncopiedFiles, "S14", "a master deletes expired files that a slave has yet to copy"),
    sampled(Mutant::CountsDelaysTooSoon, "delay", "a delayed message counts as delivered when it is stored"),
    planted(Mutant::ForgetsQueueOfDelayed, "delay", "a delayed message loses the number of its queue on its way"),
    planted(Mutant::TakesLostForNotAppended, "forward", "a forwarded send without an answer is sent again at once"),
    planted(Mutant::ForgetsOpenTransactions, "transaction", "a new master does not know which transactions are open"),
    planted(Mutant::TakesUnknownForCommitted, "transaction", "a producer that does not know yet is taken to commit"),
    planted(Mutant::ForgetsTimers, "timer", "a new master does not read timers that wait since before"),
    planted(Mutant::RoundsTimersDown, "timer", "a timer is delivered at the beginning of its second"),
    planted(Mutant::RecallsInVain, "timer", "a recall is answered before it is stored, and lost"),
    planted(Mutant::ForgetsWhatIsPopped, "pop", "a new master takes what was popped for acknowledged"),
    planted(Mutant::ForgetsAcknowledgedPops, "pop", "a new master does not know what was acknowledged"),
    planted(Mutant::ShowsPoppedTooSoon, "pop", "a popped message is hidden for a quarter of its time"),
    planted(Mutant::AnswersConsumersAlone, "S13", "answers to consumers do not wait for the slaves"),
    planted(Mutant::LosesJournal, "S13", "a restart loses the journal of the consumers' progress"),
    planted(Mutant::AcknowledgesUnappliedUpdates, "S13", "a slave acknowledges updates that it has not applied"),
    planted(Mutant::PassesNoLocksOn, "S13", "slaves do not hear of queue locks"),
    planted(Mutant::JoinsWithoutUpdates, "S13", "a slave joins without the updates that it has missed"),
    planted(Mutant::HidesFailedPuts, "archive", "an upload that has failed counts as done"),
    planted(Mutant::WritesNoChecksums, "damage", "only the body of a record has a checksum"),
    planted(Mutant::TakesJavaSlavesForWhole, "S3", "a slave of RocketMQ's has everything as soon as it connects"),
    planted(Mutant::PromisesNothingToJava, "S2", "a slave does not keep its promise to a master of RocketMQ's on disk"),
];

/// Bugs that random schedules rarely reveal. Most are bugs of slaves under a master of RocketMQ's. `scenarios.rs` has a
/// schedule that reveals each.
pub const TOLD: &[Mutant] = &[
    // The slave keeps its diverged tail.
    Mutant::SkipsCutsUnderJava,
    // The slave trusts the epoch in the packets.
    Mutant::BelievesJavaLabels,
    // The slave waits for an epoch that its master leaves out.
    Mutant::TakesJavaForBaton,
    // The slave sends nothing before the first byte has come. RocketMQ's master sends nothing to a silent slave.
    Mutant::AwaitsBytesUnderJava,
    // An elected master has no room to begin its epoch, and does not say so.
    Mutant::HidesThatItCannotLead,
    // New controllers take a set that has a history for a new one.
    Mutant::BeginsLostSetsAnew,
    // An operator's choice replaces a relaxed master that still has its lease.
    Mutant::DesignatesAtOnce,
    // A replica whose log begins behind the last message of a queue does not learn where that queue ends.
    Mutant::HidesQueueEnds,
    // Followers elect another leader because their connections to a live one have closed.
    Mutant::TakesClosedLeaderForDead,
    // A master is replaced before its timeout, although a witness hears it or no slave has answered.
    Mutant::IgnoresSlavesThatHear,
    Mutant::IgnoresControllersThatHear,
    Mutant::TakesNoAnswerForSilence,
    // A master that may be replaced early gets leases of the full length.
    Mutant::SuspectsWithinTheLease,
    // Messages expire although a group has not read them.
    Mutant::LetsUnreadMessagesExpire,
    // A pack is listed although the bucket has not taken one of its parts.
    Mutant::ListsIncompletePacks,
    // A group begins when its first consumer comes.
    Mutant::ForgetsWhenGroupsWereCreated,
    // A broker frees the messages of a consumer whose connection has broken.
    Mutant::TakesReconnectionForLeaving,
    // A broker cannot tell that an answer was lost, and renews its messages.
    Mutant::HidesLostAnswers,
    // A proxy repeats a send, and does not tell the new master.
    Mutant::ProxyMarksNoRepeat,
    // A set takes a send by a layout that it has closed.
    Mutant::SendsWithoutLayout,
    // A message group moves before its old set has closed the layout.
    Mutant::ClosesForOtherSets,
    // A moved message group is delivered while another set has its earlier messages.
    Mutant::FinishesForOtherSets,
];

/// Returns the bug with this name in [`Mutant`].
pub fn named(name: &str) -> Option<Mutant> {
    ALL.iter().map(|it| it.mutant).chain(TOLD.iter().copied()).find(|it| format!("{it:?}") == name)
}
