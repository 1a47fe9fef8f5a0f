//! A batch in which several statements name one key. One query reads the stored rows of all keys, the statements change them in memory
//! (`versions`), and only the last version of each row is staged.
//!
//! Invariants
//! - Every version passes the table's checks, and RETURNING shows it, as if it had been stored.
//! - No statement changes a unique key, so the last version of a row has the keys of all earlier ones.
//! - If anybody could tell that an earlier version was never stored, the batch fails.

use super::count_bytes;
use super::versions::{Rule, Version, Versions};
use crate::assign::{RowCoercion, carried, concat, internal, taken};
use crate::constraints::equal;
use crate::context::{QueryPlan, Session, View};
use crate::event::{Changes, Event, Progress, Writing};
use crate::expressions::{NUMBER, numbers, schema_of, spooled};
use crate::statements::conflict::{VALUES_FEW, lock_rows};
use crate::target::Target;
use crate::writer::Writer;
use arrow::array::{Array, ArrayRef, Int64Array, RecordBatch, UInt32Array};
use arrow::compute::{interleave_record_batch, take};
use arrow::datatypes::SchemaRef;
use arrow::row::{RowConverter, SortField};
use binder::{BoundQuery, BoundWrite};
use definitions::Constraint::{Check, ForeignKey, Key};
use definitions::{ColumnSource, Demand};
use futures::TryStreamExt;
use gateway::ingest::{self, Addresses};
use lowering::{Ready, Surroundings};
use planner::target::Narrowing;
use proto::footprint::bytes_of;
use proto::{ColumnId, Error, Result, SqlState};
use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use tree::{Builder, Column, Expr, FromItem, JoinKind, RelationName};
use types::PgType;

/// The query gives the position of a key, and then the address of its row. The row's columns begin here.
const ROW_FROM: usize = 4;

/// What a statement does with the row of its key, once its parameters are columns.
pub(super) struct Clauses<'a> {
    /// The columns that come with each statement. Those of an upsert begin with `excluded`.
    pub incoming: Vec<Column>,
    /// The positions of the key's columns in the table and among `incoming`.
    pub key: Vec<(usize, usize)>,
    pub condition: Option<&'a Expr>,
    /// `None` for DELETE.
    pub set: Option<&'a [(ColumnId, Expr)]>,
}

pub(super) struct RepeatedKeys {
    target: Target,
    /// The UPDATE or the DELETE.
    event: Event,
    key: Vec<(usize, usize)>,
    /// It joins the table with a relation of keys and their positions.
    lookup: Arc<BoundQuery>,
    keys_schema: SchemaRef,
    /// Most batches name no key twice, and need no plan for `lookup`.
    prepared: OnceLock<QueryPlan>,
    /// What the expressions read: the row, and then the incoming columns.
    inputs: Vec<Column>,
    condition: Expr,
    values: Vec<Expr>,
    /// The positions of the columns that get the `values`.
    places: Vec<usize>,
}

/// One row for each UPDATE or DELETE, or the rows that the upserts propose.
pub(super) struct Incoming<'a> {
    /// As [`Clauses::incoming`].
    pub columns: Vec<ArrayRef>,
    /// Upserts have them. They have been admitted.
    pub proposed: Option<&'a RecordBatch>,
    /// As [`by_key`] gives them.
    pub keys: Vec<Vec<u32>>,
    /// The statement of each row.
    pub owners: &'a [u32],
}

/// A row that statements meet.
struct Row<'a> {
    origin: Origin,
    /// The incoming rows that may change it, in their order.
    numbers: &'a [u32],
}

#[derive(Clone, Copy)]
enum Origin {
    /// With its position among the rows that were found.
    Stored(u32),
    /// With the number of the incoming row that inserts it.
    Proposed(u32),
}

/// The numbers of the rows that have each key, whose columns are at these positions. `None` if no key repeats. A key with a NULL
/// equals no other.
pub(super) fn by_key(columns: &[ArrayRef], key: impl IntoIterator<Item = usize>) -> Result<Option<Vec<Vec<u32>>>> {
    let key = key.into_iter().map(|at| numeric_bytes::comparable(&columns[at])).collect::<Vec<_>>();
    let converter = RowConverter::new(key.iter().map(|it| SortField::new(it.data_type().clone())).collect());
    let values = converter.and_then(|converter| converter.convert_columns(&key)).map_err(internal)?;
    let (mut places, mut keys) = (HashMap::with_capacity(values.num_rows()), Vec::<Vec<u32>>::new());
    for (row, value) in values.iter().enumerate() {
        let is_whole = key.iter().all(|column| column.is_valid(row));
        let at = if is_whole { *places.entry(value).or_insert(keys.len()) } else { keys.len() };
        if at == keys.len() {
            keys.push(Vec::new());
        }
        keys[at].push(row as u32);
    }
    Ok((keys.len() < values.num_rows()).then_some(keys))
}

