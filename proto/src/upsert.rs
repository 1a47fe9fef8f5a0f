//! The body of a `WriteKind::Upsert`.
//!
//! ```text
//! the body of an insert, one byte for each column's rule, their number u16, snapshot u64; little-endian
//! ```

use crate::CommitSeq;
use bytes::Bytes;

/// Which value a column gets when a new row replaces a stored one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ColumnRule {
    New = 0,
    NewUnlessNull = 1,
    Stored = 2,
}

/// How new rows replace the rows that have their keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overwrite {
    /// Only rows that this snapshot shows are replaced.
    pub snapshot: CommitSeq,
    /// One for each column.
    pub rules: Vec<ColumnRule>,
}

impl Overwrite {
    /// Turns the body of an insert into that of an upsert.
    pub fn encode(&self, rows: Bytes) -> Bytes {
        let mut body = Vec::from(rows);
        body.reserve_exact(self.rules.len() + 10);
        body.extend(self.rules.iter().map(|rule| *rule as u8));
        body.extend((self.rules.len() as u16).to_le_bytes());
        body.extend(self.snapshot.0.to_le_bytes());
        body.into()
    }

    /// Also returns the body of the insert. `None` if the bytes are not those of an upsert.
    pub fn decode(body: &Bytes) -> Option<(Overwrite, Bytes)> {
        let (rest, snapshot) = body.split_last_chunk::<8>()?;
        let (rest, count) = rest.split_last_chunk::<2>()?;
        let start = rest.len().checked_sub(usize::from(u16::from_le_bytes(*count)))?;
        let all = [ColumnRule::New, ColumnRule::NewUnlessNull, ColumnRule::Stored];
        let rules = rest[start..].iter().map(|rule| all.get(usize::from(*rule)).copied()).collect::<Option<_>>()?;
        Some((Overwrite { snapshot: CommitSeq(u64::from_le_bytes(*snapshot)), rules }, body.slice(..start)))
    }
}
