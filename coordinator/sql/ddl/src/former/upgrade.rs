//! Binds the definitions that formats before 17 keep as SQL text. It runs when a leader starts and when a restore has brought
//! such a catalog. What it binds is committed like any other change, and is not looked at again.
//!
//! A text that does not bind stays, with a warning in the log: it fails when it is used, and can be dropped.

use super::former_views::{self, FormerCatalog};
use crate::Context;
use crate::definition::{binding, of_domain, of_table};
use binder::{DefinedTable, Definition, Environment, bind_definition};
use catalog::{CatalogChange, CatalogState, DomainDef, Part, expressions};
use definitions::{DateParsingContext, TableDef};
use proto::{Error, Result, TableId, boxed};
use std::collections::{BTreeMap, BTreeSet};
use tree::Stored;

/// What is bound in one go. Views may read tables with policies, and policies may read views.
#[derive(Clone, Copy, PartialEq)]
pub enum Pass {
    Expressions,
    Views,
    /// Those that are left, whose failures are logged.
    LastExpressions,
}

/// The databases and schemas that have something to bind.
pub fn places(catalog: &CatalogState, pass: Pass) -> BTreeSet<(&str, &str)> {
    if pass == Pass::Views {
        let views = unbound_views(catalog).filter_map(|id| catalog.relation_by_id(id));
        return views.map(|view| (view.place().0, view.place().1)).collect();
    }
    let tables = catalog.tables().filter(|table| expressions(table).iter().any(|(_, it)| it.unbound().is_some()));
    let domains = catalog.databases().flat_map(|database| catalog.domains(&database.name));
    let domains = domains.filter(|domain| domain.expressions().any(|it| it.unbound().is_some()));
    let tables = tables.map(|table| (table.database.as_str(), table.schema.as_str()));
    tables.chain(domains.map(|domain| (domain.database.as_str(), domain.schema.as_str()))).collect()
}

/// In the order of their oids, so that nearly each comes after those that it reads.
fn unbound_views(catalog: &CatalogState) -> impl Iterator<Item = TableId> {
    let materialized = catalog.tables().filter_map(|table| Some((table.id, &table.query.as_ref()?.query)));
    let all = catalog.views().map(|view| (view.id, &view.query)).chain(materialized);
    all.filter(|(_, query)| query.unbound().is_some()).map(|(id, _)| id).collect::<BTreeSet<_>>().into_iter()
}

/// # Errors
/// When the transaction refuses a change.
#[boxed]
pub async fn bind_schema(session: &mut dyn Context, schema: &str, pass: Pass) -> Result<()> {
    let (catalog, database) = (session.catalog().await, session.database().to_owned());
    let warn = |what: String, error: Error| {
        if pass != Pass::Expressions {
            tracing::warn!(%database, schema, %error, "{what} cannot be upgraded, and fails when it is used");
        }
    };
    if pass == Pass::Views {
        let views = unbound_views(&catalog).filter_map(|id| catalog.relation_by_id(id)).collect::<Vec<_>>();
        for view in views.into_iter().filter(|view| view.place().0 == database && view.place().1 == schema) {
            match former_views::upgraded(session, view.id()).await {
                Ok(Some(change)) => session.change(change).await?,
                Ok(None) => {}
                Err(error) => warn(format!("{} {}", view.kind(), view.name()), error),
            }
        }
        return Ok(());
    }
    let tables = catalog.tables().filter(|table| table.database == database && table.schema == schema);
    for table in tables.collect::<Vec<_>>() {
        for (part, former) in expressions(table) {
            let Some(text) = former.unbound() else { continue };
            let bound = bind_part(session, table, part, text).await;
            match bound.and_then(|expression| catalog.check_readable(&expression).map(|()| expression)) {
                Ok(expression) => {
                    let (table, former) = (table.id, former.clone());
                    session.change(CatalogChange::ReplaceExpression { table, part, former, expression }).await?;
                }
                // Nothing computes it.
                Err(_) if matches!(part, Part::Index(_)) => {}
                Err(error) => warn(part.described(table), error),
            }
        }
    }
    for domain in catalog.domains(&database).filter(|domain| domain.schema == schema).collect::<Vec<_>>() {
        match bind_domain(session, domain).await {
            Ok(bound) if bound != **domain => session.change(CatalogChange::PutDomain(bound)).await?,
            Ok(_) => {}
            Err(error) => warn(format!("domain {}", domain.name), error),
        }
    }
    Ok(())
}

async fn bind_part(session: &mut dyn Context, table: &TableDef, part: Part, text: &str) -> Result<Stored> {
    let key = table.computed_keys().find(|(oid, _)| part == Part::Key(*oid)).map(|(_, key)| key);
    let definition = match part {
        Part::Default(id) | Part::Generated(id) => {
            let column = table.column_by_id(id).ok_or_else(|| Error::internal("the column was there"))?;
            // Its value was cast explicitly.
            Definition::Transform { column: &column.name, ty: &column.ty }
        }
        Part::Check(_) => Definition::Check,
        // A condition is an expression whose type is boolean.
        Part::Index(_) | Part::Key(_) => Definition::IndexExpression,
        Part::Trigger(_) => Definition::TriggerCondition,
        Part::Policy(_) => Definition::Policy,
        Part::Publication(_) => Definition::RowFilter,
    };
    bind_text(session, of_table(table), text, definition, key.and_then(|key| key.former_reading.as_ref())).await
}

async fn bind_domain(session: &mut dyn Context, domain: &DomainDef) -> Result<DomainDef> {
    let mut bound = domain.clone();
    if let Some(text) = domain.default.as_ref().and_then(Stored::unbound) {
        let definition = Definition::Transform { column: &domain.name, ty: &domain.ty };
        bound.default = Some(bind_text(session, DefinedTable::default(), text, definition, None).await?);
    }
    for check in &mut bound.checks {
        if let Some(text) = check.condition.unbound() {
            check.condition = bind_text(session, of_domain(&domain.ty), text, Definition::Check, None).await?;
        }
    }
    Ok(bound)
}

async fn bind_text(
    session: &mut dyn Context,
    table: DefinedTable<'_>,
    text: &str,
    definition: Definition<'_>,
    reading: Option<&DateParsingContext>,
) -> Result<Stored> {
    let written = syntax::stored_expression(&syntax::respelled(text))?;
    let bind = |environment: &Environment| {
        let catalog = FormerCatalog { inner: environment.catalog, reads: &BTreeMap::new() };
        let time = reading.map_or(Ok(environment.time), |reading| reading.context(environment.time.now_us))?;
        bind_definition(
            &written,
            definition,
            &table,
            &Environment { catalog: &catalog, time, ..environment.seeing(binder::Visibility::All) },
        )
    };
    binding(session, bind).await
}
