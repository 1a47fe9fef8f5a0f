//! One pass of a purge: the nodes cut their logs, rewrite what is due, and sweep up. Tiered chunks are queued for another move.
//!
//! A dropped column needs two passes, because replicas name a row to each other by a hash of all its stored values. The first has
//! all replicas leave the column out of those hashes. The second erases it, once no earlier hash can be on its way.
//!
//! Doubtful cases
//! - A replica is down or behind in the first pass. It could come back with the former hashes, so no replica is told.
//! - A replica is added meanwhile. Its source may not have been told yet, so the pass does not count. Later copies have the marks.
//! - A node restarts with an older directory. It lacks the marker that follows the marks, so it counts as stale.
//! - The leader changes between the passes. The next one begins with the first pass again.
//! - A chunk is brought back from the tier while it is queued here. It may then go there again, which loses no row.

use super::survey::{Scope, Survey, is_hint};
use crate::sequencer::Sequencer;
use crate::sequencer::state::Ignored;
use catalog::{ChunkKey, ChunkMove};
use cluster::Link;
use definitions::ChunkDef;
use futures::future::join_all;
use proto::purge::{Columns, PurgeStep, Remains};
use proto::{CommitSeq, NodeChunks, Result};
use std::sync::Arc;

#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// A local segment is rewritten if it has a row that was deleted up to here.
    pub(super) due: CommitSeq,
    /// The same for a tiered chunk.
    pub(super) tier_due: CommitSeq,
    /// All rows that were deleted up to here are left out then.
    pub(super) horizon: CommitSeq,
}

impl Limits {
    fn is_due(self, remains: &Remains) -> bool {
        remains.first_local.is_some_and(|seq| seq <= self.due) || self.is_tier_due(remains)
    }

    fn is_tier_due(self, remains: &Remains) -> bool {
        remains.first_tiered.is_some_and(|seq| seq <= self.tier_due)
    }
}

impl Sequencer {
    /// Whether nothing is left that is due.
    ///
    /// # Errors
    /// The first one of a node that is up. The other nodes and chunks have been purged all the same.
    pub(super) async fn purge(self: &Arc<Self>, scope: Scope<'_>, limits: Limits) -> Result<bool> {
        // This comes first, because it seals deleted rows that were only in memory.
        let cut = self.on_all_nodes(PurgeStep::CutLog).await;
        let survey = self.survey(scope).await;
        let (mut outcome, mut calls) = (Ok(()), Vec::new());
        for link in self.nodes.all() {
            calls.push(self.purge_node(link, &survey, limits));
        }
        for purged in join_all(calls).await {
            outcome = outcome.and(purged);
        }
        // The rewrites may have taken hours.
        let survey = self.survey(scope).await;
        let mut is_finished = true;
        for chunk in &survey.chunks {
            let columns = survey.columns_of(chunk);
            let remains = survey.remains_of(chunk);
            is_finished &= columns.is_empty() && !remains.iter().any(|remains| limits.is_due(remains));
            is_finished &= chunk.replicas.iter().all(|replica| survey.has_answered(&replica.node));
            let is_outdated = remains.iter().any(|remains| limits.is_tier_due(remains))
                || self.erasable(chunk, &columns, limits).is_some();
            if is_outdated {
                outcome = outcome.and(self.queue_again(ChunkKey::of(chunk)).await);
            }
            outcome = outcome.and(self.ignore_columns(chunk, columns).await);
        }
        let catalog = self.catalog();
        self.purging.ignored.lock().retain(|id, _| catalog.chunk_by_id(*id).is_some());
        let swept = self.on_all_nodes(PurgeStep::Sweep).await;
        outcome?;
        Ok(cut? && swept? && is_finished)
    }

    pub(super) async fn sweep_nodes(&self) -> Result<()> {
        self.on_all_nodes(PurgeStep::Sweep).await.map(drop)
    }

    /// Whether all nodes are up, and have finished the step.
    async fn on_all_nodes(&self, step: PurgeStep) -> Result<bool> {
        let mut calls = Vec::new();
        for link in self.nodes.all() {
            let step = step.clone();
            calls.push(async move { take_step(&link, step).await });
        }
        let mut is_finished = true;
        for outcome in join_all(calls).await {
            is_finished &= outcome? == Some(true);
        }
        Ok(is_finished)
    }