/// The error of a batch whose statements must see each other's rows in the table.
pub(super) fn declined() -> Error {
    Error::new(SqlState::CARDINALITY_VIOLATION, "two statements of a batch name the same row")
}

impl RepeatedKeys {
    /// `None` if the statement needs each version of a row to be stored.
    pub fn of(bound: &BoundWrite, target: &Target, clauses: Clauses<'_>) -> Result<Option<RepeatedKeys>> {
        let (table, own) = (&target.table, &bound.write.target);
        let inserts = matches!(bound.write.action, tree::Action::Insert(_));
        let (mut ids, mut places, mut values) = (Vec::new(), Vec::new(), Vec::new());
        for (id, value) in clauses.set.unwrap_or_default() {
            let at = table.position(*id).expect("the statement was bound with this table");
            if !matches!(table.columns[at].source, ColumnSource::Computed(_)) {
                ids.push(*id);
                places.push(at);
                values.push(value.clone());
            }
        }
        let event = match clauses.set {
            Some(set) => Event::update(table, set.iter().map(|(id, _)| *id).collect()).of_statement(bound),
            None => Event::DELETE,
        };
        let event = if inserts { event.beside_inserts(table) } else { event };
        let is_handled = table.demands().all(|demand| match demand {
            Demand::Constraint(Key(_) | Check(_) | ForeignKey(_)) | Demand::GeneratedColumn(_) => true,
            Demand::ReferencedBy(_) | Demand::Partitioning(_) | Demand::Policies(_) => true,
            Demand::Trigger(trigger) => !(event.fires(trigger) || inserts && trigger.on_insert),
            _ => false,
        });

        // Generated columns are computed only once all versions are known.
        let columns = table.columns.iter().zip(&own.columns).filter(|_| event.writing == Writing::Update);
        let derived = columns.filter(|(column, _)| table.may_change(column, &ids) && !ids.contains(&column.id));
        let (derived, mut reads_derived) = (derived.map(|(_, column)| column.id).collect::<Vec<_>>(), false);
        for expr in values.iter().chain(clauses.condition) {
            expr.visit(&mut |part| reads_derived |= part.as_column().is_some_and(|id| derived.contains(&id)));
        }
        let returns_address = !inserts && bound.write.returning.as_ref().is_some_and(|it| !it.carried.is_empty());
        if !is_handled || reads_derived || returns_address {
            return Ok(None);
        }

        let mut builder = Builder::after(&own.scanned());
        let (mut keys, mut equalities) = (Vec::new(), Vec::new());
        for (at, given) in &clauses.key {
            let column = builder.column("key", clauses.incoming[*given].ty.clone());
            equalities.push(equal(column.read(), own.columns[*at].read())?);
            keys.push(column);
        }
        let number = builder.column(NUMBER, PgType::Int8);
        let found = [&number].into_iter().chain(&own.address).chain(&own.columns).map(Column::read).collect();
        keys.push(number);
        let keys_schema = schema_of(&keys);
        let keys = FromItem::relation("keys", RelationName::INCOMING, keys);
        let from = FromItem::join(JoinKind::Inner, keys, own.source(), Some(Expr::all(equalities)));
        Ok(Some(RepeatedKeys {
            target: target.clone(),
            event,
            key: clauses.key,
            lookup: Arc::new(bound.query(builder.select(found, Some(from), None))),
            keys_schema,
            prepared: OnceLock::new(),
            inputs: [own.columns.clone(), clauses.incoming].concat(),
            condition: clauses.condition.cloned().unwrap_or_else(|| Expr::boolean(true)),
            values,
            places,
        }))
    }

