//! The query for the rows that new ones may conflict with. It reads all rows, whatever privileges and policies say.
//!
//! Few keys are parameters of a condition, so that the plan and its fragments are cached. More are joined with the table.

use super::entries::{Entries, Exclusion};
use crate::assign::internal;
use crate::constraints::key_lookups::{equal, prepared};
use crate::context::{Session, View};
use crate::expressions::{incoming, schema_of};
use crate::target::Target;
use arrow::array::{ArrayRef, BooleanArray, RecordBatch};
use arrow::compute::filter;
use binder::BoundQuery;
use datafusion::scalar::ScalarValue;
use functions::error::to_error;
use functions::ranges::CONSTRUCTOR;
use futures::StreamExt;
use planner::target::{ADDRESS, Narrowing};
use proto::{Error, Result};
use service::RowStream;
use std::sync::Arc;
use tree::signatures::resolve_operator;
use tree::{
    Builder, Call, Comparison, Expr, ExprKind, FromItem, Query, RelationName, SortKey, Subquery, SubqueryKind, Test,
};
use types::range::Range;
use types::{Formatter, PgType};

/// A list of parameters repeats its last key up to the next of these lengths. They are few, because each needs its own plan.
const LENGTHS: [usize; 4] = [1, 4, 16, 64];
/// Beside a join, up to this many different values of a column exclude chunks one by one. Of more, their range does.
const VALUES_FEW: usize = 64;

/// The rows to read. The query may return others too.
pub(super) struct Nearby {
    /// The position of each item with `=`, and its values.
    keys: Vec<(usize, ArrayRef)>,
    /// Their periods overlap it.
    hull: Range,
}

#[derive(Clone, Copy)]
pub(super) enum Visibility {
    Statement,
    Newest,
}

impl Nearby {
    pub fn overlapping(hull: Range) -> Nearby {
        Nearby { keys: Vec::new(), hull }
    }

    pub fn of(exclusion: &Exclusion, entries: &Entries) -> Result<Nearby> {
        let may_conflict = entries.ranges.iter().map(|range| Some(range.is_some())).collect::<BooleanArray>();
        let key = |at: usize| filter(&entries.values[at], &may_conflict).map(|values| (at, values)).map_err(internal);
        let keys = (0..exclusion.items.len()).filter(|at| !exclusion.is_period(*at)).map(key);
        Ok(Nearby { keys: keys.collect::<Result<_>>()?, hull: entries.hull.clone() })
    }

    /// For each item, that it is among its values. `None` if they are too many.
    fn lists(&self, exclusion: &Exclusion, parameters: &mut Parameters) -> Result<Option<Vec<Expr>>> {
        let count = self.keys.first().map_or(0, |(_, values)| values.len());
        let Some(length) = LENGTHS.into_iter().find(|length| *length >= count) else { return Ok(None) };
        let mut conditions = Vec::new();
        for (at, values) in &self.keys {
            let (value, mut items) = (Box::new(exclusion.compared_item(*at)), Vec::new());
            for row in 0..length {
                let key = ScalarValue::try_from_array(values, row.min(count - 1)).map_err(to_error)?;
                items.push(parameters.add(&value.ty.without_modifiers(), key));
            }
            conditions.push(Expr::condition(match length {
                1 => ExprKind::Compare { left: value, op: Comparison::Eq, right: Box::new(items.remove(0)) },
                _ => ExprKind::InList { value, items, negated: false },
            }));
        }
        Ok(Some(conditions))
    }

    /// That the items equal those of an incoming row, and these rows.
    fn joined(&self, exclusion: &Exclusion, builder: &mut Builder) -> Result<(Expr, RecordBatch)> {
        let items = self.keys.iter().map(|(at, _)| exclusion.compared_item(*at)).collect::<Vec<_>>();
        let columns = items.iter().map(|item| builder.column("key", item.ty.clone())).collect::<Vec<_>>();
        let values = self.keys.iter().map(|(_, values)| Arc::clone(values)).collect();
        let rows = RecordBatch::try_new(schema_of(&columns), values).map_err(internal)?;
        let equalities = items.into_iter().zip(&columns).map(|(item, key)| equal(item, key.read()));
        let condition = Expr::all(equalities.collect::<Result<_>>()?);
        let from = FromItem::relation("n", RelationName::INCOMING, columns);
        let query = builder.select(vec![Expr::boolean(true)], Some(from), Some(condition));
        Ok((Expr::condition(ExprKind::Subquery(Box::new(Subquery { kind: SubqueryKind::Exists, query }))), rows))
    }

    fn narrowings(&self, exclusion: &Exclusion) -> Vec<Narrowing> {
        let narrowing = |(at, values): &(usize, ArrayRef)| {
            let item = Some(&exclusion.items[*at]).filter(|item| item.ty.folding().is_none())?;
            let column = exclusion.row.iter().find(|column| item.as_column() == Some(column.id))?;
            Narrowing::to(&column.name, values, VALUES_FEW)
        };
        self.keys.iter().filter_map(narrowing).collect()
    }
}

