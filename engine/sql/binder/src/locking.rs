//! Makes a plan take the row locks of its queries, wherever they stand. Just before lowering, a query with locks becomes
//!
//! ```text
//! SELECT columns FROM (the query, with the addresses of its rows) WHERE lock_row(address) AND …
//! ```
//!
//! A barrier keeps the calls above the query's joins, sort and limit. Simple conditions of the queries around it pass the barrier,
//! so they narrow the locked rows as they do in PostgreSQL. With SKIP LOCKED or an offset, the limit comes after the calls.
//! With SKIP LOCKED, so does the select list, and the inner query has no limit, since any number of its rows may be skipped.
//!
//! A sub-query or a view with groups, DISTINCT or a set operation has no addresses, so locking it is refused.

use crate::query::check_lockable;
use crate::routines::Ids;
use crate::{BoundQuery, Environment};
use proto::Result;
use std::borrow::Cow;
use std::collections::HashSet;
use tree::signatures::{resolve_operator, row_locking};
use tree::{
    Body, Call, Case, Column, ColumnRef, Comparison, Computed, Constant, Expr, ExprKind, FromEntry, FromItem,
    LockStrength, LockWait, Query, RelationName, Rows,
};
use types::PgType;

/// More rows than any table has.
const COUNT_MAX: i64 = 1 << 60;
/// Chunk, part and row.
const ADDRESS_COLUMNS_COUNT: usize = 3;
/// `ctid` and `tableoid`, which come after the address.
const SYSTEM_COLUMNS_COUNT: usize = 2;

/// The query with calls in the place of its locks.
///
/// # Errors
/// When a relation cannot be read.
pub fn with_lock_calls<'a>(bound: &'a BoundQuery, environment: &Environment) -> Result<Cow<'a, BoundQuery>> {
    let mut has_locks = false;
    bound.query.visit_queries(&mut |query| has_locks |= !query.locks().is_empty());
    if !has_locks {
        return Ok(Cow::Borrowed(bound));
    }
    let (mut locking, mut bound) = (Locking { environment, ids: Ids::after(&bound.query) }, bound.clone());
    let mut done = Ok(());
    bound.query.visit_queries_mut(&mut |query| {
        if done.is_ok() && !query.locks().is_empty() {
            done = locking.rewrite(query);
        }
    });
    done.map(|()| Cow::Owned(bound))
}

/// The query of a view, as [`RelationName::Locked`] has it.
///
/// # Errors
/// When a relation cannot be read.
pub fn with_addresses(mut bound: BoundQuery, environment: &Environment) -> Result<BoundQuery> {
    Locking { environment, ids: Ids::after(&bound.query) }.add_all_addresses(&mut bound.query)?;
    bound.origins.resize(bound.query.columns.len(), None);
    Ok(bound)
}

/// How many rows a query must give for its locks: its limit, its offset, and a guess of the rows that are `skipped`.
pub(crate) fn limit_before_locks(limit: Option<&Expr>, offset: Option<&Expr>, skipped: u16) -> Option<Expr> {
    let (mut known, mut unknown) = (i64::from(skipped), Vec::new());
    let is_given = |count: &&Expr| count.as_constant() != Some(&Constant::Null);
    for count in [limit.filter(is_given)?].into_iter().chain(offset.filter(is_given)) {
        match count.as_constant() {
            Some(Constant::Integer(count)) => known = known.saturating_add((*count).max(0)),
            _ => unknown.push(count.clone()),
        }
    }
    let plus = resolve_operator("+", &[&PgType::Int8, &PgType::Int8]).expect("integers can be added").function;
    let sum = |sum, count| {
        Expr::new(PgType::Int8, ExprKind::Call(Call { function: plus.into(), args: vec![count, sum], variadic: false }))
    };
    Some(unknown.into_iter().map(capped).fold(Expr::integer(PgType::Int8, known.min(COUNT_MAX)), sum))
}

