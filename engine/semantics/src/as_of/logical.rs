//! The marker of an as-of join. Its first condition compares the times; its others are the *tolerance*: the
//! nearest row counts only if they hold.

use datafusion::common::JoinType;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Join};
use functions::internal::as_of::MARKER;
use functions::{ScalarKind, call};

pub fn marker(conditions: Expr) -> Expr {
    call(MARKER, vec![conditions])
}

pub fn within_marker(condition: &Expr) -> Option<&Expr> {
    match condition {
        Expr::ScalarFunction(call) if ScalarKind::of(&call.func) == ScalarKind::AsOfMatch => call.args.first(),
        _ => None,
    }
}

pub fn is_marked(join: &Join) -> bool {
    matches!(join.join_type, JoinType::Inner | JoinType::Left)
        && join.filter.iter().flat_map(split_conjunction).any(|condition| within_marker(condition).is_some())
}
