//! What an index can look up of `LIKE`, `ILIKE` and comparisons that ignore case.

use super::scan_predicates::{Expr, call_with_text, equated, operands, text};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{Column, LikeExpr};
use functions::{ScalarKind, ScalarProperty, physical_call};
use proto::TextCondition;

/// `condition` reads one column.
pub(super) fn of(condition: &Expr) -> Option<TextCondition> {
    let mut found = TextCondition::default();
    for term in operands(condition, Operator::Or) {
        let value = if let Some(like) = term.downcast_ref::<LikeExpr>() {
            found.patterns.push(pieces(text(like.pattern()).filter(|_| !like.negated() && !like.case_insensitive())?));
            like.expr()
        } else if let Some((value, prefix)) = call_with_text(term, ScalarKind::StartsWith) {
            found.patterns.push(vec![prefix.to_owned()]);
            value
        } else {
            let (value, items) = equated(term)?;
            found.texts.extend(items.iter().map(|item| text(item).map(str::to_owned)).collect::<Option<Vec<_>>>()?);
            value
        };
        is_column_in_some_case(value).then_some(())?;
    }
    Some(found)
}

fn is_column_in_some_case(value: &Expr) -> bool {
    match physical_call(value) {
        Some((kind, args)) => kind.has(ScalarProperty::KeepsLetters) && is_column_in_some_case(&args[0]),
        None => value.is::<Column>(),
    }
}

/// What stands between the wildcards.
fn pieces(pattern: &str) -> Vec<String> {
    let (mut pieces, mut piece, mut characters) = (Vec::new(), String::new(), pattern.chars());
    while let Some(next) = characters.next() {
        match next {
            '%' | '_' if piece.is_empty() => {}
            '%' | '_' => pieces.push(std::mem::take(&mut piece)),
            '\\' => piece.extend(characters.next()),
            other => piece.push(other),
        }
    }
    pieces.push(piece);
    pieces
}
