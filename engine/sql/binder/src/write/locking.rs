//! An outermost SELECT … FOR UPDATE or FOR SHARE. The session locks its rows as they are fetched, so it is split in three:
//!
//! ```text
//! SELECT id, work(id) FROM jobs ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED
//!
//! SELECT id, NULL, address FROM jobs ORDER BY id    the rows that may be locked
//! 2                                                 how many of them the session locks
//! SELECT id, work(id) FROM incoming                 the select list, over the locked rows
//! ```

use super::target::Writable;
use crate::locking::{Locking, computed_outputs, limit_before_locks};
use crate::routines::Ids;
use crate::{Binder, BoundQuery, Environment, Meaning, errors};
use proto::{Result, TableId};
use syntax::ast;
use tree::{
    Body, Column, Comparison, Computed, Constant, Expr, ExprKind, FromEntry, FromItem, JoinKind, LockWait, Query,
    RelationName, Right, RowLock, Rows, SKIPPED_GUESSES, SortKey, StoredRelation, Target, Volatility,
};
use types::PgType;

#[derive(Debug, Clone)]
pub struct BoundLocking {
    /// After the columns that were asked for come three for each lock: the address of its row.
    pub query: BoundQuery,
    pub shown_count: usize,
    pub locks: Vec<RowLock>,
    /// For each source of the FROM, the table or the view that it names.
    pub relations: Vec<Option<TableId>>,
    /// The tables that it names and locks, each with the position of its source. The session may read their keys, whichever
    /// columns its role may read.
    pub targets: Vec<(usize, Target)>,
    /// The LIMIT and the OFFSET, unless the query applies them.
    pub counts: [RowsCount; 2],
    /// If rows may be skipped: limits to try first, each with the number of rows that it allows for that.
    pub guesses: Vec<(u16, Expr)>,
    /// `None` if `query` computes all of it.
    pub select_list: Option<OverRows>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowsCount {
    Absent,
    Known(i64),
    Parameter(usize),
    /// Each row of the query has it at this position.
    Column(usize),
}

/// A query that reads some rows of a locking query as [`RelationName::INCOMING`], and keeps their order.
#[derive(Debug, Clone)]
pub struct OverRows {
    pub query: BoundQuery,
    /// Where the rows have the columns that it reads.
    pub positions: Vec<usize>,
    /// Those columns, and then one for the number of each row.
    pub columns: Vec<Column>,
}

/// `None`: it locks no rows by itself, and is to be bound as any other query. If it `is_fetched`, its rows are locked a few at
/// a time, and any of them may be skipped as with SKIP LOCKED.
///
/// # Errors
/// `0A000` for a query whose rows are not rows of tables; those of [`bind_query`](crate::bind_query).
pub fn bind_locking(
    written: &ast::SelectStmt,
    parameters: &[Option<PgType>],
    environment: &Environment,
    is_fetched: bool,
) -> Result<Option<BoundLocking>> {
    if matches!(environment.variables.meaning, Meaning::Stored { .. }) {
        return Ok(None);
    }
    let mut binder = Binder::new(environment, parameters);
    let mut query = binder.query(written)?;
    let relations = query.sources().into_iter().map(|source| named_relation(source, environment)).collect::<Vec<_>>();
    let targets = binder.locked_tables(&mut query)?;
    let mut bound = binder.finish(query, parameters.len())?;

    let (mut locking, shown_count) = (Locking::new(&bound.query, environment), bound.query.columns.len());
    let locks = locking.take_locks(&mut bound.query)?;
    if locks.is_empty() {
        return Ok(None);
    }
    let skips = locks.iter().any(|lock| lock.wait == LockWait::Skip);
    if skips && bound.query.with_ties {
        return Err(errors::syntax("SKIP LOCKED and WITH TIES options cannot be used together"));
    }
    let may_skip = is_fetched || skips;
    let postponed = if may_skip { postponed_outputs(&bound.query, shown_count, is_fetched) } else { Vec::new() };
    let select_list = (!postponed.is_empty()).then(|| {
        let list = locking.take_select_list(&mut bound.query, shown_count, &postponed);
        let positions = (0..bound.query.columns.len()).collect::<Vec<_>>();
        let columns = incoming(&bound.query, &positions, &mut locking.ids);
        let query = locking.select_over(list, Rows::Relation(RelationName::INCOMING), columns.clone(), None);
        OverRows::new(query, &bound, positions, columns, &mut locking.ids)
    });
    bound.origins.resize(bound.query.columns.len(), None);

    // The rows that OFFSET passes over are locked too, and the query would not give them.
    let (mut counts, mut guesses) = ([RowsCount::Absent; 2], Vec::new());
    if !bound.query.with_ties && (may_skip || bound.query.offset.is_some()) {
        let (limit, offset) = (bound.query.limit.take(), bound.query.offset.take());
        let allowing = |skipped| limit_before_locks(limit.as_ref(), offset.as_ref(), skipped);
        if may_skip {
            guesses.extend(SKIPPED_GUESSES.into_iter().filter_map(|skipped| Some((skipped, allowing(skipped)?))));
        } else {
            bound.query.limit = allowing(0);
        }
        counts = [limit, offset].map(|count| rows_count(count, &mut bound));
    }
    Ok(Some(BoundLocking { query: bound, shown_count, locks, relations, targets, counts, guesses, select_list }))
}

fn named_relation(source: &FromEntry, environment: &Environment) -> Option<TableId> {
    let Rows::Relation(name) = &source.rows else { return None };
    match environment.catalog.stored_relation(name)? {
        StoredRelation::Id { id, .. } => Some(id),
        StoredRelation::System { .. } => None,
    }
}

impl Binder<'_> {
    /// Makes a target of each locked source that is a table.
    fn locked_tables(&mut self, query: &mut Query) -> Result<Vec<(usize, Target)>> {
        let (catalog, mut targets) = (self.environment.catalog, Vec::new());
        let locked = query.locks().iter().map(|lock| lock.source).collect::<Vec<_>>();
        for (position, source) in query.sources_mut().into_iter().enumerate() {
            let Rows::Relation(name) = &source.rows else { continue };
            if !locked.contains(&position) || catalog.stored_relation(name).is_none() {
                continue;
            }
            let Some(found @ Writable::Table(_)) = catalog.writable(name)? else { continue };
            let mut target = self.found_target(found, source.name.clone(), "SELECT")?;
            target.bound.columns.clone_from(&source.columns);
            source.columns.extend(target.bound.address.iter().cloned());
            source.rows = Rows::Relation(RelationName::Target(target.table.id));
            targets.push((position, target));
        }
        for (_, target) in &mut targets {
            target.bound.needs.extend([(Right::Update, Vec::new()), (Right::Select, Vec::new())]);
            target.note_read(query.expressions());
        }
        Ok(targets.into_iter().map(|(position, target)| (position, target.bound)).collect())
    }
}

