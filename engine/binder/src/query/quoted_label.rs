//! `SELECT a 'x'`. PostgreSQL reads a literal of the type `a`. As an extension, `'x'` is a label if there is no such type.

use crate::Binder;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{self, DataType, Value};
use tree::Expr;

impl Binder<'_> {
    /// The label and the value of a select item that has failed with `error`. That stands unless the item is right in this reading.
    pub(super) fn with_quoted_label(&mut self, written: &ast::Expr, error: Error) -> Result<(String, Expr)> {
        let mut value = written.clone();
        match take_label(&mut value).filter(|_| error.code == SqlState::UNDEFINED_OBJECT) {
            Some(label) => self.expression(&value).map(|value| (label, value)).or(Err(error)),
            None => Err(error),
        }
    }
}

fn take_label(item: &mut ast::Expr) -> Option<String> {
    let (literal, name, modifiers) = match item {
        ast::Expr::BinaryOp { right: last, .. } | ast::Expr::UnaryOp { expr: last, .. } => return take_label(last),
        ast::Expr::Cast { expr, data_type: DataType::Custom(name, modifiers), .. } => (expr, name, modifiers),
        _ => return None,
    };
    let ast::Expr::Value(literal) = &**literal else { return None };
    let parts = name.0.iter().map(|part| part.as_ident().cloned()).collect::<Option<Vec<_>>>()?;
    // In `'x'::a`, the name comes last.
    let (Value::SingleQuotedString(label), true) =
        (literal.value.clone(), parts.first()?.span.start < literal.span.start)
    else {
        return None;
    };
    let numbers =
        modifiers.iter().map(|digits| ast::Expr::value(Value::Number(digits.clone(), false))).collect::<Vec<_>>();
    *item = match (&parts[..], numbers.is_empty()) {
        ([column], true) => ast::Expr::Identifier(column.clone()),
        (_, true) => ast::Expr::CompoundIdentifier(parts.clone()),
        ([function], false) => syntax::call(&function.value, numbers),
        _ => return None,
    };
    Some(label)
}
