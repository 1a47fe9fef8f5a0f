//! TimescaleDB's views, in their 2.13 shape with later columns at the end and, where the tutorial asks for it, in that of the 2.0 betas.

mod deletions;
mod tiers;

use super::Maker;
use super::cells::int;
use super::continuous::{tables_and_aggregates, tables_with_partials};
use crate::quote_ident;
use crate::schema::Filler;
use crate::selection::Selection;
use crate::system::{Bytes, DataNodeServer, SystemCatalog};
use crate::value::{Interval, Row, Value};
use cluster::leader::wait;
use definitions::{ColumnDef, Compression, DimensionKind, Hypertable, Ordering, TableDef};
use functions::size_pretty;
use proto::ColumnId;
use std::sync::Arc;
use types::PgType;

/// The TimescaleDB whose surface we serve; clients switch features on by it.
pub(crate) const TIMESCALEDB_VERSION: &str = "2.13.1";
pub(crate) const TIMESCALEDB_COMMENT: &str =
    "Enables scalable inserts and complex queries for time-series data (Community Edition)";

pub(super) fn maker(schema: &str, name: &str) -> Option<Maker> {
    Some(match (schema, name) {
        ("timescaledb_information", "hypertables") => hypertables,
        ("timescaledb_information", "hypertable") => hypertables_beta,
        ("timescaledb_information", "data_nodes") => data_nodes,
        ("timescaledb_information", "data_node") => data_nodes_beta,
        ("timescaledb_information", "chunks") => chunks,
        ("timescaledb_information", "dimensions") => dimensions,
        ("timescaledb_information", "compression_settings") => compression_settings,
        ("timescaledb_information", "hypertable_compression_settings" | "hypertable_columnstore_settings") => {
            hypertable_settings
        }
        ("timescaledb_information", "chunk_compression_settings" | "chunk_columnstore_settings") => chunk_settings,
        ("timescaledb_information", "jobs") => super::jobs::jobs,
        ("timescaledb_information", "job_stats") => super::jobs::job_stats,
        ("timescaledb_information", "job_errors") => |fill, catalog| super::jobs::runs(fill, catalog, false),
        ("timescaledb_information", "job_history") => |fill, catalog| super::jobs::runs(fill, catalog, true),
        ("seriatim_information", "backup_policies") => super::jobs::backup_policies,
        ("timescaledb_information", "continuous_aggregates") => super::continuous::aggregates,
        ("seriatim_information", "replicas") => replicas,
        ("seriatim_information", "rule_definitions") => crate::rules::definitions,
        ("seriatim_information", "rules") => crate::rules::rules,
        ("seriatim_information", "replication_slots") => super::replication::slots::lags,
        ("seriatim_information", "servers") => servers,
        ("seriatim_information", "slow_queries") => super::statements::slow_queries,
        ("seriatim_information", "consumers") => super::statements::consumers,
        ("seriatim_information", "transactions") => transactions,
        ("seriatim_information", "deleted_rows") => deletions::deleted_rows,
        ("seriatim_information", "tiered_files") => tiers::files,
        ("seriatim_information", "tiered_columns") => tiers::columns,
        ("seriatim_information", "cron_job") => super::cron::jobs,
        ("seriatim_information", "cron_job_run_details") => super::cron::runs,
        ("timescaledb_osm", "tiered_chunks") => tiers::tiered_chunks,
        ("timescaledb_osm", "chunks_queued_for_tiering") => tiers::queued_chunks,
        ("timescaledb_osm", "tiered_hypertables") => tiers::hypertables,
        ("timescaledb_experimental", "policies") => super::jobs::policies,
        ("timescaledb_experimental", "chunk_replication_status") => replication,
        _ => return None,
    })
}

/// `{host=…,port=…,dbname=…}`.
pub(super) fn options(server: &DataNodeServer) -> Value {
    let mut options =
        vec![format!("host={}", server.host), format!("port={}", server.port), format!("dbname={}", server.dbname)];
    if !server.available {
        options.push("available=false".to_owned());
    }
    Value::texts(options)
}

