//! The places of a query in which the engine can compute a call, but may refuse a sub-query. No body becomes one there.

use tree::{Body, Expr, ExprKind, FromItem, JoinKind, Query, Select};

/// The addresses of these expressions, in the query and in those within it.
pub(super) fn call_places(query: &Query) -> Vec<*const Expr> {
    let mut places = Vec::new();
    query.visit_queries(&mut |query| {
        let Body::Select(select) = &query.body else { return };
        // Some functions read their options only once.
        let options = query.aggregates().into_iter().flat_map(|call| &call.args).filter(|arg| !reads_columns(arg));
        places
            .extend(of_joins(select).into_iter().chain(of_gap_filling(select)).chain(options).map(std::ptr::from_ref));
    });
    places
}

fn of_joins(select: &Select) -> Vec<&Expr> {
    let (mut found, mut rest) = (Vec::new(), Vec::from_iter(&select.from));
    while let Some(item) = rest.pop() {
        let FromItem::Join(join) = item else { continue };
        rest.extend([&join.left, &join.right]);
        match &join.kind {
            JoinKind::Full => found.extend(&join.condition),
            JoinKind::AsOf(nearest) => found.extend(join.condition.iter().chain([nearest])),
            JoinKind::Inner | JoinKind::Left | JoinKind::Right => {}
        }
    }
    found
}

/// The HAVING of a query that fills gaps.
fn of_gap_filling(select: &Select) -> Option<&Expr> {
    let mut keys = select.grouping.iter().flat_map(|grouping| &grouping.keys);
    let fills_gaps =
        keys.any(|key| matches!(&key.value.kind, ExprKind::Call(call) if call.function.name == "time_bucket_gapfill"));
    select.having.as_ref().filter(|_| fills_gaps)
}

fn reads_columns(expr: &Expr) -> bool {
    let mut found = false;
    expr.visit(&mut |part| found |= part.as_column().is_some());
    found
}
