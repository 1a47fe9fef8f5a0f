//! How rows are named to another replica: by the hashes that a store computes over their commits and values.
//!
//! Backups keep these bytes, so they may not change. Integers are little-endian.
//!
//! ```text
//! "SERIROWS", then groups:  length u32, JSON of `Bounds`, count u32, hashes u128…
//! ```

use crate::error::{Result, StorageError};
use bytes::{Buf, BufMut, Bytes};
use proto::purge::Columns;
use proto::{ColumnPredicate, CommitSeq};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

pub const MAGIC: &[u8; 8] = b"SERIROWS";

pub type Identity = u128;

/// Rows that were read together, and where to look for them.
pub struct Group {
    pub bounds: Bounds,
    pub rows: Vec<Identity>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Bounds {
    pub seqs: RangeInclusive<CommitSeq>,
    pub predicates: Vec<ColumnPredicate>,
    /// The dropped columns that the hashes leave out.
    #[serde(default, skip_serializing_if = "Columns::is_empty")]
    pub ignored: Columns,
}

pub fn encode(groups: &[Group]) -> Bytes {
    let mut bytes = MAGIC.to_vec();
    for group in groups {
        let bounds = serde_json::to_vec(&group.bounds).expect("bounds are plain data");
        bytes.put_u32_le(bounds.len() as u32);
        bytes.put_slice(&bounds);
        bytes.put_u32_le(group.rows.len() as u32);
        group.rows.iter().for_each(|row| bytes.put_u128_le(*row));
    }
    bytes.into()
}

/// # Errors
/// `BadWrite` for other bytes than `encode` makes.
pub fn decode(bytes: &[u8]) -> Result<Vec<Group>> {
    let read = || {
        let (mut bytes, mut groups) = (bytes.strip_prefix(MAGIC)?, Vec::new());
        while !bytes.is_empty() {
            let length = bytes.try_get_u32_le().ok()? as usize;
            let bounds = serde_json::from_slice(bytes.split_off(..length)?).ok()?;
            let count = bytes.try_get_u32_le().ok()?;
            let rows = (0..count).map(|_| bytes.try_get_u128_le().ok()).collect::<Option<_>>()?;
            groups.push(Group { bounds, rows });
        }
        Some(groups)
    };
    read().ok_or_else(|| StorageError::BadWrite("these are no identities of rows".to_owned()))
}
