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
//! The session locks the rows of an outermost query by itself, so `write::locking` uses only the steps that make the inner query.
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
    LockStrength, LockWait, Query, RelationName, RowLock, Rows, Volatility,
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
    let (mut locking, mut bound) = (Locking::new(&bound.query, environment), bound.clone());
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
    Locking::new(&bound.query, environment).add_all_addresses(&mut bound.query)?;
    bound.origins.resize(bound.query.columns.len(), None);
    Ok(bound)
}

/// How many rows a query must give for its locks: its limit, its offset, and a guess of the rows that are `skipped`. `None` if
/// it has no limit, or the counts cannot be computed twice.
pub(crate) fn limit_before_locks(limit: Option<&Expr>, offset: Option<&Expr>, skipped: u16) -> Option<Expr> {
    if limit.into_iter().chain(offset).any(|count| reads_rows(count) || count.volatility() == Volatility::Volatile) {
        return None;
    }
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

fn reads_rows(count: &Expr) -> bool {
    let mut reads_rows = false;
    count.visit(&mut |part| reads_rows |= matches!(part.kind, ExprKind::Column(_) | ExprKind::Subquery(_)));
    reads_rows
}

/// Drivers pass the largest `bigint` for no limit, and the sum of the counts must not overflow.
fn capped(count: Expr) -> Expr {
    let most = Expr::integer(PgType::Int8, COUNT_MAX);
    let (left, right) = (Box::new(count.clone()), Box::new(most.clone()));
    let branches = vec![(Expr::condition(ExprKind::Compare { left, op: Comparison::Gt, right }), most)];
    Expr::new(PgType::Int8, ExprKind::Case(Box::new(Case { operand: None, branches, otherwise: Some(count) })))
}

/// The positions of those of the first `count` outputs that compute something from the sources, and that the sort does not need.
pub(crate) fn computed_outputs(query: &Query, count: usize) -> Vec<usize> {
    let Body::Select(select) = &query.body else { return Vec::new() };
    let is_computed = |at: &usize| {
        let Computed { column, value } = &select.outputs[*at];
        !matches!(value.kind, ExprKind::Column(_) | ExprKind::Constant(_) | ExprKind::Parameter(_))
            && query.order_by.iter().all(|key| key.expr.uncollated().as_column() != Some(column.id))
    };
    (0..count).filter(|_| select.windows.is_empty() && select.sets.is_empty()).filter(is_computed).collect()
}

/// The select list of a query, of which some outputs are computed only for the rows that get locked.
pub(crate) struct SelectList {
    names: Vec<String>,
    /// With their positions.
    postponed: Vec<(usize, Expr)>,
    /// For each output that the query has now, the column that it passes on, if it only does that.
    read: Vec<Option<ColumnRef>>,
}

pub(crate) struct Locking<'a> {
    environment: &'a Environment<'a>,
    pub ids: Ids,
}