/// Not TimescaleDB's: what is open, prepared or being told, and who is waited for.
fn transactions(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = catalog.cluster().into_iter().flat_map(|cluster| cluster.transactions().unwrap_or_default()).map(
        |transaction| {
            fill.row([
                ("pid", transaction.pid.map_or(Value::Null, |pid| Value::Int(pid.into()))),
                ("txn", Value::text(transaction.id.to_string())),
                ("state", Value::text(transaction.phase.name())),
                ("started", transaction.since_us.map_or(Value::Null, Value::Timestamp)),
                ("waiting_for", names(transaction.waiting_for.iter().map(|node| node.as_str()))),
            ])
        },
    );
    rows.collect()
}

/// The leader fails to answer only when the lease has ended, which ends the statement too.
fn servers(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let status = catalog.cluster().and_then(|cluster| wait(cluster.status(None)).ok()).unwrap_or_default();
    let rows = status.members.into_iter().map(|server| {
        let role = match server.is_voter {
            true if server.member == status.leader => "leader",
            true => "voter",
            false => "non-voter",
        };
        fill.row([
            ("server", Value::Int(server.member as i64)),
            ("address", server.address.map_or(Value::Null, Value::text)),
            ("role", Value::text(role)),
            ("data_node", server.data_node.map_or(Value::Null, Value::text)),
            ("up", Value::Bool(server.up)),
            ("leaving", Value::Bool(server.is_leaving)),
            ("version", server.version.map_or(Value::Null, Value::text)),
            ("zone", server.zone.map_or(Value::Null, Value::text)),
        ])
    });
    rows.collect()
}

pub(super) fn hypertables_of(selection: &Selection, catalog: &dyn SystemCatalog) -> Vec<(Arc<TableDef>, Hypertable)> {
    hypertables_among(selection.tables(catalog))
}

fn hypertables_among(tables: Vec<Arc<TableDef>>) -> Vec<(Arc<TableDef>, Hypertable)> {
    let tables = tables.into_iter();
    let mut found: Vec<_> =
        tables.filter_map(|table| table.hypertable.clone().map(|hypertable| (table, hypertable))).collect();
    found.sort_by_key(|(_, hypertable)| hypertable.id);
    found
}

fn names<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> Value {
    Value::texts(names)
}

fn hypertables(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = hypertables_of(&fill.selection, catalog).into_iter().map(|(table, hypertable)| {
        let (distributed, time) = (hypertable.distributed, time_column(&table, &hypertable));
        let nodes = names(hypertable.data_nodes.iter().map(|node| node.as_str()));
        fill.row([
            ("hypertable_schema", Value::text(&table.schema)),
            ("hypertable_name", Value::text(&table.name)),
            ("owner", Value::text(&table.owner)),
            ("num_dimensions", Value::Int(hypertable.declared().count() as i64)),
            ("num_chunks", Value::Int(catalog.chunks_count(table.id) as i64)),
            ("compression_enabled", Value::Bool(hypertable.compression.is_some())),
            ("is_distributed", Value::Bool(distributed)),
            (
                "replication_factor",
                if distributed { Value::Int(hypertable.replication_factor as i64) } else { Value::Null },
            ),
            ("data_nodes", if distributed { nodes } else { Value::Null }),
            ("primary_dimension", Value::opt_text(time.map(|time| &time.name))),
            ("primary_dimension_type", time.map_or(Value::Null, |time| Value::Int(time.ty.oid() as i64))),
        ])
    });
    rows.collect()
}

