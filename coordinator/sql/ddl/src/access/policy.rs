//! CREATE, ALTER and DROP POLICY.

use super::grant::checked_grantee;
use crate::Context;
use crate::caller::Name;
use crate::definition::{bind, of_table};
use crate::errors::{syntax_error, undefined_object, wrong_object};
use crate::lookup::{owned, skip_or};
use crate::names::checked_name;
use binder::Definition;
use catalog::{CatalogChange, Grantee};
use definitions::TableDef;
use definitions::policy::{PolicyCommand, PolicyDef};
use proto::Result;
use std::sync::Arc;
use syntax::ast::{self, AlterTableStmt, Ident, PolicyStmt, QualifiedName};

async fn table_of(session: &mut dyn Context, name: &QualifiedName, if_exists: bool) -> Result<Option<Arc<TableDef>>> {
    let name = name.schema_and_name();
    check_no_aggregate(session, &name).await?;
    let table = owned(session, &name, if_exists).await?;
    match table.as_ref().filter(|table| table.query.is_some()) {
        Some(view) => Err(wrong_object(format!("\"{}\" is not a table", view.name))),
        None => Ok(table),
    }
}

/// # Errors
/// `42809` for a continuous aggregate, which as a view can have no row security.
async fn check_no_aggregate(session: &mut dyn Context, name: &Name) -> Result<()> {
    let catalog = session.catalog().await;
    if !session.find(&catalog, name).is_some_and(|found| catalog.aggregates().contains_key(&found.id())) {
        return Ok(());
    }
    Err(wrong_object(format!("continuous aggregate \"{}\" cannot have row security", name.1))
        .detail("Whoever may read a continuous aggregate sees all of its rows.")
        .hint(
            "Grant only a view WITH (security_barrier) that filters the aggregate. Or let roles query the hypertable: \
             a query uses the aggregate if the hypertable's policies read only the aggregate's keys.",
        ))
}

/// The same check for an `ALTER` that switches row security on or off.
pub(crate) async fn check_switches(session: &mut dyn Context, alter: &AlterTableStmt) -> Result<()> {
    use ast::AlterTableCmd::{EnableRowSecurity, ForceRowSecurity};
    if alter.commands.iter().any(|command| matches!(command, EnableRowSecurity(_) | ForceRowSecurity(_))) {
        check_no_aggregate(session, &alter.name.schema_and_name()).await?;
    }
    Ok(())
}

fn find<'a>(table: &'a TableDef, name: &Ident) -> Result<&'a PolicyDef> {
    let name = name.folded();
    table
        .security
        .policies
        .iter()
        .find(|policy| policy.name == name)
        .ok_or_else(|| undefined_object(format!("policy \"{name}\" for table \"{}\" does not exist", table.name)))
}

pub async fn create(
    session: &mut dyn Context,
    create: &PolicyStmt,
    command: ast::PolicyCommand,
    is_permissive: bool,
) -> Result<&'static str> {
    session.check_writable("CREATE POLICY")?;
    let Some(table) = table_of(session, &create.table, false).await? else { return Ok("CREATE POLICY") };
    let command = match command {
        ast::PolicyCommand::All => PolicyCommand::All,
        ast::PolicyCommand::Select => PolicyCommand::Select,
        ast::PolicyCommand::Insert => PolicyCommand::Insert,
        ast::PolicyCommand::Update => PolicyCommand::Update,
        ast::PolicyCommand::Delete => PolicyCommand::Delete,
    };
    let policy = PolicyDef {
        oid: session.new_oid(),
        name: checked_name(create.name.folded())?,
        command,
        is_permissive,
        roles: Vec::new(),
        using: None,
        check: None,
    };
    put(session, &table, policy, create).await?;
    Ok("CREATE POLICY")
}

pub async fn alter(session: &mut dyn Context, alter: &PolicyStmt, new_name: Option<&Ident>) -> Result<&'static str> {
    session.check_writable("ALTER POLICY")?;
    let Some(table) = table_of(session, &alter.table, false).await? else { return Ok("ALTER POLICY") };
    let mut policy = find(&table, &alter.name)?.clone();
    if let Some(name) = new_name {
        policy.name = checked_name(name.folded())?;
    }
    put(session, &table, policy, alter).await?;
    Ok("ALTER POLICY")
}

pub async fn drop(session: &mut dyn Context, name: &Ident, table: &QualifiedName, if_exists: bool) -> Result<()> {
    session.check_writable("DROP POLICY")?;
    if let Some(table) = table_of(session, table, if_exists).await? {
        match find(&table, name) {
            Ok(policy) => session.change(CatalogChange::DropPolicy { table: table.id, policy: policy.oid }).await?,
            Err(missing) => skip_or(session, if_exists, missing)?,
        }
    }
    Ok(())
}

/// With the parts that are given.
async fn put(session: &mut dyn Context, table: &TableDef, mut policy: PolicyDef, written: &PolicyStmt) -> Result<()> {
    let PolicyStmt { roles, using, with_check: check, .. } = written;
    let refusal = match policy.command {
        PolicyCommand::Select | PolicyCommand::Delete if check.is_some() => {
            "WITH CHECK cannot be applied to SELECT or DELETE"
        }
        PolicyCommand::Insert if using.is_some() => "only WITH CHECK expression allowed for INSERT",
        _ => "",
    };
    if !refusal.is_empty() {
        return Err(syntax_error(refusal));
    }
    if !roles.is_empty() {
        let mut names = Vec::new();
        for role in roles {
            names.push(if let Grantee::Role(name) = checked_grantee(session, role).await? { Some(name) } else { None });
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
