//! What is granted on relations, their columns and functions, by whom, and who may pass it on.
//!
//! An owner needs no grant and may grant everything. Each other grantor has his grant option from the owner, through any number
//! of others: what loses that chain goes with it, or keeps it from being cut.

use crate::{CatalogState, Grant, Grants, Privilege, Securable, Tag, errors};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use std::sync::{Arc, LazyLock};

impl CatalogState {
    pub fn grants(&self, object: Securable) -> &Grants {
        static NONE: LazyLock<Grants> = LazyLock::new(Grants::default);
        match object {
            Securable::Relation(id) => self.grants.get(&id).map_or(&NONE, |grants| grants),
            Securable::Function(oid) => self.functions.get(&oid).map_or(&NONE, |function| &function.grants),
        }
    }

    /// The objects in a database whose grants name the role.
    pub fn granted<'a>(&'a self, database: &'a str, role: &'a str) -> impl Iterator<Item = Securable> {
        let is_here = move |id: &TableId| self.relation_by_id(*id).is_some_and(|found| found.place().0 == database);
        let relations = self.grants.keys_with(Tag::Role(role)).into_iter().filter(is_here).map(Securable::Relation);
        let functions =
            self.functions_with(Tag::Role(role)).filter(move |own| own.database == database && own.grants.names(role));
        relations.chain(functions.map(|function| Securable::Function(function.oid)))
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
        role == owner || self.is_superuser(role) || self.inherited(role).contains(owner)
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
        held.contains(owner)
            || self.grants(object).allow(&held, privilege, column)
            || match privilege {
                Privilege::Select => held.contains("pg_read_all_data"),
                Privilege::Insert | Privilege::Update | Privilege::Delete => held.contains("pg_write_all_data"),
                _ => false,
            }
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

    pub(crate) fn edit_grants(&mut self, object: Securable) -> Result<&mut Grants> {
        match object {
            Securable::Relation(id) => {
                self.relation_by_id(id).ok_or_else(|| errors::no_relation(id))?;
                Ok(Arc::make_mut(self.grants.get_or_default(id)))
            }
            Securable::Function(oid) => {
                let function = self.functions.get_mut(&oid);
                Ok(&mut Arc::make_mut(function.ok_or_else(|| errors::changed_meanwhile("the function"))?).grants)
            }
        }
    }

    pub(crate) fn add_grant(&mut self, object: Securable, grant: &Grant) -> Result<()> {
        self.check_grantee(&grant.grantee)?;
        if !self.grants(object).entitle(grant) {
            return Err(errors::changed_meanwhile("the grant option"));
        }
        self.edit_grants(object).map(|grants| grants.add(grant))
    }

    pub(crate) fn remove_grant(&mut self, object: Securable, grant: &Grant, cascade: bool) -> Result<()> {
        self.edit_grants(object)?.remove(grant, cascade)
    }
}
