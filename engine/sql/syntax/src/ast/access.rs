//! Roles, privileges and policies.

use super::{Expr, Ident, Location, ObjectWithArgs, QualifiedName, keywords};

#[derive(Debug, Clone, Default, PartialEq)]
pub struct CreateRoleStmt {
    /// As an extension, there may be several.
    pub names: Vec<Ident>,
    pub options: RoleOptions,
    pub member_of: Vec<Ident>,
    pub members: Vec<Ident>,
    pub admins: Vec<Ident>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct RoleOptions {
    /// `PASSWORD NULL` is given as an empty password, which means the same.
    pub password: Option<String>,
    pub login: Option<bool>,
    pub superuser: Option<bool>,
    pub create_db: Option<bool>,
    pub create_role: Option<bool>,
    pub inherit: Option<bool>,
    pub bypass_rls: Option<bool>,
    pub replication: Option<bool>,
    pub connection_limit: Option<i32>,
    pub valid_until: Option<String>,
}

/// GRANT, or REVOKE.
#[derive(Debug, Clone, PartialEq)]
pub struct GrantStmt {
    pub grant: bool,
    pub subject: Granted,
    pub grantees: Vec<Ident>,
    /// `WITH GRANT OPTION` or `WITH ADMIN OPTION`. A REVOKE then takes only the option away.
    pub option: bool,
    /// `WITH INHERIT`, which must be what the members have anyway.
    pub inherit: Option<bool>,
    pub granted_by: Option<Ident>,
    pub cascade: bool,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub struct AccessPriv {
    /// It may be `all`.
    pub name: Ident,
    pub columns: Vec<Ident>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Granted {
    Roles(Vec<Ident>),
    Privileges(Vec<AccessPriv>, PrivTarget),
}

/// Objects with their kind, such as `table`, `routine` or `foreign server`.
#[derive(Debug, Clone, PartialEq)]
pub enum PrivTarget {
    Named(&'static str, Vec<QualifiedName>),
    Routines(&'static str, Vec<ObjectWithArgs>),
    InSchemas(&'static str, Vec<Ident>),
}

#[derive(Debug, Clone, PartialEq)]
pub struct AlterDefaultPrivilegesStmt {
    /// The roles after FOR ROLE.
    pub makers: Vec<Ident>,
    pub schemas: Vec<Ident>,
    pub grant: bool,
    pub privileges: Vec<AccessPriv>,
    /// A kind in the plural, such as `tables`.
    pub objects: String,
    pub grantees: Vec<Ident>,
    pub location: Location,
}

/// What CREATE POLICY and ALTER POLICY have in common.
#[derive(Debug, Clone, PartialEq)]
pub struct PolicyStmt {
    pub name: Ident,
    pub table: QualifiedName,
    pub roles: Vec<Ident>,
    pub using: Option<Expr>,
    pub with_check: Option<Expr>,
}

keywords!(PolicyCommand { All = "ALL", Select = "SELECT", Insert = "INSERT", Update = "UPDATE", Delete = "DELETE" });
