//! Carries out a plan: [`lock`], then [`Run::begin_step`] and [`Run::store`] for each step, and [`Run::finish`].

use crate::session::Session;
use arrow::array::{AsArray, BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use catalog::{Action, CatalogChange, CatalogState, ChunkMove, ChunkRestore, Gate, Tag};
use cluster::locks::Mode;
use continuous::{Cause, Commits, Partials, Refresh};
use ddl::Context;
use ddl::errors::{invalid_value, wrong_state};
use definitions::continuous::times_of;
use planner::Layout;
use proto::{Error, Result, TableId, TimeRanges};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) struct Run {
    pub plan: ChunkRestore,
    /// Slots send the rows as inserts.
    publishes: bool,
    /// The position of the current step.
    step: usize,
    /// The table had rows at its times when it began.
    may_conflict: bool,
    pub rows_count: u64,
    /// The number of rows that were left out because their keys are taken.
    conflicts_count: u64,
}

pub(super) struct Report {
    /// What the user has to know or to do.
    pub notes: Vec<String>,
    pub summary: String,
}

/// Keeps out DDL, drops, refreshes and other restores, and returns the catalog that they have left.
pub(super) async fn lock(session: &mut Session, table: TableId) -> Result<Arc<CatalogState>> {
    if !session.txn.block.may_look_anew() {
        return Err(Error::unsupported("restoring chunks above READ COMMITTED")
            .hint("Use BEGIN ISOLATION LEVEL READ COMMITTED."));
    }
    let catalog = session.txn.catalog().await;
    let source = catalog.aggregate_in(table).map_or(table, |own| own.hypertable);
    // A drop locks the aggregates first too. Another aggregate may be created before the table is locked.
    Partials::lock(session, &views_over(&catalog, source)).await?;
    let root = catalog.root_of(source);
    Context::lock(session, &[(root, Mode::ShareUpdateExclusive), (root, Mode::RowExclusive)]).await?;
    Context::look_anew(session).await?;
    let catalog = session.txn.catalog().await;
    Partials::lock(session, &views_over(&catalog, source)).await
}

impl Run {
    /// A drop sends nothing to subscribers, so by default its reversal does not either.
    pub fn new(today: &CatalogState, plan: ChunkRestore, publish: Option<bool>) -> Result<Run> {
        let publishes = publish.unwrap_or_else(|| !plan.undoes_only_drops());
        if publishes && publish.is_none() && today.is_published(&plan.table) {
            let text = format!("cannot tell whether the subscribers of \"{}\" still have these rows", plan.table.name);
            return Err(wrong_state(text)
                .detail("The table has been truncated or rewritten, or an earlier release has dropped the chunks.")
                .hint(
                    "Pass publish => true or --publish true to send the rows as inserts, or false to send nothing.",
                ));
        }
        Ok(Run { plan, publishes, step: 0, may_conflict: false, rows_count: 0, conflicts_count: 0 })
    }

    /// Removes the history that counts the step's rows. The aggregates are wrong until all of its sources are stored.
    pub async fn begin_step(&mut self, session: &mut Session, position: usize) -> Result<()> {
        let (step, catalog) = (&self.plan.steps[position], session.txn.catalog().await);
        let times: TimeRanges = step.chunks.iter().map(|chunk| chunk.time).collect();
        self.step = position;
        self.may_conflict = !catalog.chunks(self.plan.table.id).times().intersection(&times).is_empty();
        for repair in &step.repairs {
            let mut partials = Partials::open(session, repair.view).await?;
            if !repair.cleared.is_empty() {
                partials.clear(session, &repair.cleared, &repair.cleared).await?;
                partials.remove_rows(session, &repair.cleared).await?;
            }
            repair.amend(&mut partials.coverage);
            partials.close(session).await?;
        }
        Ok(())
    }

    /// Takes rows of one of the step's sources, with the columns that it had then.
    pub async fn store(&mut self, session: &mut Session, table: TableId, rows: &RecordBatch) -> Result<()> {
        let step = self.plan.steps.get(self.step).ok_or_else(unasked)?;
        let former = step.then.table_by_id(table).filter(|it| it.columns.len() == rows.num_columns());
        let former = former.ok_or_else(unasked)?;
        let repair = step.repairs.iter().find(|repair| repair.partials == table);
        if let Some(repair) = repair {
            let history = history_in(rows, &repair.copied, &repair.closed)?;
            return write::reinsert(session, former, &history, false).await.map(drop);
        }
        if table != self.plan.table.id {
            return Err(unasked());
        }
        let transaction = session.txn.handle();
        if !self.publishes {
            transaction.lock().await.begin_rewrite(table);
        }
        let stored_count = write::reinsert(session, former, rows, self.may_conflict).await?;
        transaction.lock().await.end_rewrite().await?;
        self.rows_count += stored_count;
        self.conflicts_count += rows.num_rows() as u64 - stored_count;
        Ok(())
    }

    pub async fn finish(self, session: &mut Session) -> Result<Report> {
        write::run_deferred_checks(session, false).await?;
        Box::pin(self.refresh(session)).await?;
        let catalog = session.txn.catalog().await;
        let (mut changes, mut notes) = (self.plan.closed_gaps(&catalog), self.notes(&catalog));
        let summary = format!("{} chunks, {} rows", changes.len(), self.rows_count);
        if !changes.is_empty() {
            self.pause_retention(&catalog, &mut changes, &mut notes);
        }
        let was_tiered = self.plan.chunks().iter().any(|chunk| chunk.wants_tier());
        let has_tier = was_tiered && session.txn.cluster.tier().await.is_ok();
        if was_tiered && !has_tier {
            notes.push(
                "the chunks that were tiered stay on the nodes' disks, because the cluster has no tier".to_owned(),
            );
        }
        changes.extend(self.former_states(&catalog, has_tier));
        let context: &mut dyn Context = session;
        for change in changes {
            context.change(change).await?;
        }
        Ok(Report { notes, summary })
    }

