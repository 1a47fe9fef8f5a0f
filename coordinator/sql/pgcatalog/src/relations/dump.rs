//! The rows by which `pg_dump` finds the steps of `crate::dump`, and learns their order. Other sessions get none.

use super::cells::{char, int, relation_oid};
use super::visible::Viewer;
use crate::dump::{self, Step};
use crate::label::JobsLabel;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use catalog::{CatalogState, Job, Relation};
use proto::TableId;
use std::collections::{BTreeMap, BTreeSet};

/// An object by its system catalog and its oid.
type Object = (&'static str, u32);

/// The catalog, if the session is that of `pg_dump`.
pub(super) fn state(catalog: &dyn SystemCatalog) -> Option<&CatalogState> {
    catalog.state().filter(|_| dump::is_dumping(catalog))
}

fn selected(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<TableId> {
    let views = fill.selection.views(catalog).into_iter().map(|view| TableId(view.oid));
    fill.selection.tables(catalog).iter().map(|table| table.id).chain(views).collect()
}

pub(super) fn triggers(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let Some(state) = state(catalog) else { return Vec::new() };
    let steps = selected(fill, catalog).into_iter().flat_map(|relation| Step::all_of(state, relation));
    let rows = steps.map(|step| {
        fill.row([
            ("oid", int(step.oid)),
            ("tgrelid", int(step.relation.0)),
            ("tgname", Value::text(step.name)),
            ("tgenabled", char('O')),
        ])
    });
    rows.collect()
}

pub(super) fn dependencies(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let Some(state) = state(catalog) else { return Vec::new() };
    let mut pairs = Vec::<(Object, Object)>::new();
    for relation in selected(fill, catalog) {
        // The view needs all types that the table's columns can have.
        let table = dump::listed_table(state, relation);
        pairs.extend(table.map(|table| (("pg_class", table.id.0), ("pg_class", relation.0))));
        if let Some(step) = Step::of_rows(state, relation) {
            pairs.extend(before_rows(state, relation).into_iter().map(|other| (("pg_trigger", step.oid), other)));
        }
        if let Some(step) = Step::of_jobs(state, relation) {
            let others = before_jobs(catalog, state, relation);
            pairs.extend(others.into_iter().map(|other| (("pg_trigger", step.oid), other)));
        }
    }
    let rows = pairs.into_iter().map(|((class, oid), (other_class, other))| {
        fill.row([
            ("classid", relation_oid(class)),
            ("objid", int(oid)),
            ("refclassid", relation_oid(other_class)),
            ("refobjid", int(other)),
            ("deptype", Value::text("n")),
        ])
    });
    rows.collect()
}

/// Whatever reaches an aggregate's source after its rows are loaded counts as a change. To wait for a table is to wait for its rows.
fn before_rows(state: &CatalogState, view: TableId) -> Vec<Object> {
    let Some(aggregate) = state.aggregates().get(&view) else { return Vec::new() };
    let table = dump::loading_table(state, view).map_or(aggregate.partials, |table| table.id);
    let lower_of = |upper: TableId| state.aggregates().get(&upper).map(|upper| upper.source);
    let lower = std::iter::successors(lower_of(view), |lower| lower_of(*lower));
    let steps = lower.filter_map(|lower| Step::of_rows(state, lower)).map(|step| ("pg_trigger", step.oid));
    [view, table, aggregate.hypertable].into_iter().map(|id| ("pg_class", id.0)).chain(steps).collect()
}

/// A job may start at once. A refresh would then keep what it computes from half of a joined table, and the load of an aggregate
/// above would overwrite the note that it has to follow.
fn before_jobs(catalog: &dyn SystemCatalog, state: &CatalogState, relation: TableId) -> BTreeSet<Object> {
    let (mut found, mut left, mut calls_routines) = (BTreeSet::new(), vec![relation], false);
    while let Some(id) = left.pop() {
        if !found.insert(("pg_class", id.0)) {
            continue;
        }
        if let Some(Relation::View(view)) = state.relation_by_id(id) {
            left.extend(view.query.reads());
            calls_routines |= !view.query.dependencies().routines.is_empty();
        }
        let loads = state.aggregates_over(id).filter_map(|aggregate| Step::of_rows(state, aggregate.view));
        // The step of a hypertable sets the function by which policies tell the time.
        let jobs = Step::of_jobs(state, id).filter(|_| id != relation);
        found.extend(loads.chain(jobs).map(|step| ("pg_trigger", step.oid)));
    }
    // A routine may read any table.
    if calls_routines {
        found.extend(catalog.tables().iter().map(|table| ("pg_class", table.id.0)));
    }
    found
}

/// The oid, the name and the label of each schema that has jobs. A command of `pg_cron` may hold secrets, so a role dumps only its own.
pub(super) fn schema_labels(catalog: &dyn SystemCatalog) -> Vec<(u32, String, String)> {
    if !dump::is_dumping(catalog) {
        return Vec::new();
    }
    let (viewer, mut by_schema) = (Viewer::of(catalog), BTreeMap::<String, Vec<Job>>::new());
    for (job, _) in catalog.jobs(None) {
        let is_visible = job.cron().is_none_or(|command| viewer.acts_as(&command.owner));
        if let Some(schema) = dump::schema_of(&job).filter(|_| is_visible) {
            by_schema.entry(schema.to_owned()).or_default().push(dump::portable(&job));
        }
    }
    let labels = by_schema.into_iter().filter_map(|(schema, jobs)| {
        let label = serde_json::to_string(&JobsLabel { jobs, integer_now: None }).ok()?;
        Some((catalog.schema_oid(&schema)?, schema, label))
    });
    labels.collect()
}
