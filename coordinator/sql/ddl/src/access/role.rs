//! Roles. The only place that sees a password: it becomes a SCRAM verifier here, before anything is logged or sent.

use super::grant::{check_administers, check_takes_members};
use crate::Context;
use crate::errors::{invalid_value, no_privilege};
use crate::lookup::{role_name, skip_or};
use crate::names::checked_name;
use catalog::{CatalogChange, Role, RoleAlteration, SettingScope};
use datafusion::scalar::ScalarValue;
use functions::scalar_value::parse_scalar;
use proto::{Error, Result, SqlState};
use service::scram::Verifier;
use settings::{IDEMPOTENCY_KEY, check_settable, needs_superuser};
use syntax::ast::{CreateRoleStmt, Ident, RoleOptions, VariableSetStmt};
use types::PgType;

pub async fn create(session: &mut dyn Context, create: &CreateRoleStmt) -> Result<&'static str> {
    session.check_writable("CREATE ROLE")?;
    let options = &create.options;
    for name in &create.names {
        let name = checked_name(name.folded())?;
        if name.starts_with("pg_") || name == "public" || name == "none" {
            return Err(Error::new(SqlState::RESERVED_NAME, format!("role name \"{name}\" is reserved")));
        }
        check_create(session, options).await?;
        let alteration = alteration(session, options)?;
        let mut role = Role::new(session.new_oid(), &name);
        role.verifier = alteration.verifier.clone().flatten();
        role.login = alteration.login.unwrap_or(role.login);
        role.superuser = alteration.superuser.unwrap_or(role.superuser);
        role.create_db = alteration.create_db.unwrap_or(role.create_db);
        role.create_role = alteration.create_role.unwrap_or(role.create_role);
        role.inherit = alteration.inherit.unwrap_or(role.inherit);
        role.bypass_rls = alteration.bypass_rls.unwrap_or(false);
        role.replication = alteration.replication.unwrap_or(false);
        role.connection_limit = alteration.connection_limit.unwrap_or(role.connection_limit);
        role.valid_until_us = alteration.valid_until_us.flatten();
        session.change(CatalogChange::CreateRole(role)).await?;
        for above in &create.member_of {
            let catalog = session.catalog().await;
            check_administers(&catalog, session.current_user(), &above.folded())?;
            check_takes_members(&above.folded())?;
            session.change(CatalogChange::GrantRole { role: above.folded(), member: name.clone() }).await?;
        }
        for below in create.members.iter().chain(&create.admins) {
            session.change(CatalogChange::GrantRole { role: name.clone(), member: below.folded() }).await?;
        }
        for admin in &create.admins {
            session
                .change(CatalogChange::SetAdminOption { role: name.clone(), member: admin.folded(), held: true })
                .await?;
        }
    }
    Ok("CREATE ROLE")
}

fn alteration(session: &dyn Context, options: &RoleOptions) -> Result<RoleAlteration> {
    if let Some(limit @ ..-1) = options.connection_limit {
        return Err(invalid_value(format!("invalid connection limit: {limit}")));
    }
    Ok(RoleAlteration {
        valid_until_us: options.valid_until.as_ref().map(|text| valid_until(session, text)).transpose()?,
        verifier: options.password.as_ref().map(|text| verifier(session, text)).transpose()?,
        configured_verifier: None,
        login: options.login,
        superuser: options.superuser,
        create_db: options.create_db,
        create_role: options.create_role,
        inherit: options.inherit,
        bypass_rls: options.bypass_rls,
        replication: options.replication,
        connection_limit: options.connection_limit,
    })
}

/// A ready verifier is taken as it is, as `\password` sends one.
fn verifier(session: &dyn Context, text: &str) -> Result<Option<String>> {
    if let Some(verifier) = Verifier::parse(text) {
        return Ok(Some(verifier.to_string()));
    }
    if text.starts_with("md5") && text.len() == 35 {
        return Err(
            Error::unsupported("an md5 password").hint("Give the password as plain text or as a SCRAM verifier.")
        );
    }
    if text.is_empty() {
        return Ok(None);
    }
    Ok(Some(Verifier::from_password(text, session.server().rng).to_string()))
}

/// `infinity` is no end.
fn valid_until(session: &dyn Context, text: &str) -> Result<Option<i64>> {
    let context = session.times()?;
    match parse_scalar(&PgType::Timestamptz, text, &context)? {
        ScalarValue::TimestampMicrosecond(Some(us), _) => Ok((us != i64::MAX).then_some(us)),
        _ => Ok(None),
    }
}

/// Superusers pass. Any other role needs CREATEROLE, and is refused if `reserved` names an action of superusers.
async fn check_manager(session: &mut dyn Context, reserved: Option<&str>, refusal: &str) -> Result<()> {
    let catalog = session.catalog().await;
    let user = session.current_user();
    let message = match reserved {
        _ if catalog.is_superuser(user) => return Ok(()),
        Some(action) => format!("must be superuser to {action}"),
        None if catalog.role(user).is_ok_and(|role| role.create_role) => return Ok(()),
        None => refusal.to_owned(),
    };
    Err(no_privilege(message))
}

async fn check_create(session: &mut dyn Context, options: &RoleOptions) -> Result<()> {
    let reserved = match options {
        RoleOptions { superuser: Some(true), .. } => Some("create superusers"),
        RoleOptions { replication: Some(true), .. } => Some("create replication users"),
        RoleOptions { bypass_rls: Some(true), .. } => Some("create bypassrls users"),
        _ => None,
    };
    check_manager(session, reserved, "permission denied to create role").await
}

