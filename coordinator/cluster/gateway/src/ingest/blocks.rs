//! Routed rows as what a node takes: bodies of bounded size, several chunks of one node together.

use arrow::array::RecordBatch;
use bytes::Bytes;
use definitions::ChunkDef;
use proto::footprint::slices;
use proto::ipc::encode_body;
use proto::upsert::Overwrite;
use proto::{ChunkLayout, ChunkWrite, Error, MESSAGE_BYTES_MAX, NodeName, Result, SqlState, WriteKind};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Rows in one `stage` call, as columns. Large enough that a call's cost vanishes, small enough that a few of them on
/// their way do not fill memory.
fn block_bytes() -> usize {
    proto::budget::share(256, 1 << 20..=8 << 20)
}

/// What is left of a message for one body beside its frame.
const BODY_BYTES_MAX: usize = MESSAGE_BYTES_MAX - (1 << 20);

#[derive(Clone)]
pub(crate) struct Block {
    /// 0 for primaries. A block is sent when those of lower ranks were taken: who wins a key or a row at the primary wins it
    /// on all replicas.
    pub(crate) rank: usize,
    pub(crate) node: NodeName,
    /// Other nodes get all of its writes too.
    pub(crate) is_replicated: bool,
    pub(crate) writes: Vec<ChunkWrite>,
}

/// Writes as they are gathered into blocks.
#[derive(Default)]
pub(crate) struct Blocks(BTreeMap<(usize, NodeName), Vec<(Block, usize)>>);

impl Blocks {
    /// A write for one of the chunk's replicas.
    pub(crate) fn add(&mut self, chunk: &ChunkDef, rank: usize, node: &NodeName, write: ChunkWrite) {
        let blocks = self.0.entry((rank, node.clone())).or_default();
        let open = blocks.pop_if(|(_, bytes)| *bytes + write.body.len() <= block_bytes());
        let new = || (Block { rank, node: node.clone(), is_replicated: true, writes: Vec::new() }, 0);
        let (mut block, mut bytes) = open.unwrap_or_else(new);
        block.is_replicated &= chunk.replicas.len() > 1;
        bytes += write.body.len();
        block.writes.push(write);
        blocks.push((block, bytes));
    }

    /// Rows for all replicas that the chunks list; `ranked` in their order, else all of rank 0.
    ///
    /// # Errors
    /// 54000 for a single row that no message can carry.
    pub(crate) fn add_rows(
        &mut self,
        layout: &ChunkLayout,
        routed: Vec<(Arc<ChunkDef>, RecordBatch)>,
        overwrite: Option<&Overwrite>,
        ranked: bool,
    ) -> Result<()> {
        for (chunk, rows) in routed {
            for piece in slices(rows, block_bytes()) {
                let body = checked_body(encode_body(&piece)?)?;
                let (kind, body) = match overwrite {
                    Some(overwrite) => (WriteKind::Upsert, overwrite.encode(body)),
                    None => (WriteKind::Insert, body),
                };
                for (rank, replica) in chunk.replicas.iter().enumerate() {
                    let write = ChunkWrite::new(replica.id, layout.clone(), kind, body.clone());
                    self.add(&chunk, if ranked { rank } else { 0 }, &replica.node, write);
                }
            }
        }
        Ok(())
    }

    /// By rank, then by node.
    pub(crate) fn finish(self) -> Vec<Block> {
        self.0.into_values().flatten().map(|(block, _)| block).collect()
    }
}

impl Block {
    /// Whether a call has room for these changes, too.
    pub(crate) fn has_room_for(&self, writes: &[ChunkWrite]) -> bool {
        self.writes.iter().chain(writes).map(|write| write.body.len()).sum::<usize>() <= block_bytes()
    }
}

/// # Errors
/// 54000 for a body that no message can carry.
pub(super) fn checked_body(body: Bytes) -> Result<Bytes> {
    match body.len() > BODY_BYTES_MAX {
        true => {
            let text = format!("row is too big: {} bytes, maximum {BODY_BYTES_MAX} bytes", body.len());
            Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text))
        }
        false => Ok(body),
    }
}
