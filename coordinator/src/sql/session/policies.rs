//! Row-level security: the conditions that a table's policies put on a role's statement, with the session's settings in them.
//!
//! Rows that are read go through a `Restricted` relation (`relations`, `write::target`), new rows through `write::row_checks`.
//! Foreign keys and definitions see all rows.

use super::relations::read_as;
use super::write::{parsed_expr, parsed_query, quoted};
use crate::sql::pgcatalog::{self, SystemCatalog};
use catalog::{CatalogState, Relation};
use engine::TableDef;
use engine::security::{PolicyCommand, PolicyDef};
use proto::{Error, Result, SqlState, TableId};
use sqlparser::ast::{Expr, SetExpr, Statement};

/// Those of one table for one role.
pub(super) struct Policies<'a> {
    table: &'a TableDef,
    role: &'a str,
    policies: Vec<&'a PolicyDef>,
}

/// Which of a policy's conditions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clause {
    Using,
    Check,
}

/// What a row must pass. It has a name if it is one restrictive policy's.
pub(super) struct Condition {
    pub policy: Option<String>,
    pub expr: Expr,
}

impl<'a> Policies<'a> {
    /// `None`: the role is above them.
    ///
    /// # Errors
    /// `42501` with `row_security` off, as a dump has it: it must not miss rows.
    pub fn of(
        catalog: &CatalogState,
        table: &'a TableDef,
        role: &'a str,
        system: &dyn SystemCatalog,
    ) -> Result<Option<Policies<'a>>> {
        let policies = Policies::applying(catalog, table, role);
        if policies.is_some() && system.setting("row_security").as_deref() == Some("off") {
            let text = format!("query would be affected by row-level security policy for table \"{}\"", table.name);
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
        }
        Ok(policies)
    }

    fn applying(catalog: &CatalogState, table: &'a TableDef, role: &'a str) -> Option<Policies<'a>> {
        catalog.is_under_policies(role, table).then(|| {
            let held = catalog.inherited(role);
            let applies =
                |policy: &&PolicyDef| policy.roles.is_empty() || policy.roles.iter().any(|to| held.contains(to));
            Policies { table, role, policies: table.security.policies.iter().filter(applies).collect() }
        })
    }

    fn for_command(&self, command: PolicyCommand) -> impl Iterator<Item = &'a PolicyDef> {
        self.policies.iter().copied().filter(move |policy| [command, PolicyCommand::All].contains(&policy.command))
    }

    /// The permissive policies as one, then each restrictive one.
    pub fn conditions(&self, command: PolicyCommand, clause: Clause) -> Result<Vec<Condition>> {
        let (mut permissive, mut restrictive) = (Vec::new(), Vec::new());
        for policy in self.for_command(command) {
            let Some(text) = policy.check.as_ref().filter(|_| clause == Clause::Check).or(policy.using.as_ref()) else {
                continue;
            };
            let text = format!("({})", read_as(text, self.role));
            match policy.is_permissive {
                true => permissive.push(text),
                false => restrictive.push(Condition { policy: Some(policy.name.clone()), expr: parsed_expr(&text)? }),
            }
        }
        let any = if permissive.is_empty() { "false".to_owned() } else { format!("({})", permissive.join(" OR ")) };
        restrictive.insert(0, Condition { policy: None, expr: parsed_expr(&any)? });
        Ok(restrictive)
    }

    /// `SELECT items FROM source` of the rows that all these commands may see.
    ///
    /// # Errors
    /// `42704` for a setting that the session does not have.
    pub fn visible(
        &self,
        items: &str,
        source: &str,
        commands: &[PolicyCommand],
        system: &dyn SystemCatalog,
    ) -> Result<Statement> {
        let mut all = Vec::new();
        for command in commands {
            all.extend(self.conditions(*command, Clause::Using)?.into_iter().map(|condition| condition.expr));
        }
        all.dedup();
        let and = |left, right| Expr::BinaryOp {
            left: Box::new(left),
            op: sqlparser::ast::BinaryOperator::And,
            right: Box::new(right),
        };
        let mut query = selection(items, source, &self.table.name, all.into_iter().reduce(and))?;
        pgcatalog::fold_constant_calls(&mut query, system)?;
        Ok(query)
    }
}

/// `SELECT items FROM source AS alias WHERE condition`.
pub(super) fn selection(items: &str, source: &str, alias: &str, condition: Option<Expr>) -> Result<Statement> {
    let mut query = parsed_query(&format!("SELECT {items} FROM {source} AS {}", quoted(alias)))?;
    if let SetExpr::Select(select) = &mut *query.body {
        select.selection = condition;
    }
    Ok(Statement::Query(Box::new(query)))
}

/// # Errors
/// `42P17` when what the role sees of the relation depends on itself.
pub(super) fn check_not_circular(catalog: &CatalogState, relation: TableId, role: &str) -> Result<()> {
    let (mut waiting, mut seen) = (vec![(relation, role)], Vec::new());
    while let Some((id, reader)) = waiting.pop() {
        if seen.contains(&(id, reader)) {
            if (id, reader) != (relation, role) {
                continue;
            }
            let name = catalog.table_by_id(id).map_or("", |table| &table.name);
            let text = format!("infinite recursion detected in policy for relation \"{name}\"");
            return Err(Error::new(SqlState::INVALID_OBJECT_DEFINITION, text));
        }
        seen.push((id, reader));
        match catalog.relation_by_id(id) {
            Some(Relation::View(view)) => waiting.extend(view.reads.keys().map(|read| (*read, view.owner.as_str()))),
            Some(Relation::Table(table)) => {
                let Some(policies) = Policies::applying(catalog, table, reader) else { continue };
                let texts = policies.for_command(PolicyCommand::Select).filter_map(|policy| policy.using.as_ref());
                waiting.extend(texts.flat_map(|text| super::relations::bound_in_text(text)).map(|read| (read, reader)));
            }
            Some(Relation::Sequence(_)) | None => {}
        }
    }
    Ok(())
}