/// Taking a superuser's attribute away is reserved to superusers, as granting it is.
async fn check_alter(session: &mut dyn Context, role: &Role, options: &RoleOptions) -> Result<()> {
    let reserved = if role.superuser || options.superuser.is_some() {
        Some("alter superuser roles or change superuser attribute")
    } else if role.replication || options.replication.is_some() {
        Some("alter replication roles or change replication attribute")
    } else {
        options.bypass_rls.map(|_| "change bypassrls attribute")
    };
    check_manager(session, reserved, "permission denied to alter role").await
}

/// A role changes its own settings; those of other roles need the right to alter them.
async fn check_alter_settings(session: &mut dyn Context, role: &Role) -> Result<()> {
    if role.name == session.current_user() {
        return Ok(());
    }
    check_manager(session, role.superuser.then_some("alter superusers"), "permission denied to alter role").await
}

/// # Errors
/// `42704` for an unknown role, `42501` unless the current role may comment on it.
pub(crate) async fn check_comment(session: &mut dyn Context, name: &str) -> Result<()> {
    let reserved = session.catalog().await.role(name)?.superuser.then_some("comment on superusers");
    check_manager(session, reserved, "must have CREATEROLE privilege").await
}

pub async fn alter(session: &mut dyn Context, name: &Ident, options: &RoleOptions) -> Result<&'static str> {
    session.check_writable("ALTER ROLE")?;
    let (name, catalog) = (role_name(session, name), session.catalog().await);
    let role = catalog.role(&name)?;
    let only_password = RoleOptions { password: None, ..options.clone() } == RoleOptions::default();
    if !(only_password && name == session.current_user()) {
        check_alter(session, role, options).await?;
    }
    let alteration = alteration(session, options)?;
    session.change(CatalogChange::AlterRole { name, alteration }).await?;
    Ok("ALTER ROLE")
}

/// The settings that the role's new sessions begin with, in one database or in all.
pub async fn change_setting(
    session: &mut dyn Context,
    name: &Ident,
    database: Option<String>,
    change: &VariableSetStmt,
) -> Result<&'static str> {
    session.check_writable("ALTER ROLE")?;
    let (name, catalog) = (role_name(session, name), session.catalog().await);
    let role = catalog.role(&name)?;
    check_alter_settings(session, role).await?;
    let stored = database.as_ref().map_or(Some(&role.settings), |name| role.database_settings.get(name));
    let stored = stored.map_or_else(Vec::new, |settings| settings.keys().collect());
    store_setting(session, scope(&name, database), stored, change).await?;
    Ok("ALTER ROLE")
}

/// `stored` are the settings that the role or database has so far.
///
/// # Errors
/// `42501` unless the current role may change the setting; those of the value.
pub(crate) async fn store_setting(
    session: &mut dyn Context,
    scope: SettingScope,
    stored: Vec<&String>,
    change: &VariableSetStmt,
) -> Result<()> {
    let is_superuser = session.is_superuser().await;
    let (names, value) = match change {
        VariableSetStmt::Set { name, value } => (vec![&name.value], Some(value.clone())),
        VariableSetStmt::FromCurrent(name) => (vec![&name.value], Some(session.caller().variables.show(&name.value)?)),
        VariableSetStmt::Reset(name) => (vec![&name.value], None),
        // What only a superuser can set stays, unless a superuser resets it.
        VariableSetStmt::ResetAll => {
            (stored.into_iter().filter(|name| is_superuser || !needs_superuser(name)).collect(), None)
        }
    };
    for name in names {
        check_settable(name, is_superuser)?;
        if let Some(value) = &value {
            check_default(session, name, value)?;
            if !matches!(scope, SettingScope::System | SettingScope::Database(_)) {
                settings::check_not_of_database(name)?;
            }
            if let Some(warning) = settings::misspelled(name) {
                session.notice(warning);
            }
        }
        session
            .change(CatalogChange::SetSetting { scope: scope.clone(), name: name.clone(), value: value.clone() })
            .await?;
    }
    Ok(())
}

/// Whether sessions can begin with this value.
///
/// # Errors
/// Those of the value. `22023` for an idempotency key, with which all sessions but one would lose their first write.
fn check_default(session: &dyn Context, name: &str, value: &str) -> Result<()> {
    if name.eq_ignore_ascii_case(IDEMPOTENCY_KEY) {
        return Err(invalid_value(format!("parameter \"{name}\" names one transaction, and cannot have a default")));
    }
    session.caller().variables.clone().set_start(name, value)
}

fn scope(role: &str, database: Option<String>) -> SettingScope {
    match database {
        Some(database) => SettingScope::RoleInDatabase { role: role.to_owned(), database },
        None => SettingScope::Role(role.to_owned()),
    }
}

pub async fn drop(session: &mut dyn Context, name: &str, if_exists: bool) -> Result<()> {
    session.check_writable("DROP ROLE")?;
    if !if_exists {
        check_manager(session, None, "permission denied to drop role").await?;
    }
    let catalog = session.catalog().await;
    let role = match catalog.role(name) {
        Ok(role) => role,
        Err(missing) => return skip_or(session, if_exists, missing),
    };
    check_manager(session, role.superuser.then_some("drop superusers"), "permission denied to drop role").await?;
    if name == session.current_user() || name == session.session_user() || name == session.caller().login_user {
        return Err(Error::new(SqlState::OBJECT_IN_USE, "current user cannot be dropped"));
    }
    session.change(CatalogChange::DropRole(name.to_owned())).await
}