fn hypertables_beta(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = hypertables_of(&fill.selection, catalog).into_iter().map(|(table, hypertable)| {
        let chunks = catalog.chunks_count(table.id) as i64;
        let bytes = catalog.table_bytes(table.id);
        // Nothing to measure before the first chunk.
        let size = |bytes: u64| {
            if chunks == 0 { Value::Null } else { Value::text(size_pretty(bytes as i64)) }
        };
        fill.row([
            ("table_schema", Value::text(&table.schema)),
            ("table_name", Value::text(&table.name)),
            ("table_owner", Value::text(&table.owner)),
            ("num_dimensions", Value::Int(hypertable.declared().count() as i64)),
            ("num_chunks", Value::Int(chunks)),
            ("table_size", size(bytes.table)),
            ("index_size", size(bytes.index)),
            ("toast_size", Value::Null),
            ("total_size", size(bytes.table + bytes.index)),
            ("distributed", Value::Bool(hypertable.distributed)),
        ])
    });
    rows.collect()
}

fn data_nodes(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = catalog.data_nodes().into_iter().map(|server| {
        let options = options(&server);
        fill.row([("node_name", Value::text(server.name)), ("owner", Value::text(server.owner)), ("options", options)])
    });
    rows.collect()
}

fn data_nodes_beta(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = catalog.data_nodes().into_iter().map(|server| {
        let holds = |hypertable: &Hypertable| hypertable.data_nodes.iter().any(|node| node.as_str() == server.name);
        let tables = hypertables_of(&fill.selection, catalog).into_iter().filter(|(_, hypertable)| holds(hypertable));
        let tables: Vec<_> = tables.collect();
        let chunks = tables.iter().flat_map(|(table, _)| fill.selection.chunks(catalog, table.id));
        let chunks = chunks.filter(|chunk| chunk.nodes().any(|node| node.as_str() == server.name));
        let (count, bytes) = chunks.fold((0i128, 0u64), |(count, bytes), chunk| {
            let Bytes { table, index } = catalog.chunk_bytes(&chunk);
            (count + 1, bytes + table + index)
        });
        let empty = tables.is_empty();
        let options = options(&server);
        fill.row([
            ("node_name", Value::text(&server.name)),
            ("owner", Value::text(&server.owner)),
            ("options", options),
            ("node_up", Value::Bool(server.up)),
            ("num_dist_tables", Value::Int(tables.len() as i64)),
            ("num_dist_chunks", if empty { Value::Null } else { Value::Numeric(count, 0) }),
            ("total_dist_size", if empty { Value::Null } else { Value::text(size_pretty(bytes as i64)) }),
        ])
    });
    rows.collect()
}

fn time_column<'t>(table: &'t TableDef, hypertable: &Hypertable) -> Option<&'t ColumnDef> {
    table.column_by_id(hypertable.time_column)
}

fn is_time(ty: &PgType) -> bool {
    matches!(ty.unlimited(), PgType::Timestamptz | PgType::Timestamp | PgType::Date | PgType::Uuid)
}

fn chunks(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, hypertable) in hypertables_among(tables_with_partials(&fill.selection, catalog)) {
        let Some(time) = time_column(&table, &hypertable) else {
            continue;
        };
        let timed = is_time(&time.ty);
        for chunk in fill.selection.chunks(catalog, table.id) {
            let bound = |wanted: bool, at: i64| match (wanted, timed) {
                (false, _) => Value::Null,
                (true, true) => Value::Timestamp(at),
                (true, false) => Value::Int(at),
            };
            let (start, end) = (chunk.time.start(), chunk.time.end());
            let nodes = names(chunk.nodes().map(|node| node.as_str()));
            rows.push(fill.row([
                ("hypertable_schema", Value::text(&table.schema)),
                ("hypertable_name", Value::text(&table.name)),
                ("chunk_schema", Value::text(&hypertable.chunk_schema)),
                ("chunk_name", Value::text(chunk.name(&hypertable))),
                ("primary_dimension", Value::text(&time.name)),
                ("primary_dimension_type", Value::Int(time.ty.oid() as i64)),
                ("range_start", bound(timed, start)),
                ("range_end", bound(timed, end)),
                ("range_start_integer", bound(!timed, start)),
                ("range_end_integer", bound(!timed, end)),
                ("is_compressed", Value::Bool(chunk.compressed)),
                ("data_nodes", if hypertable.distributed { nodes } else { Value::Null }),
                ("chunk_creation_time", Value::Timestamp(chunk.created_us)),
            ]));
        }
    }
    rows
}

