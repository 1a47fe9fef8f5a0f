//! CREATE, ALTER and DROP TYPE, except for the fields of composite types and the options of range types.

use crate::Context;
use crate::caller::Name;
use crate::errors::{duplicate_object, invalid_value, no_type, wrong_object};
use crate::lookup::{checked_owner_in, skip_or};
use crate::names::{checked_name, new_name};
use crate::removal::dependents;
use catalog::{CatalogChange, Object, TypeDef};
use proto::{Error, Result, SqlState};
use service::Notice;
use std::sync::Arc;
use syntax::ast::{EnumChange, ObjectChange, QualifiedName};
use types::UserType;

/// PostgreSQL's limit, too.
const LABEL_BYTES_MAX: usize = 63;
/// Each column of the type has all of them.
const LABELS_MAX: usize = 10_000;

pub async fn create_enum(session: &mut dyn Context, name: &QualifiedName, labels: &[String]) -> Result<&'static str> {
    let mut def = new_type(session, name).await?;
    for (place, label) in labels.iter().enumerate() {
        insert(&mut def.ty, place, label)?;
    }
    session.change(CatalogChange::CreateEnum(def)).await?;
    Ok("CREATE TYPE")
}

/// A definition that has only its oids, its place and its owner.
pub(super) async fn new_type(session: &mut dyn Context, name: &QualifiedName) -> Result<TypeDef> {
    session.check_writable("CREATE TYPE")?;
    let (schema, name) = name.schema_and_name();
    let schema = session.target_schema(schema.as_deref()).await?;
    let (name, oid, array_oid) = (checked_name(name)?, session.new_oid(), session.new_oid());
    let ty = UserType { oid, array_oid, name, ..UserType::default() };
    let (database, owner) = (session.database().to_owned(), session.current_user().to_owned());
    Ok(TypeDef { ty, database, schema, owner, subtype_diff: None, collations: Vec::new() })
}

fn insert(own: &mut UserType, place: usize, label: &str) -> Result<()> {
    if label.len() > LABEL_BYTES_MAX {
        let error = Error::new(SqlState::INVALID_NAME, format!("invalid enum label \"{label}\""));
        return Err(error.detail(format!("Labels must be {LABEL_BYTES_MAX} bytes or less.")));
    }
    if own.labels.iter().any(|other| other == label) {
        return Err(duplicate_object(format!("enum label \"{label}\" already exists")));
    }
    if own.labels.len() == LABELS_MAX {
        let text = format!("a type cannot have more than {LABELS_MAX} labels");
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
    }
    own.labels.insert(place, label.to_owned());
    Ok(())
}

pub(super) async fn found(session: &mut dyn Context, name: &Name) -> Result<Arc<TypeDef>> {
    let catalog = session.catalog().await;
    let def = session
        .caller()
        .find_user_type(&catalog, name)
        .cloned()
        .ok_or_else(|| session.caller().not_found(&catalog, name, no_type(name)))?;
    session.check_owner_of("type", &def.ty.name, &def.owner).await?;
    Ok(def)
}

async fn is_domain(session: &mut dyn Context, name: &Name) -> bool {
    let catalog = session.catalog().await;
    session.caller().find_user_type(&catalog, name).is_none() && session.caller().find_domain(&catalog, name).is_some()
}

/// Gives the type another name, schema or owner.
///
/// # Errors
/// `42622` for a name that is too long; the catalog's own.
pub async fn move_to(session: &mut dyn Context, name: &Name, wanted: &ObjectChange) -> Result<()> {
    if is_domain(session, name).await {
        return super::domain::alter(session, name, wanted).await;
    }
    let mut altered = TypeDef::clone(&*found(session, name).await?);
    match wanted {
        ObjectChange::Rename(name) => altered.ty.name = new_name(name, &altered.schema)?,
        ObjectChange::SetOwner(owner) => {
            altered.owner = checked_owner_in(session, owner, &altered.owner, &altered.schema).await?
        }
        ObjectChange::SetSchema(schema) => {
            altered.schema = session.target_schema(Some(&schema.folded())).await?;
        }
    }
    let range = altered.ty.counterpart().filter(|_| altered.ty.is_multirange);
    session.change(CatalogChange::AlterEnum(altered)).await?;
    // The range type knows the name too, and passes it on to the copies of both types.
    let catalog = session.catalog().await;
    if let Some(ty) = range
        && let Some(def) = catalog.type_by_oid(ty.oid).filter(|def| def.ty != ty)
    {
        session.change(CatalogChange::AlterEnum(TypeDef { ty, ..TypeDef::clone(def) })).await?;
    }
    Ok(())
}

pub async fn alter(session: &mut dyn Context, name: &QualifiedName, change: &EnumChange) -> Result<&'static str> {
    session.check_writable("ALTER TYPE")?;
    let def = found(session, &name.schema_and_name()).await?;
    let mut altered = TypeDef::clone(&def);
    let own = &mut altered.ty;
    let place = |own: &UserType, label: &str| {
        let found = own.labels.iter().position(|other| other == label);
        let text = format!("\"{label}\" is not an existing enum label");
        found.ok_or_else(|| invalid_value(text))
    };
    match change {
        _ if own.range.is_some() || own.fields.is_some() => {
            return Err(wrong_object(format!("{} is not an enum", own.name)));
        }
        EnumChange::Add { label, if_not_exists, neighbor } => {
            if *if_not_exists && own.labels.contains(label) {
                session.notice(Notice::notice(format!("enum label \"{label}\" already exists, skipping")));
                return Ok("ALTER TYPE");
            }
            let at = match neighbor {
                None => own.labels.len(),
                Some((neighbor, is_after)) => place(own, neighbor)? + usize::from(*is_after),
            };
            insert(own, at, label)?;
        }
        EnumChange::Rename { old, new } => {
            let at = place(own, old)?;
            own.labels.remove(at);
            insert(own, at, new)?;
            return super::enum_label::rename(session, altered, old, new).await.map(|()| "ALTER TYPE");
        }
    }
    session.change(CatalogChange::AlterEnum(altered)).await?;
    Ok("ALTER TYPE")
}

/// # Errors
/// `2BP01` when a column has the type, or a definition uses it.
pub async fn drop(session: &mut dyn Context, name: &Name, if_exists: bool, cascade: bool) -> Result<()> {
    session.check_writable("DROP TYPE")?;
    if is_domain(session, name).await {
        return super::domain::drop(session, name, if_exists, cascade).await;
    }
    let def = match found(session, name).await {
        Ok(def) => def,
        Err(error) if error.code == SqlState::UNDEFINED_OBJECT => return skip_or(session, if_exists, error),
        Err(error) => return Err(error),
    };
    if cascade {
        dependents::drop_dependents(session, Object::Type(def.ty.oid)).await?;
    }
    let catalog = session.catalog().await;
    let declared = catalog.declared_with(def.ty.oid).into_iter().map(|part| part.described).collect::<Vec<_>>();
    if !declared.is_empty() {
        catalog.check_unused(Object::Type(def.ty.oid), &format!("type {}", def.ty.name), declared)?;
    }
    session.change(CatalogChange::DropEnum(def.ty.oid)).await
}
