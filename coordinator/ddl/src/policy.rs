//! CREATE, ALTER and DROP POLICY, and row security on and off.

use super::columns::checked_name;
use super::definition::{bind, of_table};
use super::grant::checked_grantee;
use super::skip_or;
use super::table::owned;
use crate::Context;
use binder::Definition;
use catalog::{CatalogChange, Grantee};
use definitions::TableDef;
use definitions::policy::{PolicyCommand, PolicyDef};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    AlterPolicy, AlterPolicyOperation, AlterTableOperation, CreatePolicy, CreatePolicyCommand, CreatePolicyType,
    DropPolicy, Expr, Ident, ObjectName, Owner,
};
use std::sync::Arc;
use syntax::parse::{fold, object_name};

async fn table_of(session: &mut dyn Context, name: &ObjectName, if_exists: bool) -> Result<Option<Arc<TableDef>>> {
    let table = owned(session, &object_name(name), if_exists).await?;
    match table.as_ref().filter(|table| table.query.is_some()) {
        Some(view) => Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", view.name))),
        None => Ok(table),
    }
}

fn find<'a>(table: &'a TableDef, name: &Ident) -> Result<&'a PolicyDef> {
    let name = fold(name);
    table.security.policies.iter().find(|policy| policy.name == name).ok_or_else(|| {
        Error::new(SqlState::UNDEFINED_OBJECT, format!("policy \"{name}\" for table \"{}\" does not exist", table.name))
    })
}

pub async fn create(session: &mut dyn Context, create: &CreatePolicy) -> Result<&'static str> {
    session.check_writable("CREATE POLICY")?;
    let Some(table) = table_of(session, &create.table_name, false).await? else { return Ok("CREATE POLICY") };
    let command = match create.command {
        None | Some(CreatePolicyCommand::All) => PolicyCommand::All,
        Some(CreatePolicyCommand::Select) => PolicyCommand::Select,
        Some(CreatePolicyCommand::Insert) => PolicyCommand::Insert,
        Some(CreatePolicyCommand::Update) => PolicyCommand::Update,
        Some(CreatePolicyCommand::Delete) => PolicyCommand::Delete,
    };
    let policy = PolicyDef {
        oid: session.new_oid(),
        name: checked_name(fold(&create.name))?,
        command,
        is_permissive: !matches!(create.policy_type, Some(CreatePolicyType::Restrictive)),
        roles: Vec::new(),
        using: None,
        check: None,
    };
    put(session, &table, policy, create.to.as_deref(), [&create.using, &create.with_check]).await?;
    Ok("CREATE POLICY")
}

pub async fn alter(session: &mut dyn Context, alter: &AlterPolicy) -> Result<&'static str> {
    session.check_writable("ALTER POLICY")?;
    let Some(table) = table_of(session, &alter.table_name, false).await? else { return Ok("ALTER POLICY") };
    let policy = find(&table, &alter.name)?.clone();
    match &alter.operation {
        AlterPolicyOperation::Rename { new_name } => {
            let policy = PolicyDef { name: checked_name(fold(new_name))?, ..policy };
            put(session, &table, policy, None, [&None; 2]).await?;
        }
        AlterPolicyOperation::Apply { to, using, with_check } => {
            put(session, &table, policy, to.as_deref(), [using, with_check]).await?;
        }
    }
    Ok("ALTER POLICY")
}

pub async fn drop(session: &mut dyn Context, drop: &DropPolicy) -> Result<&'static str> {
    session.check_writable("DROP POLICY")?;
    if let Some(table) = table_of(session, &drop.table_name, drop.if_exists).await? {
        match find(&table, &drop.name) {
            Ok(policy) => session.change(CatalogChange::DropPolicy { table: table.id, policy: policy.oid }).await?,
            Err(missing) => skip_or(session, drop.if_exists, missing)?,
        }
    }
    Ok("DROP POLICY")
}

/// `ENABLE ROW LEVEL SECURITY` and its like.
pub fn switch(table: &TableDef, operation: &AlterTableOperation) -> Option<CatalogChange> {
    let (is_enabled, is_forced) = match operation {
        AlterTableOperation::EnableRowLevelSecurity => (Some(true), None),
        AlterTableOperation::DisableRowLevelSecurity => (Some(false), None),
        AlterTableOperation::ForceRowLevelSecurity => (None, Some(true)),
        AlterTableOperation::NoForceRowLevelSecurity => (None, Some(false)),
        _ => return None,
    };
    Some(CatalogChange::SetRowSecurity { table: table.id, is_enabled, is_forced })
}

/// With the parts that are given.
async fn put(
    session: &mut dyn Context,
    table: &TableDef,
    mut policy: PolicyDef,
    roles: Option<&[Owner]>,
    [using, check]: [&Option<Expr>; 2],
) -> Result<()> {
    let refusal = match policy.command {
        PolicyCommand::Select | PolicyCommand::Delete if check.is_some() => {
            "WITH CHECK cannot be applied to SELECT or DELETE"
        }
        PolicyCommand::Insert if using.is_some() => "only WITH CHECK expression allowed for INSERT",
        _ => "",
    };
    if !refusal.is_empty() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, refusal));
    }
    if let Some(roles) = roles {
        let mut names = Vec::new();
        for role in roles {
            let name = if let Owner::Ident(name) = role { fold(name) } else { role.to_string().to_lowercase() };
            names.push(if let Grantee::Role(name) = checked_grantee(session, &name).await? {
                Some(name)
            } else {
                None
            });
        }
        policy.roles = names.into_iter().collect::<Option<_>>().unwrap_or_default();
    }
    for (given, kept) in [(using, &mut policy.using), (check, &mut policy.check)] {
        if let Some(condition) = given {
            *kept = Some(bind(session, of_table(table), condition, Definition::Policy).await?);
        }
    }
    session.change(CatalogChange::PutPolicy { table: table.id, policy }).await
}