/// Drivers pass the largest `bigint` for no limit, and the sum of the counts must not overflow.
fn capped(count: Expr) -> Expr {
    let most = Expr::integer(PgType::Int8, COUNT_MAX);
    let (left, right) = (Box::new(count.clone()), Box::new(most.clone()));
    let branches = vec![(Expr::condition(ExprKind::Compare { left, op: Comparison::Gt, right }), most)];
    Expr::new(PgType::Int8, ExprKind::Case(Box::new(Case { operand: None, branches, otherwise: Some(count) })))
}

/// The positions of those of the first `count` outputs that compute something, and that the sort does not need.
pub fn computed_outputs(query: &Query, count: usize) -> Vec<usize> {
    let Body::Select(select) = &query.body else { return Vec::new() };
    let is_computed = |at: &usize| {
        let Computed { column, value } = &select.outputs[*at];
        !matches!(value.kind, ExprKind::Column(_) | ExprKind::Constant(_) | ExprKind::Parameter(_))
            && query.order_by.iter().all(|key| key.expr.uncollated().as_column() != Some(column.id))
    };
    (0..count).filter(is_computed).collect()
}

/// For each output that only reads a column, that column.
fn read_columns(query: &Query) -> Vec<Option<ColumnRef>> {
    let Body::Select(select) = &query.body else { return Vec::new() };
    select.outputs.iter().map(|output| output.value.as_column()).collect()
}

struct Locking<'a> {
    environment: &'a Environment<'a>,
    ids: Ids,
}

