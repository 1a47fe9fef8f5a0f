//! Positions in the stream of changes, which PostgreSQL's clients know as log sequence numbers.
//!
//! ```text
//! number of the commit: 44 bits | ordinal: 20 bits      1 is its begin, then come its changes, the commit and its end
//! ```
//! A commit sequence leaves no room for an ordinal, so commits are numbered more densely. Each epoch has a range of numbers that
//! follows that of the epoch before. A leader that needs more than the usual range reserves them in the log.

use crate::failpoint::Bug;
use crate::{CommitSeq, Error, SqlState};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

const ORDINAL_BITS: u32 = 20;
const BEGIN: u64 = 1;
const END: u64 = (1 << ORDINAL_BITS) - 1;
const COMMIT: u64 = END - 1;
/// PostgreSQL gives lower transaction ids a special meaning.
const XID_MIN: u32 = 3;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lsn(pub u64);

/// The positions of all commits up to the end of one epoch. Later leaders give these commits the same ones. Backups store it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Positions {
    /// Its range has no end yet.
    epoch: u64,
    /// How many numbers an epoch has without a reservation.
    usual_count: u64,
    /// The earlier epochs that have more.
    reserved_counts: BTreeMap<u64, u64>,
}

/// Times in microseconds, each with the snapshot that was the newest from then on; ascending in both.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CommitTimes(pub Vec<(i64, CommitSeq)>);

impl Positions {
    pub fn new(epoch: u64, usual_count: u64, mut reserved_counts: BTreeMap<u64, u64>) -> Positions {
        reserved_counts.retain(|earlier, count| *earlier < epoch && *count > usual_count);
        Positions { epoch, usual_count, reserved_counts }
    }

    pub fn number(&self, seq: CommitSeq) -> u64 {
        let epoch = seq.epoch();
        let number = self.first_number(epoch) + (seq.0 - CommitSeq::before(epoch).0);
        // Leaders of earlier releases reserved nothing.
        if epoch < self.epoch { number.min(self.first_number(epoch + 1) - 1) } else { number }
    }

    pub fn xid(&self, seq: CommitSeq) -> u32 {
        (self.number(seq) as u32).max(XID_MIN)
    }

    pub fn begin(&self, seq: CommitSeq) -> Lsn {
        self.within(seq, BEGIN)
    }

    /// Of the commit's change with this index. The positions of a very large commit wrap around. A client that resumes within it
    /// then gets some changes twice, whereas it would skip changes that shared a position with their predecessor.
    pub fn change(&self, seq: CommitSeq, index: u64) -> Lsn {
        self.within(seq, BEGIN + 1 + index % (COMMIT - BEGIN - 1))
    }

    pub fn commit(&self, seq: CommitSeq) -> Lsn {
        self.within(seq, COMMIT)
    }

    /// This is also the position of the snapshot `seq`.
    pub fn end(&self, seq: CommitSeq) -> Lsn {
        self.within(seq, END)
    }

    /// The last commit that ends at or before the position.
    pub fn snapshot_at(&self, position: Lsn) -> CommitSeq {
        let unfinished = if Bug::ConfirmationRoundedUp.is_on() { 0 } else { END };
        let (mut epoch, mut rest) = (0, position.0.saturating_sub(unfinished) >> ORDINAL_BITS);
        for (&long, &count) in &self.reserved_counts {
            let Some(counter) = rest.checked_sub((long - epoch) * self.usual_count) else { break };
            if counter < count {
                return CommitSeq(CommitSeq::before(long).0 + counter);
            }
            (epoch, rest) = (long + 1, counter - count);
        }
        let passed = (rest / self.usual_count).min(self.epoch - epoch);
        CommitSeq(CommitSeq::before(epoch + passed).0 + rest - passed * self.usual_count)
    }

    fn first_number(&self, epoch: u64) -> u64 {
        let further = self.reserved_counts.range(..epoch).map(|(_, count)| count - self.usual_count);
        epoch * self.usual_count + further.sum::<u64>()
    }

    fn within(&self, seq: CommitSeq, ordinal: u64) -> Lsn {
        Lsn((self.number(seq) << ORDINAL_BITS) | ordinal)
    }
}

impl CommitTimes {
    /// When a snapshot first showed the commit. A commit after all of them gets the last time.
    pub fn of(&self, seq: CommitSeq) -> i64 {
        let first = self.0.get(self.0.partition_point(|(_, snapshot)| *snapshot < seq));
        first.or(self.0.last()).map_or(0, |(time_us, _)| *time_us)
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}

impl FromStr for Lsn {
    type Err = Error;

    fn from_str(text: &str) -> Result<Lsn, Error> {
        let half = |digits: &str| {
            u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() <= 8 && !digits.starts_with('+'))
        };
        let position = text.split_once('/').and_then(|(high, low)| Some(Lsn((half(high)? << 32) | half(low)?)));
        position.ok_or_else(|| {
            Error::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                format!("invalid input syntax for type pg_lsn: \"{text}\""),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_are_numbered_in_their_order_and_a_position_within_one_is_rounded_down() {
        let (counts, reserved) = ([4, 9, 6, 4, 4, 5, 4, 30], BTreeMap::from([(1, 9), (2, 6), (5, 5)]));
        let of_epoch =
            |(epoch, count): (u64, u64)| (0..count).map(move |at| CommitSeq(CommitSeq::before(epoch).0 + at));
        let all = (0_u64..).zip(counts).flat_map(of_epoch).collect::<Vec<_>>();
        for (number, &seq) in all.iter().enumerate().skip(1) {
            for leader in seq.epoch()..8 {
                let positions = Positions::new(leader, 4, reserved.clone());
                assert_eq!(positions.number(seq), number as u64);
                assert_eq!(positions.snapshot_at(positions.end(seq)), seq);
                let [first, last, wrapped] = [0, END - 4, END - 3].map(|index| positions.change(seq, index));
                let within = [positions.begin(seq), first, last, positions.commit(seq)];
                assert!(within.is_sorted_by(|one, next| one < next) && wrapped == first);
                assert_eq!(within.map(|position| positions.snapshot_at(position)), [all[number - 1]; 4]);
            }
        }
    }
}
