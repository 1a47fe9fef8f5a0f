//! The views of the tier: TimescaleDB's about chunks, and ours about the files and their columns.

use crate::relations::continuous::{tables_and_aggregates, tables_with_partials};
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use catalog::{Action, Tag};
use cluster::leader::wait;
use definitions::{ChunkDef, TableDef};
use gateway::Cluster;
use proto::tier::{Tier, TierStats};
use proto::{ChunkId, Result};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn tiered_chunks(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let tables = tables_with_partials(&fill.selection, catalog);
    let rows = chunks_of(&tables, fill, catalog, ChunkDef::is_tiered).into_iter().map(|(table, chunk)| {
        let mut row = chunk_row(fill, table, &chunk);
        match table.time_column().map(|(_, time)| time.ty.is_integer()) {
            Some(true) => {
                fill.set(&mut row, "range_start_integer", Value::Int(chunk.time.start()));
                fill.set(&mut row, "range_end_integer", Value::Int(chunk.time.end()));
            }
            Some(false) => {
                fill.set(&mut row, "range_start", Value::Timestamp(chunk.time.start()));
                fill.set(&mut row, "range_end", Value::Timestamp(chunk.time.end()));
            }
            None => (),
        }
        row
    });
    rows.collect()
}

pub(super) fn queued_chunks(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let tables = tables_with_partials(&fill.selection, catalog);
    let queued = chunks_of(&tables, fill, catalog, |chunk| chunk.wants_tier() && chunk.is_moving());
    queued.into_iter().map(|(table, chunk)| chunk_row(fill, table, &chunk)).collect()
}

pub(super) fn hypertables(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let Some(state) = catalog.state() else { return Vec::new() };
    let tables = tables_with_partials(&fill.selection, catalog).into_iter().filter(|table| {
        state.jobs_with(Tag::Uses(table.id.0)).any(|job| matches!(job.action, Action::Tiering(_)))
            || state.chunks(table.id).iter().any(|chunk| chunk.uses_tier())
    });
    tables.map(|table| table_row(fill, &table)).collect()
}

pub(super) fn files(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let Some(cluster) = catalog.cluster() else { return Vec::new() };
    let (tables, mut rows) = (own_tables(fill, catalog), Vec::new());
    let (owners, chunks): (Vec<_>, Vec<_>) = chunks_of(&tables, fill, catalog, ChunkDef::is_tiered).into_iter().unzip();
    let all = wait(located_files(cluster, &chunks)).map_err(|error| catalog.fail(error)).unwrap_or_default();
    for (table, chunk) in owners.into_iter().zip(&chunks) {
        let Some(stats) = all.get(&chunk.id) else { continue };
        rows.extend(stats.files.iter().map(|file| {
            fill.row([
                ("table_schema", Value::text(&table.schema)),
                ("table_name", Value::text(&table.name)),
                ("chunk_name", chunk_name(table, chunk)),
                ("path", Value::text(&file.name)),
                ("num_rows", Value::Int(file.rows as i64)),
                ("total_bytes", Value::Int(file.bytes as i64)),
                ("has_changes", Value::Bool(stats.late_rows + stats.removed_rows > 0)),
            ])
        }));
    }
    rows
}

/// What the nodes report, with the URL of each object in the place of its key.
async fn located_files(cluster: &Cluster, chunks: &[Arc<ChunkDef>]) -> Result<BTreeMap<ChunkId, TierStats>> {
    let mut all = cluster.nodes().tier_stats(chunks, true).await?;
    if all.values().any(|stats| stats.set.is_some())
        && let Tier::Bucket(url) = cluster.tier().await?
    {
        for file in all.values_mut().filter(|stats| stats.set.is_some()).flat_map(|stats| &mut stats.files) {
            file.name = format!("{url}/{}", file.name);
        }
    }
    Ok(all)
}

pub(super) fn columns(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let (mut tables, mut rows) = (own_tables(fill, catalog), Vec::new());
    tables.retain(|table| catalog.chunks(table.id).iter().any(|chunk| chunk.is_tiered()));
    for table in tables {
        rows.extend(table.columns.iter().map(|column| {
            fill.row([
                ("table_schema", Value::text(&table.schema)),
                ("table_name", Value::text(&table.name)),
                ("column_name", Value::text(&column.name)),
                ("field_id", Value::Int(column.id.0.into())),
                ("data_type", Value::text(column.ty.to_string())),
                ("missing_value", Value::opt_text(column.missing.as_ref())),
            ])
        }));
    }
    rows
}

/// Files have no privileges or policies, so only a table's owner is told where they are.
pub(super) fn own_tables(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Arc<TableDef>> {
    let (mut tables, user) = (tables_and_aggregates(&fill.selection, catalog), catalog.current_user());
    tables.retain(|table| catalog.state().is_some_and(|state| state.acts_as(&user, &table.owner)));
    tables
}

fn chunks_of<'a>(
    tables: &'a [Arc<TableDef>],
    fill: &Filler,
    catalog: &dyn SystemCatalog,
    is_wanted: fn(&ChunkDef) -> bool,
) -> Vec<(&'a TableDef, Arc<ChunkDef>)> {
    let all = tables
        .iter()
        .flat_map(|table| fill.selection.chunks(catalog, table.id).into_iter().map(move |chunk| (&**table, chunk)));
    all.filter(|(_, chunk)| is_wanted(chunk)).collect()
}

fn table_row(fill: &Filler, table: &TableDef) -> Row {
    fill.row([("hypertable_schema", Value::text(&table.schema)), ("hypertable_name", Value::text(&table.name))])
}

fn chunk_row(fill: &Filler, table: &TableDef, chunk: &ChunkDef) -> Row {
    let mut row = table_row(fill, table);
    fill.set(&mut row, "chunk_name", chunk_name(table, chunk));
    row
}

fn chunk_name(table: &TableDef, chunk: &ChunkDef) -> Value {
    Value::opt_text(table.hypertable.as_ref().map(|hypertable| chunk.name(hypertable)))
}
