//! Databases and schemas.

use crate::access::role;
use crate::errors::{no_privilege, no_schema};
use crate::lookup::{checked_owner, role_name, skip_or};
use crate::names::checked_name;
use crate::removal::dependents;
use crate::removal::drop::{self, Kind};
use crate::{Context, database_options, sequence};
use catalog::{
    CatalogChange, CatalogState, Database, Extension, Object, Relation, Right, Rights, Schema, SettingScope, Tag,
};
use definitions::SharedMap;
use proto::{Error, Result, SqlState};
use service::Notice;
use std::collections::BTreeMap;
use std::time::Duration;
use syntax::ast::{AlterObjectStmt, CreateSchemaStmt, DefElem, Ident, ObjectChange, VariableSetStmt};

/// A session ends a moment after its client has disconnected, so DROP DATABASE waits for up to a second.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);
const EXIT_POLLS_MAX: usize = 50;

pub async fn create(
    session: &mut dyn Context,
    name: String,
    if_not_exists: bool,
    options: &[DefElem],
) -> Result<&'static str> {
    session.caller().check_no_block("CREATE DATABASE")?;
    session.check_writable("CREATE DATABASE")?;
    let (name, wanted) = (checked_name(name)?, database_options::read(options)?);
    let catalog = session.catalog().await;
    let creator = catalog.role(session.current_user())?;
    if !creator.superuser && !creator.create_db {
        return Err(no_privilege("permission denied to create database"));
    }
    if if_not_exists && catalog.database(&name).is_ok() {
        session.notice(Notice::notice(format!("database \"{name}\" already exists, skipping")));
        return Ok("CREATE DATABASE");
    }
    let owner = wanted.owner.unwrap_or_else(|| session.current_user().to_owned());
    session.check_member_of(&owner).await?;
    let extensions = from_template(session, &catalog, wanted.template.as_deref())?;
    let database = Database { extensions, ..Database::new(session.new_oid(), &name, &owner) };
    session.change(CatalogChange::CreateDatabase(database)).await?;
    for notice in wanted.notices {
        session.notice(notice);
    }
    Ok("CREATE DATABASE")
}

/// The extensions of the template, which are all that can be copied.
///
/// # Errors
/// `3D000`; `0A000` when a template is named that has more, or is an ordinary database.
fn from_template(
    session: &mut dyn Context,
    catalog: &CatalogState,
    named: Option<&str>,
) -> Result<BTreeMap<String, Extension>> {
    let name = named.unwrap_or("template1");
    let template = catalog.database(name).map_err(|_| {
        Error::new(SqlState::INVALID_CATALOG_NAME, format!("template database \"{name}\" does not exist"))
    })?;
    let is_empty = template.schemas.iter().all(|(name, schema)| name == "public" && schema.relations.is_empty())
        && catalog.functions(name).count() + catalog.user_types(name).count() + catalog.domains(name).count() == 0;
    if template.is_template && is_empty {
        return Ok(template.extensions.clone());
    }
    if named.is_some() {
        return Err(Error::unsupported(format!("CREATE DATABASE with TEMPLATE {name}"))
            .hint("Create an empty database, and copy the other into it with pg_dump."));
    }
    session.notice(Notice::warning(SqlState::FEATURE_NOT_SUPPORTED, "the objects in \"template1\" are not copied"));
    Ok(BTreeMap::new())
}

pub async fn set_owner(session: &mut dyn Context, name: &str, owner: &Ident) -> Result<()> {
    let catalog = session.catalog().await;
    let (database, owner) = (catalog.database(name)?, role_name(session, owner));
    session.check_owner_of("database", name, &database.owner).await?;
    if owner == database.owner {
        return Ok(());
    }
    session.check_member_of(&owner).await?;
    let role = catalog.role(session.current_user())?;
    if !role.superuser && !role.create_db {
        return Err(no_privilege("permission denied to change owner of database"));
    }
    session.change(CatalogChange::SetDatabaseOwner { name: name.to_owned(), owner }).await
}

/// The settings that new sessions in the database begin with.
///
/// # Errors
/// `42501` unless the role owns the database and may change the setting; those of the value.
pub async fn change_setting(session: &mut dyn Context, name: &str, change: &VariableSetStmt) -> Result<&'static str> {
    session.check_writable("ALTER DATABASE")?;
    let catalog = session.catalog().await;
    let database = catalog.database(name)?;
    session.check_owner_of("database", name, &database.owner).await?;
    let scope = SettingScope::Database(name.to_owned());
    role::store_setting(session, scope, database.settings.keys().collect(), change).await?;
    Ok("ALTER DATABASE")
}

