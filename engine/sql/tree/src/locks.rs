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

/// Before it sorts all rows, SKIP LOCKED tries these guesses of how many are locked. Within another query it tries the first three.
pub const SKIPPED_GUESSES: [u16; 5] = [8, 64, 1000, 8000, 64000];
