//! What is granted on relations, their columns and functions, by whom, and who may pass it on.
//!
//! An owner needs no grant and may grant everything. Each other grantor has his grant option from the owner, through any number
//! of others: what loses that chain goes with it, or keeps it from being cut.

use super::errors;
use super::objects::{Grantee, Privilege};
use super::state::CatalogState;
use proto::{ColumnId, Error, Result, SqlState, TableId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

/// Formats before 13 have an array of the first two.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grant {
    pub grantee: Grantee,
    pub privilege: Privilege,
    /// `None`: on the whole.
    #[serde(default)]
    pub column: Option<ColumnId>,
    /// `None`: the owner, whoever that is.
    #[serde(default)]
    pub grantor: Option<String>,
    /// `WITH GRANT OPTION`.
    #[serde(default)]
    pub is_grantable: bool,
}

impl Grant {
    /// By the owner, on the whole.
    pub fn plain(grantee: Grantee, privilege: Privilege) -> Grant {
        Grant { grantee, privilege, column: None, grantor: None, is_grantable: false }
    }

    fn covers(&self, privilege: Privilege, column: Option<ColumnId>) -> bool {
        self.privilege == privilege && (self.column.is_none() || self.column == column)
    }

    fn is_for(&self, roles: &[String]) -> bool {
        match &self.grantee {
            Grantee::Public => true,
            Grantee::Role(name) => roles.contains(name),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Securable {
    Relation(TableId),
    Function(u32),
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Grants(pub BTreeSet<Grant>);

impl Grants {
    /// Of a function on which nothing was granted or revoked.
    pub fn of_new_function() -> Grants {
        Grants([Grant::plain(Grantee::Public, Privilege::Execute)].into())
    }

    /// Whether one of the roles has it, on the whole or on this column.
    pub fn allow(&self, roles: &[String], privilege: Privilege, column: Option<ColumnId>) -> bool {
        self.0.iter().any(|grant| grant.covers(privilege, column) && grant.is_for(roles))
    }

    /// The first of the roles that may pass it on.
    pub fn grantor<'a>(
        &self,
        roles: &'a [String],
        privilege: Privilege,
        column: Option<ColumnId>,
    ) -> Option<&'a String> {
        let passes = |role: &&String| {
            let is_option = |grant: &&Grant| grant.is_grantable && grant.covers(privilege, column);
            self.0.iter().filter(is_option).any(|grant| grant.is_for(std::slice::from_ref(role)))
        };
        roles.iter().find(passes)
    }

    pub fn names(&self, role: &str) -> bool {
        let is_named = |grant: &Grant| matches!(&grant.grantee, Grantee::Role(name) if name == role);
        self.0.iter().any(|grant| is_named(grant) || grant.grantor.as_deref() == Some(role))
    }

    pub(super) fn add(&mut self, grant: &Grant) {
        let [bare, grantable] = [false, true].map(|is_grantable| Grant { is_grantable, ..grant.clone() });
        if grant.is_grantable {
            self.0.remove(&bare);
        }
        if !self.0.contains(&grantable) {
            self.0.insert(grant.clone());
        }
    }

    /// With `is_grantable` only the option goes. What goes on the whole goes on the columns too.
    fn remove(&mut self, revoked: &Grant, cascade: bool) -> Result<()> {
        let is_meant = |grant: &Grant| {
            (&grant.grantee, &grant.grantor) == (&revoked.grantee, &revoked.grantor)
                && revoked.covers(grant.privilege, grant.column)
        };
        let left = self.0.iter().filter_map(|grant| match is_meant(grant) {
            true => revoked.is_grantable.then(|| Grant { is_grantable: false, ..grant.clone() }),
            false => Some(grant.clone()),
        });
        let (proven, unproven) = Grants::proven(left.collect());
        if !unproven.is_empty() && !cascade {
            let error = Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, "dependent privileges exist");
            return Err(error.hint("Use CASCADE to revoke them too."));
        }
        *self = proven;
        Ok(())
    }

    /// The grants whose chain of grantors leads to the owner, and the others.
    pub(super) fn proven(mut unproven: Vec<Grant>) -> (Grants, Vec<Grant>) {
        let mut proven = Grants::default();
        while let Some(at) = unproven.iter().position(|grant| proven.entitle(grant)) {
            proven.0.insert(unproven.swap_remove(at));
        }
        (proven, unproven)
    }

    fn entitle(&self, grant: &Grant) -> bool {
        grant.grantor.is_none() || self.grantor(grant.grantor.as_slice(), grant.privilege, grant.column).is_some()
    }
}

impl CatalogState {
    pub fn grants(&self, object: Securable) -> &Grants {
        static NONE: LazyLock<Grants> = LazyLock::new(Grants::default);
        match object {
            Securable::Relation(id) => self.grants.get(&id).map_or(&NONE, |grants| grants),
            Securable::Function(oid) => self.functions.get(&oid).map_or(&NONE, |function| &function.grants),
        }
    }

