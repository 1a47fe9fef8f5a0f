//! What only `pg_dump` sees, so that its output carries the jobs and what continuous aggregates have stored.
//!
//! | to `pg_dump` | in its output | when the output is loaded |
//! |---|---|---|
//! | a *dump table* beside an aggregate | `CREATE TABLE` and `COPY` | an ordinary table; while it exists, the aggregate cannot be read |
//! | a trigger on the aggregate | a [`RowsLabel`] | the rows move into the aggregate, and the table is dropped |
//! | a trigger on a hypertable or an aggregate | a [`JobsLabel`] | its policies are added |
//! | a label of a schema | a [`JobsLabel`] | the jobs that belong to no table are added |
//!
//! `pg_dump` prints the definition of a trigger as the server gives it, after all rows. So these [`Step`]s pose as triggers, and their
//! definitions are `SECURITY LABEL` statements. Their rows in `pg_depend` keep that order in a parallel restore.

use crate::label::{HypertableLabel, JobsLabel, RowsLabel};
use crate::system::SystemCatalog;
use crate::{oids, quote_ident};
use catalog::{Action, Call, CatalogState, CronCommand, Job, Privilege, Relation, Securable, Tag};
use definitions::continuous::ContinuousDef;
use definitions::{ColumnDef, TableDef};
use proto::{ColumnId, CommitSeq, Result, TableId};
use std::sync::Arc;
use types::PgType;

const TABLE_SUFFIX: &str = "_seriatim_dump";
const ROWS_TRIGGER: &str = "seriatim_dump_rows";
const JOBS_TRIGGER: &str = "seriatim_dump_jobs";
const NAME_BYTES_MAX: usize = 63;

/// Every version of `pg_dump` turns `synchronize_seqscans` off and empties the search path. It needs the path again to match the
/// patterns of its options, and is in a read-only transaction by then. Its `application_name` would not tell, because users can change that.
pub fn is_dumping(catalog: &dyn SystemCatalog) -> bool {
    let is = |name: &str, value: &str| catalog.setting(name).as_deref() == Some(value);
    is("synchronize_seqscans", "off") && (is("transaction_read_only", "on") || catalog.search_path().is_empty())
}

/// The name of an aggregate's dump table, which is in the same schema.
pub fn table_name(view: &str) -> String {
    if view.len() + TABLE_SUFFIX.len() <= NAME_BYTES_MAX {
        return format!("{view}{TABLE_SUFFIX}");
    }
    let end = format!("_{:08x}{TABLE_SUFFIX}", crc32c::crc32c(view.as_bytes()));
    format!("{}{end}", &view[..view.floor_char_boundary(NAME_BYTES_MAX - end.len())])
}

/// Whether a table or a trigger of this name exists only in dumps. `pg_dump --clean` drops it all the same.
pub fn is_only_in_dumps(name: &str) -> bool {
    name.ends_with(TABLE_SUFFIX) || [ROWS_TRIGGER, JOBS_TRIGGER].contains(&name)
}

/// The aggregate whose dump table has this name, unless an ordinary relation has it.
pub fn aggregate_of<'a>(
    catalog: &'a CatalogState,
    database: &str,
    schema: &str,
    name: &str,
) -> Option<&'a Arc<ContinuousDef>> {
    let stem = name.strip_suffix(TABLE_SUFFIX).filter(|_| catalog.relation(database, schema, name).is_none())?;
    let shortened = || catalog.views_with(Tag::Schema(database, schema)).find(|view| table_name(&view.name) == name);
    let view = catalog.relation(database, schema, stem).map(|found| found.id()).or_else(|| Some(shortened()?.id))?;
    catalog.aggregates().get(&view)
}

/// The dump table of an aggregate. Its first column holds the aggregate's state in one further row, and the others are those of the
/// table of partials, whose oid it has.
pub fn table_of(catalog: &CatalogState, aggregate: &ContinuousDef) -> Option<TableDef> {
    let (view, partials) = (catalog.relation_by_id(aggregate.view)?, catalog.partials_of(aggregate));
    let (database, schema, _) = view.place();
    let mut state = "state".to_owned();
    while partials.column(&state).is_some() {
        state.push('_');
    }
    let mut table = TableDef::new(partials.id, database, schema, &table_name(view.name()), view.owner());
    table.columns.push(ColumnDef::new(ColumnId(0), &state, PgType::Text));
    // The arrays in a partial's list may differ in length, which no column would take.
    let shown = |ty: &PgType| if ty.innermost().1 > 1 { PgType::Text } else { ty.clone() };
    table.columns.extend(partials.columns.iter().map(|own| ColumnDef::new(own.id, &own.name, shown(&own.ty))));
    Some(table)
}

