//! ON CONFLICT: the incoming rows are numbered and spooled, and then joined with the table once for each key (`join`). A row that
//! meets none is inserted; one that does is dropped, or becomes an `update` of the row it meets. The join reads only rows whose key
//! columns lie where those of the incoming rows do. A sort finds the incoming rows that have the same key (`repeats`). The rows are
//! then written in their order, a portion at a time. An update that only chooses between new and stored values is first left to
//! the nodes, which need no join.
//!
//! DO UPDATE locks the rows that it meets and leaves as they are. DO NOTHING locks none, but waits for their removers (`occupied`).
//! Without a named key, it also looks at the keys that single `partitions` have. `earlier_parts` of a WITH may have taken or freed a key.
//! A concurrent transaction that adds an equal key in between is found by the nodes when the rows are staged; the
//! statement then runs again.

mod earlier_parts;
mod join;
mod occupied;
mod partitions;
mod repeats;
mod update;

pub(crate) use update::lock_rows;

use crate::assign::{carried, internal, taken};
use crate::constraints::exclusions::Arbiter;
use crate::constraints::foreign_keys::check_pending;
use crate::context::{LocalRelations, QueryPlan, Session, View};
use crate::event::{Changes, Event, Progress};
use crate::expressions::{NUMBER, numbered, spooled};
use crate::statements::keyed::{KeyedPlan, KeyedStatement};
use crate::target::Target;
use crate::writer::Writer;
use arrow::array::{ArrayRef, AsArray, BooleanArray, RecordBatch, UInt32Array};
use arrow::compute::{filter_record_batch, take};
use arrow::datatypes::{Int64Type, Schema, SchemaRef};
use binder::BoundWrite;
use catalog::CatalogState;
use datafusion::scalar::ScalarValue;
use definitions::{IndexDef, KeyDef, TableDef};
use exec::change::{KeyedWrite, conflict_rules};
use futures::TryStreamExt;
use futures::stream::BoxStream;
use gateway::ingest;
use gateway::ingest::{Addresses, RowSet};
use join::{Sides, only_if};
use lowering::Evaluator;
use planner::target::Narrowing;
use planner::{PlanNode, Relation, Value};
use proto::upsert::ColumnRule;
use proto::{Result, SqlState};
use repeats::Repeats;
use resources::Spool;
use service::RowStream;
use std::sync::Arc;
use tree::{Column, Expr, ExprKind, Volatility};

/// So many different values of a column are looked for one by one; of more, their range.
pub(crate) const VALUES_FEW: usize = 16;

pub struct Conflict {
    /// Each with the query that finds the rows it meets.
    arbiters: Vec<(KeyDef, QueryPlan)>,
    /// For DO NOTHING and for a part of a WITH: the same queries with only the addresses of the rows. A scan for addresses holds up
    /// seals, so DO NOTHING runs these only for incoming rows that have met one.
    locators: Vec<QueryPlan>,
    /// The query that finds the rows as they are for policies and views, before a WHERE or SET reads them. It has the columns of
    /// `screen`.
    guard: Option<QueryPlan>,
    /// As [`tree::ConflictUpdate::visible`].
    visible: Vec<Expr>,
    /// The keys and exclusion constraints of single partitions are arbiters too.
    asks_partitions: bool,
    /// The exclusion constraints that are arbiters. Only DO NOTHING has any.
    exclusions: Vec<IndexDef>,
    /// The query that evaluates WHERE and finds the rows as they are. The arbiter's query then computes SET only for the rows
    /// that have passed. Under row security its errors could show other rows' values; and a WHERE that is volatile or has a
    /// sub-query is not to be repeated for each column.
    screen: Option<QueryPlan>,
    /// The table with the columns that its computed keys store.
    keyed: Arc<TableDef>,
    /// Of the incoming rows: the columns of `keyed`, those of [`tree::Returning::drawn`], the inputs, and their numbers.
    schema: SchemaRef,
    drawn_count: usize,
    updates: bool,
    /// DO UPDATE has a subquery or a stable function, so its queries read the statement's snapshot.
    pub(crate) reads_tables: bool,
    sets_key: bool,
    /// What DO UPDATE is to triggers.
    event: Event,
    /// For a single incoming row.
    by_key: Option<KeyedPlan>,
    /// For an update that the nodes can do by themselves.
    column_rules: Option<Vec<ColumnRule>>,
    /// Each incoming row is either inserted or updated.
    always_writes: bool,
}

