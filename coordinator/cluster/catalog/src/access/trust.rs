//! Whose relations the server may pick by name on behalf of a role, as it does for agents and for PromQL.
//!
//! Many roles may create in `public`, so a name proves nothing. Whoever owns a table gets the rows that are written to it, and
//! its triggers, defaults and checks run as the writer. A statement that names the relation itself is not checked.

use crate::{CatalogState, Part, Relation, Tag, expressions, predefined};
use definitions::TableDef;
use proto::{Error, Result, SqlState};
use std::collections::BTreeSet;
use tree::{Call, ExprKind, Stored, Volatility};
use types::{PgType, quote_ident};

/// Built-in functions that are not immutable, but neither change anything nor read what takes a privilege.
const HARMLESS: [&str; 11] = [
    "now",
    "clock_timestamp",
    "statement_timestamp",
    "transaction_timestamp",
    "random",
    "gen_random_uuid",
    "current_user",
    "session_user",
    "current_database",
    "has_table_privilege",
    "row_security_active",
];

impl CatalogState {
    /// Whether the role is related to the owner, and to everybody who can act as the owner.
    pub fn trusts(&self, role: &str, owner: &str) -> bool {
        role == owner
            || self.is_superuser(owner)
            || (self.is_related(role, owner) && self.all_behind(owner, |other| self.is_related(role, other)))
    }

    /// Whether a superuser would run the code of a role that it does not trust.
    pub fn would_escalate(&self, role: &str, owner: &str) -> bool {
        self.is_superuser(role) && !self.trusts(role, owner)
    }

    /// # Errors
    /// `42501` for a stranger's relation, and for one whose query or policies must not run as this role.
    pub fn check_trusted_source(&self, role: &str, relation: Relation<'_>) -> Result<()> {
        self.check_trusted(role, relation, || match relation {
            Relation::Table(table) => self.has_code(role, table, |part| matches!(part, Part::Policy(_))),
            _ => matches!(relation, Relation::View(_)),
        })
    }

    /// # Errors
    /// `42501` for a stranger's relation, and for a table whose code must not run as this role.
    pub fn check_trusted_target(&self, role: &str, relation: Relation<'_>) -> Result<()> {
        self.check_trusted(role, relation, || {
            let Relation::Table(table) = relation else {
                return matches!(relation, Relation::View(view) if !view.triggers.is_empty());
            };
            let reaches_other_tables = table.is_partitioned() || !table.referenced_by.is_empty();
            reaches_other_tables
                || !table.triggers.is_empty()
                || self.has_code(role, table, |_| true)
                || self.has_code_in_domains(table)
        })
    }

    /// Whether the schema is permanent, and an administrator has meant its owner to keep this role's data.
    pub fn trusts_schema(&self, role: &str, database: &str, schema: &str) -> bool {
        let found = self.database(database).ok().and_then(|database| database.schemas.get(schema));
        !crate::temporary::is_temporary(schema)
            && found.is_some_and(|found| role == found.owner || self.is_known(role, &found.owner, database))
    }

    /// Whether nothing shows that an administrator has meant the relation's owner to keep this role's data.
    pub fn belongs_to_stranger(&self, role: &str, relation: Relation<'_>) -> bool {
        let (owner, (database, ..)) = (relation.owner(), relation.place());
        let is_placed = |table: &TableDef| table.owner == owner && table.database == database && took_usage(table);
        !(self.is_related(role, owner)
            || matches!(relation, Relation::Table(table) if took_usage(table))
            || self.is_known(role, owner, database)
            || self.all_behind(owner, |other| self.role(other).is_ok_and(|other| !other.login))
            || self.tables_with(Tag::Role(owner)).any(|table| is_placed(table)))
    }

