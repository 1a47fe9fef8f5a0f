//! Makes the target's tables ready for the source's rows. It creates those that are missing, and alters or drops none.

use super::super::catalogs::{Catalogs, Scope};
use super::super::omissions::Omissions;
use super::super::source::SourceDatabase;
use super::super::steps::{self, Step};
use super::super::target::Target;
use super::super::{Plan, apply, printable, rows, strangers, try_out};
use super::layout::{Layout, Table};
use super::ledger::{Entry, Ledger};
use crate::import::connection::texts;
use crate::import::say;
use anyhow::{Context, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};

/// The types of the target's columns, by the names of table and column.
pub type Types = BTreeMap<String, BTreeMap<String, String>>;
/// The type of each column of a table, and whether it is generated.
type Columns = BTreeMap<String, (String, bool)>;

const COLUMNS: &str = "SELECT nspname::text, relname::text, attname::text, pg_catalog.format_type(atttypid, atttypmod), \
        attgenerated::text \
    FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace \
    WHERE relkind IN ('r', 'p') AND attnum > 0 AND NOT attisdropped AND nspname NOT IN ('pg_catalog', '_timescaledb_internal')";

/// The tables whose writes have further effects. Those have happened at the source, and are in the stream.
const REACTING: &str = "SELECT nspname::text, relname::text FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
    WHERE c.oid IN (SELECT tgrelid FROM pg_trigger WHERE NOT tgisinternal AND tgenabled <> 'D' \
        UNION SELECT conrelid FROM pg_constraint WHERE contype = 'f' UNION SELECT confrelid FROM pg_constraint WHERE contype = 'f')";

const ENUMS: &str = "SELECT nspname::text || '.' || typname::text, \
        pg_catalog.string_agg(pg_catalog.quote_literal(enumlabel::text), ', ' ORDER BY enumsortorder) \
    FROM pg_enum JOIN pg_type t ON t.oid = enumtypid JOIN pg_namespace n ON n.oid = typnamespace GROUP BY 1";

/// # Errors
/// If a table here cannot take the source's rows as they are. The message says what to do.
pub async fn prepare(
    source: &SourceDatabase,
    target: &mut Target,
    layout: &Layout,
    ledger: &mut Ledger,
) -> anyhow::Result<Types> {
    forget_dropped(target, layout, ledger).await?;
    create(source, target, ledger).await?;
    let (mut found, mut types) = (columns(target).await?, Types::new());
    let reacting = texts::<2>(&mut &target.client, REACTING).await?;
    for (name, table) in &layout.tables {
        let (shown, entry) = (printable(name), Entry::Table(name.clone()));
        let missing = || format!("{shown} is missing here; create it, or leave it out with --skip");
        let columns = found.remove(&path(table)).with_context(missing)?;
        if let Some(difference) = difference(table, &columns) {
            bail!("{shown}: {}; alter the table here, or drop it to have it created again", printable(&difference));
        }
        ensure!(
            !reacting.contains(&path(table)),
            "{shown} has a trigger or is part of a foreign key here; drop that, and --finish adds those of the source"
        );
        ensure!(
            ledger.has(&entry) || rows::count(&target.client, name).await? == 0,
            "{shown} has other rows here; empty it, or leave it as it is with --skip"
        );
        ledger.set(entry, None);
        types.insert(name.clone(), columns.into_iter().map(|(column, (ty, _))| (column, ty)).collect());
    }
    Ok(types)
}

/// Removes the records about tables that were dropped here, so that they are created again if the source has them.
async fn forget_dropped(target: &mut Target, layout: &Layout, ledger: &mut Ledger) -> anyhow::Result<()> {
    let found = columns(target).await?;
    let at_source = layout.tables.iter().chain(&layout.skipped).collect::<BTreeMap<_, _>>();
    let missing = at_source.iter().filter(|(_, table)| !found.contains_key(&path(table)));
    let mut dropped = missing.map(|(name, _)| (*name).clone()).collect::<BTreeSet<_>>();
    for entry in ledger.entries() {
        if let Entry::Table(name) = entry
            && !at_source.contains_key(name)
        {
            let is_here = target.has_relation(name).await?;
            ensure!(!is_here, "{} was dropped or renamed at the source; drop it here", printable(name));
            dropped.insert(name.clone());
        }
    }
    let is_dropped = |entry: &Entry| entry.table().is_some_and(|name| dropped.contains(name));
    for entry in ledger.entries().filter(|entry| is_dropped(entry)) {
        if let Entry::Step { what, .. } = entry {
            target.forget(what).await?;
        }
    }
    ledger.remove(is_dropped);
    target.read_notes().await
}

