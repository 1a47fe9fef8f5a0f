//! Takes the conditions of a filter apart, for what a scan and its indexes are told of them.

use arrow::array::ArrayRef;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, InListExpr, LikeExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use functions::internal::in_set::InSet;
use functions::{ScalarKind, physical_call};
use proto::{PredicateKind, Scalar};
use std::sync::Arc;

pub(crate) type Expr = Arc<dyn PhysicalExpr>;

/// Those of a chain of one operator, from the left.
pub(crate) fn operands(expr: &Expr, operator: Operator) -> Vec<&Expr> {
    let (mut open, mut found) = (vec![expr], Vec::new());
    while let Some(expr) = open.pop().map(lowering::lazy::original) {
        match expr.downcast_ref::<BinaryExpr>().filter(|both| *both.op() == operator) {
            Some(both) => open.extend([both.right(), both.left()]),
            None => found.push(expr),
        }
    }
    found
}

/// The value and the items of `value IN (…)` or `value = item`.
pub(crate) fn equated(part: &Expr) -> Option<(&Expr, &[Expr])> {
    Some(match part.downcast_ref::<InListExpr>().filter(|list| !list.negated()) {
        Some(list) => (list.expr(), list.list()),
        None => match part.downcast_ref::<BinaryExpr>().filter(|part| *part.op() == Operator::Eq)? {
            equal if equal.left().is::<Literal>() => (equal.right(), std::slice::from_ref(equal.left())),
            equal => (equal.left(), std::slice::from_ref(equal.right())),
        },
    })
}

/// The value that must equal one of some constants, and these.
pub(crate) fn listed(term: &Expr) -> Option<(&Expr, ArrayRef)> {
    if let Some(call) = term.downcast_ref::<ScalarFunctionExpr>() {
        return Some((call.args().first()?, Arc::clone(InSet::of(call.fun())?.values())));
    }
    let (value, items) = equated(term)?;
    let items = items.iter().map(|item| Some(item.downcast_ref::<Literal>()?.value().clone()));
    Some((value, ScalarValue::iter_to_array(items.collect::<Option<Vec<_>>>()?).ok()?))
}

pub(crate) fn text(expr: &Expr) -> Option<&str> {
    expr.downcast_ref::<Literal>()?.value().try_as_str()?
}

/// The arguments of `function(value, 'text')`.
pub(crate) fn call_with_text(expr: &Expr, function: ScalarKind) -> Option<(&Expr, &str)> {
    let (_, [value, constant]) = physical_call(expr).filter(|(kind, _)| *kind == function)? else {
        return None;
    };
    Some((value, text(constant)?))
}

/// The text and the pattern of `text LIKE 'pattern'`.
pub(crate) fn like(part: &Expr) -> Option<(&Expr, &str)> {
    let like = part.downcast_ref::<LikeExpr>().filter(|like| !like.negated() && !like.case_insensitive())?;
    Some((like.expr(), text(like.pattern())?))
}

/// What stands before, between and after the wildcards of a pattern.
pub(crate) fn pieces(pattern: &str) -> Vec<String> {
    let (mut pieces, mut piece, mut characters) = (Vec::new(), String::new(), pattern.chars());
    while let Some(next) = characters.next() {
        match next {
            '%' | '_' => pieces.push(std::mem::take(&mut piece)),
            '\\' => piece.extend(characters.next()),
            other => piece.push(other),
        }
    }
    pieces.push(piece);
    pieces
}

/// A text, and the range of what it must start with.
pub(crate) fn prefixed(part: &Expr) -> Option<(&Expr, PredicateKind)> {
    let (value, prefix) = if let Some((value, pattern)) = like(part) {
        (value, pieces(pattern).swap_remove(0))
    } else if let Some((value, pattern)) = call_with_text(part, ScalarKind::RegexpIsMatch) {
        let pattern = pattern.strip_prefix('^').filter(|pattern| !pattern.contains('|'))?;
        let mut literal =
            pattern.chars().take_while(|c| c.is_alphanumeric() || "_-/:".contains(*c)).collect::<String>();
        // A quantifier may follow the last character.
        literal.pop();
        (value, literal)
    } else if let Some(equal) = part.downcast_ref::<BinaryExpr>().filter(|part| *part.op() == Operator::Eq) {
        let (ScalarKind::WithoutBlanks, [padded, ..]) = physical_call(equal.left())? else { return None };
        (padded, text(equal.right())?.to_owned())
    } else {
        call_with_text(part, ScalarKind::StartsWith).map(|(value, prefix)| (value, prefix.to_owned()))?
    };
    Some((value, starting_with(prefix)?))
}

/// `None` if any text may.
pub(crate) fn starting_with(prefix: String) -> Option<PredicateKind> {
    let mut above = prefix.clone();
    let next = (above.pop()?..=char::MAX).nth(1)?;
    above.push(next);
    Some(PredicateKind::Range { min: Some(Scalar::Text(prefix)), max: Some(Scalar::Text(above)) })
}