impl<'a> Locking<'a> {
    pub fn new(statement: &Query, environment: &'a Environment<'a>) -> Locking<'a> {
        Locking { environment, ids: Ids::after(statement) }
    }

    fn rewrite(&mut self, query: &mut Query) -> Result<()> {
        let shown_count = query.columns.len();
        let locks = self.take_locks(query)?;
        if locks.is_empty() {
            return Ok(());
        }
        let mut rows = std::mem::replace(query, Query::new(Body::Values(Vec::new()), Vec::new()));
        let (with, mut limit, mut offset) = (std::mem::take(&mut rows.with), None, None);
        let skips = locks.iter().any(|lock| lock.wait == LockWait::Skip);
        // A limit that reads rows does not stop the filter below it at once, which would lock too many. The filter of SKIP LOCKED
        // is an exception, because it passes on each row at once.
        let stops_late = rows.limit.iter().chain(&rows.offset).any(reads_rows);
        if !rows.with_ties && (skips || (rows.offset.is_some() && !stops_late)) {
            (limit, offset) = (rows.limit.take(), rows.offset.take());
            rows.limit = limit_before_locks(limit.as_ref(), offset.as_ref(), 0).filter(|_| !skips);
        }
        let postponed = if skips { computed_outputs(&rows, shown_count) } else { Vec::new() };
        let list = self.take_select_list(&mut rows, shown_count, &postponed);
        let mut barrier = self.ids.filtered(rows, None);
        if let Body::Select(select) = &mut barrier.body {
            select.is_barrier = true;
        }
        let columns = barrier.columns.iter().map(|column| self.ids.column_like(column)).collect::<Vec<_>>();
        let calls = columns[shown_count..].chunks(ADDRESS_COLUMNS_COUNT).zip(locks).map(|(address, lock)| {
            let is_shared = Expr::boolean(lock.strength == LockStrength::Share);
            let args = address.iter().map(Column::read).chain([is_shared]).collect();
            Expr::condition(ExprKind::Call(Call { function: row_locking(lock.wait).into(), args, variadic: false }))
        });
        let filter = Expr::all(calls.collect());
        let locked = self.select_over(list, Rows::Query(barrier), columns, Some(filter));
        *query = Query { with, limit, offset, ..locked };
        Ok(())
    }

    /// Takes the locks out of the query, which gives the addresses of their rows instead. Returns the lock of each address.
    pub fn take_locks(&mut self, query: &mut Query) -> Result<Vec<RowLock>> {
        let Body::Select(select) = &mut query.body else { return Ok(Vec::new()) };
        let mut locks = Vec::new();
        for lock in std::mem::take(&mut select.locks) {
            let address = self.addresses(query.sources_mut().swap_remove(lock.source))?;
            locks.extend(std::iter::repeat_n(lock, address.len() / ADDRESS_COLUMNS_COUNT));
            self.add_outputs(query, &address);
        }
        Ok(locks)
    }

    /// Takes the outputs at these positions out of the query. It gives NULLs in their places, and then the columns that they read.
    pub fn take_select_list(&mut self, query: &mut Query, shown_count: usize, positions: &[usize]) -> SelectList {
        let names = query.columns[..shown_count].iter().map(|column| column.name.clone()).collect();
        let sources = query.sources();
        let own = sources.iter().flat_map(|source| source.columns.iter().map(|it| it.id).chain(source.presence));
        let (mut own, mut postponed, mut needed) = (own.collect::<HashSet<_>>(), Vec::new(), Vec::new());
        if let Body::Select(select) = &mut query.body {
            for &at in positions {
                let null = Expr::new(PgType::Bool, ExprKind::Constant(Constant::Null));
                let value = std::mem::replace(&mut select.outputs[at].value, null);
                (select.outputs[at].column.ty, query.columns[at].ty) = (PgType::Bool, PgType::Bool);
                value.visit(&mut |part| {
                    let id = part.as_column().filter(|id| own.remove(id));
                    needed.extend(id.map(|id| Column { id, name: "value".to_owned(), ty: part.ty.clone() }));
                });
                postponed.push((at, value));
            }
        }
        self.add_outputs(query, &needed);
        let mut read = Vec::new();
        if let Body::Select(select) = &query.body {
            read.extend(select.outputs[..query.columns.len()].iter().map(|output| output.value.as_column()));
        }
        SelectList { names, postponed, read }
    }

    /// The query that computes the select list from `rows`. Their `columns` begin with those of the query that it was taken from.
    pub fn select_over(&mut self, list: SelectList, rows: Rows, columns: Vec<Column>, filter: Option<Expr>) -> Query {
        let mut values = columns[..list.names.len()].iter().map(Column::read).collect::<Vec<_>>();
        let ids = list.read.into_iter().zip(&columns).filter_map(|(own, column)| Some((own?, column.id))).collect();
        for (at, mut value) in list.postponed {
            value.renumber_reads(&ids);
            values[at] = value;
        }
        let source = FromEntry { name: "locked".to_owned(), rows, columns, presence: None };
        let mut query = self.ids.select(values, Some(FromItem::Source(Box::new(source))), filter);
        if let Body::Select(select) = &mut query.body {
            for ((output, column), name) in select.outputs.iter_mut().zip(&mut query.columns).zip(list.names) {
                output.column.name.clone_from(&name);
                column.name = name;
            }
        }
        query
    }

    /// Gives the source further columns with the addresses of its rows, and returns them. It may have them already.
    fn addresses(&mut self, source: &mut FromEntry) -> Result<Vec<Column>> {
        let (position, count) = match &mut source.rows {
            Rows::Query(query) => (source.columns.len(), self.add_all_addresses(query)?),
            Rows::Relation(RelationName::Target(_)) => {
                return Ok(source.columns[source.columns.len() - ADDRESS_COLUMNS_COUNT..].to_vec());
            }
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
