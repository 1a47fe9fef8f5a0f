//! `compress_chunk` and its kin. Chunks are columnar anyway: to compress one is to sort and seal its rows now and to note
//! that it was done, to decompress one is to forget the note.
//!
//! The order is that of the hypertable's settings as they are now: what is sealed in another is written again.
//!
//! Sealing is no part of the transaction: after ROLLBACK the rows stay sealed, and the chunk counts as not compressed.

use crate::arguments::Arguments;
use crate::chunks::object;
use crate::host::{Host, wait};
use catalog::CatalogChange;
use ddl::errors::{duplicate_object, wrong_state};
use definitions::{ChunkDef, Compression, Hypertable, TableDef};
use pgcatalog::{Row, Value};
use proto::{NodeName, ReplicaId, Result};
use service::Notice;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A chunk that is compressed already is sealed again: rows may have come since, or the order is another.
pub fn compress(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, hypertable, chunk) = host.chunk(args.oid("uncompressed_chunk"))?;
    host.check_owner(&table)?;
    check_enabled(&host.name_of(&table), &hypertable)?;
    let name = chunk.name(&hypertable);
    if chunk.compressed && args.takes("recompress") && !args.bool("recompress", false) {
        let message = format!("chunk \"{name}\" is already compressed");
        if !args.bool("if_not_compressed", true) {
            return Err(duplicate_object(message));
        }
        host.notice(Notice::notice(message));
    }
    seal(host, &table, &chunk)?;
    Ok(vec![vec![object(&chunk)]])
}

/// Seals the chunk on its nodes, then marks it.
pub(crate) fn seal(host: &mut Host<'_>, table: &TableDef, chunk: &ChunkDef) -> Result<()> {
    wait(host.session.cluster().nodes().seal(chunk, &table.layout()))?;
    match chunk.compressed {
        true => Ok(()),
        false => host.change(CatalogChange::MarkChunk { table: table.id, chunk: chunk.id, compressed: true }),
    }
}

/// The rows stay where they are.
pub fn decompress(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, hypertable, chunk) = host.chunk(args.oid("uncompressed_chunk"))?;
    host.check_owner(&table)?;
    check_enabled(&host.name_of(&table), &hypertable)?;
    if !chunk.compressed {
        let message = format!("chunk \"{}\" is not compressed", chunk.name(&hypertable));
        if !args.bool("if_compressed", true) {
            return Err(duplicate_object(message));
        }
        host.notice(Notice::notice(message));
        return Ok(vec![vec![Value::Null]]);
    }
    host.change(CatalogChange::MarkChunk { table: table.id, chunk: chunk.id, compressed: false })?;
    Ok(vec![vec![object(&chunk)]])
}

fn check_enabled<'a>(name: &str, hypertable: &'a Hypertable) -> Result<&'a Compression> {
    hypertable.compression.as_ref().ok_or_else(|| {
        wrong_state(format!("compression not enabled on \"{name}\""))
            .detail(
                "It is not possible to compress chunks on a hypertable or continuous aggregate that does not have \
                 compression enabled.",
            )
            .hint("Enable compression using ALTER TABLE/MATERIALIZED VIEW with the timescaledb.compress option.")
    })
}

/// What a node reports of compressed chunks.
#[derive(Clone, Copy, Default)]
struct Sizes {
    /// What the rows take in memory: they are on disk in no other form than the compressed one.
    before: u64,
    after: u64,
}

impl Sizes {
    fn of(host: &Host<'_>, chunk: &ChunkDef, replica: ReplicaId) -> Sizes {
        let stats = host.statistics.replica_stats(chunk, replica);
        stats.map_or(Sizes::default(), |stats| Sizes { before: stats.raw_bytes, after: stats.disk_bytes })
    }

    fn plus(self, other: Sizes) -> Sizes {
        Sizes { before: self.before + other.before, after: self.after + other.after }
    }
}