fn dimensions(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, hypertable) in hypertables_among(tables_with_partials(&fill.selection, catalog)) {
        for (dimension, number) in hypertable.declared().zip(1..) {
            let Some(column) = table.column_by_id(dimension.column) else {
                continue;
            };
            let (kind, size) = match dimension.partitioning {
                DimensionKind::Range(width) if is_time(&column.ty) => {
                    ("Time", ("time_interval", Value::Interval(Arc::new(interval(width)))))
                }
                DimensionKind::Range(width) => ("Time", ("integer_interval", Value::Int(width))),
                DimensionKind::Hash(count) => ("Space", ("num_partitions", Value::Int(count.into()))),
            };
            let now = hypertable.integer_now.as_ref().filter(|_| number == 1).map(|(_, name)| name);
            rows.push(fill.row([
                ("hypertable_schema", Value::text(&table.schema)),
                ("hypertable_name", Value::text(&table.name)),
                ("dimension_number", Value::Int(number)),
                ("column_name", Value::text(&column.name)),
                ("column_type", Value::Int(column.ty.oid() as i64)),
                ("dimension_type", Value::text(kind)),
                ("integer_now_func", Value::opt_text(now)),
                size,
            ]));
        }
    }
    rows
}

fn compression_settings(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, hypertable) in hypertables_among(tables_with_partials(&fill.selection, catalog)) {
        let Some(compression) = &hypertable.compression else {
            continue;
        };
        let row = |column: ColumnId| {
            fill.row([
                ("hypertable_schema", Value::text(&table.schema)),
                ("hypertable_name", Value::text(&table.name)),
                ("attname", table.column_by_id(column).map_or(Value::Null, |column| Value::text(&column.name))),
            ])
        };
        for (n, column) in compression.segment_by.iter().enumerate() {
            let mut segmenting = row(*column);
            fill.set(&mut segmenting, "segmentby_column_index", Value::Int(n as i64 + 1));
            rows.push(segmenting);
        }
        for (n, Ordering { column, descending, nulls_first }) in compression.order_by.iter().enumerate() {
            let mut ordering = row(*column);
            fill.set(&mut ordering, "orderby_column_index", Value::Int(n as i64 + 1));
            fill.set(&mut ordering, "orderby_asc", Value::Bool(!descending));
            fill.set(&mut ordering, "orderby_nullsfirst", Value::Bool(*nulls_first));
            rows.push(ordering);
        }
    }
    rows
}

/// A row for each hypertable, also for those without compression.
fn hypertable_settings(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows =
        hypertables_among(tables_with_partials(&fill.selection, catalog)).into_iter().map(|(table, hypertable)| {
            let [segment_by, order_by] = settings(&table, hypertable.compression.as_ref());
            fill.row([("hypertable", int(table.id.0)), ("segmentby", segment_by), ("orderby", order_by)])
        });
    rows.collect()
}

/// A row for each compressed chunk, with the settings that its hypertable has now.
fn chunk_settings(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, hypertable) in hypertables_among(tables_with_partials(&fill.selection, catalog)) {
        let [segment_by, order_by] = settings(&table, hypertable.compression.as_ref());
        for chunk in fill.selection.chunks(catalog, table.id).into_iter().filter(|chunk| chunk.compressed) {
            rows.push(fill.row([
                ("hypertable", int(table.id.0)),
                ("chunk", int(super::oids::chunk(chunk.id))),
                ("segmentby", segment_by.clone()),
                ("orderby", order_by.clone()),
            ]));
        }
    }
    rows
}

