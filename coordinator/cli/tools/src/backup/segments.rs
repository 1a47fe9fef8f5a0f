//! Restoring chunks as the segments that they had, without decoding their rows.
//!
//! Only the restore of a whole cluster can do so. It keeps the ids of tables, columns and types and the bounds of chunks, and it needs
//! no transaction, because the cluster is closed until it ends.

use super::moment::Moment;
use super::source::copied;
use bytes::Bytes;
use futures::SinkExt;
use gateway::SegmentRestore;
use proto::{ChunkId, CommitSeq};
use std::collections::VecDeque;
use std::io::Write;
use std::pin::pin;
use storage::Frames;
use tokio::task::block_in_place;
use tokio_postgres::Client;

/// The rows of older backups are loaded, which gives them today's keys, order and statistics.
const FORMAT_MIN: u32 = 22;

/// The commit to which the segments are to belong, once the cluster has the catalog. With `None`, it has said why rows must be sent.
pub async fn commit_for(client: &Client, moment: &Moment) -> anyhow::Result<Option<CommitSeq>> {
    let reason = if moment.format < FORMAT_MIN {
        "the backup has the format of an earlier release"
    } else {
        let text = copied(client, "RESTORE SEQUENCE").await?;
        if !text.is_empty() {
            return Ok(Some(CommitSeq(String::from_utf8(text)?.parse()?)));
        }
        "restored_segments is disabled, or the cluster's upgrade is not finalized"
    };
    writeln!(std::io::stderr(), "all rows are loaded again, because {reason}")?;
    Ok(None)
}

/// The exports take turns, so that their nodes work side by side. The chunks are durable on return.
pub async fn send(client: &Client, mut exports: VecDeque<(ChunkId, Frames)>) -> anyhow::Result<()> {
    if exports.is_empty() {
        return Ok(());
    }
    let mut sink = pin!(client.copy_in::<_, Bytes>("RESTORE SEGMENTS").await?);
    while let Some((chunk, mut frames)) = exports.pop_front() {
        if let Some(frame) = block_in_place(|| frames.next()).transpose()? {
            sink.send(SegmentRestore::encode(chunk, &frame)).await?;
            exports.push_back((chunk, frames));
        }
    }
    sink.finish().await?;
    Ok(())
}