/// The outputs that must wait until a row is locked: those with effects, and those that might fail for a row beyond the limit.
/// A cursor computes an output that may read tables when it opens, because it must see them as they are then.
fn postponed_outputs(query: &Query, shown_count: usize, is_fetched: bool) -> Vec<usize> {
    let Body::Select(select) = &query.body else { return Vec::new() };
    let must_wait = |at: &usize| {
        let (value, mut has_query, mut calls_routine) = (&select.outputs[*at].value, false, false);
        value.visit(&mut |part| {
            has_query |= matches!(part.kind, ExprKind::Subquery(_));
            calls_routine |= matches!(&part.kind, ExprKind::Call(call) if call.function.routine().is_some());
        });
        let (may_read_with, needs_snapshot) =
            (has_query && !query.with.is_empty(), is_fetched && (has_query || calls_routine));
        !may_read_with && (value.volatility() == Volatility::Volatile || (query.limit.is_some() && !needs_snapshot))
    };
    computed_outputs(query, shown_count).into_iter().filter(must_wait).collect()
}

/// A count that must be computed becomes a further column of the query.
fn rows_count(count: Option<Expr>, bound: &mut BoundQuery) -> RowsCount {
    let Some(count) = count else { return RowsCount::Absent };
    let plain = match &count.kind {
        ExprKind::Cast(inner, _) if inner.ty.is_integer() => &inner.kind,
        kind => kind,
    };
    match plain {
        ExprKind::Constant(Constant::Null) => RowsCount::Absent,
        ExprKind::Constant(Constant::Integer(count)) => RowsCount::Known(*count),
        ExprKind::Parameter(at) => RowsCount::Parameter(*at),
        _ => {
            bound.add_outputs(vec![count.clone()]);
            RowsCount::Column(bound.query.columns.len() - 1)
        }
    }
}