/// Table, index, TOAST and total, before and after; neither has an index or TOAST.
fn columns(sizes: Option<Sizes>) -> Vec<Value> {
    let number = |bytes: u64| Value::Int(i64::try_from(bytes).unwrap_or(i64::MAX));
    let four = |bytes: u64| [number(bytes), number(0), number(0), number(bytes)];
    match sizes {
        Some(Sizes { before, after }) => four(before).into_iter().chain(four(after)).collect(),
        None => vec![Value::Null; 8],
    }
}

type Chunks = Vec<Arc<ChunkDef>>;

/// Nothing of a hypertable without compression, as in TimescaleDB.
fn chunks_of(host: &mut Host<'_>, args: &Arguments) -> Result<(Hypertable, Chunks)> {
    let (table, hypertable) = host.hypertable(args.oid("hypertable"))?;
    let chunks = match hypertable.compression {
        Some(_) => host.catalog().chunks(table.id).iter().cloned().collect(),
        None => Vec::new(),
    };
    Ok((hypertable, chunks))
}

/// A chunk's sizes on each node, or on all together where sizes are not reported by node.
fn parts<'a>(host: &Host<'_>, hypertable: &Hypertable, chunk: &'a ChunkDef) -> Vec<(Option<&'a NodeName>, Sizes)> {
    let sizes = |id| if chunk.compressed { Sizes::of(host, chunk, id) } else { Sizes::default() };
    let replicas = chunk.in_sync().map(|replica| (Some(&replica.node), sizes(replica.id)));
    match hypertable.reports_by_node() {
        true => replicas.collect(),
        false => vec![(None, replicas.fold(Sizes::default(), |sum, (_, sizes)| sum.plus(sizes)))],
    }
}

fn node_name(node: Option<&NodeName>) -> Value {
    Value::opt_text(node.map(|node| node.as_str()))
}

pub fn hypertable_stats(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (hypertable, chunks) = chunks_of(host, args)?;
    // Chunks, compressed ones, the sizes of these.
    let mut nodes: BTreeMap<Option<&NodeName>, (i64, i64, Sizes)> = BTreeMap::new();
    for chunk in &chunks {
        for (node, sizes) in parts(host, &hypertable, chunk) {
            let of_node = nodes.entry(node).or_default();
            *of_node = (of_node.0 + 1, of_node.1 + i64::from(chunk.compressed), of_node.2.plus(sizes));
        }
    }
    let rows = nodes.into_iter().map(|(node, (total, compressed, sizes))| {
        let counts = [Value::Int(total), Value::Int(compressed)];
        let sizes = columns((compressed > 0).then_some(sizes));
        counts.into_iter().chain(sizes).chain([node_name(node)]).collect()
    });
    Ok(rows.collect())
}

/// `estimate_uncompressed_size`. The nodes know the numbers, so no sample is taken.
pub fn uncompressed_size(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (_, _, chunk) = host.chunk(args.oid("chunk"))?;
    let Some(stats) = host.statistics.chunk_stats(&chunk) else { return Ok(vec![vec![Value::Null; 4]]) };
    let bytes = stats.raw_bytes + stats.delta_bytes;
    Ok(vec![[stats.rows, bytes, 0, bytes].map(|number| Value::Int(i64::try_from(number).unwrap_or(i64::MAX))).into()])
}

pub fn chunk_stats(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (hypertable, chunks) = chunks_of(host, args)?;
    let mut rows = Vec::new();
    for chunk in &chunks {
        let status = if chunk.compressed { "Compressed" } else { "Uncompressed" };
        for (node, sizes) in parts(host, &hypertable, chunk) {
            let sizes = chunk.compressed.then_some(sizes);
            let names =
                [Value::text(&hypertable.chunk_schema), Value::text(chunk.name(&hypertable)), Value::text(status)];
            rows.push(names.into_iter().chain(columns(sizes)).chain([node_name(node)]).collect());
        }
    }
    Ok(rows)
}
