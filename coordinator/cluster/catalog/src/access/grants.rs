//! What is granted on relations, their columns, functions and types, by whom, and who may pass it on.
//!
//! An owner has every privilege that was not revoked from it, and may grant all. Each other grantor has his grant option from the owner, through any number
//! of others: what loses that chain goes with it, or keeps it from being cut.

use crate::{CatalogState, Grant, Grants, Privilege, Securable, Tag, errors};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use std::sync::{Arc, LazyLock};
use types::{DomainRef, PgType};

impl CatalogState {
    pub fn grants(&self, object: Securable) -> &Grants {
        static NONE: LazyLock<Grants> = LazyLock::new(Grants::default);
        static OF_NEW_TYPE: LazyLock<Grants> = LazyLock::new(Grants::of_new_type);
        match object {
            Securable::Relation(id) => self.grants.get(&id).map_or(&NONE, |grants| grants),
            Securable::Function(oid) => self.functions.get(&oid).map_or(&NONE, |function| &function.grants),
            Securable::Type(oid) => self.type_grants.get(&oid).map_or(&OF_NEW_TYPE, |grants| grants),
        }
    }

    /// The objects in a database whose grants name the role.
    pub fn granted<'a>(&'a self, database: &'a str, role: &'a str) -> impl Iterator<Item = Securable> {
        let is_here = move |id: &TableId| self.relation_by_id(*id).is_some_and(|found| found.place().0 == database);
        let relations = self.grants.keys_with(Tag::Role(role)).into_iter().filter(is_here).map(Securable::Relation);
        let functions =
            self.functions_with(Tag::Role(role)).filter(move |own| own.database == database && own.grants.names(role));
        let types = self.type_grants.keys_with(Tag::Role(role)).into_iter();
        let types = types.filter(move |oid| self.type_naming(*oid).is_some_and(|[own, ..]| own == database));
        relations.chain(functions.map(|function| Securable::Function(function.oid))).chain(types.map(Securable::Type))
    }

    /// The database, the name and the owner of a type, a domain, or the row type of a relation.
    fn type_naming(&self, oid: u32) -> Option<[&str; 3]> {
        if let Some(def) = self.type_by_oid(oid) {
            return Some([def.database.as_str(), def.ty.name.as_str(), def.owner.as_str()]);
        }
        if let Some(def) = self.domain(oid) {
            return Some([def.database.as_str(), def.name.as_str(), def.owner.as_str()]);
        }
        self.relation_by_id(TableId(oid)).map(|found| [found.place().0, found.place().2, found.owner()])
    }

    pub fn owner_of(&self, object: Securable) -> Option<&str> {
        match object {
            Securable::Relation(id) => self.relation_by_id(id).map(|found| found.owner()),
            Securable::Function(oid) => self.functions.get(&oid).map(|function| function.owner.as_str()),
            Securable::Type(oid) => self.type_naming(oid).map(|[.., owner]| owner),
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
            Securable::Type(oid) => {
                self.type_naming(oid).map_or(format!("type {oid}"), |[_, name, _]| format!("type {name}"))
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
        let owner_has_it = !self.grants(object).withhold(privilege);
        if self.is_superuser(role) || (owner_has_it && self.acts_as(role, owner)) {
            return true;
        }
        let database = match object {
            Securable::Relation(id) => self.relation_by_id(id).map(|found| found.place().0),
            Securable::Function(oid) => self.functions.get(&oid).map(|function| function.database.as_str()),
            Securable::Type(oid) => self.type_naming(oid).map(|[database, ..]| database),
        };
        let held = self.inherited_in(role, database.unwrap_or_default());
        (owner_has_it && held.contains(owner))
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

    /// Checks that the role may declare something with a type, or with a domain over it. An array has the privileges of its
    /// element. The base type of a domain and the fields of a row need none.
    ///
    /// # Errors
    /// `42501`.
    pub fn check_type_usage(&self, role: &str, ty: &PgType, domain: Option<DomainRef>) -> Result<()> {
        let oid = domain.map(|domain| domain.oid).or_else(|| ty.innermost().0.as_user_type().map(|own| own.oid));
        oid.map_or(Ok(()), |oid| self.check_usage_of(role, oid))
    }

    /// As [`CatalogState::check_type_usage`], for the type with this oid.
    ///
    /// # Errors
    /// `42501`.
    pub fn check_usage_of(&self, role: &str, oid: u32) -> Result<()> {
        let object = Securable::Type(oid);
        match !self.type_grants.contains_key(&oid) || self.may_on(role, object, Privilege::Usage, None) {
            true => Ok(()),
            false => Err(self.denied(object)),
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
            Securable::Type(oid) => {
                self.type_naming(oid).ok_or_else(|| errors::changed_meanwhile("the type"))?;
                if !self.type_grants.contains_key(&oid) {
                    self.type_grants.insert(oid, Arc::new(Grants::of_new_type()));
                }
                Ok(Arc::make_mut(self.type_grants.get_or_default(oid)))
            }
        }
    }

    /// What a role was granted on a type, and what it has passed on, becomes part of owning that type.
    pub(crate) fn follow_type_owner(&mut self, oid: u32, owner: &str) {
        let Some(former) = self.type_grants.get(&oid).filter(|grants| grants.names(owner)) else { return };
        let mut grants = Grants::default();
        for grant in former.0.iter().filter(|grant| grant.grantee.name() != Some(owner)) {
            grants.add(&Grant { grantor: grant.grantor.clone().filter(|grantor| grantor != owner), ..grant.clone() });
        }
        self.set_type_grants(oid, grants);
    }

    pub(crate) fn set_type_grants(&mut self, oid: u32, grants: Grants) {
        if grants == Grants::of_new_type() {
            self.type_grants.remove(&oid);
        } else {
            self.type_grants.insert(oid, Arc::new(grants));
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
