//! Hints as the source of a catch-up.

use crate::txn::sequencer::commit::push;
use crate::txn::{Mirror, Sequencer};
use catalog::{CatalogState, Hints, errors};
use definitions::{ChunkDef, Replica};
use futures::{StreamExt, TryStreamExt};
use proto::failpoint::has_bug;
use proto::{CommitSeq, Error, FrameStream, NodeReplicas, Result, SqlState};
use replication::HintReplay;

impl Mirror {
    /// The hints that have all that the replica lacks, if they can be read.
    pub(crate) fn hints_for<'a>(
        &self,
        catalog: &'a CatalogState,
        chunk: &ChunkDef,
        replica: &Replica,
    ) -> Option<&'a Hints> {
        let hints = catalog.hints(chunk.id).filter(|hints| hints.complete(replica))?;
        hints.place.replicas().iter().all(|stored| self.nodes.is_sound(stored)).then_some(hints)
    }

    /// The replica that is catching up from hints, because no replica in sync can be read.
    pub(crate) fn replaying<'a>(&self, catalog: &CatalogState, chunk: &'a ChunkDef) -> Option<&'a Replica> {
        let is_stranded = !chunk.in_sync().any(|replica| self.nodes.is_sound(replica));
        chunk.replicas.iter().find(|replica| {
            is_stranded && self.nodes.is_sound(replica) && self.hints_for(catalog, chunk, replica).is_some()
        })
    }

    /// For an operator who is about to give up the latest commits on a chunk.
    ///
    /// # Errors
    /// 55000 while hints are bringing them back.
    pub fn check_not_replaying(&self, chunk: &ChunkDef) -> Result<()> {
        let Some(replica) = self.replaying(&self.catalog(), chunk) else { return Ok(()) };
        let text = format!("data node \"{}\" is catching up from hints, so no commit has to be given up", replica.node);
        Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
            .hint("Wait until seriatim_information.replicas shows it as in sync."))
    }
}

impl Sequencer {
    /// As `NodeReplicas::export` of the replica that is in sync. All commits on the chunk up to `until` have ended.
    pub(crate) async fn export_hints(&self, hints: &Hints, after: CommitSeq, until: CommitSeq) -> Result<FrameStream> {
        let (link, chunks) = (self.nodes.link(&hints.place.node)?, hints.place.chunks);
        let owed = self.owed.lock().commits_of(link.name());
        for (txn, seq) in if has_bug("hints-replayed-untold") { Vec::new() } else { owed } {
            // After a failure the node is down until a handshake has told it.
            push(self, txn, seq, &link).await;
        }
        let from = if has_bug("hints-replayed-from-start") { hints.after } else { after };
        let rows = link.export(chunks.rows, from, until, until.epoch()).await?;
        let removals = link.export(chunks.removals, from, until, until.epoch()).await?;
        // A node with a new disk would answer that there are no hints.
        let catalog = self.catalog();
        let table = catalog.table_by_id(hints.chunk.table).filter(|_| catalog.hints(hints.chunk.id) == Some(hints));
        let layout = table.ok_or_else(|| errors::changed_meanwhile("the chunk"))?.layout();
        proto::mark!("recovery: a replica catches up from hints");
        let mut replay = HintReplay::new(after, until, layout);
        let translate = move |frame| std::future::ready(replay.translate(frame).map_err(Error::from));
        Ok(rows.chain(removals).try_filter_map(translate).boxed())
    }
}
