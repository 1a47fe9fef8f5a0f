//! Hints: the commits that a replica has missed, kept by a node that does not have the chunk's older rows.
//!
//! They are stored as two ordinary chunks of no table. One has the added rows as they are, but without unique keys. The other
//! has the identities of the removed rows, which its export gives as removals. Nothing is ever removed from either, and each row
//! has the sequence of its commit. So the two exports together equal an export of the replica that took the commits.

use crate::error::{Result, StorageError};
use crate::replication::frame::{self, ExportHead, Head};
use crate::replication::identity::{self, Group};
use arrow::array::{ArrayRef, BinaryArray, RecordBatch};
use arrow::datatypes::{DataType, Field, Schema};
use bytes::Bytes;
use proto::data_node::FIELD_ID;
use proto::failpoint::Bug;
use proto::{ChunkLayout, ChunkWrite, CommitSeq, ReplicaId, TableId, WriteKind};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// These ids are stored, and lie below those of all tables.
pub const HINTED_ROWS: TableId = TableId(1000);
pub const HINTED_REMOVALS: TableId = TableId(1001);

/// In one stored value, so that a page of values fits into memory.
const IDENTITIES_MAX: usize = 128;

/// The two chunks that hold the hints for one chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HintChunks {
    pub rows: ReplicaId,
    pub removals: ReplicaId,
}

impl HintChunks {
    pub fn ids(self) -> [ReplicaId; 2] {
        [self.rows, self.removals]
    }

    /// The hint for a write that `Store::staged` has given. A lock needs none.
    ///
    /// # Errors
    /// `BadWrite` for a removal that does not name its rows by identity.
    pub fn hint_for(self, write: ChunkWrite) -> Result<Option<ChunkWrite>, StorageError> {
        Ok(match write.kind {
            WriteKind::Insert => {
                let layout = ChunkLayout { table: HINTED_ROWS, keys: Vec::new(), ..write.layout };
                Some(ChunkWrite::new(self.rows, layout, WriteKind::Insert, write.body))
            }
            WriteKind::Delete if Bug::RemovalsNotHinted.is_on() => None,
            WriteKind::Delete => {
                let layout = ChunkLayout { table: HINTED_REMOVALS, sort: Vec::new(), time: None, keys: Vec::new() };
                Some(ChunkWrite::new(self.removals, layout, WriteKind::Insert, as_rows(&write.body)?))
            }
            WriteKind::Lock | WriteKind::Share => None,
            WriteKind::Change | WriteKind::Upsert => {
                return Err(StorageError::BadWrite("a change by key is no hint".to_owned()));
            }
        })
    }
}

/// Joins the exports of both hint chunks, one after the other, into one export for the replica that is behind.
pub struct HintReplay {
    head: ExportHead,
    begun_count: usize,
    ended_count: usize,
}

impl HintReplay {
    /// Both exports were asked for with `after` and `until`. The layout is that of the replica's table.
    pub fn new(after: CommitSeq, until: CommitSeq, layout: ChunkLayout) -> HintReplay {
        assert!(after > CommitSeq::ZERO, "an export from the beginning would replace the replica's older rows");
        let head = ExportHead { after, until, layout: Some(layout), ..ExportHead::default() };
        HintReplay { head, begun_count: 0, ended_count: 0 }
    }

    /// What to pass on in place of the next frame. If either export is cut short, the result has no end and is not imported.
    ///
    /// # Errors
    /// `BadWrite` for a damaged frame.
    pub fn translate(&mut self, frame: Bytes) -> Result<Option<Bytes>, StorageError> {
        Ok(match frame::decode::<IgnoredAny>(&frame)?.0 {
            Head::Begin(_) => {
                self.begun_count += 1;
                (self.begun_count == 1).then(|| frame::encode::<()>(&Head::Begin(self.head.clone()), &[]))
            }
            Head::End => {
                self.ended_count += 1;
                (self.ended_count == 2).then_some(frame)
            }
            _ => Some(frame),
        })
    }
}

pub fn holds_hints(table: TableId) -> bool {
    table == HINTED_ROWS || table == HINTED_REMOVALS
}

fn as_rows(identities: &[u8]) -> Result<Bytes> {
    let mut values = Vec::new();
    for Group { bounds, rows } in identity::decode(identities)? {
        for rows in rows.chunks(IDENTITIES_MAX) {
            values.push(identity::encode(&[Group { bounds: bounds.clone(), rows: rows.to_vec() }]));
        }
    }
    let field =
        Field::new("identities", DataType::Binary, false).with_metadata([(FIELD_ID.to_owned(), "1".to_owned())]);
    let column: ArrayRef = Arc::new(BinaryArray::from_iter_values(values));
    let batch = RecordBatch::try_new(Arc::new(Schema::new(vec![field])), vec![column])?;
    proto::ipc::encode_body(&batch).map_err(|error| StorageError::BadWrite(error.message))
}
