//! CREATE and DROP DOMAIN, and the changes of its name, schema and owner.

use crate::Context;
use crate::caller::Name;
use crate::column::collation;
use crate::column::declaration::bind_default;
use crate::constraint::checks;
use crate::definition::of_domain;
use crate::errors::{duplicate_object, no_type, syntax_error};
use crate::lookup::{checked_owner_in, skip_or};
use crate::names::{checked_name, free_name, new_name};
use crate::removal::dependents::drop_dependents;
use crate::type_names::{domain_of, usable_type};
use binder::DefinedTable;
use catalog::{CatalogChange, DomainDef, Object};
use definitions::CheckDef;
use proto::{Result, SqlState};
use std::sync::Arc;
use syntax::ast::{ConstrType, CreateDomainStmt, ObjectChange};

/// # Errors
/// `42804` for a constraint that is no condition, `42710` for a name that is taken.
pub async fn create(session: &mut dyn Context, create: &CreateDomainStmt) -> Result<&'static str> {
    session.check_writable("CREATE DOMAIN")?;
    let (schema, name) = create.name.schema_and_name();
    let name = checked_name(name)?;
    let schema = session.target_schema(schema.as_deref()).await?;
    let catalog = session.catalog().await;
    // It may be made of another domain.
    let base = domain_of(session, &catalog, &create.type_name);
    let (ty, declared) = usable_type(session, &catalog, &create.type_name)?;
    let collation = collation::declared(session, &catalog, (&create.type_name, create.collation.as_ref()), &ty)?;
    let (mut nullable, mut default) = (true, base.and_then(|base| base.default.clone()));
    for constraint in &create.constraints {
        match &constraint.kind {
            ConstrType::Null => nullable = true,
            ConstrType::NotNull(_) => nullable = false,
            ConstrType::Default(value) => {
                default = bind_default(session, DefinedTable::default(), &name, &ty, value).await?
            }
            ConstrType::Check(_) => {}
            _ => {
                return Err(syntax_error("keys and generated values are not possible for domains"));
            }
        }
    }
    let mut def = DomainDef {
        oid: session.new_oid(),
        database: session.database().to_owned(),
        schema,
        name,
        owner: session.current_user().to_owned(),
        ty,
        base: declared,
        collation,
        nullable,
        default,
        checks: Vec::new(),
    };
    for wanted in checks::of_column(&create.constraints) {
        let check = new_check(session, &def, wanted).await?;
        def.checks.push(check);
    }
    session.change(CatalogChange::PutDomain(def)).await?;
    Ok("CREATE DOMAIN")
}

pub(super) async fn new_check(
    session: &mut dyn Context,
    def: &DomainDef,
    wanted: checks::Wanted<'_>,
) -> Result<CheckDef> {
    // As in PostgreSQL, VALUE has the collation of the base type, and not the domain's own.
    let catalog = session.catalog().await;
    let collations = vec![def.base.and_then(|base| catalog.domain(base.oid)?.collation)];
    let value = DefinedTable { collations, ..of_domain(&def.ty) };
    let condition = wanted.bound(session, value).await?;
    Ok(CheckDef { name: check_name(def, wanted.name)?, oid: session.new_oid(), condition, is_unvalidated: false })
}

pub(super) fn check_name(def: &DomainDef, wanted: Option<String>) -> Result<String> {
    let taken = |name: &str| def.checks.iter().any(|check| check.name == name);
    match wanted {
        Some(name) if taken(&name) => {
            Err(duplicate_object(format!("constraint \"{name}\" for domain \"{}\" already exists", def.name)))
        }
        Some(name) => checked_name(name),
        None => Ok(free_name(&def.name, &[], "check", taken)),
    }
}

pub(crate) async fn found(session: &mut dyn Context, name: &Name) -> Result<Arc<DomainDef>> {
    let catalog = session.catalog().await;
    let def = session
        .caller()
        .find_domain(&catalog, name)
        .cloned()
        .ok_or_else(|| session.caller().not_found(&catalog, name, no_type(name)))?;
    session.check_owner_of("type", &def.name, &def.owner).await?;
    Ok(def)
}

/// Gives the domain another name, schema or owner.
///
/// # Errors
/// `42622` for a name that is too long; the catalog's own.
pub async fn alter(session: &mut dyn Context, name: &Name, wanted: &ObjectChange) -> Result<()> {
    let mut altered = DomainDef::clone(&*found(session, name).await?);
    match wanted {
        ObjectChange::Rename(name) => altered.name = new_name(name, &altered.schema)?,
        ObjectChange::SetOwner(owner) => {
            altered.owner = checked_owner_in(session, owner, &altered.owner, &altered.schema).await?
        }
        ObjectChange::SetSchema(schema) => altered.schema = session.target_schema(Some(&schema.folded())).await?,
    }
    session.change(CatalogChange::PutDomain(altered)).await
}

/// # Errors
/// `2BP01` when a column has the domain, or a definition uses it.
pub async fn drop(session: &mut dyn Context, name: &Name, if_exists: bool, cascade: bool) -> Result<()> {
    session.check_writable("DROP DOMAIN")?;
    match found(session, name).await {
        Ok(def) => {
            if cascade {
                drop_dependents(session, Object::Type(def.oid)).await?;
            }
            session.change(CatalogChange::DropDomain(def.oid)).await?;
        }
        Err(error) if error.code == SqlState::UNDEFINED_OBJECT => skip_or(session, if_exists, error)?,
        Err(error) => return Err(error),
    }
    Ok(())
}
