//! CREATE, ALTER and DROP PUBLICATION. `objects` changes its tables and schemas, `membership` reads a column list and a row filter,
//! and `identity` has REPLICA IDENTITY.

mod identity;
mod membership;
mod objects;

pub use identity::set_identity;

use crate::Context;
use crate::errors::{invalid_value, no_privilege, syntax_error};
use crate::lookup::{role_name, skip_or};
use crate::names::checked_name;
use catalog::{CatalogChange, Publication, PublicationChange, PublishedAction, Right};
use proto::{Error, Result};
use std::collections::BTreeSet;
use syntax::ast::{
    AlterPublicationAction, CreatePublicationStmt, DefElem, Ident, ObjectChange, PublicationAlteration,
    PublicationObjSpec,
};

const VIA_ROOT: &str = "publish_via_partition_root";

pub async fn create(session: &mut dyn Context, create: &CreatePublicationStmt) -> Result<&'static str> {
    session.check_writable("CREATE PUBLICATION")?;
    let (name, owner) = (checked_name(create.name.folded())?, session.current_user().to_owned());
    check_may_create(session, &owner).await?;
    if (create.all_tables || has_schemas(&create.objects)) && !session.is_superuser().await {
        return Err(no_privilege(format!("must be superuser to create {} publication", wide_kind(create.all_tables))));
    }
    let mut publication = Publication::new(session.new_oid(), session.database(), &name, &owner);
    publication.all_tables = create.all_tables;
    set_options(&mut publication, &create.options)?;
    change(session, PublicationChange::Put(publication.clone())).await?;
    if !create.objects.is_empty() {
        objects::alter(session, publication, AlterPublicationAction::Add, &create.objects).await?;
    }
    Ok("CREATE PUBLICATION")
}

pub async fn alter(session: &mut dyn Context, name: &Ident, wanted: &PublicationAlteration) -> Result<&'static str> {
    session.check_writable("ALTER PUBLICATION")?;
    let mut publication = owned(session, &name.folded()).await?;
    match wanted {
        PublicationAlteration::Objects(action, named) => objects::alter(session, publication, *action, named).await?,
        PublicationAlteration::Options(options) => {
            set_options(&mut publication, options)?;
            check_partitioned(&*session.catalog().await, &publication)?;
            change(session, PublicationChange::Put(publication)).await?;
        }
    }
    Ok("ALTER PUBLICATION")
}

pub async fn change_object(session: &mut dyn Context, name: &str, wanted: &ObjectChange) -> Result<()> {
    let mut publication = owned(session, name).await?;
    match wanted {
        ObjectChange::Rename(new) => publication.name = checked_name(new.last().folded())?,
        ObjectChange::SetOwner(owner) => {
            let owner = role_name(session, owner);
            return set_owner(session, publication, owner).await;
        }
        ObjectChange::SetSchema(_) => return Err(Error::internal("the parser reads no schema of a publication")),
    }
    change(session, PublicationChange::Put(publication)).await
}

pub async fn set_owner(session: &mut dyn Context, publication: Publication, owner: String) -> Result<()> {
    if owner != publication.owner && !session.is_superuser().await {
        session.check_member_of(&owner).await?;
        check_may_create(session, &owner).await?;
        if (publication.all_tables || !publication.schemas.is_empty()) && !session.catalog().await.is_superuser(&owner)
        {
            let hint = format!("The owner of a {} publication must be a superuser.", wide_kind(publication.all_tables));
            let text = format!("permission denied to change owner of publication \"{}\"", publication.name);
            return Err(no_privilege(text).hint(hint));
        }
    }
    change(session, PublicationChange::Put(Publication { owner, ..publication })).await
}

pub async fn drop(session: &mut dyn Context, name: &str, if_exists: bool) -> Result<()> {
    session.check_writable("DROP PUBLICATION")?;
    let catalog = session.catalog().await;
    if let Err(missing) = catalog.publication(session.database(), name) {
        return skip_or(session, if_exists, missing);
    }
    let oid = owned(session, name).await?.oid;
    change(session, PublicationChange::Drop(oid)).await
}

/// The publication, which the session's role owns.
pub async fn owned(session: &mut dyn Context, name: &str) -> Result<Publication> {
    let catalog = session.catalog().await;
    let publication = Publication::clone(catalog.publication(session.database(), name)?);
    session.check_owner_of("publication", name, &publication.owner).await?;
    Ok(publication)
}

async fn change(session: &mut dyn Context, change: PublicationChange) -> Result<()> {
    session.change(CatalogChange::Publication(change)).await
}

async fn check_may_create(session: &mut dyn Context, role: &str) -> Result<()> {
    match session.catalog().await.may_in_database(role, session.database(), Right::Create) {
        true => Ok(()),
        false => Err(no_privilege(format!("permission denied for database {}", session.database()))),
    }
}

fn has_schemas(objects: &[PublicationObjSpec]) -> bool {
    objects.iter().any(|object| matches!(object, PublicationObjSpec::Schema(_)))
}

/// How messages call a publication that also takes in future tables.
fn wide_kind(all_tables: bool) -> &'static str {
    if all_tables { "FOR ALL TABLES" } else { "FOR TABLES IN SCHEMA" }
}

fn set_options(publication: &mut Publication, options: &[DefElem]) -> Result<()> {
    for (at, DefElem { name, value, location }) in options.iter().enumerate() {
        if options[..at].iter().any(|earlier| earlier.name == *name) {
            return Err(location.mark(syntax_error("conflicting or redundant options")));
        }
        match (name.as_str(), value.as_deref()) {
            ("publish", Some(list)) => publication.actions = actions(list)?,
            ("publish", None) => return Err(syntax_error("publish requires a parameter")),
            ("publish_generated_columns", Some(kind)) if kind.eq_ignore_ascii_case("none") => {}
            ("publish_generated_columns", _) => {
                return Err(
                    Error::unsupported("publishing generated columns").hint("Generate them at the subscriber too.")
                );
            }
            (VIA_ROOT, value) => {
                let is_on = value.map_or(Ok(true), types::parse_bool);
                publication.via_root = is_on.map_err(|_| syntax_error(format!("{name} requires a Boolean value")))?;
            }
            _ => return Err(syntax_error(format!("unrecognized publication parameter: \"{name}\""))),
        }
    }
    Ok(())
}

fn actions(list: &str) -> Result<BTreeSet<PublishedAction>> {
    let names = syntax::lists::names(list).map_err(|_| syntax_error("invalid list syntax in parameter \"publish\""))?;
    let action = |name: String| match PublishedAction::ALL.into_iter().find(|(own, _)| *own == name) {
        Some((_, action)) => Ok(action),
        None => Err(syntax_error(format!("unrecognized value for publication option \"publish\": \"{name}\""))),
    };
    names.iter().map(Ident::folded).map(action).collect()
}

/// The column list and the row filter of a partitioned table apply only if its rows are sent under its name.
fn check_partitioned(catalog: &catalog::CatalogState, publication: &Publication) -> Result<()> {
    let mut ignored =
        catalog.members(publication.oid).filter(|(table, _)| table.is_partitioned() && !publication.via_root);
    let Some((table, _)) = ignored.find(|(_, own)| own.filter.is_some() || !own.columns.is_empty()) else {
        return Ok(());
    };
    let text = format!("cannot set parameter \"{VIA_ROOT}\" to false for publication \"{}\"", publication.name);
    Err(invalid_value(text).detail(format!("Partitioned table \"{}\" has a row filter or a column list.", table.name)))
}