impl Conflict {
    /// `inputs` are further columns that the incoming rows carry, and that DO UPDATE may read.
    ///
    /// # Errors
    /// Of planning its queries.
    pub async fn prepare(
        session: &mut Session,
        bound: &BoundWrite,
        conflict: &tree::Conflict,
        target: &Target,
        inputs: &[Column],
    ) -> Result<Conflict> {
        let (table, update) = (&target.table, conflict.update.as_ref());
        let keyed = with_key_columns(table);
        let mut fields = keyed.schema().fields().to_vec();
        for (at, column) in bound.write.drawn().iter().map(|number| &number.column).chain(inputs).enumerate() {
            fields.push(Arc::new(column.ty.field(&format!("{NUMBER}{at}"), true)));
        }
        let schema = numbered(&RecordBatch::new_empty(Arc::new(Schema::new(fields))), 0)?.schema();
        let incoming = spooled(Arc::clone(&schema), &session.spool());
        let catalog = session.catalog().await;
        let own = own(&catalog, target, &keyed, incoming, Vec::new());
        let mut sides = Sides::new(bound, &keyed, update.map_or(&[], |update| &update.excluded), inputs);
        let set = update.iter().flat_map(|update| &update.set).map(|(id, _)| *id).collect::<Vec<_>>();
        let event = Event::update(table, set).of_statement(bound);
        let sets_key = update.is_some() && table.keys.iter().any(|key| event.set.iter().any(|id| key.reads(*id)));
        let event = event.beside_inserts(table);
        let (mut values, mut guarded, mut screened) = (vec![sides.number.read()], None, None);
        let address = bound.write.target.address.iter().map(Column::read).collect::<Vec<_>>();
        if let Some(update) = update {
            values.extend_from_slice(&address);
            let old = bound.write.target.columns.iter().map(Column::read).collect::<Vec<_>>();
            let mut condition = update.condition.clone();
            let reads_row = condition.as_ref().is_some_and(|it| reads_stored(it, &update.excluded));
            if !update.visible.is_empty() || table.security.is_enabled && reads_row {
                guarded = Some([&values[..], &[Expr::boolean(true)], &old].concat());
            }
            let is_costly = |it: &Expr| !Evaluator::serves(it) || it.volatility() == Volatility::Volatile;
            if table.security.is_enabled || condition.as_ref().is_some_and(is_costly) {
                let condition = condition.take().unwrap_or_else(|| Expr::boolean(true));
                screened = Some([&values[..], &[condition], &old].concat());
            }
            values.push(condition.clone().unwrap_or_else(|| Expr::boolean(true)));
            for (column, old) in table.columns.iter().zip(&old) {
                let value = update.set.iter().find(|(id, _)| *id == column.id);
                values.push(value.map_or_else(|| old.clone(), |(_, value)| only_if(condition.as_ref(), value)));
            }
            values.extend(event.old_columns(table).into_iter().map(|at| old[at].clone()));
        }
        let (mut arbiters, mut locators, mut guard, mut screen) = (Vec::new(), Vec::new(), None, None);
        for key in table.keys.iter().filter(|key| conflict.arbiters.contains(&key.oid)) {
            if update.is_none() || session.statement().is_part {
                let query = Arc::new(sides.join(key, [&values[..1], &address].concat())?);
                locators.push(session.prepare(query, &own).await?);
            }
            if let Some(values) = guarded.take() {
                guard = Some(session.prepare(Arc::new(sides.join(key, values)?), &own).await?);
            }
            if let Some(values) = screened.take() {
                screen = Some(session.prepare(Arc::new(sides.join(key, values)?), &own).await?);
            }
            let query = Arc::new(sides.join(key, values.clone())?);
            arbiters.push((key.clone(), session.prepare(query, &own).await?));
        }
        let exclusions = table.exclusions().filter(|index| conflict.arbiters.contains(&index.oid)).cloned().collect();
        let by_key = KeyedWrite::of_upsert(table, &bound.write.target, conflict).map(KeyedPlan::new);
        let by_key = by_key.filter(|_| bound.write.drawn().is_empty());
        let always_writes = update.is_some_and(|update| update.condition.is_none());
        Ok(Conflict {
            arbiters,
            locators,
            guard,
            visible: update.map_or_else(Vec::new, |update| update.visible.clone()),
            asks_partitions: conflict.means_all && table.partition.has_rules_below(),
            exclusions,
            screen,
            keyed,
            schema,
            drawn_count: bound.write.drawn().len(),
            updates: update.is_some(),
            reads_tables: update.is_some_and(reads_tables),
            sets_key,
            event,
            by_key,
            column_rules: conflict_rules(table, &bound.write.target, conflict),
            always_writes,
        })
    }

