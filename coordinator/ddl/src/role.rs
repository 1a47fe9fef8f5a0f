//! Roles. The only place that sees a password: it becomes a SCRAM verifier here, before anything is logged or sent.

use super::columns::{checked_name, unserved};
use super::grant::{check_administers, check_takes_members};
use super::skip_or;
use crate::Context;
use catalog::{CatalogChange, Role, RoleAlteration, SettingScope};
use datafusion::scalar::ScalarValue;
use functions::scalar_value::parse_scalar;
use proto::{Error, Result, SqlState};
use service::scram::Verifier;
use settings::{IDEMPOTENCY_KEY, check_settable, needs_superuser};
use sqlparser::ast::{
    AlterRoleOperation, CreateRole, Expr, Ident, ObjectName, Password, ResetConfig, RoleOption, SetConfigValue,
    Value as Literal,
};
use syntax::parse::{fold, object_name};
use types::PgType;

pub async fn create(session: &mut dyn Context, create: &CreateRole) -> Result<&'static str> {
    session.check_writable("CREATE ROLE")?;
    let options = Options {
        password: create.password.as_ref(),
        login: create.login,
        superuser: create.superuser,
        create_db: create.create_db,
        create_role: create.create_role,
        inherit: create.inherit,
        bypass_rls: create.bypassrls,
        replication: create.replication,
        connection_limit: create.connection_limit.as_ref(),
        valid_until: create.valid_until.as_ref(),
    };
    for name in &create.names {
        let name = checked_name(object_name(name).1)?;
        if name.starts_with("pg_") || name == "public" || name == "none" {
            return Err(Error::new(SqlState::new("42939"), format!("role name \"{name}\" is reserved")));
        }
        check_create(session, &options).await?;
        let alteration = options.resolve(session)?;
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
        for above in create.in_role.iter().chain(&create.in_group) {
            let catalog = session.catalog().await;
            check_administers(&catalog, session.current_user(), &fold(above))?;
            check_takes_members(&fold(above))?;
            session.change(CatalogChange::GrantRole { role: fold(above), member: name.clone() }).await?;
        }
        for below in create.role.iter().chain(&create.user).chain(&create.admin) {
            session.change(CatalogChange::GrantRole { role: name.clone(), member: fold(below) }).await?;
        }
        for admin in &create.admin {
            session
                .change(CatalogChange::SetAdminOption { role: name.clone(), member: fold(admin), held: true })
                .await?;
        }
    }
    Ok("CREATE ROLE")
}

/// What CREATE ROLE and ALTER ROLE have in common.
#[derive(Default)]
struct Options<'a> {
    password: Option<&'a Password>,
    login: Option<bool>,
    superuser: Option<bool>,
    create_db: Option<bool>,
    create_role: Option<bool>,
    inherit: Option<bool>,
    bypass_rls: Option<bool>,
    replication: Option<bool>,
    connection_limit: Option<&'a Expr>,
    valid_until: Option<&'a Expr>,
}

impl Options<'_> {
    fn resolve(&self, session: &dyn Context) -> Result<RoleAlteration> {
        let connection_limit = self.connection_limit.map(|expr| {
            let text = expr.to_string();
            let invalid = |code| Error::new(code, format!("invalid connection limit: {text}"));
            match text.parse::<i32>() {
                Ok(limit) if limit >= -1 => Ok(limit),
                Ok(_) => Err(invalid(SqlState::INVALID_PARAMETER_VALUE)),
                Err(_) => Err(invalid(SqlState::SYNTAX_ERROR)),
            }
        });
        let valid_until_us = self.valid_until.map(|expr| valid_until(session, expr)).transpose()?;
        Ok(RoleAlteration {
            verifier: self.password.map(|password| verifier(session, password)).transpose()?,
            configured_verifier: None,
            login: self.login,
            superuser: self.superuser,
            create_db: self.create_db,
            create_role: self.create_role,
            inherit: self.inherit,
            bypass_rls: self.bypass_rls,
            replication: self.replication,
            connection_limit: connection_limit.transpose()?,
            valid_until_us,
        })
    }
}

/// A ready verifier is taken as it is, as `\password` sends one.
fn verifier(session: &dyn Context, password: &Password) -> Result<Option<String>> {
    let Password::Password(expr) = password else { return Ok(None) };
    let text =
        literal(expr).ok_or_else(|| Error::new(SqlState::SYNTAX_ERROR, "a password must be a string literal"))?;
    if let Some(verifier) = Verifier::parse(&text) {
        return Ok(Some(verifier.to_string()));
    }
    if text.starts_with("md5") && text.len() == 35 {
        return Err(unserved("an md5 password").hint("Give the password as plain text or as a SCRAM verifier."));
    }
    if text.is_empty() {
        return Ok(None);
    }
    Ok(Some(Verifier::from_password(&text, session.server().rng).to_string()))
}

fn literal(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(value) => match &value.value {
            Literal::SingleQuotedString(text) => Some(text.clone()),
            _ => None,
        },
        _ => None,
    }
}

