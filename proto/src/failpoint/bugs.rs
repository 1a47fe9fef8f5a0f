//! Bugs that a test injects, to prove that it would find them. The code is wrong wherever it asks `Bug::Name.is_on()`.
//!
//! `SERIATIM_BUG=Name` injects one into a process, and [`Bug::inject`] some into a thread. In a release build, `is_on` is false at
//! compile time. A bug can be declared only in a group, and the test of a group goes through all of its bugs.
//!
//! A bug of any group may be followed by the `(workload, scenario)` of `tests/simulation` that finds it soonest.

use super::ENABLED;
use std::cell::Cell;
use std::sync::LazyLock;

macro_rules! bugs {
    ($($(#[$group_doc:meta])* $group:ident { $($(#[$doc:meta])* $bug:ident $(($workload:ident, $scenario:ident))*,)* })*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Bug {
            $($($(#[$doc])* $bug,)*)*
        }

        impl Bug {
            const ALL: &'static [Bug] = &[$($(Bug::$bug,)*)*];
            $($(#[$group_doc])* pub const $group: &'static [Bug] = &[$(Bug::$bug,)*];)*
            /// The bugs that `tests/simulation` must find, each with the names of a workload and a scenario.
            pub const SIMULATED: &'static [(Bug, &'static str, &'static str)] =
                &[$($($((Bug::$bug, stringify!($workload), stringify!($scenario)),)*)*)*];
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
    /// `tests/simulation` finds these. Each must name a workload and a scenario.
    CLUSTER {
        WithdrawnMemberCommits (Appends, Delays),
        MembersAnsweredBeforeCommit (Appends, Delays),
        FailedFetchCounts (Moves, Nodes),
        /// A participant whose vote was lost is taken for a yes.
        CommitWithoutVote (Appends, Nodes),
        /// The client is answered when the record is appended, not when it is durable.
        AnswerBeforeDurable (Appends, Delays),
        /// Participants are told when the record is appended, not when it is durable.
        TellBeforeDurable (Appends, Leaders),
        /// The client is answered, and snapshots show the commit, before participants were told.
        ShowBeforeTold (Appends, Delays),
        /// Locks are released while an earlier sequence may still hide the commit.
        UnlockBeforeVisible (Appends, Delays),
        /// A record whose fate is not known is taken for lost, and the transaction aborted.
        AbortUndecided (Appends, Leaders),
        /// A one-round commit whose answer was lost is taken for one that did not happen.
        LostIsNo (Appends, Nodes),
        /// Prepared and never decided: committed, not aborted.
        PresumeCommit (Appends, Leaders),
        /// What a node holds in doubt is aborted although it is running.
        AbortRunning (Appends, Delays),
        /// What a node holds in doubt is aborted although it was decided.
        AbortDecided (Appends, Nodes),
        /// A node is up before it was told the decisions it missed.
        UpBeforeTold (Appends, Nodes),
        /// A decision counts as told when a participant could not be reached.
        ForgetDecision (Appends, Nodes),
        /// A decision is forgotten when its participants have applied it, although they have not synced it.
        AppliedCountsAsDurable (Appends, PowerCuts),
        /// The client is answered while the server of a participant has the decision in neither of its logs.
        DecisionOnOtherServers (Appends, Gateways),
        /// Rows that came with the request to vote count as prepared, although another transaction has their keys.
        ConflictCountsAsVote (Appends, Delays),
        /// A commit does not take the lock that its statement has left to it.
        CommitTakesNoLock (Appends, Delays),
        /// Such a commit does not compare the catalog with that of its statement.
        CommitIgnoresCatalog (Appends, Delays),
        /// A statement takes the answer to a request that left before it arrived.
        SharedSync (Appends, Delays),
        /// A deposed leader goes on giving snapshots.
        UnconfirmedLeader (Appends, Leaders),
        /// A gateway uses a node that answers, although the leader says that it is down.
        OwnNodeView (Appends, Routes),
        /// A snapshot reaches a gateway before its catalog.
        LateCatalog (Appends, Delays),
        /// The answer to a lock brings no snapshot and no catalog.
        GrantWithoutUpdate (Appends, Delays),
        /// The leader's frames overtake each other. It strikes in the simulated network.
        UnorderedUpdates (Appends, Delays),
        /// A gateway gets change maps that are older than its snapshot.
        StaleChangeMaps (Appends, Delays),
        /// The horizon ignores the snapshots that are held on other servers.
        HorizonOfLeader (Appends, Delays),
        /// A commit is answered while an earlier sequence may still hide it.
        AnswerBeforeVisible (Appends, Delays),
        /// The locks of a lease are released while its commits are under way.
        UnlockAtLeaseEnd (Appends, Streams),
        /// A session with an advisory lock outlives its lease. It strikes in the simulated session.
        AdvisorySurvives (Appends, Streams),
        /// A gateway that gets no answer to its commit tells the nodes to abort.
        GatewayAbortsLate (Appends, Streams),
        /// The commits of a lease that has ended are taken.
        EndedLeaseCommits (Appends, Streams),
        /// All transactions of an ended lease are aborted, even those that are being decided.
        SweepIgnoresDeciding (Appends, Streams),
        /// A transaction that the leader has not heard of counts as ended.
        SweepUnreported (Appends, Delays),
        /// The sweep leaves transactions that have not voted.
        SweepPreparedOnly (Appends, Gateways),
        /// A transaction that is not among the recent commits counts as aborted.
        OutcomeIgnoresForgotten (Appends, Streams),
        /// A new lease does not end the former one of its server.
        JoinKeepsFormer (Appends, Streams),
        /// Commits do not wait at the barrier of a catch-up.
        NoBarrier (Appends, Nodes),
        /// Snapshots include sequences that are still open.
        SnapshotAboveOpen (Appends, Delays),
        /// A new leader does not know the decisions that its predecessor left untold.
        ForgetUndone (Appends, Leaders),
        /// A node that restarts has forgotten its votes. It strikes in the simulated node.
        ForgetPrepared (Appends, Nodes),
        ChangeStaysOnPrimary (Updates, Delays),
        MissingRowCountsAsChanged (Updates, Delays),
        UpsertForgetsStoredValues (Updates, Delays),
        RollbackNotLogged (Updates, Nodes),
        EveryCommitAsynchronous (Updates, PowerCuts),
        ExportWithoutSync (Asynchronous, Nodes),
        DroppedChunkTakesRows (Definitions, Delays),
        WholeBatchInSync (Appends, Nodes),
        ServerJoinsTwice (Membership, Leaders),
        LateTableMissesServers (Growth, Delays),
        ServerLeavesWithItsVote (Membership, Delays),
        LeaderKeepsItsVote (Membership, Delays),
        ZonesIgnored (Zones, Delays),
        AnyClockDropsRows (Clocks, Delays),
        HistoryByOwnClock (Clocks, Delays),
        HistoryFillsDisk (History, Delays),
        ChangedChunkNotBackedUp (Backups, Delays),
        BackupWorkerReadsPresent (Backups, Delays),
        NewLeaderForgetsHolds (Backups, Leaders) (Slots, Leaders),
        WindowAboveOpenCommit (Slots, Delays),
        WindowIgnoresHorizon (Slots, Delays),
        DroppedChunkNotHeld (Slots, Delays),
        OrderOfTheReplica (Slots, Delays),
        SharedPosition (Slots, Delays),
        OrdinalStopsAtLimit (Slots, Delays),
        ConfirmationRoundedUp (Slots, Delays),
        KeepaliveShowsSnapshot (Slots, Delays),
        IdleHoldPassesUnconfirmed (Slots, Delays),
        WindowWithoutSync (Slots, PowerCuts),
        UnknownChunkSkipped (Slots, Leaders),
        ReleasedBeforeDurable (Slots, Leaders),
        NumbersNotReserved (Slots, Leaders),
        SenderBehindConfirmation (Slots, Leaders),
        TierReadersIgnored (Tiers, Delays),
        TierAbsentReplicaIgnored (Tiers, Nodes),
        TierReplicaListUnchecked (Tiers, Delays),
        TierLowerVersion (Tiers, Delays),
        TierNoMarker (Tiers, Delays),
        TierGoalUnchecked (Tiers, Delays),
        TierUnlistedObjectsDeleted (Tiers, Delays),
        TierNoClaims (Tiers, Delays),
        TierNoDelay (Tiers, Delays),
        TierTakeoverKeepsDelays (Tiers, Delays),
        TierNoSecondSweep (Tiers, Delays),
        TierBackupByReference (Tiers, Delays),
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
        StagedRowsNotHandedOver (Moves, Delays),
        InSyncWithoutBarrier,
        InSyncWithoutLastRound (Moves, Delays),
        ReplicaBehindIsRead (Slots, Nodes),
        HorizonIgnored,
        RemovalsNotExported (Backups, Delays),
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
        TruncateSharesChunks (Definitions, Delays),
        KeyOutlivesAttempt,
        DefinitionsUnchecked,
    }
    /// The randomized test of failovers in `tests/it` finds these. Each has lost data in a release.
    FAILOVERS {
        OnCommitOutlivesRollback (Definitions, Leaders),
    }
    /// A session must survive these.
    PANICS {
        /// Analysis panics for a query that has a column named `panics`.
        AnalysisPanics,
    }
}
