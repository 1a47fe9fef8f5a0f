//! Rows that are written through a partitioned table whose partitions have row triggers or constraints of their own. Each run of
//! consecutive rows of one partition passes that partition's [`RowRules`], so triggers fire in the order of the rows.
//!
//! As in PostgreSQL, a row that an UPDATE moves is deleted from one partition and inserted into the other, after the BEFORE UPDATE
//! triggers of the first.

use super::computed::RowRules;
use super::expressions::internal;
use super::triggers::{Event, Left};
use crate::Session;
use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use catalog::CatalogState;
use cluster::ingest::reordered;
use cluster::txn::Cluster;
use definitions::TableDef;
use parking_lot::Mutex;
use proto::{Error, Result, SqlState, TableId};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// They serve one statement.
pub(super) struct PartitionRules {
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

/// Rows with the columns of the partitioned table, and their positions in the statement's batch.
#[derive(Clone)]
struct Run {
    old: Option<RecordBatch>,
    new: Option<RecordBatch>,
    places: Vec<u32>,
}

/// The partitions of the old and of the new rows.
type Way = (Option<TableId>, Option<TableId>);

impl Run {
    fn of(old: Option<&RecordBatch>, new: Option<&RecordBatch>) -> Run {
        let count = new.or(old).map_or(0, RecordBatch::num_rows) as u32;
        Run { old: old.cloned(), new: new.cloned(), places: (0..count).collect() }
    }

    fn chosen(&self, rows: &UInt32Array) -> Result<Run> {
        let taken = |all: &Option<RecordBatch>| {
            all.as_ref().map(|all| take_record_batch(all, rows)).transpose().map_err(internal)
        };
        let places = rows.values().iter().map(|row| self.places[*row as usize]).collect();
        Ok(Run { old: taken(&self.old)?, new: taken(&self.new)?, places })
    }

    fn part(&self, rows: Range<u32>) -> Result<Run> {
        if rows.len() == self.places.len() {
            Ok(self.clone())
        } else {
            self.chosen(&UInt32Array::from_iter_values(rows))
        }
    }
}

impl PartitionRules {
    /// `None` if the table's own rules are enough.
    pub async fn of(session: &mut Session, table: &Arc<TableDef>, event: Option<&Event>) -> Option<PartitionRules> {
        let event = event.filter(|_| table.partition.has_rules_below())?.clone();
        let (catalog, cluster) = (session.catalog().await, Arc::clone(&session.cluster));
        Some(PartitionRules { table: Arc::clone(table), event, catalog, cluster, leaves: Mutex::default() })
    }

    /// Prepares the rules of all partitions, because the rows of a COPY come without a session.
    pub async fn prepare_all(&self, session: &mut Session) -> Result<Vec<Arc<RowRules>>> {
        let mut all = Vec::new();
        for table in self.catalog.tree(self.table.id) {
            if !table.is_partitioned() {
                all.extend(self.leaf(session, table.id, &self.event).await?.rules);
            }
        }
        Ok(all)
    }

    /// As [`RowRules::left`].
    pub async fn left(
        &self,
        session: &mut Session,
        old: Option<&RecordBatch>,
        new: Option<RecordBatch>,
    ) -> Result<Left> {
        let (all, mut left) = (Run::of(old, new.as_ref()), Vec::new());
        let schema = new.as_ref().or(old).map_or_else(|| self.table.schema(), RecordBatch::schema);
        // An update's new rows have no partition until the triggers have seen them.
        for (way, run) in self.runs(&all, old.is_none())? {
            match way {
                (Some(from), _) if new.is_some() => left.extend(self.updated(session, from, run).await?),
                (Some(from), _) => left.push(self.before(session, from, &Event::DELETE, run).await?),
                (None, Some(to)) => left.push(self.inserted(session, to, run).await?),
                (None, None) => {}
            }
        }
        let places = left.iter().flat_map(|run| run.places.iter().copied()).collect::<UInt32Array>();
        let rows = left.into_iter().filter_map(|run| run.new.or(run.old)).collect::<Vec<_>>();
        Ok(Left { rows: super::concat(&schema, &rows)?, places: (places.len() < all.places.len()).then_some(places) })
    }

    /// As [`RowRules::applied`], after [`PartitionRules::prepare_all`].
    pub fn applied(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let mut left = Vec::new();
        for ((_, to), run) in self.runs(&Run::of(None, Some(rows)), true)? {
            let (Some(to), Some(mut rows)) = (to, run.new) else { continue };
            if let Leaf { table, rules: Some(rules) } = self.prepared(to, &Event::INSERT)? {
                rows = reordered(&rules.applied(reordered(&rows, &self.table, &table)?)?, &table, &self.table)?;
                self.check_unmoved(&table, &rows)?;
            }
            left.push(rows);
        }
        super::concat(&rows.schema(), &left)
    }

    /// As [`RowRules::written`], for rows that have passed `left` or `applied`.
    pub fn written(&self, old: Option<&RecordBatch>, new: Option<&RecordBatch>, at_commit: bool) -> Result<()> {
        let note = |id: Option<TableId>, event: &Event, run: &Run| -> Result<()> {
            let Some(id) = id else { return Ok(()) };
            let Leaf { table, rules: Some(rules) } = self.prepared(id, event)? else { return Ok(()) };
            let [old, new] = self.seen_by(&table, event, run)?;
            rules.written(old.as_ref(), new.as_ref(), at_commit)
        };
        for ((from, to), run) in self.runs(&Run::of(old, new), true)? {
            if from == to {
                note(from, &self.event, &run)?;
            } else {
                note(from, &Event::DELETE, &run)?;
                note(to, &Event::INSERT, &run)?;
            }
        }
        Ok(())
    }