    /// A view that is materialized only would otherwise lack the rows that have left its history.
    async fn refresh(&self, session: &mut Session) -> Result<()> {
        let (catalog, mut changed) = (session.txn.catalog().await, BTreeMap::<TableId, TimeRanges>::new());
        for repair in self.plan.steps.iter().flat_map(|step| &step.repairs) {
            let spans = changed.entry(repair.view).or_default();
            *spans = spans.union(&repair.changed);
        }
        for (view, spans) in changed {
            let window = catalog.aggregate(view)?.bucket.buckets_around(&spans);
            session.refresh_aggregate(Refresh::new(view, window, Cause::Upkeep), Commits::Never).await?;
        }
        Ok(())
    }

    /// Nobody knows which tables a user's job works on, and it may be another role's. So those are only pointed out.
    fn pause_retention(&self, catalog: &CatalogState, changes: &mut Vec<CatalogChange>, notes: &mut Vec<String>) {
        let table = &self.plan.table;
        for job in catalog.jobs_with(Tag::Uses(table.id.0)) {
            if job.scheduled && matches!(job.action, Action::Retention(_)) {
                changes.push(CatalogChange::AlterJob(job.paused("a restore")));
                notes.push(catalog.pause_note(job));
            }
        }
        let jobs = catalog.jobs_with(Tag::Database(&table.database));
        let calls = jobs.filter(|job| job.scheduled && matches!(job.action, Action::Call(_) | Action::Cron(_)));
        let ids = calls.map(|job| job.id.to_string()).collect::<Vec<_>>().join(", ");
        if !ids.is_empty() {
            notes.push(format!("user-defined jobs keep running ({ids}); pause any that would delete these rows again"));
        }
    }

    /// A chunk that lies within a former one is compressed and tiered as that was.
    fn former_states(&self, catalog: &CatalogState, has_tier: bool) -> Vec<CatalogChange> {
        let mut changes = Vec::new();
        for former in self.plan.chunks() {
            let (table, start, end) = (former.table, former.time.start(), former.time.end());
            let hypertable = catalog.table_by_id(table).and_then(|table| table.hypertable.as_ref());
            for chunk in catalog.chunks(table).between(start, end - 1) {
                if chunk.time.start() < start || end < chunk.time.end() || !chunk.slots.overlaps(&former.slots) {
                    continue;
                }
                if former.compressed && hypertable.is_some_and(|it| it.compression.is_some()) {
                    changes.push(CatalogChange::MarkChunk { table, chunk: chunk.id, compressed: true });
                }
                if former.wants_tier() && has_tier {
                    changes.push(ChunkMove::Queue.of(chunk));
                }
            }
        }
        changes
    }

    fn notes(&self, catalog: &CatalogState) -> Vec<String> {
        let (plan, mut notes) = (&self.plan, Vec::new());
        if plan.superseded_count > 0 {
            let count = plan.superseded_count;
            notes.push(format!(
                "{count} chunks were left out, because chunks in their place may already have their rows"
            ));
        } else if plan.steps.is_empty() {
            notes.push("no chunk of that time is missing; give a time before the drop".to_owned());
        }
        if self.conflicts_count > 0 {
            notes.push(format!("{} rows were left out, because later rows have their keys", self.conflicts_count));
        }
        // Conversions of columns are counted only since release 0.5, so the plan could not check for earlier ones.
        if plan.steps.iter().any(|step| !step.chunks.is_empty() && !step.then.allows(Gate::Gaps)) {
            let note = "some rows are from before the upgrade to 0.5 was finalized; check their values if ALTER TABLE or \
                        ALTER TYPE converted or filled a column between their drop or backup and that moment";
            notes.push(note.to_owned());
        }
        if plan.table.keys.is_empty() && plan.meets_later_rows() {
            notes
                .push("the table has no key, so a row that was written again since the drop is there twice".to_owned());
        }
        if self.rows_count > 0 && !self.publishes && catalog.is_published(&plan.table) {
            notes.push(
                "the rows are not published; a subscriber that copied the table after the drop must copy it again"
                    .to_owned(),
            );
        }
        notes
    }
}

fn views_over(catalog: &CatalogState, table: TableId) -> Vec<TableId> {
    catalog.aggregates_over(table).map(|aggregate| aggregate.view).collect()
}

/// The history and the imported rows among partials, in spans that have such.
fn history_in(partials: &RecordBatch, spans: &TimeRanges, closed: &TimeRanges) -> Result<RecordBatch> {
    let starts = times_of(partials.column(Layout::START).as_ref())?;
    let late = partials.column(Layout::LATE).as_boolean_opt().ok_or_else(unasked)?;
    let wanted = (0..partials.num_rows())
        .map(|row| (!late.value(row) || closed.contains(starts.value(row))) && spans.contains(starts.value(row)));
    filter_record_batch(partials, &BooleanArray::from(wanted.collect::<Vec<bool>>()))
        .map_err(|error| Error::internal(error.to_string()))
}

fn unasked() -> Error {
    invalid_value("these rows do not belong to the chunks that are being restored")
}
