//! Rows as values: constructors, whole rows of relations, and their fields.

use crate::Binder;
use crate::errors::{self, type_name};
use proto::Result;
use syntax::ast::{self, Expr as Written, ExprKind as Form, Selector};
use tree::{Expr, ExprKind, Test, Volatility};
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
        (ty, kind) if let Some(types) = ty.row_fields() => {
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
    matches!(&written.kind, Form::Indirection { path, .. } if path.last() == Some(&Selector::Star))
}

pub(super) fn not_composite(field: &str, ty: &PgType) -> proto::Error {
    let ty = type_name(ty);
    errors::wrong_object(format!("column notation .{field} applied to type {ty}, which is not a composite type"))
}

impl Binder<'_> {
    /// An operand of a comparison: the untyped fields of a row constructor stay untyped.
    pub(super) fn operand(&mut self, written: &Written) -> Result<Expr> {
        let Form::RowExpr { fields: items, .. } = &written.kind else { return self.expression(written) };
        let mut fields = Vec::new();
        items.iter().try_for_each(|item| self.add_field(item, &mut fields))?;
        Ok(constructed(fields))
    }

    /// A value that is about to become a `ty`, which gives the fields of a row constructor their types.
    pub(crate) fn expression_for(&mut self, written: &Written, ty: &PgType) -> Result<Expr> {
        if matches!(ty, PgType::Row(_)) { self.operand(written) } else { self.expression(written) }
    }

    /// The table whose whole row the value is.
    pub(super) fn table_of_row(&self, row: &Expr) -> Option<proto::TableId> {
        if let ExprKind::Call(call) = &row.kind {
            return self.environment.catalog.returned_relation(call.function.routine()?.oid);
        }
        let ExprKind::Row { fields, presence: Some(_) } = &row.kind else { return None };
        let mut tables =
            self.levels.iter().flat_map(|level| &level.namespace.relations).filter(|it| it.schema.is_some());
        tables.find(|table| table.columns.iter().filter(|it| !it.hidden).map(|it| &it.value).eq(fields))?;
        let (name, _) = self.facts(fields.first()?.as_column()?).origin.as_ref()?.stored.as_ref()?;
        let tree::StoredRelation::Id { id, .. } = self.environment.catalog.stored_relation(name)? else { return None };
        Some(id)
    }

    /// One item of a row constructor or of VALUES: `t.*` is all columns of `t`.
    pub(crate) fn add_field(&mut self, written: &Written, fields: &mut Vec<Expr>) -> Result<()> {
        match !written.is_parenthesized && (matches!(written.kind, Form::Star(_)) || is_expanded(written)) {
            true => fields.extend(fields_of(self.value(written)?)),
            false => fields.push(self.operand(written)?),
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
    pub(crate) fn row_of(&mut self, name: &ast::QualifiedName) -> Result<Expr> {
        if let Some(record) = self.record_named(&name.parts()) {
            return Ok(record);
        }
        let relation = self.relation_named(name.parts())?.clone();
        Ok(self.whole_row(&relation))
    }

    /// A row is NULL if all its fields are, and NOT NULL if none is.
    pub(super) fn null_test(&mut self, written: &Written, negated: bool) -> Result<Expr> {
        // As an extension, a later use may give a parameter its type: `$1 IS NULL OR id = $1`.
        let value = self.expression(written)?;
        let value = if matches!(value.kind, ExprKind::Parameter(_)) { value } else { self.typed(value)? };
        // In a stored definition, any row but a constructor may gain fields.
        if value.ty.row_fields().is_some() && !is_constructor(&value) {
            return Ok(value.is(Test::NullFields, negated));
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
        self.collations.note_type(&row.ty);
        let Some(types) = row.ty.row_fields() else { return Err(not_composite(name, &row.ty)) };
        match types.iter().position(|(own, _)| own == name) {
            Some(at) if matches!(row.kind, ExprKind::Row { .. }) => Ok(fields_of(row).swap_remove(at)),
            Some(at) => Ok(Expr::new(types[at].1.clone(), ExprKind::Field(Box::new(row), at))),
            None if let PgType::Row(own) = &row.ty => {
                Err(errors::undefined_column(format!("column \"{name}\" not found in data type {}", own.name)))
            }
            None => Err(errors::undefined_column(format!("could not identify column \"{name}\" in record data type"))),
        }
    }
}
