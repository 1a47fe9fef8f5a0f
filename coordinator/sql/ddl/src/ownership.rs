//! What a role leaves behind: REASSIGN OWNED and DROP OWNED.

use crate::caller::Name;
use crate::context::done;
use crate::errors::no_privilege;
use crate::lookup::role_name;
use crate::removal::{dependents, drop};
use crate::user_types::extension;
use crate::{Context, database, publication, sequence};
use catalog::{
    CatalogChange, CatalogState, DefaultGrant, DomainDef, FunctionDef, Grant, Grantee, Object, Publication,
    PublicationChange, Relation, Tag, TypeDef, rights_of,
};
use definitions::policy::PolicyDef;
use proto::Result;
use service::Outcome;
use syntax::ast::Ident;

/// `REASSIGN OWNED BY roles TO role`, and without `to` `DROP OWNED BY roles`.
pub async fn give_up(session: &mut dyn Context, roles: &[Ident], to: Option<&Ident>, cascade: bool) -> Result<Outcome> {
    let roles = &roles.iter().map(|role| role_name(session, role)).collect::<Vec<_>>();
    let to = &to.map(|role| role_name(session, role));
    let command = if to.is_some() { "REASSIGN OWNED" } else { "DROP OWNED" };
    session.check_writable(command)?;
    let (catalog, user) = (session.catalog().await, session.current_user().to_owned());
    for role in roles.iter().chain(to) {
        catalog.role(role)?;
        if !catalog.role(&user)?.superuser && !catalog.memberships(&user).contains(role) {
            let text =
                format!("permission denied to {}", if to.is_some() { "reassign objects" } else { "drop objects" });
            return Err(no_privilege(text));
        }
    }
    let mut schemas = Vec::new();
    for role in roles {
        match to {
            Some(to) => reassign(session, role, to).await?,
            None => schemas.extend(drop_owned(session, role, cascade).await?),
        }
    }
    // One role's schema may have held the objects of another.
    for name in schemas {
        database::drop_schema(session, &name, true, cascade).await?;
    }
    done(command)
}

async fn reassign(session: &mut dyn Context, role: &str, to: &str) -> Result<()> {
    let catalog = session.catalog().await;
    for own in publications_of(&catalog, session.database(), role) {
        publication::set_owner(session, own, to.to_owned()).await?;
    }
    let changes = changes_of_owner(&catalog, session.database(), role, to)?;
    for change in changes {
        session.change(change).await?;
    }
    extension::reassign(session, role, to).await
}

fn publications_of(catalog: &CatalogState, database: &str, role: &str) -> Vec<Publication> {
    let owned = catalog.publications_with(Tag::Role(role)).filter(|own| own.database == database);
    owned.map(|own| Publication::clone(own)).collect()
}

fn changes_of_owner(catalog: &CatalogState, database: &str, role: &str, to: &str) -> Result<Vec<CatalogChange>> {
    let is_own = |of: &str, owner: &str| of == database && owner == role;
    let tables = catalog
        .tables_with(Tag::Role(role))
        .filter(|table| is_own(&table.database, &table.owner))
        .map(|table| table.id);
    let views =
        catalog.views_with(Tag::Role(role)).filter(|view| is_own(&view.database, &view.owner)).map(|view| view.id);
    let sequences = catalog
        .sequences_with(Tag::Role(role))
        .filter(|one| is_own(&one.database, &one.owner))
        .map(|sequence| sequence.id);
    let relations = tables.chain(views).chain(sequences);
    let mut changes =
        relations.map(|relation| CatalogChange::SetOwner { relation, owner: to.to_owned() }).collect::<Vec<_>>();
    for own in catalog.functions_with(Tag::Role(role)).filter(|own| own.database == database && own.owner == role) {
        changes.push(CatalogChange::AlterFunction(FunctionDef { owner: to.to_owned(), ..own.as_ref().clone() }));
    }
    for own in catalog.types_with(Tag::Role(role)).filter(|own| own.database == database) {
        changes.push(CatalogChange::AlterEnum(TypeDef { owner: to.to_owned(), ..own.as_ref().clone() }));
    }
    for own in catalog.domains_with(Tag::Role(role)).filter(|own| own.database == database) {
        changes.push(CatalogChange::PutDomain(DomainDef { owner: to.to_owned(), ..own.as_ref().clone() }));
    }
    for (name, _) in
        catalog.database(database)?.schemas.with(Tag::Role(role)).filter(|(_, schema)| schema.owner == role)
    {
        let (database, name, owner) = (database.to_owned(), name.clone(), to.to_owned());
        changes.push(CatalogChange::SetSchemaOwner { database, name, owner });
    }
    for own in catalog.databases().filter(|database| database.owner == role) {
        changes.push(CatalogChange::SetDatabaseOwner { name: own.name.clone(), owner: to.to_owned() });
    }
    Ok(changes)
}