    async fn updated(&self, session: &mut Session, from: TableId, run: Run) -> Result<Vec<Run>> {
        let (run, mut left) = (self.before(session, from, &self.event, run).await?, Vec::new());
        for ((_, to), run) in self.runs(&run, true)? {
            left.push(match to.filter(|to| *to != from) {
                None => self.completed(session, from, &self.event, run).await?,
                Some(to) => {
                    let run = self.before(session, from, &Event::DELETE, run).await?;
                    let deleted_count = run.places.len();
                    let run = self.inserted(session, to, run).await?;
                    if run.places.len() < deleted_count {
                        return Err(Error::unsupported(
                            "a BEFORE INSERT trigger that skips a row which moves to its partition",
                        )
                        .hint("Skip the row in a BEFORE UPDATE trigger, or move it with DELETE and INSERT."));
                    }
                    run
                }
            });
        }
        Ok(left)
    }

    async fn inserted(&self, session: &mut Session, to: TableId, run: Run) -> Result<Run> {
        let run = self.before(session, to, &Event::INSERT, run).await?;
        let table = self.prepared(to, &Event::INSERT)?.table;
        run.new.iter().try_for_each(|rows| self.check_unmoved(&table, rows))?;
        self.completed(session, to, &Event::INSERT, run).await
    }

    /// Runs the partition's BEFORE triggers.
    async fn before(&self, session: &mut Session, id: TableId, event: &Event, mut run: Run) -> Result<Run> {
        let Leaf { table, rules: Some(rules) } = self.leaf(session, id, event).await? else { return Ok(run) };
        let [old, new] = self.seen_by(&table, event, &run)?;
        let left = rules.triggers().before(session, old.as_ref(), new).await?;
        if let Some(places) = &left.places {
            run = run.chosen(places)?;
        }
        if *event != Event::DELETE {
            run.new = Some(reordered(&left.rows, &table, &self.table)?);
        }
        Ok(run)
    }

    /// Computes generated columns, and tests the partition's checks.
    async fn completed(&self, session: &mut Session, id: TableId, event: &Event, mut run: Run) -> Result<Run> {
        if let (Leaf { table, rules: Some(rules) }, Some(new)) = (self.prepared(id, event)?, &mut run.new) {
            let rows = rules.completed(session, reordered(new, &self.table, &table)?).await?;
            *new = reordered(&rows, &table, &self.table)?;
        }
        Ok(run)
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

    /// The old and the new rows that an event has, with the columns of a partition.
    fn seen_by(&self, leaf: &TableDef, event: &Event, run: &Run) -> Result<[Option<RecordBatch>; 2]> {
        let seen = |rows: &Option<RecordBatch>, unless: &Event| {
            rows.as_ref().filter(|_| event != unless).map(|rows| reordered(rows, &self.table, leaf)).transpose()
        };
        Ok([seen(&run.old, &Event::INSERT)?, seen(&run.new, &Event::DELETE)?])
    }

    /// Cuts the rows wherever their way changes.
    fn runs(&self, all: &Run, routes_new: bool) -> Result<Vec<(Way, Run)>> {
        let router = self.cluster.router(&self.catalog, &self.table)?;
        let leaves = |rows: Option<&RecordBatch>| rows.map_or(Ok(Vec::new()), |rows| router.leaves(rows));
        let (from, to) = (leaves(all.old.as_ref())?, leaves(all.new.as_ref().filter(|_| routes_new))?);
        let ways =
            (0..all.places.len()).map(|row| (from.get(row).copied(), to.get(row).copied())).collect::<Vec<Way>>();
        let (mut runs, mut start) = (Vec::new(), 0);
        for same in ways.chunk_by(|a, b| a == b) {
            let end = start + same.len() as u32;
            runs.push((same[0], all.part(start..end)?));
            start = end;
        }
        Ok(runs)
    }

    fn prepared(&self, id: TableId, event: &Event) -> Result<Leaf> {
        let known = self.leaves.lock().get(&(id, event.writing.command())).cloned();
        known.ok_or_else(|| Error::internal("rows have not passed the rules of their partition"))
    }

    async fn leaf(&self, session: &mut Session, id: TableId, event: &Event) -> Result<Leaf> {
        if let Ok(known) = self.prepared(id, event) {
            return Ok(known);
        }
        let mut table =
            self.catalog.table_by_id(id).cloned().ok_or_else(|| cluster::txn::redefined(&self.table.name))?;
        // Statement triggers fire only for the table that the statement names.
        if table.triggers.iter().any(|trigger| trigger.each_statement) {
            Arc::make_mut(&mut table).triggers.retain(|trigger| !trigger.each_statement);
        }
        let leaf = Leaf { rules: RowRules::of(session, &table, Some(event)).await?, table };
        self.leaves.lock().insert((id, event.writing.command()), leaf.clone());
        Ok(leaf)
    }
}
