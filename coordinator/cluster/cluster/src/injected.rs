//! Bugs that `tests/simulation` injects, to prove that it would find them. Without the feature `testing`, every
//! `is_on` is false at compile time.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedBug {
    /// A participant whose vote was lost is taken for a yes.
    CommitWithoutVote,
    /// The client is answered when the record is appended, not when it is durable.
    AnswerBeforeDurable,
    /// Participants are told when the record is appended, not when it is durable.
    TellBeforeDurable,
    /// The client is answered, and snapshots show the commit, before participants were told.
    ShowBeforeTold,
    /// Locks are released while an earlier sequence may still hide the commit.
    UnlockBeforeVisible,
    /// A record whose fate is not known is taken for lost, and the transaction aborted.
    AbortUndecided,
    /// A one-round commit whose answer was lost is taken for one that did not happen.
    LostIsNo,
    /// Prepared and never decided: committed, not aborted.
    PresumeCommit,
    /// What a node holds in doubt is aborted although it is running.
    AbortRunning,
    /// What a node holds in doubt is aborted although it was decided.
    AbortDecided,
    /// A node is up before it was told the decisions it missed.
    UpBeforeTold,
    /// A decision counts as told when a participant could not be reached.
    ForgetDecision,
    /// A statement takes the answer to a request that left before it arrived.
    SharedSync,
    /// A deposed leader goes on giving snapshots.
    UnconfirmedLeader,
    /// A gateway uses a node that answers, although the leader says that it is down.
    OwnNodeView,
    /// A snapshot reaches a gateway before its catalog.
    LateCatalog,
    /// The answer to a lock brings no snapshot and no catalog.
    GrantWithoutUpdate,
    /// The leader's frames overtake each other. It strikes in the simulated network.
    UnorderedUpdates,
    /// A gateway gets change maps that are older than its snapshot.
    StaleChangeMaps,
    /// The horizon ignores the snapshots that are held on other servers.
    HorizonOfLeader,
    /// A commit is answered while an earlier sequence may still hide it.
    AnswerBeforeVisible,
    /// The locks of a lease are released while its commits are under way.
    UnlockAtLeaseEnd,
    /// A session with an advisory lock outlives its lease. It strikes in the simulated session.
    AdvisorySurvives,
    /// A gateway that gets no answer to its commit tells the nodes to abort.
    GatewayAbortsLate,
    /// The commits of a lease that has ended are taken.
    EndedLeaseCommits,
    /// All transactions of an ended lease are aborted, even those that are being decided.
    SweepIgnoresDeciding,
    /// A transaction that the leader has not heard of counts as ended.
    SweepUnreported,
    /// The sweep leaves transactions that have not voted.
    SweepPreparedOnly,
    /// A transaction that is not among the recent commits counts as aborted.
    OutcomeIgnoresForgotten,
    /// A new lease does not end the former one of its server.
    JoinKeepsFormer,
    /// Commits do not wait at the barrier of a catch-up.
    NoBarrier,
    /// Snapshots include sequences that are still open.
    SnapshotAboveOpen,
    /// A new leader does not know the decisions that its predecessor left untold.
    ForgetUndone,
    /// A node that restarts has forgotten its votes. It strikes in the simulated node.
    ForgetPrepared,
    /// The log remembers only its latest commit. This one must do no harm.
    ShortMemory,
    /// An epoch has few numbers unless it reserves more, and a commit few positions. This one must do no harm either.
    FewPositions,
}

#[cfg(feature = "testing")]
thread_local! {
    /// One bit for each bug.
    static INJECTED: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

impl InjectedBug {
    /// From now on this thread has these bugs and no others.
    #[cfg(feature = "testing")]
    pub fn set(bugs: impl Iterator<Item = InjectedBug>) {
        INJECTED.set(bugs.fold(0, |bits, bug| bits | (1 << bug as u32)));
    }

    #[inline]
    pub fn is_on(self) -> bool {
        #[cfg(feature = "testing")]
        return INJECTED.get() & (1 << self as u32) != 0;
        #[cfg(not(feature = "testing"))]
        false
    }
}