/// What the role owns in this database, and what it was granted there. Returns its schemas, which are still to be dropped.
async fn drop_owned(session: &mut dyn Context, role: &str, cascade: bool) -> Result<Vec<String>> {
    let database = session.database().to_owned();
    let before = session.catalog().await;
    let is_own = |own: &&std::sync::Arc<FunctionDef>| own.database == database && own.owner == role;
    // Their stored bodies may use the role's relations, and each other.
    for oid in before.functions_with(Tag::Role(role)).filter(is_own).map(|own| own.oid).collect::<Vec<_>>() {
        dependents::release_body(session, oid).await?;
    }
    let of_rows = before.functions_with(Tag::Role(role)).filter(is_own).filter(|own| own.row_types().next().is_some());
    let in_order = of_rows.flat_map(|own| before.derived_from(own.oid).filter(is_own).chain([own])).collect::<Vec<_>>();
    for own in in_order {
        if session.catalog().await.function(own.oid).is_none() {
            continue;
        }
        if cascade {
            dependents::drop_dependents(session, Object::Routine(own.oid)).await?;
        }
        session.change(CatalogChange::DropFunction(own.oid)).await?;
    }
    // One may take others with it.
    while let Some((kind, name)) = first_owned(&*session.catalog().await, &database, role) {
        match kind {
            Some(kind) => drop::relation(session, kind, &name, true, cascade).await?,
            None => sequence::drop(session, &name, true, cascade).await?,
        }
    }
    let catalog = session.catalog().await;
    let functions = catalog
        .functions_with(Tag::Role(role))
        .filter(|own| own.database == database && own.owner == role)
        .map(|own| Object::Routine(own.oid));
    for object in functions.filter(|_| cascade).collect::<Vec<_>>() {
        dependents::drop_dependents(session, object).await?;
    }
    if cascade {
        dependents::drop_types(session, Tag::Role(role)).await?;
    }
    let (schemas, changes) = left_behind(&*session.catalog().await, &database, role)?;
    for change in changes {
        session.change(change).await?;
    }
    extension::drop_owned(session, role, cascade).await?;
    Ok(schemas)
}

/// Views before what they read. Without a kind it is a sequence.
type Found = (Option<drop::Kind>, Name);

fn first_owned(catalog: &CatalogState, database: &str, role: &str) -> Option<Found> {
    let is_own = |relation: &Relation<'_>| relation.place().0 == database && relation.owner() == role;
    let named = |relation: Relation<'_>| {
        let (_, schema, name) = relation.place();
        (drop::Kind::of(catalog, relation), (Some(schema.to_owned()), name.to_owned()))
    };
    let sequences = catalog.sequences_with(Tag::Role(role)).filter(|sequence| !sequence.is_identity);
    let relations = catalog
        .views_with(Tag::Role(role))
        .map(Relation::View)
        .chain(catalog.tables_with(Tag::Role(role)).map(Relation::Table));
    relations.chain(sequences.map(Relation::Sequence)).find(is_own).map(named)
}

/// Schemas, and how all else goes.
fn left_behind(catalog: &CatalogState, database: &str, role: &str) -> Result<(Vec<String>, Vec<CatalogChange>)> {
    let (found, own) = (catalog.database(database)?, Grantee::Role(role.to_owned()));
    let functions = catalog.functions_with(Tag::Role(role)).filter(|own| own.database == database && own.owner == role);
    let types = catalog.types_with(Tag::Role(role)).filter(|own| own.database == database && !own.ty.is_multirange);
    let domains = catalog.domains_with(Tag::Role(role)).filter(|own| own.database == database);
    let by_oid = (functions.map(|own| (own.oid, CatalogChange::DropFunction(own.oid))))
        .chain(types.map(|own| (own.ty.oid, CatalogChange::DropEnum(own.ty.oid))))
        .chain(domains.map(|own| (own.oid, CatalogChange::DropDomain(own.oid))))
        .collect::<std::collections::BTreeMap<_, _>>();
    // Each may use those that are older.
    let mut changes = by_oid.into_values().rev().collect::<Vec<_>>();
    for own in publications_of(catalog, database, role) {
        changes.push(CatalogChange::Publication(PublicationChange::Drop(own.oid)));
    }
    for object in catalog.granted(database, role).filter(|object| catalog.owner_of(*object) != Some(role)) {
        let granted = catalog.grants(object).to(Some(role));
        let whole = granted.map(|grant| Grant { is_grantable: false, ..grant.clone() });
        changes.extend(whole.map(|grant| CatalogChange::RemoveGrant { object, grant, cascade: true }));
    }
    for (table, policy) in catalog.policies_for(role).filter(|(table, _)| table.database == database) {
        let roles = policy.roles.iter().filter(|name| *name != role).cloned().collect::<Vec<_>>();
        changes.push(match roles.is_empty() {
            true => CatalogChange::DropPolicy { table: table.id, policy: policy.oid },
            false => CatalogChange::PutPolicy { table: table.id, policy: PolicyDef { roles, ..policy.clone() } },
        });
    }
    for of_types in [false, true].into_iter().filter(|of_types| found.private_makers_of(*of_types).contains(role)) {
        let grant = DefaultGrant::for_everybody(role, of_types);
        changes.push(CatalogChange::SetDefaultGrant { database: database.to_owned(), grant, held: true });
    }
    let of_database = rights_of(found.rights.as_ref(), role).map(|right| (None, right));
    let of_schemas = found.schemas.with(Tag::Role(role)).flat_map(|(name, schema)| {
        rights_of(schema.rights.as_ref(), role).map(move |right| (Some(name.clone()), right))
    });
    for (schema, right) in of_database.chain(of_schemas) {
        let (database, grantee) = (database.to_owned(), own.clone());
        changes.push(CatalogChange::SetRight { database, schema, grantee, right, held: false });
    }
    for grant in found.default_grants.naming(role) {
        let (database, grant) = (database.to_owned(), grant.clone());
        changes.push(CatalogChange::SetDefaultGrant { database, grant, held: false });
    }
    let schemas = found.schemas.with(Tag::Role(role)).filter(|(_, schema)| schema.owner == role);
    Ok((schemas.map(|(name, _)| name.clone()).collect(), changes))
}