pub async fn drop(session: &mut dyn Context, name: &str, if_exists: bool, force: bool) -> Result<()> {
    session.caller().check_no_block("DROP DATABASE")?;
    session.check_writable("DROP DATABASE")?;
    let catalog = session.catalog().await;
    let database = match catalog.database(name) {
        Ok(database) => database,
        Err(missing) => return skip_or(session, if_exists, missing),
    };
    session.check_owner_of("database", name, &database.owner).await?;
    if name == session.database() {
        return Err(Error::new(SqlState::OBJECT_IN_USE, "cannot drop the currently open database"));
    }
    if force && !database.is_template {
        session.end_sessions(name).await?;
    }
    for _ in 0..EXIT_POLLS_MAX {
        if session.sessions_count(name).await? == 0 {
            break;
        }
        tokio::time::sleep(EXIT_POLL_INTERVAL).await;
    }
    let others = session.sessions_count(name).await?;
    if others > 0 {
        let message = format!("database \"{name}\" is being accessed by other users");
        let detail = format!("There {} using the database.", plural(others));
        return Err(Error::new(SqlState::OBJECT_IN_USE, message).detail(detail));
    }
    session.change(CatalogChange::DropDatabase(name.to_owned())).await
}

fn plural(sessions: usize) -> String {
    match sessions {
        1 => "is 1 other session".to_owned(),
        more => format!("are {more} other sessions"),
    }
}

fn checked_schema_name(name: String) -> Result<String> {
    let name = checked_name(name)?;
    if name.starts_with("pg_") {
        return Err(Error::new(SqlState::RESERVED_NAME, format!("unacceptable schema name \"{name}\""))
            .detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    Ok(name)
}

/// The name and the owner of a new schema.
pub fn schema_and_owner(session: &dyn Context, create: &CreateSchemaStmt) -> (String, String) {
    let owner = match &create.owner {
        Some(owner) => role_name(session, owner),
        None => session.current_user().to_owned(),
    };
    let is_named_after_owner = create.owner.as_ref() == Some(&create.name);
    (if is_named_after_owner { owner.clone() } else { create.name.folded() }, owner)
}

pub async fn create_schema(session: &mut dyn Context, create: &CreateSchemaStmt) -> Result<&'static str> {
    session.check_writable("CREATE SCHEMA")?;
    let (name, owner) = schema_and_owner(session, create);
    let name = checked_schema_name(name)?;
    let catalog = session.catalog().await;
    catalog.role(&owner)?;
    let database = session.database().to_owned();
    if create.if_not_exists && catalog.database(&database)?.schemas.contains_key(&name) {
        session.notice(Notice::notice(format!("schema \"{name}\" already exists, skipping")));
        return Ok("CREATE SCHEMA");
    }
    if !catalog.may_in_database(session.current_user(), &database, Right::Create) {
        return Err(no_privilege(format!("permission denied for database {database}")));
    }
    session.check_member_of(&owner).await?;
    let rights = Some(Rights::new());
    let schema = Schema { oid: session.new_oid(), owner, relations: SharedMap::new(), comment: None, rights };
    session.change(CatalogChange::CreateSchema { database, name, schema }).await?;
    Ok("CREATE SCHEMA")
}

pub async fn alter_schema(session: &mut dyn Context, alter: &AlterObjectStmt) -> Result<()> {
    let (database, name) = (session.database().to_owned(), alter.object.name.last().folded());
    let catalog = session.catalog().await;
    let Some(schema) = catalog.database(&database)?.schemas.get(&name) else {
        return skip_or(session, alter.if_exists, no_schema(&name));
    };
    session.check_owner_of("schema", &name, &schema.owner).await?;
    let change = match &alter.change {
        ObjectChange::Rename(to) => {
            CatalogChange::RenameSchema { database, name, to: checked_schema_name(to.last().folded())? }
        }
        ObjectChange::SetOwner(owner) => {
            let owner = checked_owner(session, owner).await?;
            CatalogChange::SetSchemaOwner { database, name, owner }
        }
        ObjectChange::SetSchema(_) => return Err(Error::internal("a schema is in no schema")),
    };
    session.change(change).await
}

pub async fn drop_schema(session: &mut dyn Context, name: &str, if_exists: bool, cascade: bool) -> Result<()> {
    session.check_writable("DROP SCHEMA")?;
    let catalog = session.catalog().await;
    let database = session.database().to_owned();
    let Some(schema) = catalog.database(&database)?.schemas.get(name) else {
        return skip_or(session, if_exists, no_schema(name));
    };
    session.check_owner_of("schema", name, &schema.owner).await?;
    if cascade {
        for relation in schema.relations.keys() {
            let relation = (Some(name.to_owned()), relation.clone());
            let now = session.catalog().await;
            // It may have gone with another one before it.
            let Some(found) = now.relation(&database, name, &relation.1) else { continue };
            match Kind::of(&now, found) {
                Some(kind) => drop::relation(session, kind, &relation, true, true).await?,
                None if matches!(found, Relation::Sequence(sequence) if sequence.is_identity) => {}
                None => sequence::drop(session, &relation, true, true).await?,
            }
        }
        // Some may have gone with a table.
        let next =
            |left: &catalog::CatalogState| left.functions_with(Tag::Schema(&database, name)).next().map(|own| own.oid);
        while let Some(oid) = next(&*session.catalog().await) {
            dependents::drop_dependents(session, Object::Routine(oid)).await?;
            session.change(CatalogChange::DropFunction(oid)).await?;
        }
        dependents::drop_types(session, Tag::Schema(&database, name)).await?;
    }
    crate::user_types::extension::drop_within(session, name, cascade).await?;
    session.change(CatalogChange::DropSchema { database, name: name.to_owned() }).await
}
