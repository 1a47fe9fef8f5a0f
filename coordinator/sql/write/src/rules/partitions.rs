//! Rows that are written through a partitioned table whose partitions have row triggers or constraints of their own. Each run of
//! consecutive rows of one partition passes that partition's [`RowRules`], so triggers fire in the order of the rows.
//!
//! As in PostgreSQL, a row that an UPDATE moves is deleted from one partition and inserted into the other, after the BEFORE UPDATE
//! triggers of the first.

use crate::context::Session;
use crate::event::{Changes, Event};
use crate::rules::RowRules;
use crate::rules::domains::Values;
use arrow::array::RecordBatch;
use catalog::CatalogState;
use definitions::TableDef;
use gateway::Cluster;
use gateway::ingest::reordered;
use parking_lot::Mutex;
use proto::{Error, Result, SqlState, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// They serve one statement.
pub(crate) struct PartitionRules {
    table: Arc<TableDef>,
    event: Event,
    catalog: Arc<CatalogState>,
    cluster: Arc<Cluster>,
    /// Those of the partitions that rows have reached, by partition and command.
    leaves: Mutex<BTreeMap<(TableId, &'static str), Leaf>>,
}

#[derive(Clone)]
struct Leaf {
    table: Arc<TableDef>,
    rules: Option<Arc<RowRules>>,
}

/// The partitions of the old and of the new rows.
type Way = (Option<TableId>, Option<TableId>);

impl PartitionRules {
    /// `None` if the table's own rules are enough.
    pub async fn of(session: &mut Session, table: &Arc<TableDef>, event: &Event) -> Option<Arc<PartitionRules>> {
        let (table, event) = table.partition.has_rules_below().then(|| (Arc::clone(table), event.clone()))?;
        let (catalog, cluster) = (session.catalog().await, Arc::clone(session.cluster()));
        Some(Arc::new(PartitionRules { table, event, catalog, cluster, leaves: Mutex::default() }))
    }

    /// Prepares the rules of all partitions, because the rows of a COPY come without a session.
    pub async fn prepare_all(&self, session: &mut Session) -> Result<Vec<Arc<RowRules>>> {
        let mut all = Vec::new();
        for table in self.catalog.tree(self.table.id) {
            if !table.is_partitioned() {
                all.extend(self.leaf(Some(session), table.id, &self.event).await?.rules);
            }
        }
        Ok(all)
    }

    /// As [`RowRules::apply`].
    pub async fn apply(&self, mut session: Option<&mut Session>, all: Changes) -> Result<Changes> {
        let mut left = Vec::new();
        // An update's new rows have no partition until the triggers have seen them.
        for (way, run) in self.runs(&all, all.old.is_none())? {
            let session = session.as_deref_mut();
            match way {
                (Some(from), _) if all.new.is_some() => left.extend(self.updated(session, from, run).await?),
                (Some(from), _) => left.push(self.before(session, from, &Event::DELETE, run).await?),
                (None, Some(to)) => left.push(self.inserted(session, to, run).await?),
                (None, None) => {}
            }
        }
        Changes::joined(all.writing, &left)
    }

    /// As [`RowRules::check`].
    pub async fn check(&self, mut session: Option<&mut Session>, rows: &RecordBatch) -> Result<()> {
        let (leaves, mut start) = (self.cluster.router(&self.catalog, &self.table)?.leaves(rows)?, 0);
        let runs = leaves.chunk_by(|a, b| a == b).collect::<Vec<_>>();
        for run in runs {
            // A row that has moved was inserted. The checks of that event include those of an update.
            let leaf = self.prepared(run[0], &Event::INSERT).or_else(|_| self.prepared(run[0], &self.event))?;
            if let Some(rules) = &leaf.rules {
                let own = reordered(&rows.slice(start, run.len()), &self.table, &leaf.table)?;
                rules.check_own(session.as_deref_mut(), &own, Values::Computed).await?;
            }
            start += run.len();
        }
        Ok(())
    }

    /// As [`RowRules::may_draw`].
    pub fn may_draw(&self) -> bool {
        self.leaves.lock().values().any(|leaf| leaf.rules.as_deref().is_some_and(RowRules::may_draw))
    }

    /// Notes the references and the AFTER triggers of rows that have passed `apply`.
    pub fn note(&self, all: &Changes, at_commit: bool) -> Result<()> {
        let note = |id: Option<TableId>, event: &Event, run: &Changes, may_postpone: bool| -> Result<()> {
            let Some(id) = id else { return Ok(()) };
            let Leaf { table, rules: Some(rules) } = self.prepared(id, event)? else { return Ok(()) };
            let run = converted(run.clone(), event, &self.table, &table)?;
            let postpones = may_postpone && !at_commit && rules.postpones_keys();
            if !postpones {
                rules.note_references(&run, at_commit)?;
            }
            rules.note_fired(&run, postpones)
        };
        for ((from, to), run) in self.runs(all, true)? {
            if from == to {
                note(from, &self.event, &run, true)?;
            } else {
                // To its foreign keys, a row that moves is updated, and neither partition knows that.
                note(from, &Event::DELETE, &run, to.is_none())?;
                note(to, &Event::INSERT, &run, from.is_none())?;
            }
        }
        Ok(())
    }

    /// As [`RowRules::unpostponed`], for rows that are updated or deleted.
    pub fn unpostponed(&self, all: &Changes) -> Result<Changes> {
        let postpones = |leaf: &Leaf| leaf.rules.as_deref().is_some_and(RowRules::postpones_keys);
        if !self.leaves.lock().values().any(postpones) {
            return Ok(all.clone());
        }
        let mut left = Vec::new();
        for ((from, to), run) in self.runs(all, true)? {
            let stays = from.filter(|_| to.is_none() || to == from);
            if !stays.map(|id| self.prepared(id, &self.event)).transpose()?.is_some_and(|leaf| postpones(&leaf)) {
                left.push(run);
            }
        }
        Changes::joined(all.writing, &left)
    }

    async fn updated(&self, mut session: Option<&mut Session>, from: TableId, run: Changes) -> Result<Vec<Changes>> {
        let (run, mut left) = (self.before(session.as_deref_mut(), from, &self.event, run).await?, Vec::new());
        for ((_, to), run) in self.runs(&run, true)? {
            let Some(to) = to.filter(|to| *to != from) else {
                left.push(self.completed(session.as_deref_mut(), from, &self.event, run).await?);
                continue;
            };
            let run = self.before(session.as_deref_mut(), from, &Event::DELETE, run).await?;
            let (deleted_count, run) = (run.count(), self.inserted(session.as_deref_mut(), to, run).await?);
            if run.count() < deleted_count {
                return Err(Error::unsupported(
                    "a BEFORE INSERT trigger that skips a row which moves to its partition",
                )
                .hint("Skip the row in a BEFORE UPDATE trigger, or move it with DELETE and INSERT."));
            }
            left.push(run);
        }
        Ok(left)
    }

    async fn inserted(&self, mut session: Option<&mut Session>, to: TableId, run: Changes) -> Result<Changes> {
        let run = self.before(session.as_deref_mut(), to, &Event::INSERT, run).await?;
        let table = self.prepared(to, &Event::INSERT)?.table;
        run.new.iter().try_for_each(|rows| self.check_unmoved(&table, rows))?;
        self.completed(session, to, &Event::INSERT, run).await
    }

    /// Runs the partition's BEFORE triggers.
    async fn before(
        &self,
        mut session: Option<&mut Session>,
        id: TableId,
        on: &Event,
        run: Changes,
    ) -> Result<Changes> {
        let Leaf { table, rules: Some(rules) } = self.leaf(session.as_deref_mut(), id, on).await? else {
            return Ok(run);
        };
        let run = rules.triggers().before(session, converted(run, on, &self.table, &table)?, &rules.domains).await?;
        converted(run, &self.event, &table, &self.table)
    }

    /// Computes generated columns.
    async fn completed(&self, session: Option<&mut Session>, id: TableId, on: &Event, run: Changes) -> Result<Changes> {
        let Leaf { table, rules: Some(rules) } = self.prepared(id, on)? else { return Ok(run) };
        let run = rules.completed(session, converted(run, on, &self.table, &table)?).await?;
        converted(run, &self.event, &table, &self.table)
    }

    /// A BEFORE INSERT trigger must leave a row in the partition for which it has fired.
    fn check_unmoved(&self, leaf: &TableDef, rows: &RecordBatch) -> Result<()> {
        let Some(trigger) = leaf.triggers.iter().find(|trigger| !trigger.after && trigger.on_insert) else {
            return Ok(());
        };
        if self.cluster.router(&self.catalog, leaf)?.admits(&reordered(rows, &self.table, leaf)?)? {
            return Ok(());
        }
        Err(match leaf.partition.inherited.contains_key(&trigger.oid) {
            true => Error::unsupported("moving row to another partition during a BEFORE FOR EACH ROW trigger")
                .hint("Give the partition key its final value in the statement."),
            false => {
                let text = format!("new row for relation \"{}\" violates partition constraint", leaf.name);
                Error::new(SqlState::CHECK_VIOLATION, text)
            }
        })
    }

    /// Cuts the rows wherever their way changes.
    fn runs(&self, all: &Changes, routes_new: bool) -> Result<Vec<(Way, Changes)>> {
        let router = self.cluster.router(&self.catalog, &self.table)?;
        let leaves = |rows: Option<&RecordBatch>| rows.map_or(Ok(Vec::new()), |rows| router.leaves(rows));
        let (from, to) = (leaves(all.old.as_ref())?, leaves(all.new.as_ref().filter(|_| routes_new))?);
        let ways = (0..all.count()).map(|row| (from.get(row).copied(), to.get(row).copied())).collect::<Vec<Way>>();
        let (mut runs, mut start) = (Vec::new(), 0);
        for same in ways.chunk_by(|a, b| a == b) {
            let end = start + same.len() as u32;
            let run = if same.len() == ways.len() { all.clone() } else { all.chosen(&(start..end).collect())? };
            runs.push((same[0], run));
            start = end;
        }
        Ok(runs)
    }

    fn prepared(&self, id: TableId, event: &Event) -> Result<Leaf> {
        let known = self.leaves.lock().get(&(id, event.writing.command())).cloned();
        known.ok_or_else(|| Error::internal("rows have not passed the rules of their partition"))
    }

    async fn leaf(&self, session: Option<&mut Session>, id: TableId, event: &Event) -> Result<Leaf> {
        let known = self.prepared(id, event);
        let Some(session) = session.filter(|_| known.is_err()) else { return known };
        let mut table = self.catalog.table_by_id(id).cloned().ok_or_else(|| gateway::redefined(&self.table.name))?;
        // Statement triggers fire only for the table that the statement names.
        if table.triggers.iter().any(|trigger| trigger.each_statement) {
            Arc::make_mut(&mut table).triggers.retain(|trigger| !trigger.each_statement);
        }
        let leaf = Leaf { rules: RowRules::of(session, &table, event).await?, table };
        self.leaves.lock().insert((id, event.writing.command()), leaf.clone());
        Ok(leaf)
    }
}

/// The rows as another table of the tree sees them.
fn converted(run: Changes, event: &Event, from: &TableDef, to: &TableDef) -> Result<Changes> {
    let of = |rows: Option<RecordBatch>| rows.map(|rows| reordered(&rows, from, to)).transpose();
    Ok(Changes { writing: event.writing, old: of(run.old)?, new: of(run.new)?, ..run })
}
