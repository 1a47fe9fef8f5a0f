//! Runs the steps of a refresh. Each gets a new snapshot, runs again if it loses a node, and may be followed by a commit.

use crate::session::Session;
use crate::state::{Isolation, Start};
use cluster::errors::{FAILOVERS_MAX, may_fail_over};
use cluster::locks::Mode;
use continuous::{Cause, Commits, Dropping, Partials, Refresh, finished};
use definitions::ChunkDef;
use gateway::Savepoint;
use proto::{Error, Result, SqlState, TableId};
use service::Notice;
use settings::REFRESH_BEFORE_DROP;
use std::sync::Arc;

impl Session {
    /// # Errors
    /// Of the definition's query, of locks and of nodes. What was committed on the way stays.
    pub async fn refresh_aggregate(&mut self, mut refresh: Refresh, commits: Commits) -> Result<()> {
        let (mut uncommitted, mut is_first) = (0, true);
        if commits == Commits::AsItGoes {
            // Each step has a snapshot of its own anyway, and must be able to run again.
            self.txn.block.characteristics.isolation = Isolation::ReadCommitted;
        }
        while !refresh.window.is_empty() {
            let views = finished::views_to_lock(&*self.txn.catalog().await, refresh.view);
            let catalog = Partials::lock(self, &views).await?;
            self.txn.lock_for_rows(catalog.partials_of(catalog.aggregate(refresh.view)?), Mode::RowExclusive).await?;
            let mut start = Start::from_here(&mut self.txn, &self.client, &self.nesting, false).await?;
            let mut failovers_count = 0;
            let added = loop {
                match Box::pin(refresh.step(self)).await {
                    Ok(added) => break added,
                    // A step has shown nobody a row, so it can run again on the replicas that are left.
                    Err(error)
                        if may_fail_over(&error)
                            && self.txn.block.reads_committed()
                            && failovers_count < FAILOVERS_MAX =>
                    {
                        proto::mark!("retry: a refresh lost its node");
                        failovers_count += 1;
                        self.txn.cluster.nodes().probe().await;
                        let lost = Error { code: SqlState::SERIALIZATION_FAILURE, ..error };
                        start.again(&mut self.txn, &mut self.client, lost, false).await?;
                    }
                    Err(error) => start.again(&mut self.txn, &mut self.client, error, false).await?,
                }
            };
            let Some(added) = added else {
                if let Some(view) =
                    catalog.relation_by_id(refresh.view).filter(|_| is_first && refresh.cause != Cause::Upkeep)
                {
                    let text = format!("continuous aggregate \"{}\" is already up-to-date", view.name());
                    self.client.notice(&self.txn, Notice::notice(text));
                }
                break;
            };
            (uncommitted, is_first) = (uncommitted + added, false);
            if commits == Commits::AsItGoes && uncommitted >= Refresh::COMMIT_PARTIALS_MIN {
                self.txn.commit_so_far().await?;
                uncommitted = 0;
            }
        }
        Ok(())
    }

    /// Drops chunks of a hypertable, or the oldest ones of an aggregate's partials. A job never gives up a chunk that is lost.
    ///
    /// # Errors
    /// As a refresh, and as [`continuous::droppable`].
    pub async fn drop_chunks(
        &mut self,
        table: TableId,
        chunks: &[Arc<ChunkDef>],
        commits: Commits,
        is_job: bool,
    ) -> Result<()> {
        let refreshes = self.txn.variables.is_on(REFRESH_BEFORE_DROP);
        let chunks = &continuous::droppable(self, table, chunks, is_job).await?;
        let dropping =
            Dropping { table, chunks, refreshes, gives_up_lost: !is_job && self.nesting.procedures_depth == 0 };
        match Box::pin(dropping.run(self, commits)).await {
            // A DELETE that makes history holds the table and waits for the aggregates, and the drop takes them the other way round.
            Err(error) if error.code == SqlState::DEADLOCK_DETECTED && commits == Commits::AsItGoes => {
                self.txn.handle().lock().await.rollback_to(Savepoint::START).await?;
                self.txn.commit_so_far().await?;
                dropping.exclude_writers(self).await?;
                Box::pin(dropping.run(self, Commits::Never)).await
            }
            dropped => dropped,
        }
    }
}
