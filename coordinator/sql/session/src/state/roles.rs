//! Which roles a session may take, and the form in which its settings hold them.

use catalog::CatalogState;
use proto::{Error, Result, SqlState};
use service::OwnSettings;
use settings::{check_settable, role_of, stored_role};
use std::borrow::Cow;

/// Whether the client could still make the settings that it made in another session.
///
/// # Errors
/// `22023` for a role that does not exist, `42501` for a role or a setting that it has lost the right to.
pub fn check_carried(catalog: &CatalogState, login_user: &str, settings: &OwnSettings) -> Result<()> {
    let held = |setting: &str| {
        let stored = settings.get(setting)?;
        Some(role_of(stored).map_or(Cow::Borrowed(stored.as_str()), |(name, oid)| catalog.name_of_held(name, oid)))
    };
    let user = held("session_authorization").unwrap_or(Cow::Borrowed(login_user));
    check_user(catalog, login_user, &user)?;
    if let Some(role) = held("role") {
        check_role(catalog, &user, &role)?;
    }
    let may_be_superuser = || catalog.memberships(login_user).iter().any(|role| catalog.is_superuser(role));
    settings
        .keys()
        .try_for_each(|name| check_settable(name, false).or_else(|_| check_settable(name, may_be_superuser())))
}

/// Returns the stored form of the user.
///
/// # Errors
/// `22023` for a role that does not exist, `42501` unless a superuser has logged in.
pub fn check_user(catalog: &CatalogState, login_user: &str, user: &str) -> Result<String> {
    let stored = identified(catalog, user)?;
    match user == login_user || catalog.is_superuser(login_user) {
        true => Ok(stored),
        false => Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied to set session authorization")),
    }
}

/// The stored form of the role that has this name now.
///
/// # Errors
/// `22023` if there is none.
pub(crate) fn identified(catalog: &CatalogState, name: &str) -> Result<String> {
    let role = catalog.role(name).map_err(|error| Error::new(SqlState::INVALID_PARAMETER_VALUE, error.message))?;
    Ok(stored_role(name, role.oid))
}

/// Returns the stored form of the role.
///
/// # Errors
/// `22023` for a role that does not exist, `42501` for one that the user is no member of.
pub fn check_role(catalog: &CatalogState, user: &str, role: &str) -> Result<String> {
    if role == "none" {
        return Ok(role.to_owned());
    }
    let stored = identified(catalog, role)?;
    match catalog.is_superuser(user) || catalog.memberships(user).contains(role) {
        true => Ok(stored),
        false => {
            let message = format!("permission denied to set role \"{role}\"");
            Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
        }
    }
}