/// The values of the constraint's items, sorted by those with `=` and then by the period.
pub(super) async fn sorted_values(
    session: &mut Session,
    exclusion: &Exclusion,
    nearby: Nearby,
    visibility: Visibility,
) -> Result<RowStream> {
    if nearby.hull.is_empty() {
        return Ok(futures::stream::empty().boxed());
    }
    let (mut parameters, mut builder) = (Parameters::default(), Builder::after(&exclusion.row));
    let mut conditions = near(exclusion, &nearby.hull, &mut parameters)?;
    let (mut only, mut keys) = (Vec::new(), Vec::new());
    if let Some(lists) = nearby.lists(exclusion, &mut parameters)? {
        conditions.extend(lists);
    } else {
        let (condition, rows) = nearby.joined(exclusion, &mut builder)?;
        conditions.push(condition);
        (only, keys) = (nearby.narrowings(exclusion), incoming(rows));
    }
    let query = sorted_query(exclusion, conditions, builder);
    let (target, catalog) = (Target::of_system(Arc::clone(&exclusion.table), "r"), session.catalog().await);
    let whole = [vec![target.relation(&catalog, Vec::new())], keys.clone()].concat();
    let query = BoundQuery { parameters: parameters.types, ..BoundQuery::of(query) };
    let plan = prepared(session, &exclusion.table, query, &whole).await?;
    let (view, catalog) = match visibility {
        Visibility::Statement => (View::OwnWrites, catalog),
        Visibility::Newest => {
            session.transaction().lock().await.newest().await.map(|(at, newest)| (View::At(at), newest))?
        }
    };
    keys.push(target.relation(&catalog, only));
    session.query(&plan, &parameters.values, &keys, view).await
}

fn sorted_query(exclusion: &Exclusion, mut conditions: Vec<Expr>, mut builder: Builder) -> Query {
    let address = ADDRESS.map(|(name, _)| builder.column(name, PgType::Int8));
    let from =
        FromItem::relation("r", RelationName::Target(exclusion.table.id), [&exclusion.row[..], &address].concat());
    conditions.extend(exclusion.condition.clone());
    let mut query = builder.select(exclusion.guarded_items(), Some(from), Some(Expr::all(conditions)));
    let mut order = (0..query.columns.len()).collect::<Vec<_>>();
    order.sort_by_key(|at| exclusion.is_period(*at));
    let key = |at: usize| SortKey { expr: query.columns[at].read(), descending: false, nulls_first: false };
    query.order_by = order.into_iter().map(key).collect();
    query
}

/// Conditions that hold for each row whose period overlaps `hull`.
fn near(exclusion: &Exclusion, hull: &Range, parameters: &mut Parameters) -> Result<Vec<Expr>> {
    let Some((at, ty)) = exclusion.period.filter(|_| *hull != Range::UNBOUNDED) else { return Ok(Vec::new()) };
    let period = &exclusion.items[at];
    // Comparisons of columns are much faster than making ranges, and they exclude chunks and segments.
    if let ExprKind::Call(call) = &period.kind
        && call.function.implementation == CONSTRUCTOR
        && call.args[..2].iter().all(|bound| bound.as_column().is_some())
    {
        let mut conditions = Vec::new();
        for (bound, (op, limit)) in
            call.args.iter().zip([(Comparison::LtEq, hull.upper()), (Comparison::GtEq, hull.lower())])
        {
            let Some(limit) = limit else { continue };
            let limit = ScalarValue::try_from_array(&ty.point_column(&[Some(limit.clone())]), 0).map_err(to_error)?;
            let (left, right) = (Box::new(bound.clone()), Box::new(parameters.add(ty.subtype(), limit)));
            let compared = Expr::condition(ExprKind::Compare { left, op, right });
            let is_required = (exclusion.row.iter().zip(&exclusion.table.columns))
                .any(|(own, column)| bound.as_column() == Some(own.id) && !column.nullable);
            conditions.push(if is_required {
                compared
            } else {
                Expr::any(vec![compared, bound.clone().is(Test::Null, false)])
            });
        }
        return Ok(conditions);
    }
    let overlaps =
        resolve_operator("&&", &[&period.ty, &period.ty]).map_err(|_| Error::internal("ranges have no &&"))?;
    let hull = parameters.add(&period.ty, ScalarValue::from(ty.text(hull, &Formatter::UTC)));
    let args = vec![exclusion.guarded_items().swap_remove(at), hull];
    Ok(vec![Expr::condition(ExprKind::Call(Call { function: overlaps.function.into(), args, variadic: false }))])
}

#[derive(Default)]
struct Parameters {
    types: Vec<PgType>,
    values: Vec<ScalarValue>,
}

impl Parameters {
    fn add(&mut self, ty: &PgType, value: ScalarValue) -> Expr {
        self.types.push(ty.clone());
        self.values.push(value);
        Expr::new(ty.clone(), ExprKind::Parameter(self.types.len() - 1))
    }
}