    async fn purge_node(&self, link: Link, survey: &Survey, limits: Limits) -> Result<()> {
        let mut outcome = self.drop_garbage_early(&link, survey, limits.horizon).await;
        for chunk in &survey.chunks {
            let Some(replica) = chunk.replica_on(link.name()) else { continue };
            let Some(remains) = survey.remains_on(link.name(), replica.id) else { continue };
            let erasable = self.erasable(chunk, &survey.columns_of(chunk), limits);
            if !self.nodes.is_sound(replica) || (erasable.is_none() && !limits.is_due(remains)) {
                continue;
            }
            if let Some((columns, horizon)) = erasable {
                let erased = take_step(&link, PurgeStep::EraseColumns { replica: replica.id, columns, horizon }).await;
                if erased.is_err() {
                    self.purging.ignored.lock().remove(&chunk.id);
                }
                outcome = outcome.and(erased.map(drop));
            }
            // It ends, because each call that is unfinished has rewritten a segment that is then no longer due.
            let step = PurgeStep::Rewrite { replica: replica.id, due: limits.due, horizon: limits.horizon };
            let mut rewritten = take_step(&link, step.clone()).await;
            while matches!(rewritten, Ok(Some(false))) {
                rewritten = take_step(&link, step.clone()).await;
            }
            outcome = outcome.and(rewritten.map(drop));
        }
        outcome
    }

    /// Removes ended hints, moved replicas, and the chunks that `TRUNCATE` and the like have dropped, so that the sweep takes their
    /// traces too. `drop_garbage` forgets them later.
    async fn drop_garbage_early(&self, link: &Link, survey: &Survey, horizon: CommitSeq) -> Result<()> {
        let mut replicas = Vec::new();
        for (node, dropped_by, remains) in &survey.garbage {
            // The horizon considers only the readers of one database.
            let unread_until = if is_hint(remains) { self.sequence.oldest() } else { horizon };
            if node == link.name() && *dropped_by <= unread_until {
                replicas.push(remains.replica);
            }
        }
        let is_owed = !self.owed.lock().commits_of(link.name()).is_empty();
        if replicas.is_empty() || is_owed {
            return Ok(());
        }
        let replicas = self.catalog().unlisted(link.name(), replicas);
        link.drop_chunks(replicas).await
    }

    /// The chunk's stored columns if they may be erased, and the oldest snapshot that does not need them.
    fn erasable(&self, chunk: &ChunkDef, stored: &Columns, limits: Limits) -> Option<(Columns, CommitSeq)> {
        let Ignored { columns, since } = self.purging.ignored_in(chunk.id)?;
        let since = since.filter(|since| *since <= limits.horizon && !columns.is_disjoint(stored))?;
        Some((columns, since))
    }

    /// Has all replicas of the chunk ignore the dropped columns that some of them store, unless they already do.
    async fn ignore_columns(self: &Arc<Self>, chunk: &ChunkDef, columns: Columns) -> Result<()> {
        if columns.is_empty() {
            self.purging.ignored.lock().remove(&chunk.id);
            return Ok(());
        }
        let is_told =
            self.purging.ignored_in(chunk.id).is_some_and(|it| it.since.is_some() && it.columns.is_superset(&columns));
        if is_told || !chunk.replicas.iter().all(|replica| replica.is_in_sync() && self.nodes.is_sound(replica)) {
            return Ok(());
        }
        self.purging.ignored.lock().insert(chunk.id, Ignored { columns: columns.clone(), since: None });
        for replica in &chunk.replicas {
            let link = self.nodes.link(&replica.node)?;
            let generation = link.generation();
            link.purge(PurgeStep::IgnoreColumns(replica.id, columns.clone())).await?;
            self.mark(&link).await?;
            if link.generation() != generation {
                return Ok(());
            }
        }
        let since = self.unused_sequence();
        self.wait_visible(since).await;
        if self.catalog().chunk_by_id(chunk.id).is_some_and(|now| now.replicas == chunk.replicas) {
            self.purging.ignored.lock().insert(chunk.id, Ignored { columns, since: Some(since) });
        }
        Ok(())
    }

    /// Has the chunk written to the tier again, if it rests there.
    async fn queue_again(self: &Arc<Self>, key: ChunkKey) -> Result<()> {
        let chunk = self.catalog().chunk(key).filter(|chunk| chunk.is_tiered() && !chunk.is_moving()).cloned();
        let Some(chunk) = chunk else { return Ok(()) };
        self.change(vec![ChunkMove::Queue.of(&chunk)]).await
    }
}

/// Whether the node has finished the step. `None`: it is down.
async fn take_step(link: &Link, step: PurgeStep) -> Result<Option<bool>> {
    if !link.is_up() {
        return Ok(None);
    }
    match link.purge(step).await {
        Ok(answer) => Ok(Some(!answer.is_unfinished)),
        Err(_) if !link.is_up() => Ok(None),
        Err(error) => Err(error),
    }
}
