//! Trees as SQL text.
//!
//! sqlparser's `Display` guesses whether a text is escaped already: it leaves a quote single when a backslash or another
//! quote stands before it. And it writes `- -1` as `--1`, which begins a comment. Text whose quotes are all doubled passes
//! through it unchanged, so the tree is prepared that way first.

use crate::walk::{Tree, visit_mut};
use sqlparser::ast::{CastKind, Expr, Ident, UnaryOperator, Value, ValueWithSpan, VisitorMut};
use std::fmt::Display;
use std::mem;
use std::ops::ControlFlow;

/// SQL that reads back as this tree.
pub fn print<T: Tree + Clone + Display>(tree: &T) -> String {
    let mut escaped = tree.clone();
    let _ = visit_mut(&mut escaped, &mut Escape);
    escaped.to_string()
}

/// A string literal with exactly this value.
pub fn literal(text: &str) -> String {
    format!("'{}'", doubled(text, '\''))
}

fn doubled(text: &str, quote: char) -> String {
    text.replace(quote, &String::from_iter([quote, quote]))
}

struct Escape;

impl VisitorMut for Escape {
    type Break = ();

    fn pre_visit_value(&mut self, value: &mut ValueWithSpan) -> ControlFlow<()> {
        if let Value::SingleQuotedString(text) | Value::NationalStringLiteral(text) = &mut value.value {
            *text = doubled(text, '\'');
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_ident(&mut self, ident: &mut Ident) -> ControlFlow<()> {
        if let Some(quote) = ident.quote_style {
            ident.value = doubled(&ident.value, quote);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::UnaryOp { op, expr: operand } = expr
            && *op != UnaryOperator::Not
            && begins_with_operator(operand)
        {
            **operand = Expr::Nested(Box::new(mem::replace(operand, Expr::value(Value::Null))));
        }
        ControlFlow::Continue(())
    }
}

fn begins_with_operator(expr: &Expr) -> bool {
    match expr {
        Expr::UnaryOp { .. } => true,
        Expr::Value(value) => matches!(&value.value, Value::Number(digits, _) if digits.starts_with('-')),
        Expr::BinaryOp { left: first, .. }
        | Expr::Cast { kind: CastKind::DoubleColon, expr: first, .. }
        | Expr::AtTimeZone { timestamp: first, .. } => begins_with_operator(first),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parsed(sql: &str) -> Expr {
        crate::parser(sql).unwrap().parse_expr().unwrap()
    }

    proptest! {
        #[test]
        fn texts_and_names_read_back_unchanged(text in r#"['"\\a/*$ -]{1,8}"#) {
            let constant = Expr::value(Value::SingleQuotedString(text.clone()));
            let name = Expr::Identifier(Ident::with_quote('"', text));
            prop_assert_eq!(parsed(&print(&constant)), constant);
            prop_assert_eq!(parsed(&print(&name)), name);
        }
    }

    #[test]
    fn prefix_operators_do_not_run_together() {
        for (written, printed) in [("- -1", "-(-1)"), ("@ -5 + 1", "@(-5 + 1)"), ("3 - - -1", "3 - -(-1)")] {
            assert_eq!(print(&parsed(written)), printed);
        }
    }
}
