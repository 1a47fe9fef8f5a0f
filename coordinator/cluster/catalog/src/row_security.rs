//! Row-level security: which of a table's policies apply to a role's statement.
//!
//! Sessions apply them to the rows that are read and to new rows. Foreign keys and definitions see all rows.

use crate::{CatalogState, Relation, errors};
use definitions::TableDef;
use definitions::policy::{PolicyCommand, PolicyDef};
use proto::{Error, Result, SqlState, TableId};
use tree::Stored;

/// Those of one table for one role.
#[derive(PartialEq)]
pub struct Policies<'a>(Vec<&'a PolicyDef>);

/// Which of a policy's conditions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clause {
    Using,
    Check,
}

/// A row must pass one of `any`. It has a name if it is one restrictive policy's.
pub struct Condition<'a> {
    pub policy: Option<&'a str>,
    pub any: Vec<Stored>,
}

impl<'a> Policies<'a> {
    /// `None`: the role is above them. `row_security` is the session's setting.
    ///
    /// # Errors
    /// `42501` with `row_security` off, as a dump has it: it must not miss rows. `40001` if the policies are newer than the
    /// transaction's snapshot, and cannot be applied to it.
    pub fn of(
        catalog: &CatalogState,
        table: &'a TableDef,
        role: &str,
        row_security: bool,
    ) -> Result<Option<Policies<'a>>> {
        let policies = Policies::applying(catalog, table, role);
        if policies.is_some() && !row_security {
            let text = format!("query would be affected by row-level security policy for table \"{}\"", table.name);
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
        }
        if policies.is_some() && catalog.outdated_policies.contains(&table.id) {
            return Err(errors::changed_meanwhile(&format!("a policy of table \"{}\"", table.name)));
        }
        Ok(policies)
    }

    fn applying(catalog: &CatalogState, table: &'a TableDef, role: &str) -> Option<Policies<'a>> {
        catalog.is_under_policies(role, table).then(|| {
            let held = catalog.inherited_in(role, &table.database);
            let applies =
                |policy: &&PolicyDef| policy.roles.is_empty() || policy.roles.iter().any(|to| held.contains(to));
            Policies(table.security.policies.iter().filter(applies).collect())
        })
    }

    /// The permissive policies as one, then each restrictive one.
    pub fn conditions(&self, command: PolicyCommand, clause: Clause) -> Vec<Condition<'a>> {
        let mut conditions = vec![Condition { policy: None, any: Vec::new() }];
        for policy in self.0.iter().filter(|policy| [command, PolicyCommand::All].contains(&policy.command)) {
            let check = policy.check.as_ref().filter(|_| clause == Clause::Check);
            let Some(stored) = check.or(policy.using.as_ref()).cloned() else { continue };
            match policy.is_permissive {
                true => conditions[0].any.push(stored),
                false => conditions.push(Condition { policy: Some(&policy.name), any: vec![stored] }),
            }
        }
        conditions
    }

    /// What a row must pass so that all these commands see it, as `Restricted::conditions`.
    pub fn visible(&self, commands: &[PolicyCommand]) -> Vec<Vec<Stored>> {
        let mut all = Vec::new();
        for Condition { any, .. } in commands.iter().flat_map(|command| self.conditions(*command, Clause::Using)) {
            if !all.contains(&any) {
                all.push(any);
            }
        }
        all
    }
}

/// # Errors
/// `42P17` when what the role sees of the relation depends on itself. `user` is the current role.
pub fn check_not_circular(catalog: &CatalogState, relation: TableId, role: &str, user: &str) -> Result<()> {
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
            Some(Relation::View(view)) => {
                let reader = Relation::View(view).definer().unwrap_or(user);
                waiting.extend(view.query.reads().into_iter().map(|read| (read, reader)));
            }
            Some(Relation::Table(table)) => {
                let Some(policies) = Policies::applying(catalog, table, reader) else { continue };
                for condition in policies.visible(&[PolicyCommand::Select]).iter().flatten() {
                    waiting.extend(condition.dependencies().relations.keys().map(|read| (*read, reader)));
                }
            }
            Some(Relation::Sequence(_)) | None => {}
        }
    }
    Ok(())
}
