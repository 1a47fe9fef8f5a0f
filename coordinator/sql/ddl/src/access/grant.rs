//! GRANT and REVOKE: on relations, their columns, functions, types and foreign servers (data nodes), and of roles. Those on databases
//! and schemas are in `rights`.

use super::{rights, type_usage};
use crate::Context;
use crate::context::done;
use crate::errors::{no_privilege, no_schema, not_allowed, syntax_error, undefined_column, wrong_object};
use crate::routine::function;
use catalog::{CatalogChange, CatalogState, DATABASE_OWNER, Gate, Grant, Grantee, Privilege, Relation, Securable, Tag};
use proto::{ColumnId, Error, NodeName, Result, SqlState};
use service::{Notice, Outcome};
use syntax::ast::{AccessPriv, GrantStmt, Granted, Ident, PrivTarget};

/// As the statement lists them.
pub(crate) type Privileges = [AccessPriv];

pub async fn run(session: &mut dyn Context, granting: &GrantStmt) -> Result<Outcome> {
    let tag = if granting.grant { "GRANT" } else { "REVOKE" };
    session.check_writable(tag)?;
    let mut grantees = Vec::new();
    for name in &granting.grantees {
        grantees.push(checked_grantee(session, name).await?);
    }
    let (privileges, objects) = match &granting.subject {
        Granted::Privileges(privileges, objects) => (privileges, objects),
        Granted::Roles(roles) => {
            memberships(session, granting, roles, &grantees).await?;
            return done(format!("{tag} ROLE"));
        }
    };
    if let Some(name) = &granting.granted_by
        && checked_grantee(session, name).await? != Grantee::Role(session.current_user().to_owned())
    {
        return Err(not_allowed("grantor must be current user").hint("Use SET ROLE to act as the grantor."));
    }
    if granting.grant && granting.option && grantees.contains(&Grantee::Public) {
        return Err(invalid("grant options can only be granted to roles".to_owned()));
    }
    match objects {
        PrivTarget::Named(kind @ ("schema" | "database" | "foreign server"), names) => {
            match (granting.option, granting.grant) {
                // Nobody has such an option.
                (true, false) => return done(tag),
                (true, true) => {
                    warn_without_effect(
                        session,
                        &format!("grant options on a {kind}"),
                        "Only its owner grants and revokes.",
                    );
                }
                (false, _) => {}
            }
            for written in names {
                let name = &written.last().folded();
                match *kind {
                    "schema" => rights::on_schema(session, granting.grant, privileges, name, &grantees).await?,
                    "database" => rights::on_database(session, granting.grant, privileges, name, &grantees).await?,
                    _ => on_server(session, granting.grant, privileges, name, &grantees).await?,
                }
            }
        }
        PrivTarget::Named(kind @ ("type" | "domain"), names) => {
            chosen(privileges, kind, &[("usage", ())])?;
            let catalog = session.catalog().await;
            for written in names {
                match type_usage::securable(session, &catalog, kind, written)? {
                    Some(object) => on_object(session, granting, privileges, object, &grantees).await?,
                    None => on_builtin(session, granting, "built-in types")?,
                }
            }
        }
        PrivTarget::Named("language", _) => {
            chosen(privileges, "language", &[("usage", ())])?;
            on_builtin(session, granting, "languages")?;
        }
        PrivTarget::Named("tablespace", _) => {
            chosen(privileges, "tablespace", &[("create", ())])?;
            warn_without_effect(session, "privileges on tablespaces", "A tablespace stores nothing here.");
        }
        _ => {
            rights::on_load_rules(session, granting, privileges, objects, &grantees).await?;
            for object in securables(session, granting, objects).await? {
                on_object(session, granting, privileges, object, &grantees).await?;
            }
        }
    }
    done(tag)
}

pub(super) fn invalid(text: String) -> Error {
    Error::new(SqlState::INVALID_GRANT_OPERATION, text)
}

