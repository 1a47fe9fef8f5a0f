//! CREATE EXTENSION and DROP EXTENSION. All code of an extension is built in, so the catalog records only its name, its schema and
//! its owner. The objects that come with it belong to a superuser.

use super::{cron, postgis};
use crate::Context;
use crate::errors::{duplicate_object, no_privilege, no_schema, not_allowed, undefined_object};
use crate::lookup::skip_or;
use catalog::{CatalogChange, CatalogState, Gate, Right, Tag, errors, temporary};
use pgcatalog::extensions::{AVAILABLE, served_part};
use pgcatalog::is_system_schema;
use proto::{Error, Result};
use service::Notice;
use syntax::ast::{CreateExtensionStmt, Ident};
use types::Extension;

pub async fn create(session: &mut dyn Context, create: &CreateExtensionStmt) -> Result<&'static str> {
    session.check_writable("CREATE EXTENSION")?;
    let (name, catalog, database) = (create.name.folded(), session.catalog().await, session.database().to_owned());
    let version = version_of(&name)?;
    if name == "plpgsql" || catalog.has_extension(&database, &name) {
        let message = format!("extension \"{name}\" already exists");
        skip_or(session, create.if_not_exists, duplicate_object(message))?;
        return Ok("CREATE EXTENSION");
    }
    if name == cron::EXTENSION {
        cron::install(session).await?;
        return install(session, &name, "pg_catalog").await.map(|()| "CREATE EXTENSION");
    }
    if !catalog.may_in_database(session.current_user(), &database, Right::Create) {
        return Err(no_privilege(format!("permission denied to create extension \"{name}\""))
            .hint("Must have CREATE privilege on current database to create this extension."));
    }
    let schema = home(session, &catalog, create)?;
    if let Some(required) = Extension::named(&name).and_then(Extension::required).map(Extension::name)
        && !catalog.has_extension(&database, required)
    {
        if !create.cascade {
            return Err(undefined_object(format!("required extension \"{required}\" is not installed"))
                .hint("Use CREATE EXTENSION ... CASCADE to install required extensions too."));
        }
        session.notice(Notice::notice(format!("installing required extension \"{required}\"")));
        install(session, required, &schema).await?;
    }
    if create.version.as_ref().is_some_and(|asked| asked.value != version) && name != "timescaledb" {
        session.notice(Notice::notice(format!("extension \"{name}\" is installed in its only version, \"{version}\"")));
    }
    if let Some(functions) = served_part(&name) {
        session.notice(Notice::notice(format!("extension \"{name}\" has only the functions {functions}")));
    }
    install(session, &name, &schema).await?;
    if name == Extension::PostGis.name() {
        postgis::install(session, &schema).await?;
    }
    Ok("CREATE EXTENSION")
}

fn version_of(name: &str) -> Result<&'static str> {
    AVAILABLE.iter().find(|(available, ..)| *available == name).map(|(_, version, _)| *version).ok_or_else(|| {
        not_allowed(format!("extension \"{name}\" is not available")).hint(match name {
            _ if name.starts_with("postgis_") => {
                "Only postgis itself is built in. Leave this statement out if nothing uses the extension."
            }
            _ => "The view pg_available_extensions lists those that are; others cannot be loaded.",
        })
    })
}

/// Only an [`Extension`] follows the search path. The functions of the others are always in `public`.
fn home(session: &dyn Context, catalog: &CatalogState, create: &CreateExtensionStmt) -> Result<String> {
    let schemas = &catalog.database(session.database())?.schemas;
    let Some(named) = create.schema.as_ref().map(Ident::folded) else {
        let mut path = session.caller().usable_path(catalog).into_iter();
        let first = path.find(|schema| schemas.contains_key(schema) && !temporary::is_temporary(schema));
        return Ok(Extension::named(&create.name.folded()).and(first).unwrap_or_else(|| "public".to_owned()));
    };
    if is_system_schema(&named) || schemas.contains_key(&named) { Ok(named) } else { Err(no_schema(&named)) }
}

async fn install(session: &mut dyn Context, name: &str, schema: &str) -> Result<()> {
    let catalog = session.catalog().await;
    let extension = catalog::Extension {
        oid: session.new_oid(),
        version: version_of(name)?.to_owned(),
        schema: schema.to_owned(),
        owner: recorded_owner(&catalog, session.current_user()),
    };
    put(session, name, extension).await
}

/// The previous release would not keep an owner, so until an upgrade is finalized all extensions are the superusers'.
fn recorded_owner(catalog: &CatalogState, role: &str) -> Option<String> {
    let is_kept = catalog.allows(Gate::ExtensionOwners);
    (is_kept && !catalog.is_superuser(role)).then(|| role.to_owned())
}

async fn put(session: &mut dyn Context, name: &str, extension: catalog::Extension) -> Result<()> {
    let (catalog, database) = (session.catalog().await, session.database().to_owned());
    if let Some(ty) = Extension::named(name).and_then(|own| catalog.taken_type_name(&database, &extension.schema, own))
    {
        return Err(duplicate_object(format!("type \"{ty}\" already exists")));
    }
    session.change(CatalogChange::CreateExtension { database, name: name.to_owned(), extension }).await
}

