//! What hypertables weigh: the bytes and rows their nodes report. Segments carry their own statistics, so indexes and
//! TOAST weigh nothing.

use super::arguments::Arguments;
use super::host::Host;
use crate::timescale::bytes_of;
use definitions::ChunkDef;
use functions::size_pretty;
use pgcatalog::{Row, Value};
use proto::{NodeName, Result};
use service::Notice;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Of each replica, with its node.
fn replica_bytes<'a>(host: &Host<'_>, chunk: &'a ChunkDef) -> Vec<(&'a NodeName, u64)> {
    let stats = host.statistics.stats();
    chunk.replicas.iter().map(|replica| (&replica.node, stats.get(&replica.id).map_or(0, bytes_of))).collect()
}

/// Of all replicas together.
fn total_bytes(host: &Host<'_>, chunks: &[Arc<ChunkDef>]) -> u64 {
    chunks.iter().flat_map(|chunk| replica_bytes(host, chunk)).map(|(_, bytes)| bytes).sum()
}

fn chunks_of(host: &mut Host<'_>, oid: Option<u32>) -> Result<Vec<Arc<ChunkDef>>> {
    let table = host.table(oid)?;
    Ok(host.catalog().chunks_in(table.id).cloned().collect())
}

fn number(bytes: u64) -> Value {
    Value::Int(i64::try_from(bytes).unwrap_or(i64::MAX))
}

/// table, index, toast, total.
fn four(bytes: u64) -> [Value; 4] {
    [number(bytes), number(0), number(0), number(bytes)]
}

pub fn hypertable(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let chunks = chunks_of(host, args.oid("hypertable"))?;
    Ok(vec![vec![number(total_bytes(host, &chunks))]])
}

pub fn index() -> Result<Vec<Row>> {
    Ok(vec![vec![number(0)]])
}

/// Bytes and chunks per node, every node of the hypertable included.
fn per_node(host: &mut Host<'_>, oid: Option<u32>) -> Result<BTreeMap<NodeName, (u64, i64)>> {
    let (_, hypertable) = host.hypertable(oid)?;
    let mut nodes: BTreeMap<NodeName, (u64, i64)> = BTreeMap::new();
    hypertable.data_nodes.into_iter().for_each(|node| nodes.extend([(node, (0, 0))]));
    for chunk in chunks_of(host, oid)? {
        for (node, bytes) in replica_bytes(host, &chunk) {
            let own = nodes.entry(node.clone()).or_default();
            *own = (own.0 + bytes, own.1 + 1);
        }
    }
    Ok(nodes)
}

/// One row. Where sizes are reported by node: one for each, and one with no node for the coordinator, which holds no rows.
pub fn detailed(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let oid = args.oid("hypertable");
    if !host.hypertable(oid)?.1.reports_by_node() {
        let chunks = chunks_of(host, oid)?;
        return Ok(vec![four(total_bytes(host, &chunks)).into_iter().chain([Value::Null]).collect()]);
    }
    let nodes = per_node(host, oid)?;
    let rows = nodes.into_iter().map(|(node, (bytes, _))| (bytes, Value::text(node.as_str())));
    let rows = rows.chain([(0, Value::Null)]);
    Ok(rows.map(|(bytes, node)| four(bytes).into_iter().chain([node]).collect()).collect())
}

/// One row without a node, whatever the hypertable. It is as exact as the others.
pub fn approximate_detailed(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let chunks = chunks_of(host, args.oid("relation"))?;
    Ok(vec![Vec::from(four(total_bytes(host, &chunks)))])
}

/// The beta's form: sizes as text, NULL where there is nothing.
pub fn by_node(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let oid = args.oid("main_table");
    let table = host.table(oid)?;
    if table.hypertable.as_ref().is_none_or(|hypertable| !hypertable.distributed) {
        let message = "calling hypertable_data_node_relation_size on a non-distributed hypertable";
        host.notice(Notice::notice(message));
        return Ok(Vec::new());
    }
    let pretty = |bytes: u64| match bytes {
        0 => Value::Null,
        bytes => Value::text(size_pretty(i64::try_from(bytes).unwrap_or(i64::MAX))),
    };
    let nodes = per_node(host, oid)?.into_iter();
    Ok(nodes
        .map(|(node, (bytes, chunks))| {
            vec![Value::text(node.as_str()), Value::Int(chunks), pretty(bytes), Value::Null, Value::Null, pretty(bytes)]
        })
        .collect())
}

pub fn chunks(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let oid = args.oid("hypertable");
    let (_, hypertable) = host.hypertable(oid)?;
    let mut rows = Vec::new();
    for chunk in chunks_of(host, oid)? {
        let replicas = replica_bytes(host, &chunk).into_iter();
        let parts: Vec<(Value, u64)> = match hypertable.reports_by_node() {
            true => replicas.map(|(node, bytes)| (Value::text(node.as_str()), bytes)).collect(),
            false => vec![(Value::Null, replicas.map(|(_, bytes)| bytes).sum())],
        };
        for (node, bytes) in parts {
            let names = [Value::text(&hypertable.chunk_schema), Value::text(chunk.name(&hypertable))];
            rows.push(names.into_iter().chain(four(bytes)).chain([node]).collect());
        }
    }
    Ok(rows)
}

/// Exact as of the last commit each node has applied.
pub fn rows(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let oid = args.oid("relation");
    let chunks = chunks_of(host, oid).or_else(|_| host.chunk(oid).map(|(.., chunk)| vec![chunk]))?;
    let rows = chunks.iter().filter_map(|chunk| host.statistics.chunk_stats(chunk)).map(|stats| stats.rows).sum();
    Ok(vec![vec![number(rows)]])
}
