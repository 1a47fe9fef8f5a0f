//! SET, SHOW, RESET, DISCARD. What values a setting takes, `settings` knows; here are the checks that need the session.

use super::Session;
use super::block::{Isolation, State};
use super::dispatch::done;
use super::temporary;
use super::text_rows::text_rows;
use arrow::array::{ArrayRef, RecordBatch, StringArray};
use arrow::datatypes::Schema;
use catalog::CatalogState;
use futures::StreamExt;
use proto::{Error, Result, SqlState};
use service::{Notice, Outcome, OutputColumn, OwnSettings, Tag};
use settings::Variables;
use settings::{all_definitions, check_settable, is_on, needs_superuser, role_of, stored_role};
use std::borrow::Cow;
use std::sync::Arc;
use syntax::ast::{DiscardMode, SettingChange};
use types::PgType;

pub(super) async fn set(session: &mut Session, change: &SettingChange, is_local: bool) -> Result<()> {
    // In a function, and through `set_config`, it has the rest of the statement to act on.
    if is_local && session.procedures_depth == 0 && matches!(session.block.state, State::Idle | State::Implicit) {
        let message = "SET LOCAL can only be used in transaction blocks";
        session.notice(Notice::warning(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
    }
    match change {
        SettingChange::Set { name, value } => assign(session, name, Some(value.clone()), is_local).await,
        SettingChange::FromCurrent(name) => {
            let value = session.variables_now().show(name)?;
            assign(session, name, Some(value), is_local).await
        }
        SettingChange::Reset(name) => assign(session, name, None, is_local).await,
        SettingChange::ResetAll => {
            session.variables.reset_all();
            session.block.forget_all_local();
            Ok(())
        }
    }
}

/// One setting, with the checks that need the catalog; `None` resets it.
///
/// # Errors
/// Of the setting's domain; `42501` and `22023` for a role that may not be taken or does not exist.
pub(crate) async fn assign(session: &mut Session, name: &str, value: Option<String>, local: bool) -> Result<()> {
    if needs_superuser(name) {
        check_settable(name, session.is_superuser().await)?;
    }
    let name = name.to_ascii_lowercase();
    let value = match name.as_str() {
        "transaction_isolation" | "transaction_read_only" | "transaction_deferrable" => {
            return set_characteristic(session, &name, value);
        }
        "session_authorization" => {
            let catalog = session.catalog().await;
            let user = value.map(|user| check_user(&catalog, &session.login_user, &user)).transpose()?;
            // As this user from now on: a role that was taken is given back.
            Box::pin(assign(session, "role", None, local)).await?;
            user
        }
        "role" => {
            session.check_no_definer("role")?;
            let catalog = session.catalog().await;
            value.map(|role| check_role(&catalog, session.session_user(), &role)).transpose()?
        }
        _ => value,
    };
    match local {
        true => session.block.remember_local(&name, &session.variables),
        false => session.block.forget_local(&name),
    }
    match value {
        Some(value) => session.variables.set(&name, &value)?,
        None => session.variables.reset(&name)?,
    }
    if name == "role" || name == "session_authorization" {
        let catalog = session.catalog().await;
        session.note_superuser(&catalog);
    }
    Ok(())
}

/// What belongs to the transaction and not to the session.
fn set_characteristic(session: &mut Session, name: &str, value: Option<String>) -> Result<()> {
    let default = || session.variables.raw(&format!("default_{name}")).to_owned();
    let value = value.unwrap_or_else(default);
    session.variables.clone().set(name, &value)?;
    match name {
        "transaction_isolation" => session.block.set_isolation(Isolation::named(&value)),
        "transaction_read_only" => session.block.set_read_only(is_on(&value) == Some(true)),
        _ => {
            session.block.characteristics.deferrable = is_on(&value) == Some(true);
            Ok(())
        }
    }
}

/// Whether the client could still make the settings that it made in another session.
///
/// # Errors
/// `22023` for a role that does not exist, `42501` for a role or a setting that it has lost the right to.
pub(super) fn check_carried(catalog: &CatalogState, login_user: &str, settings: &OwnSettings) -> Result<()> {
    let held = |setting: &str| {
        let stored = settings.get(setting)?;
        Some(role_of(stored).map_or(Cow::Borrowed(stored.as_str()), |(name, oid)| catalog.name_of_held(name, oid)))
    };
    let user = held("session_authorization").unwrap_or(Cow::Borrowed(login_user));
    check_user(catalog, login_user, &user)?;
    if let Some(role) = held("role") {
        check_role(catalog, &user, &role)?;
    }
    let may_be_superuser = catalog.is_superuser(login_user)
        || catalog.memberships(login_user).iter().any(|role| catalog.is_superuser(role));
    settings.keys().try_for_each(|name| check_settable(name, may_be_superuser))
}

/// Returns the stored form of the user.
///
/// # Errors
/// `22023` for a role that does not exist, `42501` unless a superuser has logged in.
fn check_user(catalog: &CatalogState, login_user: &str, user: &str) -> Result<String> {
    let stored = identified(catalog, user)?;
    match user == login_user || catalog.role(login_user).is_ok_and(|role| role.superuser) {
        true => Ok(stored),
        false => Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied to set session authorization")),
    }
}

/// The stored form of the role that has this name now.
///
/// # Errors
/// `22023` if there is none.
pub(super) fn identified(catalog: &CatalogState, name: &str) -> Result<String> {
    let role = catalog.role(name).map_err(|error| Error::new(SqlState::INVALID_PARAMETER_VALUE, error.message))?;
    Ok(stored_role(name, role.oid))
}

/// Returns the stored form of the role.
///
/// # Errors
/// `22023` for a role that does not exist, `42501` for one that the user is no member of.
pub(super) fn check_role(catalog: &CatalogState, user: &str, role: &str) -> Result<String> {
    if role == "none" {
        return Ok(role.to_owned());
    }
    let stored = identified(catalog, role)?;
    let superuser = catalog.role(user).is_ok_and(|role| role.superuser);
    match superuser || catalog.memberships(user).iter().any(|member| member == role) {
        true => Ok(stored),
        false => {
            let message = format!("permission denied to set role \"{role}\"");
            Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
        }
    }
}

/// The column is named as the setting is spelled in its definition.
fn shown_column(name: &str) -> String {
    let known = all_definitions().iter().find(|definition| definition.name.eq_ignore_ascii_case(name));
    known.map_or_else(|| name.to_owned(), |definition| definition.name.to_owned())
}

pub(super) fn show_columns(name: &str) -> Vec<OutputColumn> {
    let names = match name {
        "all" => vec!["name".to_owned(), "setting".to_owned(), "description".to_owned()],
        name => vec![shown_column(name)],
    };
    names.into_iter().map(|name| OutputColumn::computed(name, PgType::Text)).collect()
}

pub(super) fn show(variables: &Variables, name: &str) -> Result<Outcome> {
    if name != "all" {
        let value = variables.show(name)?;
        return text_rows(&shown_column(name), vec![value], "SHOW");
    }
    let all = variables.all();
    let texts: [Vec<String>; 3] = [
        all.iter().map(|shown| shown.name.clone()).collect(),
        all.iter().map(|shown| shown.text.clone()).collect(),
        all.iter().map(|shown| shown.description.to_owned()).collect(),
    ];
    let columns = show_columns(name);
    let fields = columns.iter().map(|column| PgType::Text.field(&column.name, true)).collect::<Vec<_>>();
    let arrays = texts.into_iter().map(|text| Arc::new(StringArray::from(text)) as ArrayRef).collect();
    let batch = RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays);
    let batch = batch.map_err(|e| Error::internal(e.to_string()))?;
    let stream = futures::stream::iter([Ok(batch)]).boxed();
    Ok(Outcome::Rows { columns: columns.into(), stream, tag: Tag::Bare("SHOW".into()) })
}

pub(super) async fn discard(session: &mut Session, object: DiscardMode) -> Result<Outcome> {
    if object == DiscardMode::All {
        session.caller().check_no_block("DISCARD ALL")?;
        session.cursors.close_all();
        session.statements.clear();
        session.subscription.unlisten_all();
        session.release_advisory_locks().await;
        assign(session, "session_authorization", None, false).await?;
        session.variables.reset_all();
    }
    if matches!(object, DiscardMode::All | DiscardMode::Sequences) {
        session.forget_numbers();
    }
    if matches!(object, DiscardMode::All | DiscardMode::Temp) {
        temporary::discard(session).await?;
    }
    done(format!("DISCARD {object}"))
}
