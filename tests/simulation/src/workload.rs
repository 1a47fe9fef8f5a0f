//! What the clients and operators of a run do.

use std::time::Duration;

/// How long retired sets stay in the bucket.
pub const TIER_KEEP: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    Appends,
    Asynchronous,
    Updates,
    Definitions,
    Moves,
    /// Servers join three founders, leave, and are chosen as voters.
    Membership,
    /// Servers join a single one.
    Growth,
    /// The wall clock of one machine jumps.
    Clocks,
    Backups,
    /// The past outlasts the run and its moves, unless a disk runs short.
    History,
    Everything,
    /// A client follows a replication slot. Nothing else keeps the past.
    Slots,
    /// Chunks move to a bucket or to a directory, and back.
    Tiers,
    /// Six servers are in three zones, which also fail as a whole.
    Zones,
    /// Deleted rows and dropped columns leave the files.
    Purges,
}

/// What one session does again and again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    Append,
    AppendAsynchronously,
    Update,
    Define,
    Move,
    ChangeServers,
    UseClock,
    BackUp,
    ReadPast,
    Follow,
    Tier,
    Vacuum,
}

impl Workload {
    pub const ALL: [Workload; 15] = {
        use Workload::*;
        [
            Appends,
            Asynchronous,
            Updates,
            Definitions,
            Moves,
            Membership,
            Growth,
            Clocks,
            Backups,
            History,
            Everything,
            Slots,
            Tiers,
            Zones,
            Purges,
        ]
    };

    /// Each server has one session for each of these.
    pub fn activities(self) -> &'static [Activity] {
        use Activity::*;
        match self {
            Self::Appends => &[Append, Append],
            Self::Asynchronous => &[AppendAsynchronously, BackUp],
            Self::Updates => &[Update, Update],
            Self::Definitions | Self::Growth => &[Update, Define],
            Self::Moves | Self::Zones => &[Append, Update, Move],
            Self::Membership => &[Update, ChangeServers],
            Self::Clocks => &[Update, UseClock],
            Self::Backups => &[Update, Define, BackUp],
            Self::History => &[Update, Define, Move, ReadPast],
            Self::Everything => &[Append, AppendAsynchronously, Update, Define, Move, ChangeServers, UseClock, BackUp],
            Self::Slots => &[AppendAsynchronously, Update, Define, Move, Follow],
            Self::Tiers => &[Update, Define, BackUp, Tier],
            Self::Purges => &[Update, Define, Move, Vacuum],
        }
    }

    pub fn founders_count(self) -> usize {
        if self == Self::Growth { 1 } else { 3 }
    }

    /// Two founders share a zone, so a vote has to move.
    pub fn zone_of(self, index: usize) -> Option<usize> {
        (self == Self::Zones).then_some(index / 2)
    }

    pub fn has_joins(self) -> bool {
        matches!(self, Self::Growth | Self::Zones) || self.activities().contains(&Activity::ChangeServers)
    }

    pub fn has_backups(self) -> bool {
        self.activities().contains(&Activity::BackUp)
    }

    /// The first tables for updates begin without a space column, and DDL adds it.
    pub fn has_late_space(self) -> bool {
        matches!(self, Self::Definitions | Self::Backups)
    }

    pub fn has_wrong_clock(self) -> bool {
        self.activities().contains(&Activity::UseClock)
    }
}
