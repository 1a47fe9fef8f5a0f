//! CREATE, ALTER and DROP POLICY, row security on and off, and what policies keep from changing.
//!
//! A policy names columns by their names. So a column that a policy with a sub-query may mean gets no other name, and no other
//! column gets such a name: the policy would mean something else.

use super::bound::bind;
use super::checks::{mentions, renamed};
use super::columns::checked_name;
use super::grant::checked_grantee;
use super::table::owned;
use super::{object_name, skip_or};
use crate::sql::session::parse::fold;
use crate::sql::session::policies::selection;
use crate::sql::session::relations::unchecked_name;
use crate::sql::session::write::{parsed_expr, parsed_query};
use crate::sql::session::{Session, query};
use catalog::{CatalogChange, CatalogState, Grantee};
use engine::TableDef;
use engine::security::{PolicyCommand, PolicyDef};
use proto::{Error, Result, SqlState, TableId};
use service::Notice;
use sqlparser::ast::{
    AlterPolicy, AlterPolicyOperation, AlterTableOperation, CreatePolicy, CreatePolicyCommand, CreatePolicyType,
    DropPolicy, Expr, Ident, ObjectName, Owner, SetExpr,
};
use std::ops::ControlFlow;
use std::sync::Arc;
use syntax::print;
use syntax::walk::{visit_expressions, visit_expressions_mut};

async fn table_of(session: &mut Session, name: &ObjectName, if_exists: bool) -> Result<Option<Arc<TableDef>>> {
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

pub async fn create(session: &mut Session, create: &CreatePolicy) -> Result<&'static str> {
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
        reads: [].into(),
    };
    put(session, &table, policy, create.to.as_deref(), [&create.using, &create.with_check]).await?;
    Ok("CREATE POLICY")
}

pub async fn alter(session: &mut Session, alter: &AlterPolicy) -> Result<&'static str> {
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

pub async fn drop(session: &mut Session, drop: &DropPolicy) -> Result<&'static str> {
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
    session: &mut Session,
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
            *kept = Some(bound(session, table, condition).await?);
        }
    }
    policy.reads = policy.conditions().flat_map(|text| crate::sql::session::relations::bound_in_text(text)).collect();
    session.change(CatalogChange::PutPolicy { table: table.id, policy }).await
}

/// The condition as the catalog keeps it.
///
/// # Errors
/// Of names and types in it.
async fn bound(session: &mut Session, table: &TableDef, condition: &Expr) -> Result<String> {
    let (catalog, mut query) = (session.catalog().await, parsed_query("SELECT 1")?);
    if let SetExpr::Select(select) = &mut *query.body {
        select.selection = Some(condition.clone());
    }
    let query = bind(&catalog, &session.database, &session.search_path(), &query)?.query;
    let bound = query.body.as_select().and_then(|select| select.selection.clone());
    let mut bound = bound.ok_or_else(|| Error::internal("a condition stays where it is"))?;
    super::time_constants::bind(&mut bound, Some(table), &session.times()?);
    // Settings need not be there yet.
    let (mut typed, unset) = (bound.clone(), parsed_expr("NULL::text")?);
    let _ = visit_expressions_mut(&mut typed, |part| {
        if matches!(part, Expr::Function(call) if object_name(&call.name).1 == "current_setting") {
            part.clone_from(&unset);
        }
        ControlFlow::<()>::Continue(())
    });
    query::check_types(session, selection("*", &unchecked_name(table.id), &table.name, Some(typed))?).await?;
    Ok(print(&bound))
}

/// The policies that may mean a column of the table, with their tables.
fn naming<'a>(catalog: &'a CatalogState, table: TableId, column: &str) -> Result<Vec<(&'a TableDef, &'a PolicyDef)>> {
    let mut found = Vec::new();
    for (of, policy) in catalog.policies().filter(|(of, policy)| of.id == table || policy.reads.contains(&table)) {
        let conditions = policy.conditions().map(|text| parsed_expr(text)).collect::<Result<Vec<_>>>()?;
        found.extend(conditions.iter().any(|condition| mentions(condition, column)).then_some((of, policy)));
    }
    Ok(found)
}

fn in_the_way(text: &str, (table, policy): (&TableDef, &PolicyDef), column: &str) -> Error {
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, text)
        .detail(format!("policy {} on table {} depends on column \"{column}\"", policy.name, table.name))
}

