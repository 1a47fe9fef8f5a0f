//! Purges take deleted rows and dropped columns out of the nodes' files and the tier, however few they are.
//!
//! A `pass` has the nodes do that for some chunks. It runs over all chunks in a round, three times within `purge_within`, and over
//! some tables for `VACUUM FULL`. `survey` finds what is left, and `report` says what holds it.
//!
//! A row leaves the log in the first round after its deletion, and the tier in the first round after the history has passed it, from
//! where `TierOptions::keep` counts. It leaves a local segment one round later at most. The rest of the time is for the work.
//!
//! Invariants
//! - No pass goes beyond the snapshot of a reader or of a hold. Only `VACUUM FULL` goes beyond the history.
//! - A round is recorded before it begins. A new leader goes on with it, and rewrites nothing twice.
//!
//! Doubtful cases
//! - A reader or a hold begins during a pass. It gets the newest snapshot, which no horizon has passed.
//! - A hold has moved, but the log does not say so yet. A new leader would put it back, so `VACUUM FULL` records the holds first.
//! - A read of the past begins after `VACUUM FULL` has chosen its horizon. The nodes refuse it if it would lack a row or a column.
//! - A node is down, or a chunk is busy. The round stays unfinished and is taken up again, and the next one begins on time.
//! - A replica is behind, and has hints. They may be the second copy of its commits, so they stay until it has caught up.
//! - The clock jumps. That only starts a round early, because horizons come from snapshots and never from times.

mod pass;
mod report;
mod survey;

use crate::sequencer::Sequencer;
use crate::sequencer::log::{Purges, Record, Round};
use catalog::{ChunkKey, Gate};
use cluster::admin::Deletions;
use cluster::runtime::{sleep, timeout};
use pass::Limits;
use proto::{CommitSeq, Result, TableId};
use std::sync::Arc;
use std::time::Duration;
use survey::Scope;

const ROUNDS_COUNT: u32 = 3;
/// So often between two rounds, an unfinished one is taken up again, and the time of the newest commit is noted.
const TICKS_COUNT: u32 = 32;
/// `VACUUM FULL` waits so many times `horizon_interval` for short statements, and for other servers to report their snapshots.
const READER_WAITS_MAX: usize = 20;

impl Sequencer {
    pub(crate) fn keep_purging(self: &Arc<Self>) {
        let Some(within) = self.options.purge_within else { return };
        let (interval, pause) = (within / ROUNDS_COUNT, self.options.check_interval.min(within / TICKS_COUNT));
        let tick_us = (interval / TICKS_COUNT).max(Duration::from_secs(1)).as_micros() as u64;
        self.repeat(pause, move |sequencer| async move {
            let (now_us, snapshot) = (sequencer.clock.now_us(), sequencer.snapshot());
            let kept_from = sequencer.history.lock().horizon();
            let noted = sequencer.record_purges(move |purges| {
                purges.note_time(now_us, snapshot, tick_us);
                purges.vacuumed.retain(|_, until| *until >= kept_from);
            });
            // A log that has ended is noticed by `watch`.
            let _ = noted.await;
        });
        self.repeat(pause, move |sequencer| async move {
            if let Err(error) = sequencer.run_round(interval).await {
                proto::mark!("retry: a purge has failed");
                tracing::warn!(%error, "deleted rows could not be purged; it is tried again");
            }
        });
    }

    /// Begins a round or goes on with one, if that is due.
    async fn run_round(self: &Arc<Self>, interval: Duration) -> Result<()> {
        let catalog = self.catalog();
        if !catalog.allows(Gate::Purges) || catalog.is_restoring() {
            return Ok(());
        }
        let kept_from = self.history.lock().horizon();
        let (horizon, last) = (kept_from.min(self.sequence.oldest()), self.purging.recorded.lock().round);
        let next = Round::after(last, self.clock.now_us(), interval.as_micros() as u64, horizon);
        let may_retry = *self.purging.retry_at.lock() <= self.clock.elapsed();
        let Some(round) = next.or(last.filter(|_| may_retry)) else { return Ok(()) };
        // A full disk takes no record, and a purge may be what frees it.
        let _ = self.record_purges(move |purges| purges.round = Some(round)).await;
        if round.is_finished || !may_retry {
            return Ok(());
        }
        let limits = Limits { due: round.due.min(horizon), tier_due: round.horizon.min(horizon), horizon };
        let outcome = self.purge(Scope::All, limits).await;
        *self.purging.retry_at.lock() = self.clock.elapsed() + interval / TICKS_COUNT;
        if outcome? {
            self.record_purges(move |purges| purges.round = Some(Round { is_finished: true, ..round })).await?;
        }
        Ok(())
    }

    /// See `Cluster::purge`.
    pub(crate) async fn purge_tables(self: &Arc<Self>, tables: &[TableId], until: CommitSeq) -> Result<Vec<Deletions>> {
        let (scope, catalog) = (Scope::Tables(tables), self.catalog());
        let database = self.database_of(tables);
        let mut horizon = self.unneeded_until(database, until);
        for _ in 0..READER_WAITS_MAX {
            if horizon < until {
                sleep(self.options.horizon_interval).await;
                horizon = self.unneeded_until(database, until);
            }
        }
        self.record_holds().await?;
        if self.history.lock().horizon() < horizon {
            let vacuumed = tables.to_vec();
            let _ = self
                .record_purges(move |purges| {
                    for table in vacuumed {
                        let known = purges.vacuumed.entry(table).or_default();
                        *known = horizon.max(*known);
                    }
                })
                .await;
        }
        self.purge(scope, Limits { due: horizon, tier_due: horizon, horizon }).await?;
        let tiered = scope.chunks(&catalog).into_iter().filter(|chunk| chunk.uses_tier());
        let tiered = tiered.map(|chunk| ChunkKey::of(&chunk)).collect::<Vec<_>>();
        if !tiered.is_empty() {
            // The report names the moves that take longer.
            let _ = timeout(self.options.timeouts.seal, self.await_moves(tiered)).await;
            self.sweep_nodes().await?;
        }
        Ok(self.deletions_until(tables, Some(until)).await)
    }

    /// The newest snapshot up to `until` that neither a hold nor a reader of this database has to go back from.
    fn unneeded_until(&self, database: Option<u32>, until: CommitSeq) -> CommitSeq {
        let held = self.history.lock().holds.oldest().unwrap_or(CommitSeq::MAX);
        until.min(held).min(self.sequence.oldest_in(database)).min(self.snapshot())
    }

    async fn await_moves(&self, chunks: Vec<ChunkKey>) {
        for chunk in chunks {
            while self.check().is_ok() && matches!(self.has_settled(chunk), Ok(false)) {
                sleep(self.options.horizon_interval).await;
            }
        }
    }

    /// Durable on return. It writes nothing if nothing changes, or before the upgrade is finalized.
    async fn record_purges(&self, change: impl FnOnce(&mut Purges) + Send) -> Result<()> {
        let position = {
            let mut tip = self.tip.lock();
            let mut purges = tip.purges.clone();
            change(&mut purges);
            if purges == tip.purges || !tip.catalog.allows(Gate::Purges) {
                return Ok(());
            }
            let record = Record::Purges(purges);
            let position = tip.apply_once(&record, || self.log.append(&record))?;
            self.purging.recorded.lock().clone_from(&tip.purges);
            position
        };
        self.log.sync(position).await
    }
}
