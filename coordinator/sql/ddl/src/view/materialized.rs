//! Materialized views: a table, and the query that fills it. REFRESH puts new chunks in the place of the old ones in one
//! transaction, so that readers never wait and never see half of it.

use super::plain_view;
use crate::Context;
use crate::caller::Name;
use crate::errors::{not_allowed, syntax_error};
use crate::names::checked_name;
use crate::new_relation::{check_columns, new_table};
use binder::{BoundQuery, Environment};
use catalog::{CatalogChange, Relation};
use definitions::TableDef;
use definitions::view::{Materialized, ViewQuery};
use planner::Bindable;
use proto::{ColumnId, Error, Result, TableId};
use service::{Notice, Outcome};
use std::sync::Arc;
use syntax::ast::ViewStmt;
use tree::Reader;

/// The query of a view or a materialized view, as a statement that reads with the rights of its owner.
pub struct Definition {
    pub view: TableId,
    pub query: ViewQuery,
}

impl Bindable for Definition {
    fn bind(&self, environment: &Environment) -> Result<BoundQuery> {
        binder::bind_stored(self.query.bound()?, Reader::OwnerOf(self.view), environment)
    }
}

/// # Errors
/// Of its query; `0A000` when that reads temporary relations.
pub async fn create(session: &mut dyn Context, create: &ViewStmt) -> Result<Outcome> {
    session.check_writable("CREATE MATERIALIZED VIEW")?;
    let (schema, name) = create.name.schema_and_name();
    let schema = session.target_schema(schema.as_deref()).await?;
    let name = checked_name(name)?;
    let catalog = session.catalog().await;
    if create.if_not_exists && catalog.relation(session.database(), &schema, &name).is_some() {
        session.notice(Notice::notice(format!("relation \"{name}\" already exists, skipping")));
        return Ok(Outcome::Done { tag: "CREATE MATERIALIZED VIEW".to_owned() });
    }
    let (query, columns) = plain_view::bound(session, create, true).await?;
    if plain_view::reads_temporary(&catalog, &query) {
        let text = "materialized views must not use temporary tables or views";
        return Err(not_allowed(text).hint("Use CREATE TEMPORARY TABLE … AS instead."));
    }
    check_columns(&columns)?;
    let query = Some(Materialized { query, is_populated: false });
    let next_column = ColumnId(columns.len() as u32 + 1);
    let view = TableDef { columns, next_column, query, ..new_table(session, schema, name) };
    session.change(CatalogChange::CreateTable(view.clone())).await?;
    let tag = match create.with_data {
        true => format!("SELECT {}", fill(session, &view).await?),
        false => "CREATE MATERIALIZED VIEW".to_owned(),
    };
    Ok(Outcome::Done { tag })
}

/// # Errors
/// `42809` for another relation, `42501`, those of the query.
pub async fn refresh(
    session: &mut dyn Context,
    name: &Name,
    concurrently: bool,
    with_data: bool,
) -> Result<&'static str> {
    session.check_writable("REFRESH MATERIALIZED VIEW")?;
    if concurrently && !with_data {
        return Err(syntax_error("REFRESH options CONCURRENTLY and WITH NO DATA cannot be used together"));
    }
    let catalog = session.catalog().await;
    let view = match session.find(&catalog, name) {
        Some(Relation::Table(view)) if view.query.is_some() => view.clone(),
        Some(found) if catalog.aggregates().contains_key(&found.id()) => {
            let hint = "Use \"refresh_continuous_aggregate\" or set up a policy to refresh the continuous aggregate.";
            return Err(not_allowed("operation not supported on continuous aggregate").hint(hint));
        }
        Some(_) => {
            return Err(not_allowed(format!("\"{}\" is not a materialized view", name.1))
                .hint("Only a materialized view needs a refresh. Query other relations directly."));
        }
        None => return Err(session.caller().no_relation(&catalog, name)),
    };
    session.check_owner_of("materialized view", &view.name, &view.owner).await?;
    if concurrently && !view.query.as_ref().is_some_and(|query| query.is_populated) {
        let text = "CONCURRENTLY cannot be used when the materialized view is not populated";
        return Err(not_allowed(text).hint("Refresh it once without CONCURRENTLY."));
    }
    match with_data {
        true => {
            fill(session, &view).await?;
        }
        false => {
            session.change(CatalogChange::Truncate(view.id)).await?;
            session.change(CatalogChange::MarkPopulated { table: view.id, is_populated: false }).await?;
        }
    }
    Ok("REFRESH MATERIALIZED VIEW")
}

/// Runs its query as its owner, whoever asks. Returns the number of rows it has now.
async fn fill(session: &mut dyn Context, view: &TableDef) -> Result<u64> {
    let query = view.query.as_ref().ok_or_else(|| Error::internal("a materialized view has a query"))?;
    // Stored as a `record`, such a row would be sorted as a text.
    if let Some(column) = query.query.bound()?.query.columns.iter().find(|column| column.ty.has_fields()) {
        let what = format!("a row without a named type in column \"{}\" of a materialized view", column.name);
        return Err(Error::unsupported(what).hint("Cast it to a composite type or to its table's type, as in t::t."));
    }
    let query = Arc::new(Definition { view: view.id, query: query.query.clone() });
    let changes = vec![CatalogChange::MarkPopulated { table: view.id, is_populated: true }];
    session.refill_table(view, query, changes, Some(&view.owner)).await
}
