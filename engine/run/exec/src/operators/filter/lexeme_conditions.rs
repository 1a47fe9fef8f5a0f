//! What an index can look up of `@@`.

use super::scan_predicates::{Expr, call_with_text, text};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_expr::expressions::{CaseExpr, Column, IsNotNullExpr};
use functions::internal::column_type::COLUMN_TYPE;
use proto::LexemeCondition;
use textsearch::Query;

/// `condition` reads one column, and rejects NULL.
pub(super) fn of(condition: &Expr) -> Option<LexemeCondition> {
    let (vector, query) = call_with_text(condition, "ts_match")?;
    let (configuration, value) = match bare(vector).downcast_ref::<ScalarFunctionExpr>() {
        Some(call) if call.name() == "to_tsvector" => (Some(text(&call.args()[0])?.to_owned()), &call.args()[1]),
        _ => (None, vector),
    };
    bare(value).is::<Column>().then_some(())?;
    Some(LexemeCondition { configuration, alternatives: Query::parse(query).ok()?.required_lexemes()? })
}

/// An expression that has the same value unless the column is NULL. The optimizer has turned `coalesce` into a `CASE`.
fn bare(value: &Expr) -> &Expr {
    let value = lowering::lazy::original(value);
    if let Some(call) = value.downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == COLUMN_TYPE) {
        return bare(&call.args()[0]);
    }
    let is_known =
        |test: &Expr| test.downcast_ref::<IsNotNullExpr>().is_some_and(|test| bare(test.arg()).is::<Column>());
    match value.downcast_ref::<CaseExpr>().filter(|case| case.expr().is_none()).map(CaseExpr::when_then_expr) {
        Some([(test, known), ..]) if is_known(test) => bare(known),
        _ => value,
    }
}
