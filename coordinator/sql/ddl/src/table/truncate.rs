//! TRUNCATE.

use crate::constraint::foreign_keys;
use crate::errors::wrong_object;
use crate::lookup::{locked, owned};
use crate::{Context, sequence};
use catalog::{Privilege, Relation};
use proto::Result;
use std::sync::Arc;
use syntax::ast::TruncateStmt;

pub async fn truncate(session: &mut dyn Context, truncate: &TruncateStmt) -> Result<&'static str> {
    session.check_writable("TRUNCATE TABLE")?;
    let (mut tables, mut aggregates) = (Vec::new(), Vec::new());
    for target in &truncate.relations {
        let (catalog, name) = (session.catalog().await, target.name.schema_and_name());
        let by_partials =
            name.0.as_deref().and_then(|schema| catalog.aggregate_named(session.database(), schema, &name.1));
        let found = session.find(&catalog, &name).or_else(|| catalog.relation_by_id(by_partials?.view));
        let table = match found {
            Some(Relation::View(view)) if catalog.aggregates().contains_key(&view.id) => {
                if !catalog.may_reach(session.current_user(), view.id)
                    || !catalog.may(session.current_user(), view.id, Privilege::Truncate)
                {
                    return Err(catalog.denied(catalog::Securable::Relation(view.id)));
                }
                aggregates.push(view.id);
                continue;
            }
            Some(Relation::Table(table)) if catalog.may(session.current_user(), table.id, Privilege::Truncate) => {
                Some(Arc::clone(table))
            }
            Some(Relation::Table(table)) => {
                return Err(catalog.denied(catalog::Securable::Relation(table.id)));
            }
            _ => owned(session, &name, truncate.if_exists).await?,
        };
        if let Some(view) = table.iter().find(|table| table.query.is_some()) {
            return Err(wrong_object(format!("\"{}\" is not a table", view.name)));
        }
        let Some(table) = table else { continue };
        // `pg_restore --jobs` runs TRUNCATE ONLY on each new table before it loads the rows.
        let has_chunks = table.hypertable.is_some() && !catalog.chunks(table.id).is_empty();
        if target.only && (table.is_partitioned() || has_chunks) {
            let kind = if table.is_partitioned() { "partitioned table" } else { "hypertable" };
            return Err(wrong_object(format!("cannot truncate only a {kind}")));
        }
        if !table.partition.is_empty() {
            locked(session, &table).await?;
        }
        tables.extend(session.catalog().await.tree(table.id).iter().map(|table| table.id));
    }
    foreign_keys::truncated_with(session, &mut tables, truncate.cascade).await?;
    session.fire_truncate(&tables, false).await?;
    for &table in &tables {
        continuous::truncate_source(session.host(), table).await?;
        if truncate.restarts_identity {
            sequence::restart_of(session, table).await?;
        }
    }
    for view in aggregates {
        Box::pin(continuous::erase::truncate(session.host(), view)).await?;
    }
    session.fire_truncate(&tables, true).await?;
    Ok("TRUNCATE TABLE")
}