    pub fn queries(&mut self) -> impl Iterator<Item = &mut QueryPlan> {
        let arbiters = self.arbiters.iter_mut().map(|(_, query)| query);
        arbiters.chain(&mut self.locators).chain(&mut self.guard).chain(&mut self.screen)
    }

    /// Whether this looked for rows of the key. A row that DO UPDATE gave another key may violate it all the same.
    pub fn arbitrates(&self, key: &str) -> bool {
        // A partition's copy of a key has a name of its own.
        let has_no_other = self.keyed.is_partitioned()
            && !self.keyed.partition.has_rules_below()
            && self.arbiters.len() == self.keyed.keys.len();
        !self.sets_key && (self.asks_partitions || has_no_other || self.arbiter_names().any(|name| name == key))
    }

    fn arbiter_names(&self) -> impl Iterator<Item = &String> {
        self.arbiters.iter().map(|(key, _)| &key.name).chain(self.exclusions.iter().map(|index| &index.name))
    }

    /// For EXPLAIN.
    pub fn tell(&self, node: &mut PlanNode) {
        node.tell_text("Conflict Resolution", if self.updates { "UPDATE" } else { "NOTHING" });
        let names = self.arbiter_names().cloned().collect::<Vec<_>>();
        if !names.is_empty() {
            node.tell("Conflict Arbiter Indexes", Value::List(names));
        }
    }

    /// Numbers and spools the rows that the writer admits.
    pub async fn propose(
        &self,
        session: &mut Session,
        to: &TableDef,
        mut rows: BoxStream<'static, Result<Changes>>,
        by: &Writer,
    ) -> Result<Spool> {
        let mut incoming = session.spool();
        while let Some(rows) = rows.try_next().await? {
            let admitted = by.admit(Some(session), rows).await?;
            let Some(rows) = admitted.new else { continue };
            if !to.partition.is_empty() && rows.num_rows() > 0 {
                let catalog = session.catalog().await;
                session.cluster().router(&catalog, to)?.check(&rows)?;
            }
            let keyed = session.cluster().with_computed_keys(to, ingest::check(to, rows)?).await?;
            let mut columns = numbered(&keyed, incoming.rows_count() as i64)?.columns().to_vec();
            if let Some(drawn) = &admitted.carried {
                columns.splice(keyed.num_columns()..keyed.num_columns(), drawn.columns().iter().cloned());
            }
            incoming.push(&RecordBatch::try_new(Arc::clone(&self.schema), columns).map_err(internal)?)?;
        }
        Ok(incoming)
    }

    /// The positions of the columns by which DO UPDATE finds its rows. `None` if the key is partial or has expressions.
    pub(crate) fn updated_key(&self) -> Option<Vec<usize>> {
        let (key, _) = self.arbiters.first()?;
        (self.updates && key.computed.is_none()).then(|| self.places(key))
    }

    /// The positions of the key's columns in the incoming rows.
    fn places(&self, key: &KeyDef) -> Vec<usize> {
        key.compared_columns().filter_map(|id| self.keyed.position(id)).collect()
    }
}

/// One run of the statement.
pub(crate) struct Upsert<'a> {
    pub conflict: &'a Conflict,
    pub target: &'a Target,
    pub incoming: Spool,
    pub params: &'a [ScalarValue],
}