/// `infinity` is no end.
fn valid_until(session: &dyn Context, expr: &Expr) -> Result<Option<i64>> {
    let text = literal(expr).unwrap_or_else(|| expr.to_string());
    let context = session.times()?;
    match parse_scalar(&PgType::Timestamptz, &text, &context)? {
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
    Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
}

async fn check_create(session: &mut dyn Context, options: &Options<'_>) -> Result<()> {
    let reserved = match options {
        Options { superuser: Some(true), .. } => Some("create superusers"),
        Options { replication: Some(true), .. } => Some("create replication users"),
        Options { bypass_rls: Some(true), .. } => Some("create bypassrls users"),
        _ => None,
    };
    check_manager(session, reserved, "permission denied to create role").await
}

/// Taking a superuser's attribute away is reserved to superusers, as granting it is.
async fn check_alter(session: &mut dyn Context, role: &Role, options: &Options<'_>) -> Result<()> {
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
pub(super) async fn check_comment(session: &mut dyn Context, name: &str) -> Result<()> {
    let reserved = session.catalog().await.role(name)?.superuser.then_some("comment on superusers");
    check_manager(session, reserved, "must have CREATEROLE privilege").await
}

pub async fn alter(session: &mut dyn Context, name: &Ident, operation: &AlterRoleOperation) -> Result<&'static str> {
    session.check_writable("ALTER ROLE")?;
    let name = match fold(name).as_str() {
        "current_user" | "current_role" => session.current_user().to_owned(),
        "session_user" => session.session_user().to_owned(),
        _ => fold(name),
    };
    let catalog = session.catalog().await;
    let role = catalog.role(&name)?;
    match operation {
        AlterRoleOperation::WithOptions { options } => {
            let options = collected(options);
            let only_password = matches!(
                options,
                Options {
                    login: None,
                    superuser: None,
                    create_db: None,
                    create_role: None,
                    inherit: None,
                    bypass_rls: None,
                    replication: None,
                    connection_limit: None,
                    valid_until: None,
                    ..
                }
            );
            if !(only_password && name == session.current_user()) {
                check_alter(session, role, &options).await?;
            }
            let alteration = options.resolve(session)?;
            session.change(CatalogChange::AlterRole { name, alteration }).await?;
        }
        AlterRoleOperation::Set { config_name, config_value, in_database } => {
            check_alter_settings(session, role).await?;
            let setting = setting_name(config_name);
            check_settable(&setting, catalog.is_superuser(session.current_user()))?;
            let value = match config_value {
                SetConfigValue::Value(expr) => Some(literal(expr).unwrap_or_else(|| expr.to_string())),
                SetConfigValue::Default => None,
                SetConfigValue::FromCurrent => Some(session.caller().variables.show(&setting)?),
            };
            if let Some(value) = &value {
                check_default(session, &setting, value)?;
            }
            let scope = scope(&name, in_database.as_ref().map(|database| object_name(database).1));
            session.change(CatalogChange::SetSetting { scope, name: setting, value }).await?;
        }
        AlterRoleOperation::Reset { config_name, in_database } => {
            check_alter_settings(session, role).await?;
            let is_superuser = catalog.is_superuser(session.current_user());
            let database = in_database.as_ref().map(|database| object_name(database).1);
            let names = match config_name {
                // What only a superuser can set stays, unless a superuser resets it.
                ResetConfig::ALL => {
                    let stored =
                        database.as_ref().map_or(Some(&role.settings), |name| role.database_settings.get(name));
                    let mut names = stored.map_or_else(Vec::new, |settings| settings.keys().cloned().collect());
                    names.retain(|setting: &String| is_superuser || !needs_superuser(setting));
                    names
                }
                ResetConfig::ConfigName(one) => {
                    let setting = setting_name(one);
                    check_settable(&setting, is_superuser)?;
                    vec![setting]
                }
            };
            for setting in names {
                let scope = scope(&name, database.clone());
                session.change(CatalogChange::SetSetting { scope, name: setting, value: None }).await?;
            }
        }
        AlterRoleOperation::RenameRole { .. } => {
            return Err(unserved("ALTER ROLE … RENAME")
                .hint("Create a new role, and move the objects to it with REASSIGN OWNED."));
        }
        other => {
            return Err(unserved(&format!("ALTER ROLE … {other}"))
                .hint("Use GRANT and REVOKE to change the members of a role."));
        }
    }
    Ok("ALTER ROLE")
}

/// Whether sessions can begin with this value.
///
/// # Errors
/// Those of the value. `22023` for an idempotency key, with which all sessions but one would lose their first write.
pub(super) fn check_default(session: &dyn Context, name: &str, value: &str) -> Result<()> {
    if name.eq_ignore_ascii_case(IDEMPOTENCY_KEY) {
        let text = format!("parameter \"{name}\" names one transaction, and cannot have a default");
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text));
    }
    session.caller().variables.clone().set(name, value)
}

fn scope(role: &str, database: Option<String>) -> SettingScope {
    match database {
        Some(database) => SettingScope::RoleInDatabase { role: role.to_owned(), database },
        None => SettingScope::Role(role.to_owned()),
    }
}

fn setting_name(name: &ObjectName) -> String {
    name.to_string().replace('"', "").to_lowercase()
}

fn collected(options: &[RoleOption]) -> Options<'_> {
    let mut all = Options::default();
    for option in options {
        match option {
            RoleOption::Password(password) => all.password = Some(password),
            RoleOption::Login(on) => all.login = Some(*on),
            RoleOption::SuperUser(on) => all.superuser = Some(*on),
            RoleOption::CreateDB(on) => all.create_db = Some(*on),
            RoleOption::CreateRole(on) => all.create_role = Some(*on),
            RoleOption::Inherit(on) => all.inherit = Some(*on),
            RoleOption::ConnectionLimit(limit) => all.connection_limit = Some(limit),
            RoleOption::ValidUntil(until) => all.valid_until = Some(until),
            RoleOption::BypassRLS(on) => all.bypass_rls = Some(*on),
            RoleOption::Replication(on) => all.replication = Some(*on),
        }
    }
    all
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
        return Err(Error::new(SqlState::new("55006"), "current user cannot be dropped"));
    }
    session.change(CatalogChange::DropRole(name.to_owned())).await
}