    /// Returns the statement of each version, in the order in which RETURNING has them.
    ///
    /// # Errors
    /// The batch is to be rolled back.
    pub async fn run(&self, session: &mut Session, incoming: Incoming<'_>, writer: &mut Writer) -> Result<Vec<u32>> {
        let (table, catalog) = (&self.target.table, session.catalog().await);
        let Incoming { columns, proposed, keys, owners } = incoming;
        let repeats_in_statement =
            keys.iter().any(|numbers| !numbers.is_sorted_by(|a, b| owners[*a as usize] < owners[*b as usize]));
        // A policy may hide a version from the next statement, and subscribers are sent a new row as it was inserted.
        if repeats_in_statement || self.target.policies(session, &catalog)?.is_some() || catalog.is_published(table) {
            return Err(declined());
        }
        // Clients that want one row must take turns in its queue. Group after group would starve a slow writer of that row.
        let transaction = session.transaction();
        if transaction.lock().await.is_group() {
            return Err(declined());
        }
        proto::mark!("batch: statements name the same key");
        if let Some(proposed) = proposed {
            self.check_storable(session, proposed).await?;
        }
        writer.begin(session, &self.target, std::slice::from_ref(&self.event)).await?;
        let coercion = RowCoercion::new(table, session.times()?);
        let (positions, stored) = self.find(session, &columns, &keys, &coercion).await?;
        let rows = rows_of(&keys, &positions, proposed.is_some());
        if rows.is_empty() {
            return Ok(Vec::new());
        }

        let sources = rows.iter().map(|row| match row.origin {
            Origin::Stored(at) => (0_usize, at as usize),
            Origin::Proposed(number) => (1, number as usize),
        });
        let sources = sources.collect::<Vec<_>>();
        let batches = stored.old.iter().chain(proposed).collect::<Vec<_>>();
        let first = interleave_record_batch(&batches, &sources).map_err(internal)?;
        let scope = session.scope().await?;
        let rule = Rule {
            condition: self.ready(session, std::slice::from_ref(&self.condition), &scope.around)?,
            values: self.ready(session, &self.values, &scope.around)?,
            places: &self.places,
            coercion: &coercion,
        };
        let numbers = rows.iter().map(|row| row.numbers).collect::<Vec<_>>();
        let versions = rule.apply(first, &numbers, &columns).await?;

        let mut made = versions.later.clone();
        for (row, own) in (0..).zip(&rows) {
            if let Origin::Proposed(number) = own.origin {
                made.push(Version { number, row, place: row });
            }
        }
        made.sort_unstable_by_key(|version| version.number);
        if self.event.writing == Writing::Delete {
            let mut is_gone = vec![false; rows.len()];
            made.retain(|version| !std::mem::replace(&mut is_gone[version.row as usize], true));
            let deleted = made.iter().map(|version| sources[version.row as usize].1 as u32).collect::<Vec<_>>();
            writer.write(Some(session), vec![stored.chosen(&deleted.into())?]).await?;
        } else {
            // The position of each row's last version.
            let mut last = vec![None::<usize>; rows.len()];
            made.iter().enumerate().for_each(|(at, version)| last[version.row as usize] = Some(at));
            self.pass_all(session, &versions, &made, &last, writer).await?;
            let last = rows.iter().zip(last).map(|(row, at)| (row.origin, at.map(|at| made[at]))).collect();
            self.write_last(session, &versions, &stored, last, proposed.is_some(), writer).await?;
            writer.rows_count = made.len() as u64;
        }
        Ok(made.iter().map(|version| owners[version.number as usize]).collect())
    }

    /// The stored rows with their addresses, and for each the position of its key.
    async fn find(
        &self,
        session: &mut Session,
        incoming: &[ArrayRef],
        keys: &[Vec<u32>],
        coercion: &RowCoercion<'_>,
    ) -> Result<(Vec<i64>, Changes)> {
        let table = &self.target.table;
        let firsts = UInt32Array::from_iter_values(keys.iter().map(|numbers| numbers[0]));
        let (mut columns, mut only, mut spool) = (Vec::<ArrayRef>::new(), Vec::new(), session.spool());
        for (at, given) in &self.key {
            let values = take(&incoming[*given], &firsts, None).map_err(internal)?;
            only.extend(Narrowing::to(&table.columns[*at].name, &values, VALUES_FEW));
            columns.push(values);
        }
        columns.push(Arc::new(Int64Array::from_iter_values(0..keys.len() as i64)));
        spool.push(&RecordBatch::try_new(Arc::clone(&self.keys_schema), columns).map_err(internal)?)?;
        let keys = spooled(Arc::clone(&self.keys_schema), &spool);
        let own = [self.target.own_within(session, only).await?, keys].concat();
        let query = match self.prepared.get() {
            Some(query) => query,
            None => {
                let query = session.prepare(Arc::<BoundQuery>::clone(&self.lookup), &own).await?;
                self.prepared.get_or_init(|| query)
            }
        };

        let mut found = session.query(query, &[], &own, View::Statement).await?;
        let (mut positions, mut places, mut rows, mut bytes) = (Vec::<i64>::new(), Vec::new(), Vec::new(), 0);
        while let Some(batch) = found.try_next().await? {
            let own = coercion.fit_columns(&batch.columns()[ROW_FROM..])?;
            count_bytes(&mut bytes, bytes_of(&own))?;
            positions.extend_from_slice(numbers(&batch)?.values());
            let mut addresses = Addresses::of(&batch.project(&[1, 2, 3]).map_err(internal)?)?;
            if let Some((time, _)) = table.time_column() {
                addresses = addresses.at_times(own.column(time))?;
            }
            places.push(addresses.into_batch());
            rows.push(own);
        }
        let addresses = places.first().map(|first| concat(&first.schema(), &places)).transpose()?;
        let old = Some(concat(&coercion.schema(), &rows)?);
        Ok((positions, Changes { addresses, old, ..Changes::of(self.event.writing) }))
    }