fn of_system() -> Error {
    Error::unsupported("changing the privileges on a system catalog or its schema")
        .hint("Every role may read the catalogs of a database that it can connect to. Revoke CONNECT to hide them.")
}

/// The error for a name that is no user's schema.
pub(super) fn missing_schema(name: &str) -> Error {
    if pgcatalog::is_system_schema(name) { of_system() } else { no_schema(name) }
}

pub(crate) async fn checked_grantee(session: &mut dyn Context, name: &Ident) -> Result<Grantee> {
    let catalog = session.catalog().await;
    match name.folded().as_str() {
        "public" => Ok(Grantee::Public),
        "current_user" | "current_role" => Ok(Grantee::Role(session.current_user().to_owned())),
        "session_user" => Ok(Grantee::Role(session.session_user().to_owned())),
        name => catalog.role(name).map(|role| Grantee::Role(role.name.clone())),
    }
}

/// Those of the `known` privileges of a kind of object that the statement names.
///
/// # Errors
/// `0LP01` for one that the kind does not have, `42601` for one that nothing has.
pub(crate) fn chosen<T: Copy>(privileges: &Privileges, kind: &str, known: &[(&str, T)]) -> Result<Vec<T>> {
    let mut found = Vec::new();
    for AccessPriv { name: Ident { value: name, .. }, columns } in privileges {
        if !columns.is_empty() {
            return Err(invalid("column privileges are only valid for relations".to_owned()));
        }
        let named = known.iter().filter(|(known, _)| name == "all" || known == name).map(|(_, one)| *one);
        let count = found.len();
        found.extend(named);
        if found.len() > count {
            continue;
        }
        return Err(
            match Privilege::named(name).is_some() || ["create", "connect", "temp", "temporary"].contains(&&**name) {
                true => invalid(format!("invalid privilege type {} for {kind}", name.to_uppercase())),
                false if name == "maintain" => Error::unsupported("the privilege MAINTAIN").hint(
                    "Tables need no maintenance. To refresh a materialized view, call a SECURITY DEFINER function.",
                ),
                false => syntax_error(format!("unrecognized privilege type \"{name}\"")),
            },
        );
    }
    Ok(found)
}

/// The same of privileges on relations, functions and types.
pub(crate) fn chosen_of(
    privileges: &Privileges,
    kind: &str,
    known: &[Privilege],
    grant: bool,
) -> Result<Vec<Privilege>> {
    let known = known.iter().map(|privilege| (privilege.name(), *privilege)).collect::<Vec<_>>();
    let found = chosen(privileges, kind, &known)?;
    // Earlier releases kept these for ALL on any relation.
    let is_all = !grant && privileges[0].name.value == "all" && !["column", "function", "type"].contains(&kind);
    Ok(if is_all { [&Privilege::OF_TABLES[..], &[Privilege::Usage]].concat() } else { found })
}

/// PUBLIC holds the privileges on these objects. So, as in PostgreSQL, revoking one from a single role changes nothing.
///
/// # Errors
/// `0A000` for revoking one from PUBLIC, because everybody would keep it.
fn on_builtin(session: &mut dyn Context, granting: &GrantStmt, objects: &str) -> Result<()> {
    if !granting.grant && !granting.option && granting.grantees.iter().any(|name| name.folded() == "public") {
        return Err(Error::unsupported(format!("revoking privileges on {objects} from PUBLIC")).hint(
            "Every role may use them. Revoke the privileges on your own tables, functions and schemas instead.",
        ));
    }
    warn_without_effect(session, &format!("privileges on {objects}"), "Every role may use them.");
    Ok(())
}