impl Upsert<'_> {
    pub async fn run(&self, session: &mut Session, writer: &mut Writer) -> Result<()> {
        if let [(_, query)] = &self.conflict.arbiters[..]
            && (self.run_by_key(session, query, writer).await? || self.run_on_nodes(session, query, writer).await?)
        {
            return Ok(());
        }
        match self.conflict.updates {
            true => Box::pin(update::run(session, self, writer)).await,
            false => Box::pin(self.insert_free(session, writer)).await,
        }
    }

    async fn run_by_key(&self, session: &mut Session, query: &QueryPlan, writer: &mut Writer) -> Result<bool> {
        let (Some(plan), 1) = (&self.conflict.by_key, self.incoming.rows_count()) else { return Ok(false) };
        let Some(incoming) = self.incoming.portions().next().await? else { return Ok(false) };
        let (table, row, params) = (&self.target.table, self.table_rows(&incoming)?, self.params);
        // A wrong guess at the outcome would compute the row's defaults twice.
        let wants_row = writer.returned.is_some() || !table.foreign_keys.is_empty() || !self.conflict.always_writes;
        let statement = KeyedStatement { table, query, params, proposed: Some(&row), is_delete: false, wants_row };
        let has_run = plan.run(session, statement, writer).await?;
        if has_run && writer.rows_count == 0 {
            writer.skipped.insert(0);
        }
        Ok(has_run)
    }

    /// `false`: nothing is written. The nodes replace no row of this transaction, and none that is newer than its snapshot.
    /// They do not say which rows keep their foreign keys, so all are checked, and the join judges a violation.
    async fn run_on_nodes(&self, session: &mut Session, query: &QueryPlan, writer: &mut Writer) -> Result<bool> {
        if !writer.overwrite(session, self.conflict.column_rules.clone(), Some(query)).await? {
            return Ok(false);
        }
        let transaction = session.transaction();
        let before = transaction.lock().await.savepoint().await?;
        let outer_keys = session.state().pending_keys.lock().take_noted();
        let written = async {
            let mut portions = self.incoming.portions();
            while let Some(portion) = portions.next().await? {
                let rows = Changes::inserted(self.table_rows(&portion)?, Progress::Admitted);
                writer.write(Some(&mut *session), vec![rows]).await?;
            }
            writer.finish().await?;
            check_pending(&mut *session, false).await
        };
        let written = written.await;
        session.state().pending_keys.lock().forget_statement();
        session.state().pending_keys.lock().put_back(outer_keys);
        match written {
            Err(error) if [SqlState::UNIQUE_VIOLATION, SqlState::FOREIGN_KEY_VIOLATION].contains(&error.code) => {
                proto::mark!("retry: an overwrite runs as a join");
                writer.rows_count = 0;
                transaction.lock().await.rollback_to(before).await.map(|()| false)
            }
            written => written.map(|()| true),
        }
    }

    /// DO NOTHING: inserts the rows that meet none in the table and none before them.
    pub(crate) async fn insert_free(&self, session: &mut Session, writer: &mut Writer) -> Result<()> {
        let (mut met, mut keys) = (RowSet::default(), Vec::new());
        self.look_for_keys(session, &mut met, &mut keys).await?;
        let mut leaves = Vec::new();
        if self.conflict.asks_partitions {
            leaves = partitions::reached(session, self).await?;
        }
        for leaf in &leaves {
            Box::pin(leaf.look_for_keys(session, self, &mut met, &mut keys)).await?;
        }
        let rows_max = Arbiter::rows_max(self.incoming.portion_bytes());
        let (mut portions, mut first) = (self.incoming.portions(), 0_i64);
        while let Some(portion) = portions.next().await? {
            for start in (0..portion.num_rows()).step_by(rows_max) {
                let incoming = portion.slice(start, rows_max.min(portion.num_rows() - start));
                let rows = self.table_rows(&incoming)?;
                let mut exclusions = Vec::new();
                for index in &self.conflict.exclusions {
                    exclusions.push(Arbiter::new(session, &self.target.table, index, &rows).await?);
                }
                for leaf in &leaves {
                    exclusions.extend(leaf.exclusion_arbiters(session, &self.target.table, &rows, first).await?);
                }
                for key in &mut keys {
                    key.advance(first..first + rows.num_rows() as i64).await?;
                }
                let mut wanted = Vec::new();
                for row in 0..rows.num_rows() {
                    let is_taken = met.contains(first + row as i64) || keys.iter().any(|key| key.is_taken(row));
                    if !is_taken && !exclusions.iter().any(|arbiter| arbiter.rejects(row)) {
                        keys.iter_mut().for_each(|key| key.claim(row));
                        exclusions.iter_mut().for_each(|arbiter| arbiter.admit(row));
                        wanted.push(row as u32);
                    } else {
                        writer.skipped.insert(first + row as i64);
                    }
                }
                first += rows.num_rows() as i64;
                let wanted = UInt32Array::from(wanted);
                let mut added = Changes::inserted(taken(&rows, &wanted)?, Progress::Admitted);
                added.carried = carried(self.drawn(&incoming, &wanted)?)?;
                writer.write(Some(session), vec![added]).await?;
            }
        }
        Ok(())
    }

    /// Adds the incoming rows that meet a stored one to `met`, and those that meet each other to `keys`.
    async fn look_for_keys(&self, session: &mut Session, met: &mut RowSet, keys: &mut Vec<Repeats>) -> Result<()> {
        for (at, (key, _)) in self.conflict.arbiters.iter().enumerate() {
            occupied::note(session, self, at, met).await?;
            keys.push(Repeats::of(&self.incoming, &self.conflict.places(key)).await?);
        }
        Ok(())
    }

    /// The table's own columns of incoming rows.
    fn table_rows(&self, incoming: &RecordBatch) -> Result<RecordBatch> {
        incoming.project(&(0..self.target.table.columns.len()).collect::<Vec<_>>()).map_err(internal)
    }

    /// The columns of [`tree::Returning::drawn`], for the incoming rows at these places.
    fn drawn(&self, incoming: &RecordBatch, places: &UInt32Array) -> Result<Vec<ArrayRef>> {
        let columns = &incoming.columns()[self.conflict.keyed.columns.len()..][..self.conflict.drawn_count];
        columns.iter().map(|column| take(column, places, None).map_err(internal)).collect()
    }

    /// What a query of the key finds for these of the incoming rows.
    async fn found(&self, session: &mut Session, rows: &Spool, key: &KeyDef, query: &QueryPlan) -> Result<RowStream> {
        // A trigger or an earlier part of a WITH may have freed or taken a key. The expressions of DO UPDATE must not see their writes.
        let is_pinned = self.conflict.reads_tables || self.conflict.updates && session.statement().is_part;
        let view = if is_pinned { View::Statement } else { View::OwnWrites };
        self.found_in(session, rows, key, query, view).await
    }

    async fn found_in(
        &self,
        session: &mut Session,
        rows: &Spool,
        key: &KeyDef,
        query: &QueryPlan,
        view: View,
    ) -> Result<RowStream> {
        if rows.is_empty() {
            return Ok(rows.batches().into_stream());
        }
        let catalog = session.catalog().await;
        let own = self.relations(&catalog, rows, key).await?;
        session.query(query, self.params, &own, view).await
    }

    /// What a query of the key reads for these of the incoming rows.
    async fn relations(&self, catalog: &CatalogState, rows: &Spool, key: &KeyDef) -> Result<LocalRelations> {
        let Conflict { keyed, schema, .. } = self.conflict;
        let (places, mut portions, mut only) =
            (self.conflict.places(key), rows.portions(), Vec::<Option<Narrowing>>::new());
        while let Some(rows) = portions.next().await? {
            for (at, place) in places.iter().enumerate() {
                let next = Narrowing::to(&keyed.columns[*place].name, rows.column(*place), VALUES_FEW);
                if at == only.len() {
                    only.push(next);
                } else {
                    only[at] = only[at].take().zip(next).and_then(|(before, next)| before.union(next, VALUES_FEW));
                }
            }
        }
        let only = only.into_iter().flatten().collect();
        Ok(own(catalog, self.target, keyed, spooled(Arc::clone(schema), rows), only))
    }
}