/// Takes the steps that are not done, and names those that the source has changed since they were.
async fn create(source: &SourceDatabase, target: &Target, ledger: &mut Ledger) -> anyhow::Result<()> {
    let mut omissions = Omissions::default();
    let plan = Plan::read(source, &mut omissions).await?;
    for step in &plan.tables {
        if !target.is_done(&step.what) || !ledger.has(&entry(step)) {
            ledger.set(entry(step), Some(step.digest()));
        }
    }
    ledger.save(target).await?;
    for what in changed(&plan.tables, ledger) {
        say(&format!("altered or dropped at the source, so do the same here: {}\n", printable(&what)));
    }
    strangers::check(&target.client, &plan.steps()).await?;
    apply(target, &plan.tables, &mut omissions).await?;
    try_out(target, &plan, &[], &omissions).await
}

fn entry(step: &Step) -> Entry {
    Entry::Step { relation: step.relation.clone(), what: step.what.clone() }
}

/// The steps that the source has altered or dropped since they were taken.
fn changed(steps: &[Step], ledger: &Ledger) -> BTreeSet<String> {
    let digests = steps.iter().map(|step| (entry(step), step.digest())).collect::<BTreeMap<_, _>>();
    let changed = ledger.entries().filter(|entry| ledger.number(entry) != digests.get(*entry).copied());
    changed.filter_map(|entry| if let Entry::Step { what, .. } = entry { Some(what.clone()) } else { None }).collect()
}

/// Fails while a definition that the source has changed is still the old one here. Equal texts could then mean other values.
pub async fn check_definitions(source: &SourceDatabase, target: &mut Target, ledger: &Ledger) -> anyhow::Result<()> {
    let (changed, mut omissions) = (changed(&steps::read_tables(source).await?, ledger), Omissions::default());
    if !changed.is_empty() {
        Catalogs::read(source).await?.compare(target, Scope::Steps(&changed), &mut omissions).await?;
    }
    ensure!(
        omissions.outcome().is_ok(),
        "definitions differ from the source's, so alter them here; if a table is in the way, drop it to have it copied again"
    );
    Ok(())
}

/// A label that is renamed changes rows without a trace in the stream.
pub async fn check_enums(source: &SourceDatabase, target: &Target) -> anyhow::Result<()> {
    let ours = texts::<2>(&mut &target.client, ENUMS).await?;
    for [name, labels] in texts::<2>(&mut &source.client, ENUMS).await? {
        if ours.iter().any(|[our_name, our_labels]| *our_name == name && *our_labels != labels) {
            bail!("the enum {} has the labels {} at the source; alter it here", printable(&name), printable(&labels));
        }
    }
    Ok(())
}

async fn columns(target: &Target) -> anyhow::Result<BTreeMap<[String; 2], Columns>> {
    let mut tables = BTreeMap::<_, Columns>::new();
    for [schema, table, column, ty, generated] in texts::<5>(&mut &target.client, COLUMNS).await? {
        tables.entry([schema, table]).or_default().insert(column, (ty, !generated.is_empty()));
    }
    Ok(tables)
}

fn path(table: &Table) -> [String; 2] {
    [table.schema.clone(), table.plain_name.clone()]
}

/// Any other type than the source's or `text` could round values.
fn difference(table: &Table, ours: &Columns) -> Option<String> {
    for column in &table.columns {
        let fits = |(ty, is_generated): &(String, bool)| {
            // PostgreSQL does not show how many dimensions an array has.
            let is_same = ty.strip_prefix(&column.type_name).is_some_and(|more| more.replace("[]", "").is_empty());
            (is_same || ty == "text") && *is_generated == column.is_generated
        };
        if !ours.get(&column.name).is_some_and(fits) {
            let kind = if column.is_generated { "generated column" } else { "column" };
            return Some(format!("the source has the {kind} {} {}", column.label, column.type_name));
        }
    }
    let extra = ours.keys().find(|name| table.columns.iter().all(|column| column.name != **name));
    extra.map(|name| format!("the source has no column {name}"))
}
