//! Databases and schemas.

use crate::access::role;
use crate::errors::{no_privilege, no_schema};
use crate::lookup::{checked_owner, role_name, skip_or};
use crate::names::checked_name;
use crate::removal::dependents;
use crate::removal::drop::{self, Kind};
use crate::user_types::postgis;
use crate::{Context, database_options, sequence};
use catalog::{
    CatalogChange, CatalogState, Database, FIRST_USER_OID, Object, Relation, Right, Rights, Schema, SettingScope, Tag,
    temporary,
};
use definitions::SharedMap;
use proto::{Error, Result, SqlState};
use service::Notice;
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
    let template = template(&catalog, wanted.template.as_deref().unwrap_or("template1"))?;
    let mut database = copy_of(session, template, &name, &owner);
    // Nobody can change `template0`. If it is open, that is the default of an earlier release, and no choice to be inherited.
    if catalog.database("template0")?.is_open() {
        database = database.with_open(false);
    }
    session.change(CatalogChange::CreateDatabase(database)).await?;
    for notice in wanted.notices {
        session.notice(notice);
    }
    Ok("CREATE DATABASE")
}

/// # Errors
/// `3D000`; `0A000` for an ordinary database, and for a template with objects that [`copy_of`] would leave out.
fn template<'a>(catalog: &'a CatalogState, name: &str) -> Result<&'a Database> {
    let template = catalog.database(name).map_err(|_| {
        Error::new(SqlState::INVALID_CATALOG_NAME, format!("template database \"{name}\" does not exist"))
    })?;
    if !template.is_template {
        return Err(Error::unsupported(format!("CREATE DATABASE with TEMPLATE {name}"))
            .hint("Create an empty database, and copy the other into it with pg_dump."));
    }
    let is_permanent = |schema: &str| !temporary::is_temporary(schema);
    let has_objects = template.schemas.iter().any(|(schema, own)| is_permanent(schema) && !own.relations.is_empty())
        || catalog.functions(name).any(|function| is_permanent(&function.schema))
        || catalog.user_types(name).count() + catalog.domains(name).count() > 0
        || catalog.publications_with(Tag::Database(name)).count() + catalog.jobs_with(Tag::Database(name)).count() > 0;
    if has_objects {
        return Err(Error::unsupported(format!(
            "copying the relations, routines, types, publications or jobs of {name}"
        ))
        .hint("Add TEMPLATE template0, and copy them with pg_dump. Or drop them from the template."));
    }
    Ok(template)
}

/// A database with the template's schemas, extensions and privileges. As in PostgreSQL, it gets neither the template's settings nor
/// the privileges on the database itself.
fn copy_of(session: &dyn Context, template: &Database, name: &str, owner: &str) -> Database {
    let permanent = template.schemas.iter().filter(|(name, _)| !temporary::is_temporary(name));
    let schemas = permanent.map(|(name, schema)| {
        let oid = if schema.oid < FIRST_USER_OID { schema.oid } else { session.new_oid() };
        (name.clone(), Schema { oid, ..schema.clone() })
    });
    let schemas = schemas.collect();
    // The catalog notes only this oid as taken, so it must be the last one.
    let mut database = Database {
        schemas,
        extensions: template.extensions.clone(),
        default_grants: template.default_grants.clone(),
        private_makers: template.private_makers.clone(),
        private_type_makers: template.private_type_makers.clone(),
        ..Database::new(session.new_oid(), name, owner)
    };
    let of_functions = template.rights.iter().flatten().filter(|(_, right)| *right == Right::LoadRules);
    database.rights.get_or_insert_default().extend(of_functions.cloned());
    database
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
            // As in PostgreSQL, it is the current role that must be able to create a schema.
            if owner != schema.owner && !catalog.may_in_database(session.current_user(), &database, Right::Create) {
                return Err(no_privilege(format!("permission denied for database {database}")));
            }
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
            // The relations of an extension are a superuser's, and go with the extension below.
            if postgis::is_member(&now, found) && !now.acts_as(session.current_user(), found.owner()) {
                continue;
            }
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
