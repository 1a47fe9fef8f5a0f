//! What an index can look up of `@@`.

use super::scan_predicates::{Expr, call_with_text, text};
use datafusion::physical_expr::expressions::{CaseExpr, Column, IsNotNullExpr};
use functions::{ScalarKind, physical_call};
use proto::LexemeCondition;
use textsearch::Query;

/// `condition` reads one column, and rejects NULL.
pub(super) fn of(condition: &Expr) -> Option<LexemeCondition> {
    let (vector, query) = call_with_text(condition, ScalarKind::TsMatch)?;
    let (configuration, value) = match physical_call(bare(vector)) {
        Some((ScalarKind::ToTsvector, args)) => (Some(text(&args[0])?.to_owned()), &args[1]),
        _ => (None, vector),
    };
    bare(value).is::<Column>().then_some(())?;
    Some(LexemeCondition { configuration, alternatives: Query::parse(query).ok()?.required_lexemes()? })
}

/// An expression that has the same value unless the column is NULL. The optimizer has turned `coalesce` into a `CASE`.
fn bare(value: &Expr) -> &Expr {
    let value = lowering::lazy::original(value);
    if let Some((ScalarKind::ColumnType, args)) = physical_call(value) {
        return bare(&args[0]);
    }
    let is_known =
        |test: &Expr| test.downcast_ref::<IsNotNullExpr>().is_some_and(|test| bare(test.arg()).is::<Column>());
    match value.downcast_ref::<CaseExpr>().filter(|case| case.expr().is_none()).map(CaseExpr::when_then_expr) {
        Some([(test, known), ..]) if is_known(test) => bare(known),
        _ => value,
    }
}
