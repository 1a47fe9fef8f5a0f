//! `FOR UPDATE` and `FOR SHARE`.

use serde::{Deserialize, Serialize};

/// How a SELECT locks the rows that it takes from one of its sources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowLock {
    /// The position among the sources of the FROM.
    pub source: usize,
    pub strength: LockStrength,
    pub wait: LockWait,
}

/// Where several clauses apply to a source, the greatest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LockStrength {
    Share,
    Update,
}

/// What happens at a row that another transaction holds. Where several clauses apply to a source, the greatest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LockWait {
    Wait,
    Skip,
    Fail,
}

/// SKIP LOCKED passes over at most this many locked rows in its search for free ones.
pub const SKIPPED_ROWS_MAX: u16 = 1000;
/// Before it reads that many, SKIP LOCKED tries these guesses of how many rows are locked.
pub const SKIPPED_GUESSES: [u16; 2] = [8, 64];
