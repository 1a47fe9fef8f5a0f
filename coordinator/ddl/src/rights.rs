//! GRANT and REVOKE on databases and schemas, ALTER DEFAULT PRIVILEGES, and what a role leaves behind: REASSIGN and DROP OWNED.

use super::grant::{Privileges, checked_grantee, chosen, chosen_of, warn_not_passed_on, warn_without_effect};
use super::{drop, sequence};
use crate::{Context, done};
use catalog::{
    CatalogChange, CatalogState, DefaultGrant, DomainDef, FunctionDef, Grant, Grantee, Object, Privilege, Relation,
    Right, TypeDef,
};
use definitions::policy::PolicyDef;
use proto::{Error, Result, SqlState};
use service::Outcome;
use syntax::ast::AlterDefaultPrivilegesStmt;

pub(super) async fn on_schema(
    session: &mut dyn Context,
    grant: bool,
    privileges: &Privileges,
    name: &String,
    grantees: &[Grantee],
) -> Result<()> {
    let rights = chosen(privileges, "schema", &[("usage", Right::Usage), ("create", Right::Create)])?;
    let (catalog, database) = (session.catalog().await, session.database().to_owned());
    if !catalog.database(&database)?.schemas.contains_key(name) {
        return Err(Error::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{name}\" does not exist")));
    }
    let user = session.current_user();
    if catalog.owns_schema(user, &database, name) {
        return change(session, (&database, Some(name)), grant, &rights, grantees).await;
    }
    if ![Right::Usage, Right::Create].iter().any(|right| catalog.may_in_schema(user, &database, name, *right)) {
        return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for schema {name}")));
    }
    warn_not_passed_on(session, name, grant, false);
    Ok(())
}

pub(super) async fn on_database(
    session: &mut dyn Context,
    grant: bool,
    privileges: &Privileges,
    name: &str,
    grantees: &[Grantee],
) -> Result<()> {
    let known = [
        ("connect", Right::Connect),
        ("temp", Right::Temporary),
        ("temporary", Right::Temporary),
        ("create", Right::Create),
    ];
    let (rights, catalog) = (chosen(privileges, "database", &known)?, session.catalog().await);
    if catalog.acts_as(session.current_user(), &catalog.database(name)?.owner) {
        return change(session, (name, None), grant, &rights, grantees).await;
    }
    warn_not_passed_on(session, name, grant, false);
    Ok(())
}

async fn change(
    session: &mut dyn Context,
    (database, schema): (&str, Option<&String>),
    held: bool,
    rights: &[Right],
    grantees: &[Grantee],
) -> Result<()> {
    for grantee in grantees {
        for right in rights {
            let (database, schema, grantee) = (database.to_owned(), schema.cloned(), grantee.clone());
            session.change(CatalogChange::SetRight { database, schema, grantee, right: *right, held }).await?;
        }
    }
    Ok(())
}

pub async fn default_privileges(session: &mut dyn Context, alter: &AlterDefaultPrivilegesStmt) -> Result<Outcome> {
    session.check_writable("ALTER DEFAULT PRIVILEGES")?;
    let catalog = session.catalog().await;
    let user = session.current_user().to_owned();
    let makers = if alter.makers.is_empty() { vec![user.clone()] } else { alter.makers.clone() };
    for maker in &makers {
        catalog.role(maker)?;
        let is_member = catalog.memberships(&user).contains(maker);
        if !is_member && !catalog.role(&user)?.superuser {
            let text = format!("must be member of role \"{maker}\"");
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
        }
    }
    let database = session.database().to_owned();
    for schema in &alter.schemas {
        if !catalog.database(&database)?.schemas.contains_key(schema) {
            return Err(Error::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist")));
        }
    }
    let (kind, known) = match alter.objects.as_str() {
        "tables" => ("relation", &Privilege::OF_TABLES[..]),
        "sequences" => ("sequence", &Privilege::OF_SEQUENCES[..]),
        "functions" | "routines" => ("function", &[Privilege::Execute][..]),
        "types" => {
            warn_without_effect(session, "privileges on types", "Every role may use them.");
            return done("ALTER DEFAULT PRIVILEGES");
        }
        other => {
            return Err(Error::unsupported(format!("ALTER DEFAULT PRIVILEGES … ON {}", other.to_uppercase()))
                .hint("Grant the privilege on each object after you have created it."));
        }
    };
    let (privileges, of_sequences) = (chosen_of(&alter.privileges, kind, known, alter.grant)?, kind == "sequence");
    let schemas = match alter.schemas.is_empty() {
        true => vec![None],
        false => alter.schemas.iter().cloned().map(Some).collect(),
    };
    for grantee in &alter.grantees {
        let grantee = checked_grantee(session, grantee).await?;
        for maker in &makers {
            for schema in &schemas {
                for privilege in &privileges {
                    let grant = DefaultGrant {
                        maker: maker.clone(),
                        schema: schema.clone(),
                        of_sequences,
                        grantee: grantee.clone(),
                        privilege: *privilege,
                    };
                    let database = database.clone();
                    session.change(CatalogChange::SetDefaultGrant { database, grant, held: alter.grant }).await?;
                }
            }
        }
    }
    done("ALTER DEFAULT PRIVILEGES")
}

/// `REASSIGN OWNED BY roles TO role`, and without `to` `DROP OWNED BY roles`.
pub async fn owned(session: &mut dyn Context, roles: &[String], to: Option<&String>, cascade: bool) -> Result<Outcome> {
    let command = if to.is_some() { "REASSIGN OWNED" } else { "DROP OWNED" };
    session.check_writable(command)?;
    let (catalog, user) = (session.catalog().await, session.current_user().to_owned());
    for role in roles.iter().chain(to) {
        catalog.role(role)?;
        if !catalog.role(&user)?.superuser && !catalog.memberships(&user).contains(role) {
            let text =
                format!("permission denied to {}", if to.is_some() { "reassign objects" } else { "drop objects" });
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, text));
        }
    }
    for role in roles {
        match to {
            Some(to) => reassign(session, role, to).await?,
            None => drop_owned(session, role, cascade).await?,
        }
    }
    done(command)
}