    fn ready(&self, session: &Session, exprs: &[Expr], around: &Surroundings) -> Result<Ready> {
        session.server().engine.evaluators.compiled(exprs, &self.inputs, &session.settings())?.ready(around)
    }

    /// Checks the versions that were `made`, and keeps them for RETURNING. `last` has the position of each row's last one.
    async fn pass_all(
        &self,
        session: &mut Session,
        versions: &Versions,
        made: &[Version],
        last: &[Option<usize>],
        writer: &mut Writer,
    ) -> Result<()> {
        let table = &self.target.table;
        ingest::check_nulls(table, |column| versions.sets_null(column))?;
        let is_seen = writer.has_rules() || writer.returned.is_some() || !table.partition.is_empty();
        if made.is_empty() || !is_seen && table.foreign_keys.is_empty() {
            return Ok(());
        }
        let all = Changes { new: Some(versions.rows(made)?), ..Changes::of(Writing::Update) };
        let mut all = writer.admit(Some(session), all).await?;
        let rows = all.new.clone().expect("they are new rows");
        self.check_storable(session, &rows).await?;

        // A foreign key is violated only by a row that is stored, so the last version must answer for the others.
        let lasts = made.iter().filter_map(|version| last[version.row as usize]).map(|at| at as u32);
        let lasts = UInt32Array::from_iter_values(lasts);
        for at in table.foreign_keys.iter().flat_map(|key| &key.columns).filter_map(|id| table.position(*id)) {
            if take(rows.column(at), &lasts, None).map_err(internal)?.to_data() != rows.column(at).to_data() {
                return Err(declined());
            }
        }
        let Some(returned) = &mut writer.returned else { return Ok(()) };
        // It is the `xmax` of an upsert.
        let are_updates = made.iter().map(|version| u32::from(version.place != version.row));
        all.carried = carried(vec![Arc::new(UInt32Array::from_iter_values(are_updates)) as ArrayRef])?;
        returned.push(&all, || false)
    }

    /// Stages the `last` version of each row that has one. Upserts lock the rows that they leave as they are.
    async fn write_last(
        &self,
        session: &mut Session,
        versions: &Versions,
        stored: &Changes,
        last: Vec<(Origin, Option<Version>)>,
        locks_unchanged: bool,
        writer: &mut Writer,
    ) -> Result<()> {
        let (mut unchanged, mut replaced, mut updated, mut inserted) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for row in last {
            match row {
                (Origin::Stored(at), None) => unchanged.push(at),
                (Origin::Stored(at), Some(version)) => {
                    replaced.push(at);
                    updated.push(version);
                }
                (Origin::Proposed(_), version) => inserted.extend(version),
            }
        }
        if let Some(addresses) = stored.addresses.as_ref().filter(|_| locks_unchanged && !unchanged.is_empty()) {
            let addresses = Addresses::of(&taken(addresses, &UInt32Array::from(unchanged))?)?;
            lock_rows(session, &self.target.table, &addresses).await?;
        }
        let updated = Changes { new: Some(versions.rows(&updated)?), ..stored.chosen(&UInt32Array::from(replaced))? };
        let inserted = Changes::inserted(versions.rows(&inserted)?, Progress::Proposed);
        // RETURNING has these rows already.
        let returned = writer.returned.take();
        for rows in [updated, inserted] {
            if rows.count() > 0 {
                writer.write(Some(&mut *session), vec![rows]).await?;
            }
        }
        writer.returned = returned;
        Ok(())
    }

    /// What the transaction would check if it were given these rows.
    async fn check_storable(&self, session: &mut Session, rows: &RecordBatch) -> Result<()> {
        let table = &self.target.table;
        if !table.partition.is_empty() {
            let catalog = session.catalog().await;
            session.cluster().router(&catalog, table)?.check(rows)?;
        }
        ingest::check_nulls(table, |column| rows.column(column).logical_null_count() > 0)
    }
}

/// The rows of the `keys`, in the order that [`Rule::apply`] needs. `found` has the position of each stored row's key.
fn rows_of<'a>(keys: &'a [Vec<u32>], found: &[i64], inserts: bool) -> Vec<Row<'a>> {
    let mut stored = vec![None::<u32>; keys.len()];
    (0..).zip(found).for_each(|(at, key)| stored[*key as usize] = Some(at));
    let mut rows = Vec::with_capacity(keys.len());
    for (numbers, stored) in keys.iter().zip(stored) {
        match stored {
            Some(at) => rows.push(Row { origin: Origin::Stored(at), numbers }),
            None if inserts => rows.push(Row { origin: Origin::Proposed(numbers[0]), numbers: &numbers[1..] }),
            None => {}
        }
    }
    rows.sort_by_key(|row| Reverse(row.numbers.len()));
    rows
}
