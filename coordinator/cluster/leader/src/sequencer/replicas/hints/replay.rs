//! Hints as the source of a catch-up.

use crate::sequencer::Sequencer;
use crate::sequencer::decisions::push;
use catalog::{CatalogChange, Hints, errors};
use definitions::TableDef;
use futures::{StreamExt, TryStreamExt};
use proto::failpoint::Bug;
use proto::tier::SetAccess;
use proto::{CommitSeq, Error, FrameStream, NodeReplicas, Result};
use wal::replication::HintReplay;

impl Sequencer {
    /// As `NodeReplicas::export` of the replica that is in sync. All commits on the chunk up to `until` have ended.
    pub(crate) async fn export_hints(&self, hints: &Hints, after: CommitSeq, until: CommitSeq) -> Result<FrameStream> {
        if after < hints.after {
            return Err(Error::internal(format!("the hints of chunk {} lack commits after {after}", hints.chunk.id)));
        }
        let (link, chunks) = (self.nodes.link(&hints.place.node)?, hints.place.chunks);
        let owed = self.owed.lock().commits_of(link.name());
        for (txn, seq) in if Bug::HintsReplayedUntold.is_on() { Vec::new() } else { owed } {
            // After a failure the node is down until a handshake has told it.
            push(self, txn, seq, &link).await;
        }
        let from = if Bug::HintsReplayedFromStart.is_on() { hints.after } else { after };
        let rows = link.export(chunks.rows, from, until, until.epoch(), SetAccess::Read).await?;
        let removals = link.export(chunks.removals, from, until, until.epoch(), SetAccess::Read).await?;
        // A node with a new disk would answer that there are no hints.
        let catalog = self.catalog();
        let table = catalog.table_by_id(hints.chunk.table).filter(|_| catalog.hints(hints.chunk.id) == Some(hints));
        let table = table.ok_or_else(|| errors::changed_meanwhile("the chunk"))?;
        self.give_up_slots_of_transient_rows(table, after, until).await?;
        let layout = table.layout();
        proto::mark!("recovery: a replica catches up from hints");
        let mut replay = HintReplay::new(after, until, layout);
        let translate = move |frame| std::future::ready(replay.translate(frame).map_err(Error::from));
        Ok(rows.chain(removals).try_filter_map(translate).boxed())
    }

    /// Hints lack the rows that a commit has inserted and deleted again, because a row is named by its commit, which they precede.
    /// A slot that has not passed such a commit would skip those rows, so it is lost. Durable on return.
    async fn give_up_slots_of_transient_rows(
        &self,
        table: &TableDef,
        after: CommitSeq,
        until: CommitSeq,
    ) -> Result<()> {
        {
            let (mut history, mark) = (self.history.lock(), CatalogChange::MarkTransientRows(table.id));
            let marked = history.catalogs.commits_between(after, until).filter(|(_, changes)| changes.contains(&mark));
            let Some(last) = marked.map(|(seq, _)| seq).max() else { return Ok(()) };
            let slots = history.holds.slots().filter(|(_, slot)| slot.database == table.database);
            let names = slots.map(|(name, _)| name.to_owned()).collect::<Vec<_>>();
            history.holds.give_up(|name, held, _| {
                let is_affected = held < last && names.iter().any(|own| own == name);
                is_affected.then(|| format!("the only replica of some changes of \"{}\" was lost", table.name))
            });
        }
        self.record_history().await
    }
}