/// Partials may tell more than the view does, such as the groups that its `HAVING` hides. So only its owner can dump them without
/// also being allowed to read the whole hypertable.
///
/// # Errors
/// `42501`.
pub fn check_readable(catalog: &CatalogState, role: &str, aggregate: &ContinuousDef) -> Result<()> {
    let may_read = |id: TableId| catalog.may_reach(role, id) && catalog.may(role, id, Privilege::Select);
    if !may_read(aggregate.view) {
        return Err(catalog.denied(Securable::Relation(aggregate.view)));
    }
    let sees_rows = |table: &Arc<TableDef>| may_read(table.id) && !catalog.is_under_policies(role, table);
    let is_owner = catalog.acts_as(role, &catalog.partials_of(aggregate).owner);
    match is_owner || catalog.table_by_id(aggregate.hypertable).is_some_and(sees_rows) {
        true => Ok(()),
        false => Err(catalog.denied(Securable::Relation(aggregate.hypertable))),
    }
}

/// The table into which a dump is loading the rows of this aggregate.
pub fn loading_table(catalog: &CatalogState, view: TableId) -> Option<&Arc<TableDef>> {
    let view = catalog.relation_by_id(catalog.aggregates().get(&view)?.view)?;
    let (database, schema, _) = view.place();
    let table = catalog.table_by_id(catalog.relation(database, schema, &table_name(view.name()))?.id())?;
    catalog.trusts(view.owner(), &table.owner).then_some(table)
}

/// The dump table that `pg_dump` is shown. An aggregate that equals its query over today's rows needs none.
pub(crate) fn listed_table(catalog: &CatalogState, view: TableId) -> Option<TableDef> {
    let aggregate = catalog.aggregates().get(&view)?;
    let coverage = &aggregate.coverage;
    let keeps_refreshes = aggregate.materialized_only || aggregate.finished.is_some();
    let has_refreshes = coverage.refreshed != CommitSeq::ZERO || catalog.has_chunks(aggregate.partials);
    let is_needed =
        (keeps_refreshes && has_refreshes) || !coverage.irreplaceable().is_empty() || coverage.kept_from.is_some();
    let table = is_needed.then(|| table_of(catalog, aggregate)).flatten()?;
    catalog.relation(&table.database, &table.schema, &table.name).is_none().then_some(table)
}

/// A statement that follows all rows in a dump.
pub(crate) struct Step {
    /// As a trigger. Lookups find the relation by it.
    pub oid: u32,
    pub name: &'static str,
    pub relation: TableId,
    label: String,
}

impl Step {
    /// Those of a hypertable or an aggregate. Other relations have none.
    pub fn all_of(catalog: &CatalogState, relation: TableId) -> Vec<Step> {
        Step::of_rows(catalog, relation).into_iter().chain(Step::of_jobs(catalog, relation)).collect()
    }

    pub fn of_rows(catalog: &CatalogState, view: TableId) -> Option<Step> {
        let partials = catalog.aggregates().get(&view)?.partials;
        // The dump of a database that is half loaded has that table as an ordinary one.
        let loading = || loading_table(catalog, view).map(|table| table.name.clone());
        let rows_in = listed_table(catalog, view).map(|table| table.name).or_else(loading)?;
        let label = serde_json::to_string(&RowsLabel { rows_in }).ok()?;
        Some(Step { oid: oids::rule(partials.0), name: ROWS_TRIGGER, relation: view, label })
    }

    pub fn of_jobs(catalog: &CatalogState, relation: TableId) -> Option<Step> {
        let (table, integer_now) = match catalog.aggregates().get(&relation) {
            Some(aggregate) => (aggregate.partials, None),
            None if catalog.aggregate_in(relation).is_some() => return None,
            None => (relation, catalog.table_by_id(relation)?.hypertable.as_ref()?.integer_now.clone()),
        };
        let policies = catalog.jobs_with(Tag::Uses(table.0)).filter(|job| job.table == Some(table));
        let jobs = policies.map(|job| portable(job)).collect::<Vec<_>>();
        if jobs.is_empty() && integer_now.is_none() {
            return None;
        }
        let label = serde_json::to_string(&JobsLabel { jobs, integer_now }).ok()?;
        Some(Step { oid: oids::rule(relation.0), name: JOBS_TRIGGER, relation, label })
    }

    pub fn statement(&self, catalog: &CatalogState) -> Option<String> {
        let relation = catalog.relation_by_id(self.relation)?;
        let kind = if matches!(relation, Relation::View(_)) { "VIEW" } else { "TABLE" };
        let (schema, name) = (quote_ident(relation.place().1), quote_ident(relation.name()));
        let (provider, label) = (HypertableLabel::PROVIDER, self.label.replace('\'', "''"));
        Some(format!("SECURITY LABEL FOR {provider} ON {kind} {schema}.{name} IS '{label}'"))
    }
}

/// The schema whose label has a job that belongs to no table. A backup policy has none, because it is about the whole cluster and
/// a copy must not write to the backups of its original. Groups of rules have their own files.
pub fn schema_of(job: &Job) -> Option<&str> {
    match &job.action {
        Action::Call(call) => Some(call.schema.as_str()),
        Action::Cron(_) => Some("cron"),
        _ => None,
    }
}

/// The job without what means something only in its own database.
pub fn portable(job: &Job) -> Job {
    let mut job = Job { id: 0, table: None, ..job.clone() };
    if job.cron().is_some() {
        job.next_start_us = None;
    }
    if let Action::Call(Call { database, .. }) | Action::Cron(CronCommand { database, .. }) = &mut job.action {
        database.clear();
    }
    job
}