async fn reassign(session: &mut dyn Context, role: &str, to: &str) -> Result<()> {
    let changes = changes_of_owner(&*session.catalog().await, session.database(), role, to)?;
    for change in changes {
        session.change(change).await?;
    }
    Ok(())
}

fn changes_of_owner(catalog: &CatalogState, database: &str, role: &str, to: &str) -> Result<Vec<CatalogChange>> {
    let is_own = |of: &str, owner: &str| of == database && owner == role;
    let tables = catalog.tables().filter(|table| is_own(&table.database, &table.owner)).map(|table| table.id);
    let views = catalog.views().filter(|view| is_own(&view.database, &view.owner)).map(|view| view.id);
    let sequences = catalog.sequences().filter(|one| is_own(&one.database, &one.owner)).map(|sequence| sequence.id);
    let relations = tables.chain(views).chain(sequences);
    let mut changes =
        relations.map(|relation| CatalogChange::SetOwner { relation, owner: to.to_owned() }).collect::<Vec<_>>();
    for own in catalog.functions(database).filter(|own| own.owner == role) {
        changes.push(CatalogChange::AlterFunction(FunctionDef { owner: to.to_owned(), ..own.as_ref().clone() }));
    }
    for own in catalog.user_types(database).filter(|own| own.owner == role) {
        changes.push(CatalogChange::AlterEnum(TypeDef { owner: to.to_owned(), ..own.as_ref().clone() }));
    }
    for own in catalog.domains(database).filter(|own| own.owner == role) {
        changes.push(CatalogChange::PutDomain(DomainDef { owner: to.to_owned(), ..own.as_ref().clone() }));
    }
    for (name, _) in catalog.database(database)?.schemas.iter().filter(|(_, schema)| schema.owner == role) {
        let (database, name, owner) = (database.to_owned(), name.clone(), to.to_owned());
        changes.push(CatalogChange::SetSchemaOwner { database, name, owner });
    }
    for own in catalog.databases().filter(|database| database.owner == role) {
        changes.push(CatalogChange::SetDatabaseOwner { name: own.name.clone(), owner: to.to_owned() });
    }
    Ok(changes)
}

