//! `SELECT a 'x'`. PostgreSQL reads a literal of the type `a`. As an extension, `'x'` is a label if there is no such type.

use crate::Binder;
use proto::{Error, Result, SqlState};
use syntax::ast::{self, CastForm, Const, ExprKind};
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
    let (label, ty) = match &mut item.kind {
        _ if item.is_parenthesized => return None,
        ExprKind::Op { right: last, .. }
        | ExprKind::Distinct { right: last, .. }
        | ExprKind::PrefixOp { arg: last, .. }
        | ExprKind::Not(last) => return take_label(last),
        ExprKind::BoolExpr { args, .. } => return take_label(args.last_mut()?),
        ExprKind::TypeCast { arg, type_name, form: CastForm::Literal } => {
            (arg.as_string()?.to_owned(), type_name.clone())
        }
        _ => return None,
    };
    let number = |digits| ast::Expr::new(ExprKind::Const(Const::Number(digits)), item.location);
    item.kind = match ty.modifiers.is_empty() {
        true => ExprKind::ColumnRef(ty.name),
        false => ast::Expr::call(ty.name, ty.modifiers.into_iter().map(number).collect()).kind,
    };
    Some(label)
}
