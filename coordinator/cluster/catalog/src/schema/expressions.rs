//! The stored expressions of tables and domains: where they stand, and how they follow changes of what they name.

use crate::{CatalogChange, CatalogState, Part, errors};
use definitions::{ColumnSource, IndexItem, TableDef};
use proto::{Result, TableId};
use tree::{ExprKind, Stored};

/// Writes the list once, for shared and for mutable references.
macro_rules! expressions {
    ($table:ident, $iter:ident, $expression:ident $(, $mut:tt)?) => {{
        let mut all = Vec::new();
        let mut add = |part: Part, found: Vec<_>| all.extend(found.into_iter().map(|stored| (part, stored)));
        for column in $table.columns.$iter() {
            add(Part::Default(column.id), column.default.$iter().collect());
            if let ColumnSource::Computed(stored) = &$($mut)? column.source {
                add(Part::Generated(column.id), vec![stored]);
            }
        }
        for check in $table.checks.$iter() {
            add(Part::Check(check.oid), vec![&$($mut)? check.condition]);
        }
        for index in $table.indexes.$iter() {
            let items = index.items.$iter().filter_map(IndexItem::$expression);
            add(Part::Index(index.oid), items.chain(index.condition.$iter()).collect());
        }
        for key in $table.keys.$iter() {
            if let Some(computed) = &$($mut)? key.computed {
                let items = computed.items.$iter().filter_map(IndexItem::$expression);
                add(Part::Key(key.oid), items.chain(computed.condition.$iter()).chain(computed.inlined.$iter()).collect());
            }
        }
        for trigger in $table.triggers.$iter() {
            add(Part::Trigger(trigger.oid), trigger.condition.$iter().collect());
        }
        for policy in $table.security.policies.$iter() {
            add(Part::Policy(policy.oid), policy.using.$iter().chain(policy.check.$iter()).collect());
        }
        for membership in $table.publishing.memberships.$iter() {
            add(Part::Publication(membership.publication), membership.filter.$iter().collect());
        }
        all
    }};
}

/// All expressions of a table. Those of one part follow each other.
pub fn expressions(table: &TableDef) -> Vec<(Part, &Stored)> {
    expressions!(table, iter, expression)
}

pub(crate) fn expressions_mut(table: &mut TableDef) -> Vec<(Part, &mut Stored)> {
    expressions!(table, iter_mut, expression_mut, mut)
}

impl Part {
    /// The name of its column, or its own.
    pub fn name(self, table: &TableDef) -> &str {
        let name = match self {
            Part::Default(id) | Part::Generated(id) => table.column_by_id(id).map(|column| &column.name),
            Part::Check(oid) => table.checks.iter().find(|it| it.oid == oid).map(|it| &it.name),
            Part::Index(oid) => table.indexes.iter().find(|it| it.oid == oid).map(|it| &it.name),
            Part::Key(oid) => table.keys.iter().find(|it| it.oid == oid).map(|it| &it.name),
            Part::Trigger(oid) => table.triggers.iter().find(|it| it.oid == oid).map(|it| &it.name),
            Part::Policy(oid) => table.security.policies.iter().find(|it| it.oid == oid).map(|it| &it.name),
            Part::Publication(_) => None,
        };
        name.map_or("", String::as_str)
    }

    /// As PostgreSQL's messages name it.
    pub fn described(self, table: &TableDef) -> String {
        let (name, table) = (self.name(table), &table.name);
        match self {
            Part::Default(_) => format!("default value for column {name} of table {table}"),
            Part::Generated(_) => format!("column {name} of table {table}"),
            Part::Check(_) => format!("constraint {name} on table {table}"),
            Part::Index(_) | Part::Key(_) => format!("index {name}"),
            Part::Trigger(_) => format!("trigger {name} on table {table}"),
            Part::Policy(_) => format!("policy {name} on table {table}"),
            Part::Publication(_) => format!("publication of table {table}"),
        }
    }
}

impl CatalogState {
    pub(crate) fn replace_expression(&mut self, id: TableId, part: Part, former: &Stored, new: &Stored) -> Result<()> {
        let all = expressions_mut(self.edit_table(id)?).into_iter();
        let mut found = all.filter(|(of, stored)| *of == part && **stored == *former);
        let (_, stored) = found.next().ok_or_else(|| errors::changed_meanwhile("the table"))?;
        *stored = new.clone();
        Ok(())
    }

    /// Refuses expressions that were bound before another transaction dropped or changed what they name.
    pub(crate) fn check_expressions(&self, change: &CatalogChange) -> Result<()> {
        use CatalogChange as C;
        let (table, added): (_, Vec<&Stored>) = match change {
            C::CreateTable(table) => (None, expressions(table).into_iter().map(|(_, stored)| stored).collect()),
            C::PutDomain(domain) => (None, domain.expressions().collect()),
            C::AddColumn { table, column } => (Some(table), column.expression().into_iter().collect()),
            C::AlterColumn { table, alteration, .. } => (Some(table), alteration.default.iter().flatten().collect()),
            C::AddCheck { table, check } => (Some(table), vec![&check.condition]),
            C::AddIndex { table, index } => {
                (Some(table), index.items.iter().filter_map(IndexItem::expression).chain(&index.condition).collect())
            }
            C::AddKey { table, key } => {
                (Some(table), key.computed.iter().flat_map(|key| key.expressions().chain(&key.condition)).collect())
            }
            C::AddTrigger { table, trigger } => (Some(table), trigger.condition.iter().collect()),
            C::PutPolicy { table, policy } => (Some(table), policy.conditions().collect()),
            C::ReplaceExpression { table, expression, .. } => (Some(table), vec![expression]),
            _ => return Ok(()),
        };
        let table = table.and_then(|id| self.table_by_id(*id));
        let is_current = |stored: &&Stored| {
            let named = stored.dependencies();
            named.types.iter().all(|oid| self.domains.contains_key(oid) || self.any_type(*oid).is_some())
                && named.routines.iter().all(|oid| self.functions.contains_key(oid))
                && named.relations.keys().all(|id| self.relation_by_id(*id).is_some())
                && table.is_none_or(|table| has_columns_of(table, stored))
        };
        match added.iter().all(is_current) {
            true => Ok(()),
            false => Err(errors::changed_meanwhile("an object that the definition uses")),
        }
    }

    /// After the table's columns have changed: its whole row has other fields.
    pub(crate) fn follow_columns(&mut self, id: TableId) -> Result<()> {
        let table = self.edit_table(id)?;
        let columns = table.columns.clone();
        let row = columns.iter().map(|column| (column.id, column.name.as_str(), &column.ty)).collect::<Vec<_>>();
        for (_, stored) in expressions_mut(table) {
            if let Some(new) = stored.with_row(&row)? {
                *stored = new;
            }
        }
        Ok(())
    }
}

/// Whether the table has each column that the expression reads, in that type.
fn has_columns_of(table: &TableDef, stored: &Stored) -> bool {
    let (Ok(expr), mut has_all) = (stored.expr(), true) else { return true };
    expr.visit(&mut |part| {
        if let ExprKind::Parameter(at) = part.kind {
            has_all &= table.column_by_id(stored.columns()[at].id).is_some_and(|column| column.ty.same_as(&part.ty));
        }
    });
    has_all
}