/// What the role owns in this database, and what it was granted there.
async fn drop_owned(session: &mut dyn Context, role: &str, cascade: bool) -> Result<()> {
    let database = session.database().to_owned();
    let before = session.catalog().await;
    for own in before.functions(&database).filter(|own| own.owner == role && own.row_types().next().is_some()) {
        if cascade {
            super::dependents::drop_dependents(session, Object::Routine(own.oid)).await?;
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
    let functions = catalog.functions(&database).filter(|own| own.owner == role).map(|own| Object::Routine(own.oid));
    let enums = catalog.user_types(&database).filter(|own| own.owner == role).map(|own| Object::Type(own.ty.oid));
    for object in functions.chain(enums).filter(|_| cascade).collect::<Vec<_>>() {
        super::dependents::drop_dependents(session, object).await?;
    }
    let (schemas, changes) = left_behind(&*session.catalog().await, &database, role)?;
    for change in changes {
        session.change(change).await?;
    }
    for name in schemas {
        super::database::drop_schema(session, &name, true, cascade).await?;
    }
    Ok(())
}

/// Views before what they read. Without a kind it is a sequence.
type Found = (Option<drop::Kind>, (Option<String>, String));

fn first_owned(catalog: &CatalogState, database: &str, role: &str) -> Option<Found> {
    let is_own = |relation: &Relation<'_>| relation.place().0 == database && relation.owner() == role;
    let named = |relation: Relation<'_>| {
        let (_, schema, name) = relation.place();
        let kind = match relation {
            Relation::Table(table) if table.query.is_some() => Some(drop::Kind::MaterializedView),
            Relation::Table(_) => Some(drop::Kind::Table),
            Relation::View(view) if catalog.aggregates().contains_key(&view.id) => Some(drop::Kind::MaterializedView),
            Relation::View(_) => Some(drop::Kind::View),
            Relation::Sequence(_) => None,
        };
        (kind, (Some(schema.to_owned()), name.to_owned()))
    };
    let sequences = catalog.sequences().filter(|sequence| !sequence.is_identity);
    let relations = catalog.views().map(Relation::View).chain(catalog.tables().map(Relation::Table));
    relations.chain(sequences.map(Relation::Sequence)).find(is_own).map(named)
}

/// Schemas, and how all else goes.
fn left_behind(catalog: &CatalogState, database: &str, role: &str) -> Result<(Vec<String>, Vec<CatalogChange>)> {
    let (found, own) = (catalog.database(database)?, Grantee::Role(role.to_owned()));
    // A function may be declared with a domain, and the check of a domain may call a function.
    let functions = catalog.functions(database).filter(|function| function.owner == role);
    let (over_domains, functions): (Vec<_>, Vec<_>) = functions.partition(|own| own.domains().any(|it| it.is_some()));
    let enums = catalog.user_types(database).filter(|own| own.owner == role);
    let domains = catalog.domains(database).filter(|own| own.owner == role);
    let mut changes = over_domains.iter().map(|function| CatalogChange::DropFunction(function.oid)).collect::<Vec<_>>();
    changes.extend(domains.map(|own| CatalogChange::DropDomain(own.oid)));
    changes.extend(functions.iter().map(|function| CatalogChange::DropFunction(function.oid)));
    changes.extend(enums.map(|own| CatalogChange::DropEnum(own.ty.oid)));
    for object in catalog.granted(database).filter(|object| catalog.owner_of(*object) != Some(role)) {
        let granted = catalog.grants(object).0.iter().filter(|grant| grant.grantee == own);
        let whole = granted.map(|grant| Grant { is_grantable: false, ..grant.clone() });
        changes.extend(whole.map(|grant| CatalogChange::RemoveGrant { object, grant, cascade: true }));
    }
    for (table, policy) in catalog
        .policies()
        .filter(|(table, policy)| table.database == database && policy.roles.iter().any(|name| name == role))
    {
        let roles = policy.roles.iter().filter(|name| *name != role).cloned().collect::<Vec<_>>();
        changes.push(match roles.is_empty() {
            true => CatalogChange::DropPolicy { table: table.id, policy: policy.oid },
            false => CatalogChange::PutPolicy { table: table.id, policy: PolicyDef { roles, ..policy.clone() } },
        });
    }
    if found.private_makers.contains(role) {
        let (maker, privilege) = (role.to_owned(), Privilege::Execute);
        let grant = DefaultGrant { maker, schema: None, of_sequences: false, grantee: Grantee::Public, privilege };
        changes.push(CatalogChange::SetDefaultGrant { database: database.to_owned(), grant, held: true });
    }
    let of_database = found.rights.iter().flatten().map(|right| (None, right));
    let of_schemas = found
        .schemas
        .iter()
        .flat_map(|(name, schema)| schema.rights.iter().flatten().map(move |right| (Some(name.clone()), right)));
    for (schema, (grantee, right)) in of_database.chain(of_schemas).filter(|(_, (grantee, _))| *grantee == own) {
        let (database, grantee) = (database.to_owned(), grantee.clone());
        changes.push(CatalogChange::SetRight { database, schema, grantee, right: *right, held: false });
    }
    for grant in found.default_grants.iter().filter(|grant| grant.maker == role || grant.grantee == own) {
        let (database, grant) = (database.to_owned(), grant.clone());
        changes.push(CatalogChange::SetDefaultGrant { database, grant, held: false });
    }
    let schemas = found.schemas.iter().filter(|(_, schema)| schema.owner == role);
    Ok((schemas.map(|(name, _)| name.clone()).collect(), changes))
}