/// As [`OverRows::columns`].
fn incoming(rows: &Query, positions: &[usize], ids: &mut Ids) -> Vec<Column> {
    let mut columns = positions.iter().map(|at| ids.column_like(&rows.columns[*at])).collect::<Vec<_>>();
    columns.push(ids.column("number", PgType::Int8));
    columns
}

impl OverRows {
    /// The newest versions of rows of a locking query, as far as they still meet its conditions. The query has the primary keys of
    /// all its sources at these `positions`. `None` if one of its rows depends on other rows of the sources, too.
    pub fn by_keys(bound: &BoundQuery, positions: Vec<usize>) -> Option<OverRows> {
        let (mut rows, mut ids) = (bound.query.clone(), Ids::after(&bound.query));
        let Body::Select(select) = &mut rows.body else { return None };
        if rows.with_ties || !select.sets.is_empty() || !select.windows.is_empty() || !select.from.iter().all(is_inner)
        {
            return None;
        }
        select.outputs.truncate(rows.columns.len());
        rows.order_by.clear();
        let keys = incoming(&rows, &positions, &mut ids);
        let columns = rows.columns.iter().map(|column| ids.column_like(column)).collect::<Vec<_>>();
        let equalities = positions.iter().zip(&keys).map(|(at, key)| {
            let (left, right) = (Box::new(columns[*at].read()), Box::new(key.read()));
            Expr::condition(ExprKind::Compare { left, op: Comparison::Eq, right })
        });
        let (condition, values) = (Expr::all(equalities.collect()), columns.iter().map(Column::read).collect());
        let wanted = FromItem::relation("wanted", RelationName::INCOMING, keys.clone());
        let newest = FromEntry { name: "newest".to_owned(), rows: Rows::Query(rows), columns, presence: None };
        let from = FromItem::join(JoinKind::Inner, wanted, FromItem::Source(Box::new(newest)), Some(condition));
        let query = ids.select(values, Some(from), None);
        Some(OverRows::new(query, bound, positions, keys, &mut ids))
    }

    /// As [`Self::by_keys`], but it only tells which of the keys still exist, whether or not their rows meet the WHERE.
    pub fn present_keys(bound: &BoundQuery, positions: Vec<usize>) -> Option<OverRows> {
        let mut keys_only = bound.clone();
        let Body::Select(select) = &mut keys_only.query.body else { return None };
        select.filter = None;
        // The other outputs might fail for a row that the WHERE leaves out.
        for (_, output) in select.outputs.iter_mut().enumerate().filter(|(at, _)| !positions.contains(at)) {
            output.value = Expr::null(output.value.ty.clone());
        }
        OverRows::by_keys(&keys_only, positions)
    }

    /// The result of `query` begins as that of the locking query, which is `bound`.
    fn new(
        mut query: Query,
        bound: &BoundQuery,
        positions: Vec<usize>,
        columns: Vec<Column>,
        ids: &mut Ids,
    ) -> OverRows {
        let number = &columns[positions.len()];
        let column = ids.column_like(number);
        query.order_by = vec![SortKey { expr: column.read(), descending: false, nulls_first: false }];
        if let Body::Select(select) = &mut query.body {
            select.outputs.push(Computed { column, value: number.read() });
        }
        let query = BoundQuery { origins: vec![None; query.columns.len()], query, ..bound.clone() };
        OverRows { query, positions, columns }
    }
}

fn is_inner(item: &FromItem) -> bool {
    match item {
        FromItem::Source(_) => true,
        FromItem::Join(join) => join.kind == JoinKind::Inner && is_inner(&join.left) && is_inner(&join.right),
    }
}
