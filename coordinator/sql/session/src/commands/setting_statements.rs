//! SET, SHOW, RESET, DISCARD. What values a setting takes, `settings` knows; here are the checks that need the session.

use crate::outcomes::{done, text_rows};
use crate::state::{Client, Cursors, Isolation, Nesting, TransactionState, check_role, check_user, temporary};
use proto::Result;
use service::{Notice, Outcome, OutputColumn};
use settings::{Variables, all_definitions, check_settable, is_on, needs_superuser};
use syntax::ast::{DiscardMode, VariableSetStmt};
use types::PgType;

pub async fn set(
    txn: &mut TransactionState,
    client: &mut Client,
    nesting: &Nesting,
    change: &VariableSetStmt,
    is_local: bool,
) -> Result<()> {
    // In a function, and through `set_config`, it has the rest of the statement to act on.
    if is_local
        && nesting.procedures_depth == 0
        && let Err(error) = txn.check_outlasts("SET LOCAL")
    {
        client.notice(txn, Notice::warning(error.code, error.message.clone()));
    }
    if let VariableSetStmt::Set { name, .. } = change
        && let Some(warning) = settings::misspelled(&name.value)
    {
        client.notice(txn, warning);
    }
    match change {
        VariableSetStmt::Set { name, value } => assign(txn, nesting, &name.value, Some(value.clone()), is_local).await,
        VariableSetStmt::FromCurrent(name) => {
            let value = txn.variables_now().show(&name.value)?;
            assign(txn, nesting, &name.value, Some(value), is_local).await
        }
        VariableSetStmt::Reset(name) => assign(txn, nesting, &name.value, None, is_local).await,
        VariableSetStmt::ResetAll => {
            txn.variables.reset_all();
            txn.block.forget_all_local();
            Ok(())
        }
    }
}

/// One setting, with the checks that need the catalog; `None` resets it.
///
/// # Errors
/// Of the setting's domain; `42501` and `22023` for a role that may not be taken or does not exist.
pub async fn assign(
    txn: &mut TransactionState,
    nesting: &Nesting,
    name: &str,
    value: Option<String>,
    local: bool,
) -> Result<()> {
    if needs_superuser(name) {
        check_settable(name, txn.is_superuser().await)?;
    }
    let name = name.to_ascii_lowercase();
    let value = match name.as_str() {
        "transaction_isolation" | "transaction_read_only" | "transaction_deferrable" => {
            return set_characteristic(txn, &name, value);
        }
        "session_authorization" => {
            let catalog = txn.catalog().await;
            let user = value.map(|user| check_user(&catalog, &txn.login_user, &user)).transpose()?;
            // As this user from now on: a role that was taken is given back.
            Box::pin(assign(txn, nesting, "role", None, local)).await?;
            user
        }
        "role" => {
            nesting.check_no_definer("role")?;
            let catalog = txn.catalog().await;
            value.map(|role| check_role(&catalog, txn.session_user(), &role)).transpose()?
        }
        _ => value,
    };
    match local {
        true => txn.block.remember_local(&name, &txn.variables),
        false => txn.block.forget_local(&name),
    }
    match value {
        Some(value) => txn.variables.set(&name, &value)?,
        None => txn.variables.reset(&name)?,
    }
    if name == "role" || name == "session_authorization" {
        let catalog = txn.catalog().await;
        txn.note_superuser(&catalog);
    }
    Ok(())
}

/// What belongs to the transaction and not to the session.
fn set_characteristic(txn: &mut TransactionState, name: &str, value: Option<String>) -> Result<()> {
    let default = || txn.variables.raw(&format!("default_{name}")).to_owned();
    let value = value.unwrap_or_else(default);
    txn.variables.clone().set(name, &value)?;
    match name {
        "transaction_isolation" => txn.block.set_isolation(Isolation::named(&value)),
        "transaction_read_only" => txn.block.set_read_only(is_on(&value) == Some(true)),
        _ => {
            txn.block.characteristics.deferrable = is_on(&value) == Some(true);
            Ok(())
        }
    }
}

/// The column is named as the setting is spelled in its definition.
fn shown_column(name: &str) -> String {
    let known = all_definitions().iter().find(|definition| definition.name.eq_ignore_ascii_case(name));
    known.map_or_else(|| name.to_owned(), |definition| definition.name.to_owned())
}

pub fn show_columns(name: &str) -> Vec<OutputColumn> {
    let names = match name {
        "all" => vec!["name".to_owned(), "setting".to_owned(), "description".to_owned()],
        name => vec![shown_column(name)],
    };
    names.into_iter().map(|name| OutputColumn::computed(name, PgType::Text)).collect()
}

pub fn show(variables: &Variables, name: &str) -> Result<Outcome> {
    if name != "all" {
        return text_rows(show_columns(name), vec![vec![variables.show(name)?]], "SHOW");
    }
    let all = variables.all();
    let texts = vec![
        all.iter().map(|shown| shown.name.clone()).collect(),
        all.iter().map(|shown| shown.text.clone()).collect(),
        all.iter().map(|shown| shown.description.to_owned()).collect(),
    ];
    text_rows(show_columns(name), texts, "SHOW")
}

pub async fn discard(
    txn: &mut TransactionState,
    client: &mut Client,
    cursors: &mut Cursors,
    nesting: &Nesting,
    object: DiscardMode,
) -> Result<Outcome> {
    if object == DiscardMode::All {
        txn.caller().check_no_block("DISCARD ALL")?;
        cursors.close_all();
        client.statements.clear();
        client.subscription.unlisten_all();
        client.release_advisory_locks(txn).await;
        assign(txn, nesting, "session_authorization", None, false).await?;
        txn.variables.reset_all();
    }
    if matches!(object, DiscardMode::All | DiscardMode::Sequences) {
        client.forget_numbers();
    }
    if matches!(object, DiscardMode::All | DiscardMode::Temp) {
        temporary::discard(txn).await?;
    }
    done(format!("DISCARD {object}"))
}