/// # Errors
/// `0A000` when a policy may mean the column.
pub fn check_retyping(catalog: &CatalogState, table: &TableDef, column: &str) -> Result<()> {
    let refused = |found| Err(in_the_way("cannot alter type of a column used in a policy definition", found, column));
    naming(catalog, table.id, column)?.pop().map_or(Ok(()), refused)
}

/// # Errors
/// `0A000` when a sub-query of a policy names another column so, without its relation.
pub fn check_new_name(catalog: &CatalogState, table: &TableDef, name: &str) -> Result<()> {
    for (of, policy) in
        naming(catalog, table.id, name)?.into_iter().filter(|(_, policy)| policy.reads.contains(&table.id))
    {
        for text in policy.conditions() {
            let is_bare = |part: &Expr| match part {
                Expr::Identifier(found) if fold(found) == name => ControlFlow::Break(()),
                _ => ControlFlow::Continue(()),
            };
            if visit_expressions(&parsed_expr(text)?, is_bare).is_break() {
                return Err(in_the_way("a sub-query of a policy has this name for another column", (of, policy), name));
            }
        }
    }
    Ok(())
}

/// What a column's new name changes in policies.
///
/// # Errors
/// `0A000` for one with a sub-query.
pub fn renaming(catalog: &CatalogState, table: &TableDef, old: &str, new: &str) -> Result<Vec<CatalogChange>> {
    check_new_name(catalog, table, new)?;
    let mut changes = Vec::new();
    for (of, policy) in naming(catalog, table.id, old)? {
        if !policy.reads.is_empty() {
            return Err(in_the_way("cannot rename a column used in a policy with a sub-query", (of, policy), old));
        }
        let mut policy = policy.clone();
        for text in policy.conditions_mut() {
            *text = renamed(text, old, new)?.unwrap_or_else(|| text.clone());
        }
        changes.push(CatalogChange::PutPolicy { table: of.id, policy });
    }
    Ok(changes)
}

/// What a table's new name changes in its policies.
///
/// # Errors
/// `0A000` for one with a sub-query in which either name qualifies a column.
pub fn renaming_table(table: &TableDef, new: &str) -> Result<Vec<CatalogChange>> {
    let mut changes = Vec::new();
    for policy in &table.security.policies {
        let mut changed = policy.clone();
        for text in changed.conditions_mut() {
            let (mut condition, old) = (parsed_expr(text)?, table.name.as_str());
            let is_ambiguous =
                [old, new].iter().any(|name| text.contains(&format!("AS {}", print(&Ident::with_quote('"', *name)))));
            let renamed = visit_expressions_mut(&mut condition, |part| match part {
                Expr::CompoundIdentifier(path) if fold(&path[0]) == old && is_ambiguous => ControlFlow::Break(()),
                Expr::CompoundIdentifier(path) if fold(&path[0]) == old => {
                    path[0] = Ident::with_quote('"', new);
                    ControlFlow::Continue(())
                }
                _ => ControlFlow::Continue(()),
            });
            if renamed.is_break() {
                return Err(Error::unsupported(format!(
                    "another name for a table that policy {} reads again",
                    policy.name
                )));
            }
            *text = print(&condition);
        }
        changes.extend((changed != *policy).then_some(CatalogChange::PutPolicy { table: table.id, policy: changed }));
    }
    Ok(changes)
}

/// Policies that may mean the column go with it.
///
/// # Errors
/// `2BP01` without `cascade`.
pub async fn drop_with_column(session: &mut Session, table: &TableDef, column: &str, cascade: bool) -> Result<()> {
    let catalog = session.catalog().await;
    for (of, policy) in naming(&catalog, table.id, column)? {
        if !cascade {
            let what = format!("column {column} of table {}", table.name);
            let text = format!("cannot drop {what} because other objects depend on it");
            return Err(Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, text)
                .detail(format!("policy {} on table {} depends on {what}", policy.name, of.name))
                .hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        cascade_to(session, of, policy).await?;
    }
    Ok(())
}

/// Those of other tables that read the relation.
pub async fn drop_readers(session: &mut Session, relation: TableId) -> Result<()> {
    let catalog = session.catalog().await;
    for (of, policy) in catalog.policies().filter(|(of, policy)| of.id != relation && policy.reads.contains(&relation))
    {
        cascade_to(session, of, policy).await?;
    }
    Ok(())
}

async fn cascade_to(session: &mut Session, table: &TableDef, policy: &PolicyDef) -> Result<()> {
    session.notice(Notice::notice(format!("drop cascades to policy {} on table {}", policy.name, table.name)));
    session.change(CatalogChange::DropPolicy { table: table.id, policy: policy.oid }).await
}