impl Locking<'_> {
    fn rewrite(&mut self, query: &mut Query) -> Result<()> {
        let Body::Select(select) = &mut query.body else { return Ok(()) };
        let (locks, shown) = (std::mem::take(&mut select.locks), query.columns.clone());
        let mut modes = Vec::new();
        for lock in locks {
            let address = self.addresses(query.sources_mut().swap_remove(lock.source))?;
            modes.extend(std::iter::repeat_n(lock, address.len() / ADDRESS_COLUMNS_COUNT));
            self.add_outputs(query, &address);
        }
        if modes.is_empty() {
            return Ok(());
        }
        let mut rows = std::mem::replace(query, Query::new(Body::Values(Vec::new()), Vec::new()));
        let (with, mut limit, mut offset) = (std::mem::take(&mut rows.with), None, None);
        let skips = modes.iter().any(|lock| lock.wait == LockWait::Skip);
        // A limit that reads rows does not stop the filter below it at once, which would lock too many.
        let mut reads_rows = rows.with_ties;
        for count in rows.limit.iter().chain(&rows.offset) {
            count.visit(&mut |part| reads_rows |= matches!(part.kind, ExprKind::Column(_) | ExprKind::Subquery(_)));
        }
        // The filter of SKIP LOCKED is an exception, because it passes on each row at once.
        if (skips && !rows.with_ties) || (rows.offset.is_some() && !reads_rows) {
            (limit, offset) = (rows.limit.take(), rows.offset.take());
            rows.limit = limit_before_locks(limit.as_ref(), offset.as_ref(), 0).filter(|_| !skips);
        }
        let postponed = if skips { self.take_select_list(&mut rows, shown.len()) } else { Vec::new() };
        let read = read_columns(&rows);
        let mut barrier = self.ids.filtered(rows, None);
        if let Body::Select(select) = &mut barrier.body {
            select.is_barrier = true;
        }
        let columns = barrier.columns.iter().map(|column| self.ids.column_like(column)).collect::<Vec<_>>();
        let (values, addresses) = columns.split_at(shown.len());
        let calls = addresses.chunks(ADDRESS_COLUMNS_COUNT).zip(modes).map(|(address, lock)| {
            let is_shared = Expr::boolean(lock.strength == LockStrength::Share);
            let args = address.iter().map(Column::read).chain([is_shared]).collect();
            Expr::condition(ExprKind::Call(Call { function: row_locking(lock.wait).into(), args, variadic: false }))
        });
        let (filter, mut values) = (Expr::all(calls.collect()), values.iter().map(Column::read).collect::<Vec<_>>());
        let ids = read.into_iter().zip(&columns).filter_map(|(own, column)| Some((own?, column.id))).collect();
        for (at, mut value) in postponed {
            value.renumber_reads(&ids);
            values[at] = value;
        }
        let source = FromEntry { name: "locked".to_owned(), rows: Rows::Query(barrier), columns, presence: None };
        let mut locked = self.ids.select(values, Some(FromItem::Source(Box::new(source))), Some(filter));
        if let Body::Select(select) = &mut locked.body {
            for ((output, column), own) in select.outputs.iter_mut().zip(&mut locked.columns).zip(shown) {
                output.column.name.clone_from(&own.name);
                column.name = own.name;
            }
        }
        *query = Query { with, limit, offset, ..locked };
        Ok(())
    }

    /// Takes the computed ones of the first `count` outputs out of the query, which gives the columns that they read instead. Returns
    /// them with their positions.
    fn take_select_list(&mut self, query: &mut Query, count: usize) -> Vec<(usize, Expr)> {
        let sources = query.sources();
        let own = sources.iter().flat_map(|source| source.columns.iter().map(|it| it.id).chain(source.presence));
        let (mut own, positions) = (own.collect::<HashSet<_>>(), computed_outputs(query, count));
        let Body::Select(select) = &mut query.body else { return Vec::new() };
        let (mut taken, mut read) = (Vec::new(), Vec::new());
        for at in positions {
            let null = Expr::new(select.outputs[at].value.ty.clone(), ExprKind::Constant(Constant::Null));
            let value = std::mem::replace(&mut select.outputs[at].value, null);
            value.visit(&mut |part| {
                let id = part.as_column().filter(|id| own.remove(id));
                read.extend(id.map(|id| Column { id, name: "value".to_owned(), ty: part.ty.clone() }));
            });
            taken.push((at, value));
        }
        self.add_outputs(query, &read);
        taken
    }

    /// Gives the source further columns with the addresses of its rows, and returns them. It may have them already.
    fn addresses(&mut self, source: &mut FromEntry) -> Result<Vec<Column>> {
        let (position, count) = match &mut source.rows {
            Rows::Query(query) => (source.columns.len(), self.add_all_addresses(query)?),
            Rows::Relation(name) => {
                let (name, system_count) = match name {
                    RelationName::WithCtid(table) => (&mut **table, SYSTEM_COLUMNS_COUNT),
                    name => (name, 0),
                };
                let columns_count = |name: &RelationName| {
                    Ok::<_, proto::Error>(self.environment.catalog.relation(name)?.map(|found| found.columns.len()))
                };
                let end = source.columns.len() - system_count;
                if let RelationName::Locked(plain) = name {
                    return Ok(source.columns[columns_count(plain)?.unwrap_or(end)..end].to_vec());
                }
                let locked = RelationName::Locked(Box::new(name.clone()));
                let Some(count) = columns_count(&locked)? else { return Ok(Vec::new()) };
                *name = locked;
                (end, count - end)
            }
            Rows::Stored { .. } | Rows::Cte(_) | Rows::Functions { .. } => return Ok(Vec::new()),
        };
        let address = (0..count).map(|_| self.ids.column("address", PgType::Int8)).collect::<Vec<_>>();
        source.columns.splice(position..position, address.iter().cloned());
        Ok(address)
    }

    /// Adds the addresses of all its sources to the query's columns. Returns how many columns that are.
    fn add_all_addresses(&mut self, query: &mut Query) -> Result<usize> {
        if !matches!(query.body, Body::Values(_)) {
            check_lockable(query, "FOR UPDATE or FOR SHARE")?;
        }
        let mut all = Vec::new();
        for source in query.sources_mut() {
            all.extend(self.addresses(source)?);
        }
        self.add_outputs(query, &all);
        Ok(all.len())
    }

    fn add_outputs(&mut self, query: &mut Query, read: &[Column]) {
        let Body::Select(select) = &mut query.body else { return };
        for own in read {
            let column = self.ids.column_like(own);
            select.outputs.insert(query.columns.len(), Computed { column: column.clone(), value: own.read() });
            query.columns.push(column);
        }
    }
}
