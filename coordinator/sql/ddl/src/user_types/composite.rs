//! `CREATE TYPE … AS (…)`, and the changes of its attributes.

use super::user_type::found;
use crate::Context;
use crate::errors::{no_relation, undefined_column, wrong_object};
use crate::lookup::skip_or;
use crate::names::checked_name;
use crate::new_relation::check_columns_count;
use crate::type_names::usable_type;
use catalog::{CatalogChange, CatalogState, TypeDef};
use proto::{Error, Result, SqlState};
use syntax::ast::{AttributeChange, Ident, QualifiedName, TypeName};
use types::UserType;

/// # Errors
/// `42710` for a name that is taken, and those of the attributes.
pub async fn create(
    session: &mut dyn Context,
    name: &QualifiedName,
    attributes: &[(Ident, TypeName)],
) -> Result<&'static str> {
    session.check_writable("CREATE TYPE")?;
    let (schema, name) = name.schema_and_name();
    let schema = session.target_schema(schema.as_deref()).await?;
    let catalog = session.catalog().await;
    let mut ty = UserType { name: checked_name(name)?, fields: Some(Vec::new()), ..UserType::default() };
    for (name, written) in attributes {
        add(session, &catalog, &mut ty, name, written)?;
    }
    (ty.oid, ty.array_oid) = (session.new_oid(), session.new_oid());
    let (database, owner) = (session.database().to_owned(), session.current_user().to_owned());
    session.change(CatalogChange::CreateEnum(TypeDef { ty, database, schema, owner, subtype_diff: None })).await?;
    Ok("CREATE TYPE")
}

/// # Errors
/// `0A000` for a change that stored values could not follow.
pub async fn alter(
    session: &mut dyn Context,
    name: &QualifiedName,
    changes: &[AttributeChange],
) -> Result<&'static str> {
    session.check_writable("ALTER TYPE")?;
    let name = name.schema_and_name();
    // PostgreSQL looks for the relation that has the attributes.
    let of_relation = |error: Error| if error.code == SqlState::UNDEFINED_OBJECT { no_relation(&name) } else { error };
    // The catalog checks each by itself, since a new attribute must not get the values of one that was dropped.
    for change in changes {
        let mut def = TypeDef::clone(&*found(session, &name).await.map_err(of_relation)?);
        let (catalog, ty) = (session.catalog().await, &mut def.ty);
        if ty.fields.is_none() {
            return Err(wrong_object(format!("\"{}\" is not a composite type", ty.name)));
        }
        let is_stored = catalog.stores_type(ty.oid);
        ty.fields_min = ty.fields_min.filter(|_| is_stored);
        match change {
            AttributeChange::Add(name, written) => {
                ty.fields_min = ty.fields_min.or(is_stored.then_some(ty.attributes().len()));
                add(session, &catalog, ty, name, written)?;
            }
            AttributeChange::Drop { name, if_exists } => match position(ty, name) {
                Ok(at) => {
                    ty.fields.get_or_insert_default().remove(at);
                    ty.domains.remove(at);
                }
                Err(error) => skip_or(session, *if_exists, error)?,
            },
            AttributeChange::SetType(name, written) => {
                let at = position(ty, name)?;
                (ty.fields.get_or_insert_default()[at].1, ty.domains[at]) = usable_type(session, &catalog, written)?;
            }
            AttributeChange::Rename { old, new } => {
                let (at, name) = (position(ty, old)?, new_name(ty, new)?);
                ty.fields.get_or_insert_default()[at].0 = name;
            }
        }
        session.change(CatalogChange::AlterEnum(def)).await?;
    }
    Ok("ALTER TYPE")
}

fn add(
    session: &dyn Context,
    catalog: &CatalogState,
    ty: &mut UserType,
    name: &Ident,
    written: &TypeName,
) -> Result<()> {
    check_columns_count(ty.attributes().len())?;
    let (name, (base, domain)) = (new_name(ty, name)?, usable_type(session, catalog, written)?);
    ty.fields.get_or_insert_default().push((name, base));
    ty.domains.push(domain);
    Ok(())
}

/// # Errors
/// `42703` if the type has no such attribute.
pub fn position(ty: &UserType, name: &Ident) -> Result<usize> {
    let name = name.folded();
    let missing = || undefined_column(format!("column \"{name}\" of relation \"{}\" does not exist", ty.name));
    ty.attributes().iter().position(|(own, _)| *own == name).ok_or_else(missing)
}

fn new_name(ty: &UserType, name: &Ident) -> Result<String> {
    if position(ty, name).is_ok() {
        let text = format!("column \"{}\" of relation \"{}\" already exists", name.folded(), ty.name);
        return Err(Error::new(SqlState::DUPLICATE_COLUMN, text));
    }
    checked_name(name.folded())
}