    /// All in a database on which something is granted.
    pub fn granted<'a>(&'a self, database: &'a str) -> impl Iterator<Item = Securable> {
        let is_here = move |id: &&TableId| self.relation_by_id(**id).is_some_and(|found| found.place().0 == database);
        let relations = self.grants.keys().filter(is_here).map(|id| Securable::Relation(*id));
        relations.chain(self.functions(database).map(|function| Securable::Function(function.oid)))
    }

    pub fn owner_of(&self, object: Securable) -> Option<&str> {
        match object {
            Securable::Relation(id) => self.relation_by_id(id).map(|found| found.owner()),
            Securable::Function(oid) => self.functions.get(&oid).map(|function| function.owner.as_str()),
        }
    }

    /// `table t`, `function f`.
    pub fn described(&self, object: Securable) -> String {
        match object {
            Securable::Relation(id) => self
                .relation_by_id(id)
                .map_or(format!("relation {id}"), |found| format!("{} {}", found.kind(), found.name())),
            Securable::Function(oid) => {
                self.functions.get(&oid).map_or(format!("function {oid}"), |own| format!("{} {}", own.kind(), own.name))
            }
        }
    }

    /// Whether the role is a superuser, or has the privileges of the owner.
    pub fn acts_as(&self, role: &str, owner: &str) -> bool {
        role == owner || self.is_superuser(role) || self.inherited(role).iter().any(|held| held == owner)
    }

    pub fn is_superuser(&self, role: &str) -> bool {
        self.roles.get(role).is_some_and(|role| role.superuser)
    }

    /// Whether `role` may do this to the whole relation.
    pub fn may(&self, role: &str, relation: TableId, privilege: Privilege) -> bool {
        self.may_on(role, Securable::Relation(relation), privilege, None)
    }

    /// As superuser, owner, or by a grant on the whole or on the column.
    pub fn may_on(&self, role: &str, object: Securable, privilege: Privilege, column: Option<ColumnId>) -> bool {
        let Some(owner) = self.owner_of(object) else { return false };
        if self.acts_as(role, owner) {
            return true;
        }
        let database = match object {
            Securable::Relation(id) => self.relation_by_id(id).map(|found| found.place().0),
            Securable::Function(oid) => self.functions.get(&oid).map(|function| function.database.as_str()),
        };
        let held = self.inherited_in(role, database.unwrap_or_default());
        held.iter().any(|role| role == owner)
            || self.grants(object).allow(&held, privilege, column)
            || held.iter().any(|role| match role.as_str() {
                "pg_read_all_data" => privilege == Privilege::Select,
                "pg_write_all_data" => matches!(privilege, Privilege::Insert | Privilege::Update | Privilege::Delete),
                _ => false,
            })
    }

    /// With all of these columns; where none is given, with any.
    pub fn may_with_columns(&self, role: &str, relation: TableId, privilege: Privilege, columns: &[ColumnId]) -> bool {
        let object = Securable::Relation(relation);
        let may = |column: ColumnId| self.may_on(role, object, privilege, Some(column));
        self.may(role, relation, privilege)
            || match columns.is_empty() {
                true => self.grants(object).0.iter().filter_map(|grant| grant.column).any(may),
                false => columns.iter().copied().all(may),
            }
    }

    /// `42501`, for whoever may not.
    pub fn denied(&self, object: Securable) -> Error {
        Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for {}", self.described(object)))
    }

    pub(super) fn edit_grants(&mut self, object: Securable) -> Result<&mut Grants> {
        match object {
            Securable::Relation(id) => {
                self.relation_by_id(id).ok_or_else(|| errors::no_relation(id))?;
                Ok(Arc::make_mut(Arc::make_mut(&mut self.grants).entry(id).or_default()))
            }
            Securable::Function(oid) => {
                let function = Arc::make_mut(&mut self.functions).get_mut(&oid);
                Ok(&mut Arc::make_mut(function.ok_or_else(|| errors::changed_meanwhile("the function"))?).grants)
            }
        }
    }

    pub(super) fn add_grant(&mut self, object: Securable, grant: &Grant) -> Result<()> {
        self.check_grantee(&grant.grantee)?;
        if !self.grants(object).entitle(grant) {
            return Err(errors::changed_meanwhile("the grant option"));
        }
        self.edit_grants(object).map(|grants| grants.add(grant))
    }

    pub(super) fn remove_grant(&mut self, object: Securable, grant: &Grant, cascade: bool) -> Result<()> {
        self.edit_grants(object)?.remove(grant, cascade)
    }
}
