//! `json_populate_recordset(NULL::readings, $1)` in FROM is `json_to_recordset($1)` with the columns of that table or view.

use super::from::Item;
use super::functions::unchecked_columns;
use crate::expr::Called;
use crate::scope::Role;
use crate::{Binder, Writable, errors, relation_domains};
use proto::{Result, TableId};
use syntax::ast::{self, Alias, Const, ExprKind, FuncArg};
use tree::{RelationName, Rows, StoredRelation};
use types::PgType;

type Fields = Vec<(String, PgType)>;

impl Binder<'_> {
    /// `None` for any other call.
    pub(super) fn populated_source(
        &mut self,
        name: &str,
        arguments: &[FuncArg],
        ordinality: bool,
        alias: Option<&Alias>,
    ) -> Result<Option<Item>> {
        let (Some((kind @ ("json" | "jsonb"), many @ ("" | "set"))), [base, _]) =
            (name.split_once("_populate_record"), arguments)
        else {
            return Ok(None);
        };
        let Some(ty) = null_type(base) else { return Ok(None) };
        let (function, json) = (format!("{kind}_to_record{many}"), &arguments[1..]);
        if ty.parts() == ["record"] {
            return self.function_source(&ast::QualifiedName::of(&[&function]), json, ordinality, alias).map(Some);
        }
        let (schema, own) = self.qualified(ty.parts())?;
        let relation = RelationName::written(schema.as_deref(), &own);
        let Some((id, fields)) = self.row_type(&relation)? else { return Ok(None) };
        if alias.is_some_and(|alias| alias.columns.iter().any(|column| column.type_name.is_some())) {
            let message = "a column definition list is redundant for a function returning a named composite type";
            return Err(errors::syntax(message));
        }
        // A cast would cut what is too long. The column that it is stored in refuses it.
        let uncut = |(name, ty)| {
            (name, if matches!(ty, PgType::Varchar(_) | PgType::Bpchar(_)) { PgType::Varchar(None) } else { ty })
        };
        let defined = fields.into_iter().map(uncut).collect();
        let given = self.arguments(json)?;
        let Called::Function(bound) = self.call(&function, given)? else { unreachable!("it is no form of SQL") };
        let set = self.set_call(bound.call, &bound.ty, defined, Role::Output);
        self.collations.note(&set.columns, &self.environment.catalog.field_collations(id));
        let domains = relation_domains(&relation, self.environment);
        let unchecked = unchecked_columns(&set.columns, (0..set.columns.len()).map(|at| domains.field(at)));
        let mut columns = set.columns.clone();
        columns.extend(ordinality.then(|| self.new_column("ordinality", PgType::Int8, Role::Output)));
        let rows = Rows::Functions { calls: vec![set], ordinality };
        let (rows, columns) = self.checked_rows(name, rows, columns, &unchecked)?;
        self.source_of_query(name, rows, &columns, alias).map(Some)
    }

    /// The id and the columns of a relation. This takes no privilege, and does not count as reading a table.
    fn row_type(&self, name: &RelationName) -> Result<Option<(TableId, Fields)>> {
        let catalog = self.environment.catalog;
        if let Ok(Some(Writable::Table(table))) = catalog.writable(name) {
            return Ok(Some((table.id, table.columns.into_iter().map(|column| (column.name, column.ty)).collect())));
        }
        let Some(StoredRelation::Id { id, .. }) = catalog.stored_relation(name) else { return Ok(None) };
        let relation = catalog.relation(&RelationName::unchecked(id))?;
        Ok(relation.map(|it| (id, it.columns.into_iter().map(|column| (column.name, column.ty)).collect())))
    }
}

/// The name in `NULL::name`.
fn null_type(argument: &FuncArg) -> Option<&ast::QualifiedName> {
    let ExprKind::TypeCast { arg, type_name, .. } = &argument.value.kind else { return None };
    (argument.name.is_none() && arg.kind == ExprKind::Const(Const::Null) && type_name.dimensions == 0)
        .then_some(&type_name.name)
}
