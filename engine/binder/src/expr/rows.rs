//! Rows as values: constructors, whole rows of relations, and their fields.

use super::calls::written_arguments;
use crate::Binder;
use crate::errors::{self, type_name};
use crate::names::{bare, parts};
use proto::Result;
use sqlparser::ast::{self, Expr as Written, FunctionArg, FunctionArgExpr};
use syntax::marks::ALL_FIELDS;
use tree::{Comparison, Expr, ExprKind, Test, Volatility};
use types::PgType;

/// A row with the fields `f1`, `f2` and so on.
pub(crate) fn constructed(fields: Vec<Expr>) -> Expr {
    let ty = fields.iter().zip(1..).map(|(field, number)| (format!("f{number}"), field.ty.clone())).collect();
    Expr::new(PgType::Composite(ty), ExprKind::Row { fields, presence: None })
}

/// Whether it was written as `(a, b)` or `ROW(a, b)`. Such rows are compared field by field, with SQL's rules for NULL.
pub(super) fn is_constructor(row: &Expr) -> bool {
    matches!(row.kind, ExprKind::Row { presence: None, .. })
}

/// The fields of a row; any other value is its own only field.
pub(crate) fn fields_of(row: Expr) -> Vec<Expr> {
    match (&row.ty, row.kind) {
        (_, ExprKind::Row { fields, .. }) => fields,
        (PgType::Composite(types), kind) => {
            let row = Expr::new(row.ty.clone(), kind);
            let field = |(at, (_, ty)): (usize, &(String, PgType))| {
                Expr::new(ty.clone(), ExprKind::Field(Box::new(row.clone()), at))
            };
            types.iter().enumerate().map(field).collect()
        }
        (_, kind) => vec![Expr::new(row.ty, kind)],
    }
}

/// Whether it is `(row).*`, which stands for all fields in a list.
pub(crate) fn is_expanded(written: &Written) -> bool {
    let Written::CompoundFieldAccess { access_chain, .. } = written else { return false };
    matches!(access_chain.last(), Some(ast::AccessExpr::Dot(Written::Identifier(name))) if name.value == ALL_FIELDS)
}

impl Binder<'_> {
    /// An operand of a comparison: the untyped fields of a row constructor stay untyped.
    pub(super) fn operand(&mut self, written: &Written) -> Result<Expr> {
        let mut fields = Vec::new();
        match bare(written) {
            Written::Tuple(written) => written.iter().try_for_each(|field| self.add_field(field, &mut fields))?,
            Written::Function(call) if parts(&call.name) == ["row"] => {
                for argument in written_arguments(&call.args) {
                    match argument {
                        FunctionArg::Unnamed(FunctionArgExpr::Expr(field)) => self.add_field(field, &mut fields)?,
                        FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => {
                            fields.extend(fields_of(self.row_of(name)?));
                        }
                        other => return Err(errors::syntax(format!("syntax error at or near \"{other}\""))),
                    }
                }
            }
            other => return self.expression(other),
        }
        Ok(constructed(fields))
    }

    /// One item of a row constructor or of VALUES: `t.*` is all columns of `t`.
    pub(crate) fn add_field(&mut self, written: &Written, fields: &mut Vec<Expr>) -> Result<()> {
        match written {
            Written::QualifiedWildcard(name, _) => fields.extend(fields_of(self.row_of(name)?)),
            other if is_expanded(other) => fields.extend(fields_of(self.value(other)?)),
            other => fields.push(self.operand(other)?),
        }
        Ok(())
    }

    /// An [`operand`](Binder::operand) as a value: what is still untyped is text.
    pub(super) fn typed_row(&mut self, row: Expr) -> Result<Expr> {
        match is_constructor(&row) {
            true => {
                fields_of(row).into_iter().map(|field| self.typed_row(field)).collect::<Result<_>>().map(constructed)
            }
            false => self.typed(row),
        }
    }

    /// `t.*` as one value.
    pub(crate) fn row_of(&mut self, name: &ast::ObjectName) -> Result<Expr> {
        if let Some(record) = self.record_named(&parts(name)) {
            return Ok(record);
        }
        let relation = self.relation_named(parts(name))?.clone();
        Ok(self.whole_row(&relation))
    }

    /// A row is NULL if all its fields are, and NOT NULL if none is.
    pub(super) fn null_test(&mut self, written: &Written, negated: bool) -> Result<Expr> {
        // As an extension, a later use may give a parameter its type: `$1 IS NULL OR id = $1`.
        let value = self.expression(written)?;
        let value = if matches!(value.kind, ExprKind::Parameter(_)) { value } else { self.typed(value)? };
        // A test of each field would compute the row once for each.
        if let PgType::Composite(fields) = &value.ty
            && !matches!(value.kind, ExprKind::Row { .. })
            && value.volatility() == Volatility::Volatile
        {
            let wanted = Expr::integer(PgType::Int4, if negated { 0 } else { fields.len() as i64 });
            let count = self.builtin_call("null_fields_count", vec![value])?;
            return self.compare(Expr::new(count.ty, ExprKind::Call(count.call)), Comparison::Eq, wanted);
        }
        Ok(Expr::all(fields_of(value).into_iter().map(|field| field.is(Test::Null, negated)).collect()))
    }

    /// A set-returning function runs before `construct` decides whether it is needed. PostgreSQL refuses all of them there, and we
    /// refuse those that have effects.
    pub(super) fn check_conditional<'e>(
        &mut self,
        construct: &str,
        parts: impl IntoIterator<Item = &'e Expr>,
    ) -> Result<()> {
        let sets =
            self.level().sets.iter().flatten().filter(|set| set.call.function.volatility == Volatility::Volatile);
        let columns = sets.flat_map(|set| set.columns.iter().map(|column| column.id)).collect::<Vec<_>>();
        if columns.is_empty() || !self.columns_read(parts).iter().any(|read| columns.contains(read)) {
            return Ok(());
        }
        Err(errors::not_allowed(format!("set-returning functions are not allowed in {construct}"))
            .hint("Move the set-returning function into a LATERAL item of FROM, and use its column."))
    }

    /// `(row).name`
    pub(crate) fn field(&mut self, row: Expr, name: &str) -> Result<Expr> {
        let PgType::Composite(types) = &row.ty else {
            let ty = type_name(&row.ty);
            let name = if name == ALL_FIELDS { "*" } else { name };
            let message = format!("column notation .{name} applied to type {ty}, which is not a composite type");
            return Err(errors::wrong_object(message));
        };
        match types.iter().position(|(own, _)| own == name) {
            Some(at) => Ok(fields_of(row).swap_remove(at)),
            None if name == ALL_FIELDS => Ok(row),
            None => Err(errors::undefined_column(format!("could not identify column \"{name}\" in record data type"))),
        }
    }
}
