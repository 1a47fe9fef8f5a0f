//! `CREATE TYPE … AS (…)`, and the changes of its attributes.

use super::user_type::found;
use crate::Context;
use crate::column::collation;
use crate::errors::{no_relation, undefined_column, wrong_object};
use crate::lookup::skip_or;
use crate::names::checked_name;
use crate::new_relation::check_columns_count;
use crate::type_names::usable_type;
use catalog::{CatalogChange, CatalogState, TypeDef};
use proto::{Error, Result, SqlState};
use syntax::ast::{AttributeChange, AttributeType, Ident, QualifiedName};
use types::{Collation, PgType, UserType};

/// # Errors
/// `42710` for a name that is taken, and those of the attributes.
pub async fn create(
    session: &mut dyn Context,
    name: &QualifiedName,
    attributes: &[(Ident, AttributeType)],
) -> Result<&'static str> {
    session.check_writable("CREATE TYPE")?;
    let (schema, name) = name.schema_and_name();
    let schema = session.target_schema(schema.as_deref()).await?;
    let catalog = session.catalog().await;
    let ty = UserType { name: checked_name(name)?, fields: Some(Vec::new()), ..UserType::default() };
    let (database, owner) = (session.database().to_owned(), session.current_user().to_owned());
    let mut def = TypeDef { ty, database, schema, owner, subtype_diff: None, collations: Vec::new() };
    for (name, written) in attributes {
        add(session, &catalog, &mut def, name, written)?;
    }
    (def.ty.oid, def.ty.array_oid) = (session.new_oid(), session.new_oid());
    session.change(CatalogChange::CreateEnum(def)).await?;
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
                add(session, &catalog, &mut def, name, written)?;
            }
            AttributeChange::Drop { name, if_exists } => match position(ty, name) {
                Ok(at) => def.remove_field(at),
                Err(error) => skip_or(session, *if_exists, error)?,
            },
            AttributeChange::SetType(name, written) => {
                let at = position(ty, name)?;
                let (base, domain) = usable_type(session, &catalog, &written.type_name)?;
                let collation = collation_of(session, &catalog, written, &base)?;
                (ty.fields.get_or_insert_default()[at].1, ty.domains[at]) = (base, domain);
                // Stored expressions sort by the collation that they were bound with.
                let orders = [def.collation_of(at), collation].map(|own| own.filter(|own| own.is_linguistic()));
                if is_stored && orders[0] != orders[1] {
                    let what =
                        format!("another collation in {} while a column or a definition has its rows", def.ty.name);
                    return Err(Error::unsupported(what)
                        .hint("Create a new type, and convert the columns with ALTER COLUMN … TYPE … USING."));
                }
                def.set_collation(at, collation);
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
    def: &mut TypeDef,
    name: &Ident,
    written: &AttributeType,
) -> Result<()> {
    let at = def.ty.attributes().len();
    check_columns_count(at)?;
    let (name, (base, domain)) = (new_name(&def.ty, name)?, usable_type(session, catalog, &written.type_name)?);
    let collation = collation_of(session, catalog, written, &base)?;
    def.ty.fields.get_or_insert_default().push((name, base));
    def.ty.domains.push(domain);
    def.set_collation(at, collation);
    Ok(())
}

fn collation_of(
    session: &dyn Context,
    catalog: &CatalogState,
    written: &AttributeType,
    base: &PgType,
) -> Result<Option<Collation>> {
    collation::declared(session, catalog, (&written.type_name, written.collation.as_ref()), base)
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
