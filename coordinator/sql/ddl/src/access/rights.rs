//! GRANT and REVOKE on databases, schemas and `load_rules`, and ALTER DEFAULT PRIVILEGES.

use super::grant::{
    Privileges, check_withholding, checked_grantee, chosen, chosen_of, missing_schema, warn_not_passed_on,
    warn_without_effect,
};
use crate::Context;
use crate::context::done;
use crate::errors::{no_privilege, no_schema};
use crate::routine::function;
use catalog::{CatalogChange, DefaultGrant, Grantee, Privilege, Right};
use proto::{Error, Result};
use service::Outcome;
use syntax::ast::{AlterDefaultPrivilegesStmt, GrantStmt, Ident, ObjectWithArgs, PrivTarget};

pub(crate) async fn on_schema(
    session: &mut dyn Context,
    grant: bool,
    privileges: &Privileges,
    name: &String,
    grantees: &[Grantee],
) -> Result<()> {
    let rights = chosen(privileges, "schema", &[("usage", Right::Usage), ("create", Right::Create)])?;
    let (catalog, database) = (session.catalog().await, session.database().to_owned());
    if !catalog.database(&database)?.schemas.contains_key(name) {
        return Err(missing_schema(name));
    }
    let user = session.current_user();
    if catalog.owns_schema(user, &database, name) {
        return change(session, (&database, Some(name)), grant, &rights, grantees).await;
    }
    if ![Right::Usage, Right::Create].iter().any(|right| catalog.may_in_schema(user, &database, name, *right)) {
        return Err(no_privilege(format!("permission denied for schema {name}")));
    }
    warn_not_passed_on(session, name, grant, false);
    Ok(())
}

pub(crate) async fn on_database(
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
    let catalog = session.catalog().await;
    let found = catalog.database(database)?;
    let (owner, granted) = match schema.and_then(|name| found.schemas.get(name)) {
        Some(own) => (&own.owner, &own.rights),
        None => (&found.owner, &found.rights),
    };
    let mut entries = Vec::new();
    for right in rights {
        entries.extend(grantees.iter().map(|grantee| ((grantee.clone(), *right), held)));
        let is_withheld = granted.as_ref().is_some_and(|all| right.is_withheld_in(all));
        if is_withheld == held && grantees.contains(&Grantee::Role(owner.clone())) {
            check_withholding(&catalog)?;
            entries.extend(right.withheld().map(|entry| (entry, !held)));
        }
    }
    for ((grantee, right), held) in entries {
        let (database, schema) = (database.to_owned(), schema.cloned());
        session.change(CatalogChange::SetRight { database, schema, grantee, right, held }).await?;
    }
    Ok(())
}

pub async fn default_privileges(session: &mut dyn Context, alter: &AlterDefaultPrivilegesStmt) -> Result<Outcome> {
    session.check_writable("ALTER DEFAULT PRIVILEGES")?;
    let catalog = session.catalog().await;
    let user = session.current_user().to_owned();
    let makers =
        if alter.makers.is_empty() { vec![user.clone()] } else { alter.makers.iter().map(Ident::folded).collect() };
    for maker in &makers {
        catalog.role(maker)?;
        let is_member = catalog.memberships(&user).contains(maker);
        if !is_member && !catalog.role(&user)?.superuser {
            return Err(no_privilege(format!("must be member of role \"{maker}\"")));
        }
    }
    let database = session.database().to_owned();
    for Ident { value: schema, .. } in &alter.schemas {
        if !catalog.database(&database)?.schemas.contains_key(schema) {
            return Err(no_schema(schema));
        }
    }
    let (kind, known) = match alter.objects.as_str() {
        "tables" => ("relation", &Privilege::OF_TABLES[..]),
        "sequences" => ("sequence", &Privilege::OF_SEQUENCES[..]),
        "functions" | "routines" => ("function", &[Privilege::Execute][..]),
        "types" => ("type", &[Privilege::Usage][..]),
        other => {
            return Err(Error::unsupported(format!("ALTER DEFAULT PRIVILEGES … ON {}", other.to_uppercase()))
                .hint("Grant the privilege on each object after you have created it."));
        }
    };
    let of_types = kind == "type";
    let (privileges, of_sequences) = (chosen_of(&alter.privileges, kind, known, alter.grant)?, kind == "sequence");
    let schemas = match alter.schemas.is_empty() {
        true => vec![None],
        false => alter.schemas.iter().map(Ident::folded).map(Some).collect(),
    };
    for grantee in &alter.grantees {
        let grantee = checked_grantee(session, grantee).await?;
        for maker in &makers {
            // What is revoked for one schema only undoes what was granted for it.
            let is_own = grantee == Grantee::Role(maker.clone()) && alter.schemas.is_empty();
            if is_own && !alter.grant && !catalog.is_superuser(maker) {
                return Err(Error::unsupported("revoking default privileges from the role that creates the objects")
                    .hint("Revoke the privilege on each object after you have created it."));
            }
            for schema in &schemas {
                for privilege in &privileges {
                    let grant = DefaultGrant {
                        maker: maker.clone(),
                        schema: schema.clone(),
                        of_sequences,
                        of_types,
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

/// It is the only built-in function that not everybody may call.
pub(super) fn is_load_rules(wanted: &ObjectWithArgs) -> bool {
    wanted.name.last().folded() == "load_rules"
}

/// Grants or revokes `EXECUTE` on `load_rules`, if that is among the objects.
pub(super) async fn on_load_rules(
    session: &mut dyn Context,
    granting: &GrantStmt,
    privileges: &Privileges,
    objects: &PrivTarget,
    grantees: &[Grantee],
) -> Result<()> {
    let PrivTarget::Routines(_, all) = objects else { return Ok(()) };
    let catalog = session.catalog().await;
    if !all.iter().any(|wanted| is_load_rules(wanted) && matches!(function::found(session, &catalog, wanted), Ok(None)))
    {
        return Ok(());
    }
    chosen(privileges, "function", &[("execute", ())])?;
    if !session.is_superuser().await {
        return Err(no_privilege("permission denied for function load_rules"));
    }
    if granting.option {
        if !granting.grant {
            return Ok(());
        }
        warn_without_effect(session, "grant options on load_rules", "Only superusers grant and revoke.");
    }
    for grantee in grantees.iter().cloned() {
        let (database, right, held) = (session.database().to_owned(), Right::LoadRules, granting.grant);
        session.change(CatalogChange::SetRight { database, schema: None, grantee, right, held }).await?;
    }
    Ok(())
}
