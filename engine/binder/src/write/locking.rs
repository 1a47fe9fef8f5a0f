//! SELECT … FOR UPDATE and FOR SHARE. The tables in the query's own FROM become targets, as do those below its updatable views, and
//! the query also gives the addresses of their rows. What other views and sub-queries read is not locked.

use super::target::Writable;
use crate::names::parts;
use crate::query::selection;
use crate::scope::Role;
use crate::{Binder, BoundQuery, Environment, errors};
use proto::{Error, Result, SqlState, TableId};
use sqlparser::ast::{self, LockClause, LockType, NonBlock, SetExpr};
use tree::signatures::resolve_operator;
use tree::{
    Body, Call, Column, Constant, Distinct, Expr, ExprKind, Query, RelationName, Right, Rows, Select, Source, Target,
};
use types::PgType;

/// So many locked rows are passed over in the search for free ones.
const SKIPPED_ROWS_MAX: i64 = 1000;

/// The errors of a view that cannot be written through.
const NOT_UPDATABLE: [SqlState; 2] = [SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, SqlState::WRONG_OBJECT_TYPE];

#[derive(Debug, Clone)]
pub struct BoundLocking {
    /// Behind the columns that were asked for come three for each target: the address of its row.
    pub query: BoundQuery,
    pub targets: Vec<(Target, LockStrength)>,
    /// The views whose rows are not locked. They take the same privilege as those whose rows are.
    pub unlocked: Vec<TableId>,
    pub waiting: Waiting,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockStrength {
    Share,
    Update,
}

/// What happens at a row that another transaction holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Waiting {
    Wait,
    NoWait,
    /// LIMIT and OFFSET count only the rows that get locked, so the session applies them. The query gives more rows.
    Skip {
        limit: RowsCount,
        offset: RowsCount,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowsCount {
    Absent,
    Known(i64),
    Parameter(usize),
}

/// There may be no targets: the query then locks nothing.
///
/// # Errors
/// `0A000` for a query whose rows are not rows of tables; those of [`bind_query`](crate::bind_query).
pub fn bind_locking(
    written: &ast::Query,
    parameters: &[Option<PgType>],
    environment: &Environment,
) -> Result<BoundLocking> {
    let [first, ..] = &written.locks[..] else { return Err(Error::internal("the query locks nothing")) };
    if !matches!(*written.body, SetExpr::Select(_)) {
        return Err(refused(first, "UNION/INTERSECT/EXCEPT"));
    }
    let mut binder = Binder::new(environment, parameters);
    let mut query = binder.query(written)?;
    let mut unlocked = Vec::new();
    let targets = binder.locked_tables(&mut query, &written.locks, &mut unlocked)?;
    let waiting = match first.nonblock.filter(|_| !targets.is_empty()) {
        None => Waiting::Wait,
        Some(NonBlock::Nowait) => Waiting::NoWait,
        Some(NonBlock::SkipLocked) => skipping(&mut query)?,
    };
    Ok(BoundLocking { query: binder.finish(query, parameters.len())?, targets, unlocked, waiting })
}

impl Binder<'_> {
    fn locked_tables(
        &mut self,
        query: &mut Query,
        locks: &[LockClause],
        unlocked: &mut Vec<TableId>,
    ) -> Result<Vec<(Target, LockStrength)>> {
        let locked_name = |lock: &LockClause| lock.of.as_ref().and_then(|name| parts(name).pop());
        for (lock, name) in locks.iter().filter_map(|lock| Some((lock, locked_name(lock)?))) {
            if query.sources().iter().all(|source| source.name != name) {
                let message = format!("relation \"{name}\" in FOR {} clause not found in FROM clause", lock.lock_type);
                return Err(errors::undefined_table(message));
            }
        }
        let (catalog, mut targets, mut addresses) = (self.environment.catalog, Vec::new(), Vec::new());
        for source in query.sources_mut() {
            let applying = locks.iter().filter(|lock| locked_name(lock).is_none_or(|name| name == source.name));
            let strength = match applying.map(|lock| lock.lock_type == LockType::Share).min() {
                None => continue,
                Some(true) => LockStrength::Share,
                Some(false) => LockStrength::Update,
            };
            let found = match &source.rows {
                Rows::Relation(RelationName::AsOf { .. }) => {
                    return Err(
                        Error::unsupported("locking rows of the past").hint("Name the other tables in FOR UPDATE OF.")
                    );
                }
                Rows::Relation(RelationName::WithCtid(_)) => {
                    return Err(Error::unsupported("tableoid or ctid in a query that locks rows")
                        .hint("Select the key instead, or change the rows through a cursor with WHERE CURRENT OF."));
                }
                Rows::Relation(name) if catalog.stored_relation(name).is_some() || catalog.is_chunk(name) => {
                    catalog.writable(name)?
                }
                _ => None,
            };
            let Some(found) = found else { continue };
            let view = if let Writable::View { id, .. } = found { Some(id) } else { None };
            let target = match (self.found_target(found, source.name.clone(), "UPDATE"), view) {
                (Ok(mut target), None) => {
                    target.bound.columns.clone_from(&source.columns);
                    source.columns.extend(target.bound.address.iter().cloned());
                    source.rows = Rows::Relation(RelationName::Target(target.table.id));
                    target
                }
                (Ok(target), Some(_)) if !target.is_barrier => {
                    self.read_through(source, &target);
                    target
                }
                (Err(error), _) if view.is_none() || !NOT_UPDATABLE.contains(&error.code) => return Err(error),
                _ => {
                    unlocked.extend(view);
                    continue;
                }
            };
            // All targets of one table are one relation, under one role's policies.
            let is_rival = |(other, _): &(super::target::Target, _)| {
                other.table.id == target.table.id && other.bound.views.last() != target.bound.views.last()
            };
            if targets.iter().any(is_rival) {
                return Err(Error::unsupported(format!(
                    "locking rows of \"{}\" through several relations",
                    target.table.name
                ))
                .hint("Name only one of them, as in FOR UPDATE OF name."));
            }
            addresses.extend_from_slice(&source.columns[source.columns.len() - target.bound.address.len()..]);
            targets.push((target, strength));
        }
        for (target, _) in &mut targets {
            target.bound.needs.extend([(Right::Update, Vec::new()), (Right::Select, Vec::new())]);
            target.note_read(query.expressions());
        }

        let Body::Select(select) = &mut query.body else {
            return Err(Error::internal("a SELECT was bound as something else"));
        };
        match &select.grouping {
            _ if select.distinct != Distinct::No => return Err(refused(&locks[0], "DISTINCT clause")),
            Some(groups) if !groups.keys.is_empty() => return Err(refused(&locks[0], "GROUP BY clause")),
            _ if select.having.is_some() => return Err(refused(&locks[0], "HAVING clause")),
            Some(_) if !targets.is_empty() => return Err(refused(&locks[0], "aggregate functions")),
            _ => {}
        }
        for part in addresses {
            let output = self.computed(&part.name, part.read());
            query.columns.push(output.column.clone());
            select.outputs.insert(query.columns.len() - 1, output);
        }
        Ok(targets.into_iter().map(|(target, strength)| (target.bound, strength)).collect())
    }

    /// Puts the query over a view's table in the place of the view, with the addresses as further columns.
    fn read_through(&mut self, source: &mut Source, target: &super::target::Target) {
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

/// Takes the OFFSET out of the query, and raises its LIMIT.
fn skipping(query: &mut Query) -> Result<Waiting> {
    if query.with_ties {
        return Err(errors::syntax("SKIP LOCKED and WITH TIES options cannot be used together"));
    }
    let (limit, offset) = (rows_count(query.limit.as_ref())?, rows_count(query.offset.as_ref())?);
    let (mut known, mut parameters) = (SKIPPED_ROWS_MAX, Vec::new());
    for (count, expr) in [(limit, query.limit.take()), (offset, query.offset.take())] {
        match count {
            RowsCount::Absent => {}
            RowsCount::Known(count) => known = known.saturating_add(count.max(0)),
            RowsCount::Parameter(_) => parameters.extend(expr),
        }
    }
    if limit != RowsCount::Absent {
        let plus = resolve_operator("+", &[&PgType::Int8, &PgType::Int8]).expect("integers can be added").function;
        let sum = |sum, count| {
            Expr::new(
                PgType::Int8,
                ExprKind::Call(Call { function: plus.into(), args: vec![count, sum], variadic: false }),
            )
        };
        query.limit = Some(parameters.into_iter().fold(Expr::integer(PgType::Int8, known), sum));
    }
    Ok(Waiting::Skip { limit, offset })
}

fn rows_count(expr: Option<&Expr>) -> Result<RowsCount> {
    match expr.map(|expr| &expr.kind) {
        None | Some(ExprKind::Constant(Constant::Null)) => Ok(RowsCount::Absent),
        Some(ExprKind::Constant(Constant::Integer(count))) => Ok(RowsCount::Known(*count)),
        Some(ExprKind::Parameter(at)) => Ok(RowsCount::Parameter(*at)),
        Some(ExprKind::Cast(count, _)) if matches!(count.ty, PgType::Int2 | PgType::Int4 | PgType::Int8) => {
            rows_count(Some(count))
        }
        Some(_) => Err(Error::unsupported("SKIP LOCKED with a computed LIMIT or OFFSET")
            .hint("Compute the number first, and pass it as a constant or a parameter.")),
    }
}

fn refused(lock: &LockClause, with: &str) -> Error {
    errors::not_allowed(format!("FOR {} is not allowed with {with}", lock.lock_type))
        .hint("Lock the rows with a plain SELECT first, and then run this query in the same transaction.")
}
