//! The usual SELECT … FOR UPDATE or FOR SHARE: an outermost query that locks rows of tables and simple views. These become targets,
//! and the query also gives the addresses of their rows, so that the session can lock them in batches and a cursor can change them.
//! All other queries take their locks as `crate::locking` has it.

use super::target::Writable;
use crate::locking::limit_before_locks;
use crate::query::{row_locks, selection};
use crate::scope::Role;
use crate::{Binder, BoundQuery, Environment, Meaning, errors};
use proto::{Error, Result, SqlState};
use syntax::ast;
use tree::{
    Body, Column, Constant, Expr, ExprKind, FromEntry, LockStrength, LockWait, Query, RelationName, Right, RowLock,
    Rows, SKIPPED_GUESSES, Select, Target,
};
use types::PgType;

/// The errors of a view that cannot be written through.
const NOT_UPDATABLE: [SqlState; 2] = [SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, SqlState::WRONG_OBJECT_TYPE];

#[derive(Debug, Clone)]
pub struct BoundLocking {
    /// Behind the columns that were asked for come three for each target: the address of its row.
    pub query: BoundQuery,
    pub targets: Vec<(Target, LockStrength)>,
    pub wait: LockWait,
    /// The LIMIT and the OFFSET, if they count only the rows that get locked. The session then applies them instead of the query.
    pub counts: (RowsCount, RowsCount),
    /// For such a LIMIT: limits to try first, each with the number of rows that it allows for skipping.
    pub guesses: Vec<(u16, Expr)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowsCount {
    Absent,
    Known(i64),
    Parameter(usize),
}

/// `None`: it is not of the usual kind, and is to be bound as any other query. If it `is_fetched`, its rows are locked a few at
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
    let locks = row_locks(&query, &written.locks)?;
    let Some(wait) = locks.first().map(|first| first.wait).filter(|wait| locks.iter().all(|it| it.wait == *wait))
    else {
        return Ok(None);
    };
    if query.locks() != locks {
        return Ok(None);
    }
    if wait == LockWait::Skip && query.with_ties {
        return Err(errors::syntax("SKIP LOCKED and WITH TIES options cannot be used together"));
    }
    let may_skip = is_fetched || wait == LockWait::Skip;
    let guess = |skipped| Some((skipped, limit_before_locks(query.limit.as_ref(), query.offset.as_ref(), skipped)?));
    let guesses = SKIPPED_GUESSES.into_iter().filter(|_| may_skip).filter_map(guess).collect();
    let counts = if may_skip { take_counts(&mut query) } else { Some((RowsCount::Absent, RowsCount::Absent)) };
    let (Some(counts), Some(targets)) = (counts, binder.locked_tables(&mut query, &locks)?) else { return Ok(None) };
    Ok(Some(BoundLocking { query: binder.finish(query, parameters.len())?, targets, wait, counts, guesses }))
}

impl Binder<'_> {
    /// `None` unless each locked source is a table or a simple view.
    fn locked_tables(&mut self, query: &mut Query, locks: &[RowLock]) -> Result<Option<Vec<(Target, LockStrength)>>> {
        let (catalog, mut targets, mut addresses) = (self.environment.catalog, Vec::new(), Vec::new());
        for lock in locks {
            let source = query.sources_mut().swap_remove(lock.source);
            let found = match &source.rows {
                Rows::Relation(RelationName::WithCtid(_)) => None,
                Rows::Relation(name) if catalog.stored_relation(name).is_some() || catalog.is_chunk(name) => {
                    catalog.writable(name)?
                }
                _ => None,
            };
            let Some(found) = found else { return Ok(None) };
            let is_view = matches!(found, Writable::View(_));
            let target = match self.found_target(found, source.name.clone(), "SELECT") {
                Ok(mut target) if !is_view => {
                    target.bound.columns.clone_from(&source.columns);
                    source.columns.extend(target.bound.address.iter().cloned());
                    source.rows = Rows::Relation(RelationName::Target(target.table.id));
                    target
                }
                Ok(target) if !target.is_barrier => {
                    self.read_through(source, &target);
                    target
                }
                Err(error) if !is_view || !NOT_UPDATABLE.contains(&error.code) => return Err(error),
                _ => return Ok(None),
            };
            // All targets of one table are one relation, under one role's policies.
            let is_rival = |(other, _): &(super::target::Target, _)| {
                other.table.id == target.table.id && other.bound.views.last() != target.bound.views.last()
            };
            if targets.iter().any(is_rival) {
                return Ok(None);
            }
            addresses.extend_from_slice(&source.columns[source.columns.len() - target.bound.address.len()..]);
            targets.push((target, lock.strength));
        }
        for (target, _) in &mut targets {
            target.bound.needs.extend([(Right::Update, Vec::new()), (Right::Select, Vec::new())]);
            target.note_read(query.expressions());
        }

        let Body::Select(select) = &mut query.body else {
            return Err(Error::internal("a SELECT was bound as something else"));
        };
        select.locks.clear();
        for part in addresses {
            let output = self.computed(&part.name, part.read());
            query.columns.push(output.column.clone());
            select.outputs.insert(query.columns.len() - 1, output);
        }
        Ok(Some(targets.into_iter().map(|(target, strength)| (target.bound, strength)).collect()))
    }

    /// Puts the query over a view's table in the place of the view, with the addresses as further columns.
    fn read_through(&mut self, source: &mut FromEntry, target: &super::target::Target) {
        let shown = target.relation.columns.iter().map(|column| column.value.clone());
        let values = shown.chain(target.bound.address.iter().map(Column::read));
        let outputs = values.map(|value| self.computed("locked", value)).collect();
        let filter = (!target.conditions.is_empty()).then(|| Expr::all(target.conditions.clone()));
        source.rows =
            Rows::Query(selection(Select { from: Some(target.bound.source()), filter, outputs, ..Select::default() }));
        for part in &target.bound.address {
            source.columns.push(self.new_column(&part.name, part.ty.clone(), Role::Input));
        }
    }
}

/// Takes LIMIT and OFFSET out of the query. `None` if one of them is computed, or with ties.
fn take_counts(query: &mut Query) -> Option<(RowsCount, RowsCount)> {
    let (limit, offset) = (query.limit.take(), query.offset.take());
    rows_count(limit.as_ref()).zip(rows_count(offset.as_ref())).filter(|_| !query.with_ties)
}

fn rows_count(expr: Option<&Expr>) -> Option<RowsCount> {
    match expr.map(|expr| &expr.kind) {
        None | Some(ExprKind::Constant(Constant::Null)) => Some(RowsCount::Absent),
        Some(ExprKind::Constant(Constant::Integer(count))) => Some(RowsCount::Known(*count)),
        Some(ExprKind::Parameter(at)) => Some(RowsCount::Parameter(*at)),
        Some(ExprKind::Cast(count, _)) if count.ty.is_integer() => rows_count(Some(count)),
        Some(_) => None,
    }
}
