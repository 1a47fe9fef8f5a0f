//! What hypertables weigh: the bytes and rows their nodes report. There is no TOAST.

use crate::arguments::Arguments;
use crate::host::Host;
use crate::statistics::bytes_of;
use catalog::Tag;
use definitions::ChunkDef;
use functions::size_pretty;
use pgcatalog::{Bytes, Row, Value};
use proto::{NodeName, Result};
use service::Notice;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Of each replica, with its node.
fn replica_bytes<'a>(host: &Host<'_>, chunk: &'a ChunkDef) -> Vec<(&'a NodeName, Bytes)> {
    let bytes = |id| Bytes {
        index: host.statistics.index_bytes(chunk, id, None),
        table: host.statistics.replica_stats(chunk, id).as_ref().map_or(0, bytes_of),
    };
    chunk.replicas.iter().map(|replica| (&replica.node, bytes(replica.id))).collect()
}

/// Of all replicas together.
fn total_bytes(host: &Host<'_>, chunks: &[Arc<ChunkDef>]) -> Bytes {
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
fn four(bytes: Bytes) -> [Value; 4] {
    [bytes.table, bytes.index, 0, bytes.total()].map(number)
}

pub fn hypertable(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let chunks = chunks_of(host, args.oid("hypertable"))?;
    Ok(vec![vec![number(total_bytes(host, &chunks).total())]])
}

pub fn index(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (catalog, oid, mut bytes) = (host.catalog(), args.oid("index_name"), 0);
    let tables = oid.into_iter().flat_map(|oid| catalog.tables_with(Tag::Oid(oid)));
    for table in tables.filter(|table| table.database == host.session.database()) {
        for chunk in catalog.chunks(table.id).iter() {
            bytes +=
                chunk.replicas.iter().map(|replica| host.statistics.index_bytes(chunk, replica.id, oid)).sum::<u64>();
        }
    }
    Ok(vec![vec![number(bytes)]])
}

/// Bytes and chunks per node, every node of the hypertable included.
fn per_node(host: &mut Host<'_>, oid: Option<u32>) -> Result<BTreeMap<NodeName, (Bytes, i64)>> {
    let (_, hypertable) = host.hypertable(oid)?;
    let mut nodes: BTreeMap<NodeName, (Bytes, i64)> = BTreeMap::new();
    hypertable.data_nodes.into_iter().for_each(|node| nodes.extend([(node, (Bytes::default(), 0))]));
    for chunk in chunks_of(host, oid)? {
        for (node, bytes) in replica_bytes(host, &chunk) {
            let own = nodes.entry(node.clone()).or_default();
            *own = ([own.0, bytes].into_iter().sum(), own.1 + 1);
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
    let rows = rows.chain([(Bytes::default(), Value::Null)]);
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
            let sizes = [bytes.table, bytes.index, 0, bytes.total()].map(pretty);
            [Value::text(node.as_str()), Value::Int(chunks)].into_iter().chain(sizes).collect()
        })
        .collect())
}

pub fn chunks(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let oid = args.oid("hypertable");
    let (_, hypertable) = host.hypertable(oid)?;
    let mut rows = Vec::new();
    for chunk in chunks_of(host, oid)? {
        let replicas = replica_bytes(host, &chunk).into_iter();
        let parts: Vec<(Value, Bytes)> = match hypertable.reports_by_node() {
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
