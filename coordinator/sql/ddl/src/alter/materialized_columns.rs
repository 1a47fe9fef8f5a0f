//! `ALTER MATERIALIZED VIEW … RENAME COLUMN`, and `ADD COLUMN` of a continuous aggregate, which replaces its query by a longer one.

use super::alter_table;
use crate::errors::{no_relation, not_allowed, wrong_object};
use crate::lookup::skip_or;
use crate::names::checked_name;
use crate::type_names::declared_domain;
use crate::view::continuous::{Former, Options, locked, make};
use crate::view::plain_view;
use crate::{Context, Upkeep, definition};
use catalog::{CatalogChange, Relation, ViewDef, errors};
use continuous::{Cause, Refresh, finished};
use definitions::view::ViewQuery;
use proto::{CommitSeq, Error, Result, TimeRanges};
use syntax::ast::{AlterTableCmd, AlterTableStmt, ColumnDef, ConstrType, Constraint, Expr, ExprKind, QualifiedName};
use tree::Reader;
use types::Collation;

/// # Errors
/// `42809` for another kind of relation; those of the new columns' expressions.
pub async fn alter(session: &mut dyn Context, alter: &AlterTableStmt) -> Result<()> {
    session.check_writable("ALTER MATERIALIZED VIEW")?;
    crate::access::policy::check_switches(session, alter).await?;
    let (name, catalog) = (alter.name.schema_and_name(), session.catalog().await);
    let Some(found) = session.find(&catalog, &name) else {
        return session.skip_missing(&catalog, &name, alter.if_exists, no_relation(&name));
    };
    let is_continuous = catalog.aggregates().contains_key(&found.id());
    if !is_continuous && found.kind() != "materialized view" {
        return Err(wrong_object(format!("\"{}\" is not a materialized view", name.1)));
    }
    if !is_continuous || matches!(alter.commands[..], [AlterTableCmd::RenameColumn { .. }]) {
        return alter_table::alter(session, alter).await.map(drop);
    }
    let commits = session.commits().await;
    locked(session, &catalog, found).await?;
    // New states need a refresh of all buckets, which would give their finished rows today's prices.
    if finished::has_prices(&*session.catalog().await, found.id())? {
        finished::drop_states(session.host(), found.id()).await?;
    }
    let former = Former::of(session, &catalog, found).await?;
    let locked = session.catalog().await;
    let Some(Relation::View(before)) = locked.relation_by_id(found.id()) else { return Err(no_relation(&name)) };
    let mut view = ViewDef::clone(before);
    for command in &alter.commands {
        let AlterTableCmd::AddColumn { column, if_not_exists } = command else {
            return Err(Error::unsupported("changing or dropping a column of a continuous aggregate")
                .hint("Give it a new query with CREATE OR REPLACE MATERIALIZED VIEW."));
        };
        add_column(session, &mut view, column, *if_not_exists).await?;
    }
    if view.columns.len() == before.columns.len() {
        return Ok(());
    }
    session.change(CatalogChange::ReplaceView(view)).await?;
    make(session, before.id, &Options::default(), Some(former)).await?;
    // Otherwise the stored groups would lack the new states, and no policy might reach back far enough to compute them.
    let is_outdated = session.catalog().await.aggregate(before.id)?.coverage.refreshed == CommitSeq::ZERO;
    let aggregate = locked.aggregate(before.id)?;
    if is_outdated && aggregate.has_states() && aggregate.coverage.partials_count > 0 {
        let refresh = Refresh::new(before.id, TimeRanges::all(), Cause::Upkeep);
        session.keep_up(Upkeep::Refresh(refresh), commits).await?;
    }
    Ok(())
}

async fn add_column(
    session: &mut dyn Context,
    view: &mut ViewDef,
    column: &ColumnDef,
    if_not_exists: bool,
) -> Result<()> {
    let [Constraint { kind: ConstrType::Generated(written), .. }] = &column.constraints[..] else {
        let text = "ADD COLUMN on a continuous aggregate must use GENERATED ALWAYS AS (<aggregate>) STORED";
        return Err(not_allowed(text).hint("Declare the column without other constraints."));
    };
    let name = checked_name(column.name.folded())?;
    if view.columns.iter().any(|other| other.name == name) {
        return skip_or(session, if_not_exists, errors::column_exists(&name, &view.name));
    }
    let (stored, reader) = (view.query.bound()?, Reader::OwnerOf(view.id));
    let catalog = session.catalog().await;
    let domain = declared_domain(session, &catalog, &column.type_name);
    let of_type = domain.and_then(|own| catalog.domain(own.oid)?.collation);
    let (extended, collation) = definition::binding(session, |environment| {
        let bind = |clause: Option<&QualifiedName>| {
            let written = clause.into_iter().fold(Expr::clone(written), |value, name| {
                let location = value.location;
                Expr::new(ExprKind::CollateClause { arg: Box::new(value), collation: name.clone() }, location)
            });
            binder::add_grouped_column(stored, reader, (&name, &column.type_name), &written, environment)
        };
        let (extended, derived) = bind(column.collation.as_ref())?;
        // As in a table, a column without a clause has the collation of its type, and not that of its expression.
        if column.collation.is_none() && [derived, of_type].into_iter().flatten().any(Collation::is_linguistic) {
            return bind(Some(&QualifiedName::of(&[of_type.map_or("default", Collation::name)])));
        }
        Ok((extended, derived))
    })
    .await?;
    let added = plain_view::columns_of(&extended).pop();
    added.iter().try_for_each(|added| catalog.check_type_usage(session.current_user(), &added.ty, domain))?;
    view.columns.extend(added.map(|added| definitions::ColumnDef { collation, ..added }));
    view.query = ViewQuery::new(extended);
    Ok(())
}
