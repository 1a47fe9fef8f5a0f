//! Sending restored chunks back to the tier. In a restore of the whole cluster each moves as soon as it has its rows, so that the
//! nodes' disks may be smaller than the backup.

use crate::status;
use cluster::status::ClusterStatus;
use definitions::ChunkDef;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;
use tokio_postgres::Client;

const DISK_USED_PERCENT_MAX: u64 = 80;
const ASK_INTERVAL: Duration = Duration::from_millis(250);

/// Whether some of these chunks are to move. It warns if they should and cannot.
pub async fn is_due(client: &Client, chunks: &[&Arc<ChunkDef>]) -> anyhow::Result<bool> {
    let count = chunks.iter().filter(|chunk| chunk.wants_tier()).count();
    if count == 0 {
        return Ok(false);
    }
    let Some(reason) = status::fetch(client).await?.tier.unusable else { return Ok(true) };
    writeln!(std::io::stderr(), "warning: {count} tiered chunks are restored onto the nodes' disks, because {reason}")?;
    Ok(false)
}

/// Waits while a disk is nearly full and moves may yet make room, however long they take. It says each new reason.
pub async fn wait_for_room(client: &Client) -> anyhow::Result<()> {
    let mut said = String::new();
    while let Some(reason) = reason_to_wait(&status::fetch(client).await?) {
        if reason != said {
            writeln!(std::io::stderr(), "waiting for chunks to move to the tier: {reason}")?;
            said = reason;
        }
        tokio::time::sleep(ASK_INTERVAL).await;
    }
    Ok(())
}

fn reason_to_wait(status: &ClusterStatus) -> Option<String> {
    let is_full = |(free, size): (u64, u64)| free < size / 100 * (100 - DISK_USED_PERCENT_MAX);
    let node = status.nodes.iter().find(|node| node.disk_free_bytes.zip(node.disk_bytes).is_some_and(is_full))?;
    let work = &status.tier.work;
    let failure = work.move_error.as_ref().map(|(_, error)| format!(", and moves fail: {error}")).unwrap_or_default();
    (work.moving_count > 0)
        .then(|| format!("the disk of data node {} is over {DISK_USED_PERCENT_MAX} % full{failure}", node.name))
}
