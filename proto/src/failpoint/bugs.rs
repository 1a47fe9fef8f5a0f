//! Bugs that a test injects, to prove that it would find them. The code is wrong wherever it asks `Bug::Name.is_on()`.
//!
//! `SERIATIM_BUG=Name` injects one into a process, and [`Bug::inject`] some into a thread. In a release build, `is_on` is false at
//! compile time. A bug can be declared only in a group, and the test of a group goes through all of its bugs.

use super::ENABLED;
use std::cell::Cell;
use std::sync::LazyLock;

macro_rules! bugs {
    ($($(#[$group_doc:meta])* $group:ident { $($(#[$doc:meta])* $bug:ident,)* })*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Bug {
            $($($(#[$doc])* $bug,)*)*
        }

        impl Bug {
            const ALL: &'static [Bug] = &[$($(Bug::$bug,)*)*];
            $($(#[$group_doc])* pub const $group: &'static [Bug] = &[$(Bug::$bug,)*];)*
        }
    };
}

static IN_PROCESS: LazyLock<Option<Bug>> =
    LazyLock::new(|| std::env::var("SERIATIM_BUG").ok().map(|name| Bug::named(&name)));

thread_local! {
    static IN_THREAD: Cell<[bool; Bug::ALL.len()]> = const { Cell::new([false; Bug::ALL.len()]) };
}

impl Bug {
    #[inline(always)]
    pub fn is_on(self) -> bool {
        ENABLED && (IN_THREAD.get()[self as usize] || *IN_PROCESS == Some(self))
    }

    /// Replaces the bugs of this thread.
    pub fn inject(bugs: impl IntoIterator<Item = Bug>) {
        let mut injected = [false; Bug::ALL.len()];
        bugs.into_iter().for_each(|bug| injected[bug as usize] = true);
        IN_THREAD.set(injected);
    }

    /// Panics now if `SERIATIM_BUG` names no bug, instead of at the first `is_on`.
    pub fn check_environment() {
        if ENABLED {
            LazyLock::force(&IN_PROCESS);
        }
    }

    /// Prints the failure that `find` gives for each bug, and returns the bugs without one. `SERIATIM_BUGS` narrows the search to
    /// some names, separated by commas.
    pub fn missed(bugs: &[Bug], mut find: impl FnMut(Bug) -> Option<String>) -> Vec<Bug> {
        let chosen = std::env::var("SERIATIM_BUGS").ok().map(|names| Vec::from_iter(names.split(',').map(Bug::named)));
        let bugs = bugs.iter().copied().filter(|bug| chosen.as_ref().is_none_or(|chosen| chosen.contains(bug)));
        bugs.filter(|bug| find(*bug).inspect(|failure| println!("{bug:?}: {failure}")).is_none()).collect()
    }

    fn named(name: &str) -> Bug {
        let found = Bug::ALL.iter().find(|bug| format!("{bug:?}") == name);
        *found.unwrap_or_else(|| panic!("there is no bug {name:?}; the bugs are {:?}", Bug::ALL))
    }
}

bugs! {
    /// The simulation of raft finds these.
    RAFT {
        /// A follower answers before what it answers for is durable.
        SendBeforePersist,
        /// A proposal is acknowledged when the leader alone has it.
        AcknowledgeBeforeCommit,
        /// Entries are handed out for application when they are written, not when they are committed.
        ApplyBeforeCommit,
        /// Records are written and never synced.
        SkipSync,
        /// Records do not tell for whom was voted.
        ForgetVote,
        /// Records do not tell the newest term.
        ForgetTerm,
        /// At a start, entries behind a replaced one that is in the snapshot stay.
        KeepReplacedTail,
        /// A snapshot cuts the log at its end, not behind the snapshot's index.
        CutTooMuch,
        /// A snapshot's position lies behind what a crash may leave of the log.
        SnapshotBeforeLog,
        /// A received snapshot is taken into memory and not written.
        SnapshotInMemoryOnly,
        /// The algorithm puts messages together that do not belong together: a bug it has, behind a switch that is off.
        BatchAppend,
        /// Each member takes itself for the whole group.
        QuorumOfOne,
    }
    /// The simulation of raft finds these while members come and go.
    RAFT_MEMBERS {
        /// One entry takes the vote from all followers.
        ChangeManyVoters,
    }
    /// `tests/simulation` finds these. Its table `BUGS` must give each a workload and a scenario.
    CLUSTER {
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
        ChangeStaysOnPrimary,
        MissingRowCountsAsChanged,
        UpsertForgetsStoredValues,
        RollbackNotLogged,
        EveryCommitAsynchronous,
        ExportWithoutSync,
        DroppedChunkTakesRows,
        WholeBatchInSync,
        ServerJoinsTwice,
        LateTableMissesServers,
        ServerLeavesWithItsVote,
        LeaderKeepsItsVote,
        AnyClockDropsRows,
        HistoryByOwnClock,
        HistoryFillsDisk,
        ChangedChunkNotBackedUp,
        NewLeaderForgetsHolds,
        WindowAboveOpenCommit,
        WindowIgnoresHorizon,
        DroppedChunkNotHeld,
        OrderOfTheReplica,
        SharedPosition,
        OrdinalStopsAtLimit,
        ConfirmationRoundedUp,
        KeepaliveShowsSnapshot,
        IdleHoldPassesUnconfirmed,
        WindowWithoutSync,
        UnknownChunkSkipped,
        ReleasedBeforeDurable,
        NumbersNotReserved,
        SenderBehindConfirmation,
        TierReadersIgnored,
        TierAbsentReplicaIgnored,
        TierReplicaListUnchecked,
        TierLowerVersion,
        TierNoMarker,
        TierGoalUnchecked,
        TierUnlistedObjectsDeleted,
        TierNoClaims,
        TierNoDelay,
        TierTakeoverKeepsDelays,
        TierNoSecondSweep,
        TierBackupByReference,
    }
    /// The script of a missed rollback in `tests/simulation` finds these.
    MISSED_ROLLBACK {
        LeftOutNodeShowsOwnChanges,
    }
    /// These only lower limits. `tests/simulation` injects them into runs that must pass.
    HARMLESS {
        /// The log remembers only its latest commit.
        ShortMemory,
        /// An epoch has few numbers unless it reserves more, and a commit few positions.
        FewPositions,
    }
    /// The randomized test of replicas in `tests/it` finds these.
    REPLICAS {
        LackingReplicaNotMarked,
        MarkedOneCommitLate,
        StagedRowsNotHandedOver,
        InSyncWithoutBarrier,
        InSyncWithoutLastRound,
        ReplicaBehindIsRead,
        HorizonIgnored,
        RemovalsNotExported,
        GarbageForgotten,
    }
    /// The randomized test of hints in `tests/it` finds these.
    HINTS {
        HintsNotWritten,
        OnlyFirstCommitHinted,
        RemovalsNotHinted,
        HintedCommitInOneRound,
        HintsNotInRecord,
        HintsReplayedUntold,
        HintsReplayedFromStart,
        HintsEndedForLostSource,
        HintsKeptWithAGap,
        HintsKeptOnNewDisk,
        HintsNeverEnded,
        MoveLeavesOneCopy,
    }
    /// The randomized test of aggregates in `tests/it` finds these.
    AGGREGATES {
        UnknownChunkIsUnchanged,
        CellsForBuckets,
        RemovalsUnmarked,
        OwnRowsMissed,
        RefreshPointIsNewest,
        RefreshPointWithoutPartials,
        LateRowsDropped,
        RefreshWithoutSync,
        SeriesOfRemovalsMissed,
        StaleSpansBySeries,
    }
    /// The randomized test of interleavings in `tests/it` finds these. Each has lost data in a release.
    INTERLEAVINGS {
        WithPartsRerunAlone,
        ImplicitTransactionLooksAnew,
        TruncateSharesChunks,
        KeyOutlivesAttempt,
        DefinitionsUnchecked,
    }
    /// The randomized test of failovers in `tests/it` finds these. Each has lost data in a release.
    FAILOVERS {
        OnCommitOutlivesRollback,
    }
}