fn reads_tables(update: &tree::ConflictUpdate) -> bool {
    let mut reads = false;
    for expr in update.set.iter().map(|(_, value)| value).chain(&update.condition) {
        expr.visit(&mut |part| {
            reads |= match &part.kind {
                ExprKind::Call(call) => call.function.routine().is_some_and(|own| own.volatility == Volatility::Stable),
                kind => matches!(kind, ExprKind::Subquery(_)),
            }
        });
    }
    reads
}

/// Whether it reads anything but the incoming row.
fn reads_stored(condition: &Expr, excluded: &[Column]) -> bool {
    let mut reads = false;
    condition.visit(&mut |part| reads |= part.as_column().is_some_and(|id| excluded.iter().all(|it| it.id != id)));
    reads
}

/// Those of the incoming rows whose numbers are in the set, or else those whose numbers are not.
async fn filtered(incoming: &Spool, set: &RowSet, are_in_set: bool) -> Result<Spool> {
    let left = incoming.mapped(|rows| {
        let numbers = rows.column(rows.num_columns() - 1).as_primitive::<Int64Type>();
        let wanted = BooleanArray::from_unary(numbers, |number| set.contains(number) == are_in_set);
        filter_record_batch(&rows, &wanted).map_err(internal)
    });
    left.await
}

/// The addresses of the rows that a query has found. They follow the numbers.
fn addresses(found: &RecordBatch) -> Result<Addresses> {
    Addresses::of(&found.project(&[1, 2, 3]).map_err(internal)?)
}

/// The table with the columns that its computed keys store.
fn with_key_columns(table: &Arc<TableDef>) -> Arc<TableDef> {
    let stored = table.computed_keys().flat_map(|(_, key)| key.columns()).collect::<Vec<_>>();
    if stored.is_empty() {
        return Arc::clone(table);
    }
    Arc::new(TableDef { columns: [table.columns.clone(), stored].concat(), ..TableDef::clone(table) })
}

fn own(
    catalog: &CatalogState,
    target: &Target,
    keyed: &Arc<TableDef>,
    incoming: LocalRelations,
    only: Vec<Narrowing>,
) -> LocalRelations {
    let (name, mut relation) = target.relation(catalog, only);
    if let Relation::Target { def, .. } = &mut relation {
        *def = Arc::clone(keyed);
    }
    [vec![(name, relation)], incoming].concat()
}