/// For `ALL FUNCTIONS IN SCHEMA` and its like. The functions of extensions are built in, and stay open to everybody.
///
/// # Errors
/// `0A000` if the statement would take some of them from PUBLIC.
fn on_extensions(
    session: &mut dyn Context,
    catalog: &CatalogState,
    granting: &GrantStmt,
    kind: &str,
    schema: &str,
) -> Result<()> {
    let has_kind = |name: &str| kind != "procedure" || name == "timescaledb";
    let found = catalog.extensions(session.database()).find(|(name, own)| own.schema == schema && has_kind(name));
    let Some(name) = found.map(|(name, _)| name.clone()).filter(|_| !granting.grant) else { return Ok(()) };
    if !catalog.is_superuser(session.current_user()) {
        // They belong to a superuser, so PostgreSQL leaves them alone too.
        warn_not_passed_on(session, &name, false, false);
    } else if !granting.option && granting.grantees.iter().any(|own| own.folded() == "public") {
        return Err(Error::unsupported(format!(
            "revoking privileges on the routines of extension \"{name}\" from PUBLIC"
        ))
        .detail(format!("The extension is in schema {schema}, and every role may use it. Nothing has been revoked."))
        .hint("Revoke on your own routines by their names, or keep them in a schema without extensions."));
    }
    Ok(())
}

/// # Errors
/// `55000` while a server of the previous release may still run, which would take the entry for a grant.
pub(super) fn check_withholding(catalog: &CatalogState) -> Result<()> {
    catalog.require(Gate::OwnerPrivileges, "revoking a privilege from the owner")
}

/// Only for a statement whose being ignored gives nobody more rights than it asks for.
pub(crate) fn warn_without_effect(session: &mut dyn Context, what: &str, hint: &str) {
    session.notice(Notice::warning(SqlState::WARNING, format!("{what} have no effect")).hint(hint));
}

/// Who has a privilege himself is told that he cannot pass it on.
pub(crate) fn warn_not_passed_on(session: &mut dyn Context, name: &str, grant: bool, is_partly: bool) {
    let (code, done) = if grant {
        (SqlState::WARNING_PRIVILEGE_NOT_GRANTED, "were granted")
    } else {
        (SqlState::WARNING_PRIVILEGE_NOT_REVOKED, "could be revoked")
    };
    let text = format!("{} privileges {done} for \"{name}\"", if is_partly { "not all" } else { "no" });
    session.notice(Notice::warning(code, text));
}

async fn on_server(
    session: &mut dyn Context,
    grant: bool,
    privileges: &Privileges,
    name: &str,
    grantees: &[Grantee],
) -> Result<()> {
    chosen(privileges, "foreign server", &[("usage", ())])?;
    let (catalog, node) = (session.catalog().await, NodeName(name.to_owned()));
    let owner = &catalog.node(&node)?.owner;
    session.check_owner_of("foreign server", name, owner).await?;
    if !grant && grantees.contains(&Grantee::Role(owner.clone())) && !catalog.is_superuser(owner) {
        return Err(Error::unsupported("revoking USAGE on a data node from its owner")
            .hint("Give the node to another role with REASSIGN OWNED."));
    }
    for grantee in grantees.iter().cloned() {
        let name = node.clone();
        let change = match grant {
            true => CatalogChange::GrantNode { name, grantee },
            false => CatalogChange::RevokeNode { name, grantee },
        };
        session.change(change).await?;
    }
    Ok(())
}

/// Whether `user` may add members to `role` and remove them.
///
/// # Errors
/// `42704` for an unknown role, `42501` without that right.
pub(crate) fn check_administers(catalog: &CatalogState, user: &str, role: &str) -> Result<()> {
    let (user, target) = (catalog.role(user)?, catalog.role(role)?);
    let is_admin = || {
        catalog
            .memberships(&user.name)
            .iter()
            .any(|held| catalog.role(held).is_ok_and(|held| held.admin_of.contains(role)))
    };
    let message = if user.superuser {
        return Ok(());
    } else if target.superuser {
        "must be superuser to alter superusers".to_owned()
    } else if user.create_role || is_admin() {
        return Ok(());
    } else {
        format!("must have admin option on role \"{role}\"")
    };
    Err(no_privilege(message))
}

/// # Errors
/// `0LP01` for the role that stands for another one in each database.
pub(crate) fn check_takes_members(role: &str) -> Result<()> {
    if role == DATABASE_OWNER { Err(invalid(format!("role \"{role}\" cannot have explicit members"))) } else { Ok(()) }
}

