//! ON CONFLICT: the incoming rows, all of them in memory, are joined with the table on its keys. A row that meets none is
//! inserted; one that does is dropped, or becomes an update of the row it meets. The join reads only rows whose key
//! columns lie where those of the incoming rows do.
//!
//! A concurrent transaction that adds an equal key in between is found by the nodes when the rows are staged; the
//! statement then runs again (see `write::run`).

use super::assign::RowCoercion;
use super::computed::{RowRules, begin, refer};
use super::conflict_join::{Sides, only_if};
use super::exclusions::Arbiter;
use super::expressions::{incoming, internal, numbered, numbers};
use super::foreign_keys::take_away;
use super::row_checks::RowChecks;
use super::target::{Target, Writing};
use super::triggers::Event;
use super::{Done, Kept};
use crate::Session;
use crate::policies::Clause;
use crate::query::{self, QueryPlan};
use crate::relations::LocalRelations;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, RecordBatch, UInt32Array};
use arrow::compute::{filter_record_batch, take_record_batch};
use arrow::row::{OwnedRow, RowConverter, SortField};
use binder::BoundWrite;
use cluster::ingest;
use cluster::ingest::Addresses;
use datafusion::scalar::ScalarValue;
use definitions::policy::PolicyCommand;
use definitions::{ColumnSource, IndexDef, KeyDef, TableDef};
use futures::StreamExt;
use lowering::Evaluator;
use planner::target::Narrowing;
use planner::{PlanNode, Relation, Value};
use proto::{ColumnId, Error, Result, SqlState};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tree::{Column, Expr, Volatility};

/// So many different values of a column are looked for one by one; of more, their range.
const VALUES_FEW: usize = 16;
/// Of DO UPDATE's query: number, address, whether WHERE holds; then the row as it is to be and, for triggers and foreign keys, as it is.
const ROW_FROM: usize = 5;

pub struct Conflict {
    /// Each with the query that finds the rows it meets.
    arbiters: Vec<(KeyDef, QueryPlan)>,
    /// The exclusion constraints that are arbiters. Only DO NOTHING has any.
    exclusions: Vec<IndexDef>,
    /// The query that evaluates WHERE and finds the rows as they are. The arbiter's query then computes SET only for the rows
    /// that have passed. Under row security its errors could show other rows' values; and a WHERE that is volatile or has a
    /// sub-query is not to be repeated for each column.
    screen: Option<QueryPlan>,
    /// The table with the columns that its computed keys store.
    keyed: Arc<TableDef>,
    updates: bool,
    sets_key: bool,
    /// What DO UPDATE is to triggers.
    event: Event,
}

impl Conflict {
    /// # Errors
    /// Of planning its queries.
    pub async fn prepare(
        session: &mut Session,
        bound: &BoundWrite,
        conflict: &tree::Conflict,
        target: &Target,
    ) -> Result<Conflict> {
        let (table, update) = (&target.table, conflict.update.as_ref());
        let keyed = with_key_columns(table);
        let own = own(session, target, &keyed, numbered(&RecordBatch::new_empty(keyed.schema()))?, Vec::new()).await;
        let mut sides = Sides::new(bound, &keyed, update.map_or(&[], |update| &update.excluded));
        let set = update.iter().flat_map(|update| &update.set).map(|(id, _)| *id).collect::<Vec<_>>();
        let sets_key = table.keys.iter().any(|key| set.iter().any(|id| key.reads(*id)));
        let event = Event { writing: Writing::Update, set };
        let (mut values, mut screened) = (vec![sides.number.read()], None);
        if let Some(update) = update {
            values.extend(bound.write.target.address.iter().map(Column::read));
            let old = bound.write.target.columns.iter().map(Column::read).collect::<Vec<_>>();
            let mut condition = update.condition.clone();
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
            values.extend(old.into_iter().filter(|_| needs_old(table, &event)));
        }
        let (mut arbiters, mut screen) = (Vec::new(), None);
        for key in table.keys.iter().filter(|key| conflict.arbiters.contains(&key.oid)) {
            if let Some(values) = screened.take() {
                screen = Some(query::prepare_bindable(session, Arc::new(sides.join(key, values)?), &own).await?);
            }
            let query = Arc::new(sides.join(key, values.clone())?);
            arbiters.push((key.clone(), query::prepare_bindable(session, query, &own).await?));
        }
        let exclusions = table.exclusions().filter(|index| conflict.arbiters.contains(&index.oid)).cloned().collect();
        Ok(Conflict { arbiters, exclusions, screen, keyed, updates: update.is_some(), sets_key, event })
    }