async fn replace(session: &mut dyn Context, name: &str, extension: catalog::Extension) -> Result<()> {
    let database = session.database().to_owned();
    session.change(CatalogChange::DropExtension { database, name: name.to_owned() }).await?;
    put(session, name, extension).await
}

fn check_owner(session: &dyn Context, catalog: &CatalogState, name: &str) -> Result<()> {
    let (role, extensions) = (session.current_user(), &catalog.database(session.database())?.extensions);
    let owner = extensions.get(name).and_then(|extension| extension.owner.as_deref());
    if catalog.is_superuser(role) || owner.is_some_and(|owner| catalog.acts_as(role, owner)) {
        return Ok(());
    }
    Err(no_privilege(format!("must be owner of extension {name}")))
}

/// For REASSIGN OWNED.
pub async fn reassign(session: &mut dyn Context, role: &str, to: &str) -> Result<()> {
    let catalog = session.catalog().await;
    let database = catalog.database(session.database())?;
    for name in database.extensions_of(role).cloned().collect::<Vec<_>>() {
        let extension =
            catalog::Extension { owner: recorded_owner(&catalog, to), ..database.extensions[&name].clone() };
        replace(session, &name, extension).await?;
    }
    Ok(())
}

/// For DROP OWNED.
pub async fn drop_owned(session: &mut dyn Context, role: &str, cascade: bool) -> Result<()> {
    let catalog = session.catalog().await;
    let mut names = catalog.database(session.database())?.extensions_of(role).cloned().collect::<Vec<_>>();
    // Those that require another one go first.
    names.sort_by_key(|name| Extension::named(name).and_then(Extension::required).is_none());
    for name in names {
        drop(session, name, true, cascade).await?;
    }
    Ok(())
}

pub async fn set_schema(session: &mut dyn Context, name: &str, schema: String) -> Result<()> {
    let (catalog, database) = (session.catalog().await, session.database().to_owned());
    let own = catalog.database(&database)?;
    let earlier =
        own.extensions.get(name).ok_or_else(|| undefined_object(format!("extension \"{name}\" does not exist")))?;
    check_owner(session, &catalog, name)?;
    if earlier.schema == schema {
        return Ok(());
    }
    if name.starts_with("timescaledb") || name == cron::EXTENSION || name == Extension::PostGis.name() {
        return Err(
            not_allowed(format!("extension \"{name}\" does not support SET SCHEMA")).hint("Leave it where it is.")
        );
    }
    if !is_system_schema(&schema) && !own.schemas.contains_key(&schema) {
        return Err(no_schema(&schema));
    }
    replace(session, name, catalog::Extension { schema, ..earlier.clone() }).await
}

pub async fn drop(session: &mut dyn Context, name: String, if_exists: bool, cascade: bool) -> Result<()> {
    session.check_writable("DROP EXTENSION")?;
    let (catalog, database) = (session.catalog().await, session.database().to_owned());
    if !catalog.has_extension(&database, &name) {
        let missing = undefined_object(format!("extension \"{name}\" does not exist"));
        return skip_or(session, if_exists, missing);
    }
    check_owner(session, &catalog, &name)?;
    if name == "timescaledb" && catalog.tables_with(Tag::Hypertables(&database)).count() > 0 {
        return Err(
            Error::unsupported("DROP EXTENSION while there are hypertables").hint("Drop the hypertables first.")
        );
    }
    if name == cron::EXTENSION {
        cron::remove(session).await?;
    }
    if let Some(extension) = Extension::named(&name) {
        return remove(session, extension, cascade).await;
    }
    session.change(CatalogChange::DropExtension { database, name }).await
}

/// Before a schema is dropped, and after its other objects have been.
pub async fn drop_within(session: &mut dyn Context, schema: &str, cascade: bool) -> Result<()> {
    let (catalog, database) = (session.catalog().await, session.database().to_owned());
    for extension in Extension::ALL.into_iter().rev().filter(|own| catalog.home_of(&database, *own) == Some(schema)) {
        if !cascade {
            let what = format!("schema {schema}");
            return Err(errors::still_needed(&what, format!("extension {} depends on {what}", extension.name())));
        }
        remove(session, extension, true).await?;
    }
    Ok(())
}

/// CASCADE drops only the extensions that require it, because its owner cannot be trusted with other users' columns.
async fn remove(session: &mut dyn Context, extension: Extension, cascade: bool) -> Result<()> {
    if extension == Extension::PostGis {
        postgis::remove(session).await?;
    }
    let (catalog, database, name) = (session.catalog().await, session.database().to_owned(), extension.name());
    let mut users = catalog.users_of(&database, extension);
    for other in Extension::ALL.into_iter().filter(|other| other.required() == Some(extension)) {
        match catalog.has_extension(&database, other.name()) {
            true if cascade => Box::pin(remove(session, other, true)).await?,
            true => users.push(format!("extension {}", other.name())),
            false => {}
        }
    }
    let detail = users.iter().map(|user| format!("{user} depends on extension {name}")).collect::<Vec<_>>().join("\n");
    match (users.is_empty(), cascade) {
        (true, _) => session.change(CatalogChange::DropExtension { database, name: name.to_owned() }).await,
        (false, false) => Err(errors::still_needed(&format!("extension {name}"), detail)),
        (false, true) => Err(Error::unsupported("CASCADE to the objects that use an extension")
            .hint("Drop or change those objects first.")
            .detail(detail)),
    }
}