async fn memberships(
    session: &mut dyn Context,
    granting: &GrantStmt,
    roles: &[Ident],
    members: &[Grantee],
) -> Result<()> {
    let catalog = session.catalog().await;
    for Ident { value: role, .. } in roles {
        check_administers(&catalog, session.current_user(), role)?;
        if granting.grant {
            check_takes_members(role)?;
        }
        for member in members {
            let Grantee::Role(member) = member else { return catalog.role("public").map(drop) };
            if granting.inherit == Some(!catalog.role(member)?.inherit) {
                return Err(Error::unsupported("GRANT with another INHERIT than the member has")
                    .hint("Use ALTER ROLE with INHERIT or NOINHERIT, which applies to all its memberships."));
            }
            let (role, member) = (role.clone(), member.clone());
            if granting.grant {
                session.change(CatalogChange::GrantRole { role: role.clone(), member: member.clone() }).await?;
            }
            if granting.option {
                session.change(CatalogChange::SetAdminOption { role, member, held: granting.grant }).await?;
            } else if !granting.grant {
                session.change(CatalogChange::RevokeRole { role, member }).await?;
            }
        }
    }
    Ok(())
}

async fn securables(session: &mut dyn Context, granting: &GrantStmt, objects: &PrivTarget) -> Result<Vec<Securable>> {
    let (catalog, mut found) = (session.catalog().await, Vec::new());
    let is_of = |kind: &str, is_procedure: bool| kind == "routine" || is_procedure == (kind == "procedure");
    let is_not = |name: &str, kind: &str| wrong_object(format!("\"{name}\" is not a {kind}"));
    match objects {
        PrivTarget::Named(kind, names) => {
            for written in names {
                let name = &written.schema_and_name();
                let missing = || match pgcatalog::relation_exists(name.0.as_deref(), &name.1) {
                    true => of_system(),
                    false => session.caller().no_relation(&catalog, name),
                };
                match session.find(&catalog, name).ok_or_else(missing)? {
                    Relation::Table(_) | Relation::View(_) if *kind == "sequence" => return Err(is_not(&name.1, kind)),
                    relation => found.push(Securable::Relation(relation.id())),
                }
            }
        }
        PrivTarget::Routines(kind, all) => {
            for wanted in all {
                match function::found(session, &catalog, wanted)? {
                    Some(own) if is_of(kind, own.is_procedure) => found.push(Securable::Function(own.oid)),
                    Some(own) => return Err(is_not(&own.signature(), kind)),
                    None if rights::is_load_rules(wanted) => {}
                    None if !tree::signatures::functions(&wanted.name.last().folded()).is_empty() => {
                        on_builtin(session, granting, "built-in functions")?;
                    }
                    None => return Err(function::missing(wanted)),
                }
            }
        }
        PrivTarget::InSchemas(kind, schemas) => {
            for Ident { value: name, .. } in schemas {
                let schema = catalog.database(session.database())?.schemas.get(name);
                let missing = || missing_schema(name);
                let relations =
                    schema.ok_or_else(missing)?.relations.values().filter_map(|id| catalog.relation_by_id(*id));
                if ["table", "sequence"].contains(kind) {
                    let meant = relations.filter(|one| matches!(one, Relation::Sequence(_)) == (*kind == "sequence"));
                    found.extend(meant.map(|one| Securable::Relation(one.id())));
                } else {
                    on_extensions(session, &catalog, granting, kind, name)?;
                    let meant = catalog.functions_with(Tag::Schema(session.database(), name));
                    let meant = meant.filter(|own| own.is_callable() && is_of(kind, own.is_procedure));
                    found.extend(meant.map(|own| Securable::Function(own.oid)));
                }
            }
        }
    }
    Ok(found)
}