/// The columns `segmentby` and `orderby`.
fn settings(table: &TableDef, compression: Option<&Compression>) -> [Value; 2] {
    let Some(compression) = compression else {
        return [Value::Null, Value::Null];
    };
    let name = |id: ColumnId| table.column_by_id(id).map_or("", |column| &column.name);
    let ordering = |by: &Ordering| {
        let options = match (by.descending, by.nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        };
        format!("{}{options}", quote_ident(name(by.column)))
    };
    let lists: [Vec<String>; 2] = [
        compression.segment_by.iter().map(|id| name(*id).to_owned()).collect(),
        compression.order_by.iter().map(ordering).collect(),
    ];
    lists.map(|list| if list.is_empty() { Value::Null } else { Value::text(list.join(",")) })
}

/// Whole days as days, the rest as hours.
fn interval(micros: i64) -> Interval {
    const DAY_US: i64 = 86_400_000_000;
    Interval { months: 0, days: (micros / DAY_US) as i32, micros: micros % DAY_US }
}

fn replication(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (table, hypertable) in hypertables_among(tables_with_partials(&fill.selection, catalog))
        .into_iter()
        .filter(|(_, hypertable)| hypertable.distributed)
    {
        for chunk in fill.selection.chunks(catalog, table.id) {
            let without = hypertable.data_nodes.iter().filter(|node| chunk.nodes().all(|other| other != *node));
            rows.push(fill.row([
                ("hypertable_schema", Value::text(&table.schema)),
                ("hypertable_name", Value::text(&table.name)),
                ("chunk_schema", Value::text(&hypertable.chunk_schema)),
                ("chunk_name", Value::text(chunk.name(&hypertable))),
                ("desired_num_replicas", Value::Int(hypertable.replication_factor as i64)),
                ("num_replicas", Value::Int(chunk.nodes().count() as i64)),
                ("replica_nodes", names(chunk.nodes().map(|node| node.as_str()))),
                ("non_replica_nodes", names(without.map(|node| node.as_str()))),
            ]));
        }
    }
    rows
}

/// Not TimescaleDB's: every replica, also of plain tables, and how far its copy has come.
fn replicas(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let number = |number: Option<u64>| number.map_or(Value::Null, |number| Value::Int(number as i64));
    let mut rows = Vec::new();
    let tables = tables_and_aggregates(&fill.selection, catalog);
    let mut states = catalog.replicas(&tables.iter().map(|table| table.id).collect::<Vec<_>>());
    for table in tables {
        for chunk in fill.selection.chunks(catalog, table.id) {
            let name = table.hypertable.as_ref().map_or(Value::Null, |hypertable| Value::text(chunk.name(hypertable)));
            rows.extend(chunk.replicas.iter().map(|replica| {
                let (listed, stats) = states.remove(&replica.id).unwrap_or_default();
                let replaced = replica.instead_of.and_then(|old| chunk.replica(old));
                fill.row([
                    ("table_schema", Value::text(&table.schema)),
                    ("table_name", Value::text(&table.name)),
                    ("chunk_name", name.clone()),
                    ("node_name", Value::text(replica.node.as_str())),
                    ("node_up", Value::Bool(listed.node_up)),
                    ("state", Value::text(listed.state)),
                    ("replaces", replaced.map_or(Value::Null, |old| Value::text(old.node.as_str()))),
                    ("num_rows", number(stats.map(|stats| stats.rows))),
                    ("total_bytes", number(stats.map(|it| it.disk_bytes - it.bucket_bytes + it.delta_bytes))),
                    ("copied_bytes", number(listed.copied_bytes)),
                    ("last_error", listed.error.map_or(Value::Null, Value::text)),
                    ("hints_on", listed.hints_on.map_or(Value::Null, |node| Value::text(node.as_str()))),
                ])
            }));
        }
    }
    rows
}