    fn check_trusted(&self, role: &str, relation: Relation<'_>, has_code: impl FnOnce() -> bool) -> Result<()> {
        let (owner, (database, ..)) = (relation.owner(), relation.place());
        let is_superuser = self.is_superuser(role);
        let may_run_code =
            || if is_superuser { self.trusts(role, owner) } else { self.is_known(role, owner, database) };
        let reason = if self.belongs_to_stranger(role, relation) {
            "That role has no USAGE on a data node, so it is not expected to own the tables of agents."
        } else if role == owner || !has_code() || may_run_code() {
            return Ok(());
        } else if is_superuser {
            "Code in its definition would run with the rights of a superuser."
        } else {
            "Code in its definition would run with the rights of the current role."
        };
        let (kind, name) = (relation.kind(), relation.name());
        let text = format!("{kind} \"{name}\" belongs to role \"{owner}\", which role \"{role}\" does not trust");
        let grant = format!("GRANT {} TO {}", quote_ident(owner), quote_ident(role));
        let hint = format!(
            "Check its definition. Then drop it, change its owner, or trust that role with {grant}, and its members likewise."
        );
        Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text).detail(reason).hint(hint))
    }

    /// Whether the other role is a superuser, or one of the two is a member of the other. That a superuser may take every role
    /// does not count as a membership.
    fn is_related(&self, role: &str, other: &str) -> bool {
        role == other || self.is_superuser(other) || self.is_member_of(role, other) || self.is_member_of(other, role)
    }

    fn is_member_of(&self, member: &str, group: &str) -> bool {
        self.memberships(member).contains(group)
    }

    /// Asks about the owner and its members, except for mere groups. A role without members may have been able to log in before.
    fn all_behind(&self, owner: &str, holds: impl Fn(&str) -> bool) -> bool {
        let (mut waiting, mut seen) = (vec![owner], BTreeSet::from([owner]));
        while let Some(name) = waiting.pop() {
            let built_in = predefined().filter(|role| role.member_of.contains(name));
            let mut members = self.roles_with(Tag::Role(name)).chain(built_in).peekable();
            if self.roles.get(name).is_some_and(|role| role.login || members.peek().is_none()) && !holds(name) {
                return false;
            }
            waiting.extend(members.map(|member| member.name.as_str()).filter(|member| seen.insert(member)));
        }
        true
    }

    /// Whether everybody who can act as the owner is related to the role, or is appointed.
    fn is_known(&self, role: &str, owner: &str, database: &str) -> bool {
        self.is_superuser(owner)
            || self.is_appointed(owner, database)
            || self.all_behind(owner, |other| self.is_related(role, other) || self.is_appointed(other, database))
    }

    /// Whether an administrator has given the role what it takes to create the tables of agents, or has made it an administrator.
    fn is_appointed(&self, role: &str, database: &str) -> bool {
        // A cluster of servers grants its nodes to everybody. That proves nothing where everybody may create, too.
        let is_closed = self.database(database).is_ok_and(|database| !database.is_open());
        self.was_granted_node(role)
            || (is_closed && self.nodes().any(|node| self.may_use_node(role, node)))
            || self.role(role).is_ok_and(|role| role.create_role)
            || self.database(database).is_ok_and(|database| self.acts_as(role, &database.owner))
    }

    /// Whether one of the parts that `counts` could use the role's rights. Row policies do not apply to superusers.
    fn has_code(&self, role: &str, table: &TableDef, counts: impl Fn(Part) -> bool) -> bool {
        let applies = |part: Part| !matches!(part, Part::Policy(_)) || !self.is_superuser(role);
        let mut all = expressions(table).into_iter();
        all.any(|(part, stored)| counts(part) && applies(part) && self.is_code_of(table, part, stored))
    }

    /// Whether an expression of this part of the table could use the rights of the role that runs it.
    pub(super) fn is_code_of(&self, table: &TableDef, part: Part, stored: &Stored) -> bool {
        let is_series_key =
            table.checks.iter().any(|check| part == Part::Check(check.oid) && check.series_key().is_some());
        !is_series_key && self.is_code(stored, &table.owner)
    }

    /// The domains of columns, of their fields, and those that these are based on.
    pub(super) fn has_code_in_domains(&self, table: &TableDef) -> bool {
        let mut seen =
            tree::Dependencies::of_types(table.columns.iter().map(|column| (&column.ty, column.domain.get()))).types;
        let mut waiting = seen.iter().filter_map(|oid| self.domain(*oid)).collect::<Vec<_>>();
        while let Some(domain) = waiting.pop() {
            if domain.checks.iter().any(|check| self.is_code(&check.condition, &table.owner)) {
                return true;
            }
            waiting.extend(domain.base.filter(|base| seen.insert(base.oid)).and_then(|base| self.domain(base.oid)));
        }
        false
    }

    fn is_code(&self, stored: &Stored, owner: &str) -> bool {
        let Ok(expr) = stored.expr() else { return true };
        let mut named = stored.dependencies().named.iter();
        let names_only_own = named.all(|id| self.relation_by_id(*id).is_some_and(|found| found.owner() == owner));
        let mut found = false;
        expr.visit(&mut |node| {
            found |= match &node.kind {
                ExprKind::Call(call) => !is_harmless(call, names_only_own),
                kind => matches!(kind, ExprKind::Subquery(_) | ExprKind::Checked(..)),
            };
        });
        found
    }
}

fn is_harmless(call: &Call, names_only_own: bool) -> bool {
    let function = &call.function;
    let is_constant = |arg: &tree::Expr| matches!(arg.kind, ExprKind::Constant(_));
    let depends_on_time_zone =
        function.volatility == Volatility::Stable && call.args.iter().any(|arg| arg.ty == PgType::Timestamptz);
    let advances_own_sequence = function.name == "nextval" && names_only_own && call.args.iter().all(is_constant);
    function.routine().is_none()
        && (function.volatility == Volatility::Immutable
            || HARMLESS.contains(&function.name)
            || depends_on_time_zone
            || advances_own_sequence)
}

/// Whether the role that made it a hypertable had `USAGE` on data nodes, as an agent has.
fn took_usage(table: &TableDef) -> bool {
    table.hypertable.as_ref().is_some_and(|own| own.distributed && !own.hides_nodes)
}
