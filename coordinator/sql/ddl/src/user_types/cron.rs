//! What comes and goes with the extension `pg_cron`: the schema whose `USAGE` allows scheduling, and the jobs.

use crate::context::Context;
use crate::database::create_schema;
use crate::errors::{no_privilege, wrong_state};
use catalog::{CatalogChange, Tag};
use proto::Result;
use syntax::ast::{CreateSchemaStmt, Ident};

pub const EXTENSION: &str = "pg_cron";
const SCHEMA: &str = "cron";

/// A dump creates the schema before the extension. Its owner could let anybody schedule, so that must be a superuser.
pub async fn install(session: &mut dyn Context) -> Result<()> {
    check_superuser(session).await?;
    let catalog = session.catalog().await;
    match catalog.database(session.database())?.schemas.get(SCHEMA) {
        Some(schema) if schema.relations.is_empty() && catalog.is_superuser(&schema.owner) => Ok(()),
        Some(_) => {
            Err(wrong_state("schema cron is not a member of extension \"pg_cron\"").hint("Rename the schema first."))
        }
        None => {
            let create =
                CreateSchemaStmt { name: Ident::new(SCHEMA), owner: None, if_not_exists: false, elements: Vec::new() };
            create_schema(session, &create).await.map(drop)
        }
    }
}

/// The schema stays, because a dump with `--clean` drops it next.
pub async fn remove(session: &mut dyn Context) -> Result<()> {
    let catalog = session.catalog().await;
    let jobs = catalog.jobs_with(Tag::Database(session.database())).filter(|job| job.cron().is_some());
    for id in jobs.map(|job| job.id).collect::<Vec<_>>() {
        session.change(CatalogChange::DropJob(id)).await?;
    }
    Ok(())
}

async fn check_superuser(session: &mut dyn Context) -> Result<()> {
    if session.is_superuser().await {
        return Ok(());
    }
    Err(no_privilege(format!("permission denied to create extension \"{EXTENSION}\""))
        .hint("Must be superuser to create this extension."))
}