    pub fn queries(&self) -> impl Iterator<Item = &QueryPlan> {
        self.arbiters.iter().map(|(_, query)| query).chain(&self.screen)
    }

    /// For other sessions too.
    pub fn shared(self) -> Option<Conflict> {
        let arbiters = self.arbiters.into_iter().map(|(key, query)| Some((key, query.shared()?)));
        let screen = match self.screen {
            Some(screen) => Some(screen.shared()?),
            None => None,
        };
        Some(Conflict { arbiters: arbiters.collect::<Option<_>>()?, screen, ..self })
    }

    /// Whether this looked for rows of the key. A row that DO UPDATE gave another key may violate it all the same.
    pub fn arbitrates(&self, key: &str) -> bool {
        // A partition's copy of a key has a name of its own.
        let has_no_other = self.keyed.is_partitioned()
            && !self.keyed.partition.has_rules_below()
            && self.arbiters.len() == self.keyed.keys.len();
        !self.sets_key && (has_no_other || self.arbiter_names().any(|name| name == key))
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

    /// Writes the rows that are to be written. They have the table's columns, and have passed `rules`.
    pub async fn run(
        &self,
        session: &mut Session,
        target: &Target,
        rules: Option<Arc<RowRules>>,
        rows: RecordBatch,
        params: &[ScalarValue],
        mut kept: Kept,
    ) -> Result<Done> {
        let table = &target.table;
        let rows = ingest::check(table, rows)?;
        let keyed = session.server.cluster.with_computed_keys(table, rows.clone()).await?;
        let keyed = RecordBatch::try_new(self.keyed.schema(), keyed.columns().to_vec()).map_err(internal)?;
        let written = match self.updates {
            false => {
                let mut exclusions = Vec::new();
                for index in &self.exclusions {
                    exclusions.push(Box::pin(Arbiter::new(session, table, index, &rows)).await?);
                }
                let wanted = self.without_conflict(session, target, &keyed, exclusions, params).await?;
                let rows = taken(&rows, &wanted)?;
                Written::all_new(rows)
            }
            true => self.inserted_or_updated(session, target, (&rows, &keyed), params).await?,
        };
        refer(rules.as_ref(), &written.inserted)?;
        kept.keep_inserted(&written.rows, |at| written.is_updated[at])?;
        let transaction = session.transaction();
        let mut transaction = transaction.lock().await;
        let count = written.rows.num_rows() as u64;
        match written.removed.filter(|removed| removed.len() > 0) {
            Some(removed) => transaction.replace(table, &removed, vec![written.rows]).await?,
            None => transaction.write(table, written.rows).await.map(drop)?,
        }
        transaction.flush().await?;
        Ok(Done { rows: count, kept })
    }

    /// The rows that meet none in the table and none before them.
    async fn without_conflict(
        &self,
        session: &mut Session,
        target: &Target,
        rows: &RecordBatch,
        mut exclusions: Vec<Arbiter>,
        params: &[ScalarValue],
    ) -> Result<UInt32Array> {
        let mut meets = vec![false; rows.num_rows()];
        let mut keys = Vec::with_capacity(self.arbiters.len());
        for (key, query) in &self.arbiters {
            for batch in found(session, target, (&self.keyed, &numbered(rows)?), key, query, params).await? {
                numbers(&batch)?.values().iter().for_each(|number| meets[*number as usize] = true);
            }
            keys.push((values(&self.keyed, rows, key)?, HashSet::new()));
        }
        let mut wanted = Vec::new();
        for (row, meets) in meets.into_iter().enumerate() {
            let before =
                keys.iter().any(|(values, seen)| values[row].as_ref().is_some_and(|value| seen.contains(value)));
            if meets || before || exclusions.iter().any(|arbiter| arbiter.rejects(row)) {
                continue;
            }
            keys.iter_mut().for_each(|(values, seen)| seen.extend(values[row].clone()));
            exclusions.iter_mut().for_each(|arbiter| arbiter.admit(row));
            wanted.push(row as u32);
        }
        Ok(wanted.into())
    }

    /// Holds the policies against the rows that are to be updated. Returns the numbers of the incoming rows for which
    /// WHERE does not hold.
    ///
    /// # Errors
    /// `42501` for a row that the role may not update.
    async fn screened_out(
        &self,
        session: &mut Session,
        target: &Target,
        (key, incoming): (&KeyDef, &RecordBatch),
        params: &[ScalarValue],
    ) -> Result<HashSet<i64>> {
        let mut skipped = HashSet::new();
        let Some(screen) = &self.screen else { return Ok(skipped) };
        let checks = RowChecks::of(session, target, PolicyCommand::Update, Clause::Using).await?;
        let coercion = RowCoercion::new(&target.table, session.times()?);
        let old_columns = (ROW_FROM..ROW_FROM + target.table.columns.len()).collect::<Vec<_>>();
        for batch in found(session, target, (&self.keyed, incoming), key, screen, params).await? {
            let applies = batch.column(ROW_FROM - 1).as_boolean();
            for (number, applies) in numbers(&batch)?.values().iter().zip(applies.iter()) {
                if applies != Some(true) {
                    skipped.insert(*number);
                }
            }
            let old = filter_record_batch(&batch.project(&old_columns).map_err(internal)?, applies);
            let old = coercion.fit(&old.map_err(internal)?)?;
            checks.check(session, &old).await?;
        }
        Ok(skipped)
    }

    async fn inserted_or_updated(
        &self,
        session: &mut Session,
        target: &Target,
        (rows, keyed): (&RecordBatch, &RecordBatch),
        params: &[ScalarValue],
    ) -> Result<Written> {
        let table = &target.table;
        let [(key, query), ..] = &self.arbiters[..] else {
            return Err(Error::internal("DO UPDATE has an arbiter"));
        };
        let rules = RowRules::of(session, table, Some(&self.event)).await?;
        begin(session, rules.as_ref()).await?;
        let mut incoming = numbered(keyed)?;
        let skipped = Box::pin(self.screened_out(session, target, (key, &incoming), params)).await?;
        if !skipped.is_empty() {
            let wanted = (0..incoming.num_rows() as i64).map(|number| !skipped.contains(&number));
            let wanted = BooleanArray::from(wanted.collect::<Vec<_>>());
            incoming = filter_record_batch(&incoming, &wanted).map_err(internal)?;
        }
        let found = match incoming.num_rows() {
            0 => Vec::new(),
            _ => found(session, target, (&self.keyed, &incoming), key, query, params).await?,
        };
        let found = match found.first() {
            Some(first) => Some(super::concat(&first.schema(), &found)?),
            None => None,
        };
        let mut met: HashMap<i64, usize> = HashMap::new();
        if let Some(found) = &found {
            met.extend(numbers(found)?.values().iter().enumerate().map(|(at, number)| (*number, at)));
        }
        let applies = found.as_ref().map(|found| found.column(ROW_FROM - 1).as_boolean());
        let values = values(&self.keyed, keyed, key)?;
        // Where each written row is: among the incoming ones or, behind them, among those that are updated.
        let (mut places, mut removed, mut seen) = (Vec::new(), Vec::new(), HashSet::new());
        for (row, value) in values.into_iter().enumerate() {
            if value.as_ref().is_some_and(|value| seen.contains(value)) {
                let text = "ON CONFLICT DO UPDATE command cannot affect row a second time";
                let hint = "Ensure that no rows proposed for insertion within the same command have duplicate \
                            constrained values.";
                return Err(Error::new(SqlState::CARDINALITY_VIOLATION, text).hint(hint));
            }
            match (met.get(&(row as i64)), &applies) {
                (None, _) if skipped.contains(&(row as i64)) => continue,
                (None, _) => places.push(row as u32),
                (Some(at), Some(applies)) if applies.is_valid(*at) && applies.value(*at) => {
                    places.push((rows.num_rows() + removed.len()) as u32);
                    removed.push(*at as u32);
                }
                (Some(_), _) => continue,
            }
            seen.extend(value);
        }
        let first = rows.num_rows() as u32;
        let Some(found) = found else {
            let rows = taken(rows, &places.into())?;
            return Ok(Written::all_new(rows));
        };
        let of_address = found.project(&[1, 2, 3]).map_err(internal)?;
        let updated = UInt32Array::from(removed);
        let mut removed = Addresses::of(&of_address)?.chosen(&updated)?;
        if let Some((time, _)) = table.time_column() {
            // The time is part of the key in which they met.
            let incoming = arrow::compute::take(numbers(&found)?, &updated, None).map_err(internal)?;
            removed = removed.at_times(&arrow::compute::take(rows.column(time), &incoming, None).map_err(internal)?)?;
        }
        let (coercion, width) = (RowCoercion::new(table, session.times()?), table.columns.len());
        let part = |from: usize| {
            let columns = found.project(&(from..from + width).collect::<Vec<_>>()).map_err(internal)?;
            coercion.fit(&taken(&columns, &updated)?)
        };
        let mut new = part(ROW_FROM)?;
        let mut old = needs_old(table, &self.event).then(|| part(ROW_FROM + width)).transpose()?;
        if let Some(rules) = rules {
            let left = rules.left(session, old.as_ref(), Some(new)).await?;
            new = left.rows;
            if let Some(kept) = left.places {
                removed = removed.chosen(&kept)?;
                old = old.as_ref().map(|old| taken(old, &kept)).transpose()?;
                let left = places.into_iter().filter_map(|place: u32| match place.checked_sub(first) {
                    None => Some(place),
                    Some(at) => kept.values().binary_search(&at).ok().map(|at| first + at as u32),
                });
                places = left.collect();
            }
            rules.written(old.as_ref(), Some(&new), false)?;
        }
        if let Some(old) = &old {
            let columns = table.columns.iter().map(|column| column.id).zip(old.columns().iter().cloned());
            take_away(session, table, &columns.collect::<Vec<_>>(), Some(&new)).await?;
        }
        RowChecks::of(session, target, PolicyCommand::Update, Clause::Check).await?.check(session, &new).await?;
        let inserted = places.iter().copied().filter(|place| *place < first).collect::<UInt32Array>();
        let all = super::concat(&coercion.schema(), &[under(&coercion, rows)?, new])?;
        let is_updated = places.iter().map(|place| *place >= first).collect();
        Ok(Written {
            removed: Some(removed),
            is_updated,
            inserted: taken(rows, &inserted)?,
            rows: taken(&all, &places.into())?,
        })
    }
}

/// Whether the row as it was is wanted.
fn needs_old(table: &TableDef, event: &Event) -> bool {
    let is_of_key = |id: &ColumnId| table.keys.iter().any(|key| key.columns.contains(id));
    // A trigger or a generated column may change a key that is not set.
    let may_change_key = event.set.iter().any(is_of_key)
        || !table.triggers.is_empty()
        || table.columns.iter().any(|column| column.source != ColumnSource::Given);
    (may_change_key && (!table.referenced_by.is_empty() || table.partition.of.is_some()))
        || table.partition.has_rules_below()
        || table.triggers.iter().any(|trigger| event.fires(trigger))
}

struct Written {
    removed: Option<Addresses>,
    rows: RecordBatch,
    is_updated: Vec<bool>,
    /// Those of them that were not there.
    inserted: RecordBatch,
}

impl Written {
    fn all_new(rows: RecordBatch) -> Written {
        Written { removed: None, is_updated: vec![false; rows.num_rows()], inserted: rows.clone(), rows }
    }
}

fn taken(rows: &RecordBatch, indices: &UInt32Array) -> Result<RecordBatch> {
    take_record_batch(rows, indices).map_err(internal)
}

fn under(coercion: &RowCoercion<'_>, rows: &RecordBatch) -> Result<RecordBatch> {
    RecordBatch::try_new(coercion.schema(), rows.columns().to_vec()).map_err(internal)
}

/// The table with the columns that its computed keys store.
fn with_key_columns(table: &Arc<TableDef>) -> Arc<TableDef> {
    let stored = table.computed_keys().flat_map(|(_, key)| key.columns()).collect::<Vec<_>>();
    if stored.is_empty() {
        return Arc::clone(table);
    }
    Arc::new(TableDef { columns: [table.columns.clone(), stored].concat(), ..TableDef::clone(table) })
}

async fn own(
    session: &mut Session,
    target: &Target,
    keyed: &Arc<TableDef>,
    rows: RecordBatch,
    only: Vec<Narrowing>,
) -> LocalRelations {
    let (name, mut relation) = target.relation(&*session.catalog().await, only);
    if let Relation::Target { def, .. } = &mut relation {
        *def = Arc::clone(keyed);
    }
    [vec![(name, relation)], incoming(rows)].concat()
}

fn columns(table: &TableDef, rows: &RecordBatch, key: &KeyDef) -> Vec<(String, ArrayRef)> {
    let column = |id: &ColumnId| {
        let index = table.columns.iter().position(|column| column.id == *id)?;
        Some((table.columns[index].name.clone(), rows.column(index).clone()))
    };
    key.columns.iter().filter_map(column).collect()
}

/// What the arbiter's query finds for the rows, which are `numbered`.
async fn found(
    session: &mut Session,
    target: &Target,
    (keyed, rows): (&Arc<TableDef>, &RecordBatch),
    key: &KeyDef,
    query: &QueryPlan,
    params: &[ScalarValue],
) -> Result<Vec<RecordBatch>> {
    let of_key = columns(keyed, rows, key);
    let only = of_key.iter().filter_map(|(name, values)| Narrowing::to(name, values, VALUES_FEW)).collect();
    let own = own(session, target, keyed, rows.clone(), only).await;
    let (_, mut stream) = query::rows_with(session, query, params, &own).await?;
    let mut found = Vec::new();
    while let Some(batch) = stream.next().await {
        found.push(batch?);
    }
    Ok(found)
}

/// Each row's key as one value that can be compared; `None` with a NULL in it, which equals nothing.
fn values(table: &TableDef, rows: &RecordBatch, key: &KeyDef) -> Result<Vec<Option<OwnedRow>>> {
    let columns =
        columns(table, rows, key).into_iter().map(|(_, values)| storage::comparable(&values)).collect::<Vec<_>>();
    let fields = columns.iter().map(|column| SortField::new(column.data_type().clone())).collect();
    let converter = RowConverter::new(fields).map_err(internal)?;
    let converted = converter.convert_columns(&columns).map_err(internal)?;
    let value = |row: usize| {
        let has_null = columns.iter().any(|column| column.is_null(row));
        (!has_null).then(|| converted.row(row).owned())
    };
    Ok((0..rows.num_rows()).map(value).collect())
}