/// Each privilege on the whole or on one column.
fn wanted(
    catalog: &CatalogState,
    privileges: &Privileges,
    object: Securable,
    grant: bool,
) -> Result<Vec<(Privilege, Option<ColumnId>)>> {
    let relation = if let Securable::Relation(id) = object { catalog.relation_by_id(id) } else { None };
    let mut all = Vec::new();
    for AccessPriv { name, columns } in privileges {
        let (kind, known) = match relation {
            None if matches!(object, Securable::Type(_)) => ("type", &[Privilege::Usage][..]),
            None => ("function", &[Privilege::Execute][..]),
            Some(Relation::Sequence(_)) => ("sequence", &Privilege::OF_SEQUENCES[..]),
            Some(_) if columns.is_empty() => ("table", &Privilege::OF_TABLES[..]),
            Some(_) => ("column", &Privilege::OF_COLUMNS[..]),
        };
        let named =
            AccessPriv { name: name.clone(), columns: if kind == "column" { Vec::new() } else { columns.clone() } };
        let privileges = chosen_of(&[named], kind, known, grant)?;
        let Some(relation) = relation.filter(|_| !columns.is_empty()) else {
            all.extend(privileges.into_iter().map(|privilege| (privilege, None)));
            continue;
        };
        for Ident { value: column, .. } in columns {
            let (id, _) = relation.column_names().into_iter().find(|(_, name)| name == column).ok_or_else(|| {
                undefined_column(format!("column \"{column}\" of relation \"{}\" does not exist", relation.name()))
            })?;
            all.extend(privileges.iter().map(|privilege| (*privilege, Some(id))));
        }
    }
    Ok(all)
}

async fn on_object(
    session: &mut dyn Context,
    granting: &GrantStmt,
    privileges: &Privileges,
    object: Securable,
    grantees: &[Grantee],
) -> Result<()> {
    let (catalog, user) = (session.catalog().await, session.current_user().to_owned());
    let owner = catalog.owner_of(object).ok_or_else(|| Error::internal("it was found"))?;
    let (held, grants) = (catalog.inherited(&user), catalog.grants(object));
    let (wanted, mut passed_count) = (wanted(&catalog, privileges, object, granting.grant)?, 0);
    for (privilege, column) in wanted.iter().copied() {
        let grantor = match catalog.acts_as(&user, owner) {
            true => None,
            false if let Some(grantor) = held.iter().find(|role| grants.may_pass_on(role, privilege, column)) => {
                Some(grantor.to_owned())
            }
            false if grants.0.iter().any(|grant| grants.allow(&held, grant.privilege, grant.column)) => continue,
            false => return Err(catalog.denied(object)),
        };
        passed_count += 1;
        for grantee in grantees.iter().cloned() {
            if matches!(&grantee, Grantee::Role(name) if name == owner) {
                let (is_withheld, is_own) = (grants.withhold(privilege), grantor.is_none() && column.is_none());
                let grant = Grant::withheld(privilege);
                match (granting.grant, is_withheld) {
                    (true, false) => continue,
                    (true, true) if is_own => {
                        session.change(CatalogChange::RemoveGrant { object, grant, cascade: false }).await?;
                        continue;
                    }
                    // An owner keeps its grant options.
                    (false, false) if is_own && !granting.option => {
                        check_withholding(&catalog)?;
                        session.change(CatalogChange::AddGrant { object, grant }).await?;
                    }
                    _ => {}
                }
            }
            let (grantor, is_grantable) = (grantor.clone(), granting.option);
            let grant = Grant { grantee, privilege, column, grantor, is_grantable, is_withheld: false };
            let change = match granting.grant {
                true => CatalogChange::AddGrant { object, grant },
                false => CatalogChange::RemoveGrant { object, grant, cascade: granting.cascade },
            };
            session.change(change).await?;
        }
    }
    if passed_count == 0 || (passed_count < wanted.len() && privileges[0].name.value != "all") {
        let described = catalog.described(object);
        warn_not_passed_on(session, described.rsplit(' ').next().unwrap_or_default(), granting.grant, passed_count > 0);
    }
    Ok(())
}
