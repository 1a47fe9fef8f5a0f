//! The frames of an export. Backups keep them: a kind may be added, never changed. Integers are little-endian.
//!
//! ```text
//! 0  crc32c u32 of all that follows
//! 4  length of the head u32
//! 8  head: JSON of `Head`, then the payload to the end
//!
//! an export:  Begin ( Segment FileBytes… SegmentDeletes… | Reference SegmentDeletes… | Rows | Removals )… End
//! ```

use crate::error::{Result, StorageError};
use bytes::{Buf, Bytes};
use proto::purge::DroppedColumns;
use proto::{ChunkLayout, ColumnId, CommitSeq};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

/// What an export holds: the commits behind `after`, up to and with `until`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ExportHead {
    /// 0: it is the whole replica.
    pub after: CommitSeq,
    pub until: CommitSeq,
    /// Older snapshots may lack rows.
    pub horizon: CommitSeq,
    /// `None`: the replica has no rows.
    pub layout: Option<ChunkLayout>,
    /// The version of the last goal that has moved the chunk between tiers. Only a whole copy for another replica has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tier_version: Option<CommitSeq>,
    #[serde(default, skip_serializing_if = "DroppedColumns::is_empty")]
    pub dropped: DroppedColumns,
    /// A purge up to an earlier commit finds nothing in the export. It is `CommitSeq::MAX` if none does, and `None` if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_removal: Option<CommitSeq>,
}

impl ExportHead {
    /// Out of an export's first frame.
    ///
    /// # Errors
    /// `BadWrite` for any other bytes.
    pub fn of(frame: &Bytes) -> Result<ExportHead, StorageError> {
        match decode::<IgnoredAny>(frame)? {
            (Head::Begin(head), _) => Ok(head),
            _ => Err(bad("is out of order")),
        }
    }
}

/// `S` is the record of a segment, which only a store can read.
#[derive(Serialize, Deserialize)]
pub enum Head<S> {
    Begin(ExportHead),
    /// A file, all of whose rows belong to the export.
    Segment(S),
    /// Payload: its next bytes.
    FileBytes,
    /// A segment that stays in the bucket. Backups have none.
    Reference(S),
    /// Payload: its removed rows; again and again a commit u64, and their positions as a portable Roaring bitmap.
    SegmentDeletes,
    /// Payload, packed with zstd: an Arrow IPC body with these columns, then the commit that added each row and the one
    /// that removed it, or 0.
    Rows {
        ids: Vec<ColumnId>,
    },
    /// Payload: identities of rows that these commits removed. Only hints name rows of the same export in this way.
    Removals {
        by: Vec<CommitSeq>,
    },
    End,
}

pub fn encode<S: Serialize>(head: &Head<S>, payload: &[u8]) -> Bytes {
    let head = serde_json::to_vec(head).expect("a head is plain data");
    let mut frame = [&[0; 4], &(head.len() as u32).to_le_bytes(), &head[..], payload].concat();
    let crc = crc32c::crc32c(&frame[4..]);
    frame[..4].copy_from_slice(&crc.to_le_bytes());
    frame.into()
}

pub fn decode<S: DeserializeOwned>(frame: &Bytes) -> Result<(Head<S>, Bytes)> {
    let mut rest = frame.clone();
    if rest.try_get_u32_le().ok() != Some(crc32c::crc32c(&rest)) {
        return Err(bad("has a wrong checksum"));
    }
    let length = rest.try_get_u32_le().ok().filter(|length| *length as usize <= rest.len());
    let head = length.and_then(|length| serde_json::from_slice(&rest.split_to(length as usize)).ok());
    Ok((head.ok_or_else(|| bad("is of an unknown kind"))?, rest))
}

pub fn bad(reason: &str) -> StorageError {
    StorageError::BadWrite(format!("a frame of an export {reason}"))
}
