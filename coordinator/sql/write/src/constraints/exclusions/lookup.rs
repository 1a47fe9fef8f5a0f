//! The query for the rows that new ones may conflict with. It reads all rows, whatever privileges and policies say.

use super::entries::{Entries, Exclusion};
use crate::constraints::key_lookups::prepared;
use crate::context::{Session, View};
use crate::target::Target;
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
use tree::{Builder, Call, Comparison, Expr, ExprKind, FromItem, Query, RelationName, SortKey, Test};
use types::range::Range;
use types::{Formatter, PgType};

/// Up to this many different values of a column are looked for one by one. Of more, their range is.
const VALUES_FEW: usize = 64;

/// The rows to read. The query may return others too.
pub(super) struct Nearby {
    keys: Vec<Narrowing>,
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

    pub fn of(exclusion: &Exclusion, entries: &Entries) -> Nearby {
        let items = exclusion.items.iter().enumerate().filter(|(at, _)| !exclusion.is_period(*at));
        let keys = items.filter(|(_, item)| item.ty.folding().is_none()).filter_map(|(at, item)| {
            let column = exclusion.row.iter().find(|column| item.as_column() == Some(column.id))?;
            Narrowing::to(&column.name, &entries.values[at], VALUES_FEW)
        });
        Nearby { keys: keys.collect(), hull: entries.hull.clone() }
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
    let mut parameters = Parameters::default();
    let query = sorted_query(exclusion, near(exclusion, &nearby.hull, &mut parameters)?);
    let (target, catalog) = (Target::of_system(Arc::clone(&exclusion.table), "r"), session.catalog().await);
    let whole = vec![target.relation(&catalog, Vec::new())];
    let query = BoundQuery { parameters: parameters.types, ..BoundQuery::of(query) };
    let plan = prepared(session, &exclusion.table, query, &whole).await?;
    let (view, catalog) = match visibility {
        Visibility::Statement => (View::OwnWrites, catalog),
        Visibility::Newest => {
            session.transaction().lock().await.newest().await.map(|(at, newest)| (View::At(at), newest))?
        }
    };
    session.query(&plan, &parameters.values, &vec![target.relation(&catalog, nearby.keys)], view).await
}

fn sorted_query(exclusion: &Exclusion, mut conditions: Vec<Expr>) -> Query {
    let mut builder = Builder::after(&exclusion.row);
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
