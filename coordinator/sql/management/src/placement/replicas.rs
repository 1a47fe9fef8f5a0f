//! Replication factors, copies and moves of chunks, and checks of replicas. The functions say in the catalog what is wanted;
//! The leader makes it so in the background.

use crate::arguments::{Arguments, void};
use crate::host::{Host, wait};
use catalog::{CatalogChange, ChunkKey, ReplicaChange};
use cluster::admin::ReplicaGoal;
use ddl::Context;
use ddl::errors::{invalid_value, wrong_state};
use definitions::{ChunkDef, Replica, ReplicaState, TableDef};
use pgcatalog::{Row, Value};
use proto::{Error, Result, SqlState};
use service::Notice;
use std::sync::Arc;
use std::time::Duration;

/// How often a statement looks whether what it waits for has happened.
const WAIT_INTERVAL: Duration = Duration::from_millis(100);

fn factor(args: &Arguments) -> Result<u16> {
    match args.int("replication_factor")? {
        Some(factor @ 1..=32767) => Ok(factor as u16),
        _ => Err(invalid_value("invalid replication factor")
            .hint("A hypertable's replication factor must be between 1 and 32767.")),
    }
}

fn fitting(factor: u16, table: &TableDef, nodes: usize) -> Result<u16> {
    if usize::from(factor) <= nodes.max(1) {
        return Ok(factor);
    }
    Err(Error::new(
        SqlState::INSUFFICIENT_DATA_NODES,
        format!("replication factor too large for hypertable \"{}\"", table.name),
    )
    .detail(format!("The hypertable has {nodes} data nodes attached, while the replication factor is {factor}."))
    .hint("Decrease the replication factor or attach more data nodes to the hypertable."))
}

/// Of a hypertable that is being made on so many nodes; `None`: it is not distributed.
pub fn factor_of_new(host: &mut Host<'_>, args: &Arguments, table: &TableDef, nodes: Option<usize>) -> Result<u16> {
    let given = (!args.value("replication_factor").is_null()).then(|| factor(args)).transpose()?;
    match (given, nodes) {
        (Some(factor), Some(nodes)) => fitting(factor, table, nodes),
        (None, Some(nodes)) => Ok(host.catalog().default_replication_factor().min(nodes as u16)),
        (None | Some(1), None) => Ok(1),
        (Some(_), None) => Err(invalid_value("local hypertables cannot set replication_factor")
            .hint("Set distributed=>true or use create_distributed_hypertable() to create a distributed hypertable.")),
    }
}

/// For the chunks that exist, too.
pub fn set_factor(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, hypertable) = host.own_distributed(args.oid("hypertable"))?;
    let factor = fitting(factor(args)?, &table, hypertable.data_nodes.len())?;
    host.change(CatalogChange::SetReplicationFactor { table: Some(table.id), factor })?;
    if host.catalog().chunks(table.id).iter().any(|chunk| chunk.nodes().count() < factor.into()) {
        let warning =
            Notice::warning(SqlState::WARNING, format!("hypertable \"{}\" is under-replicated", host.name_of(&table)));
        let hint = "They are being copied: see seriatim_information.replicas.";
        host.notice(warning.detail(format!("Some chunks have less than {factor} replicas.")).hint(hint));
    }
    remove_surplus(host, &table, factor)?;
    Ok(vec![void()])
}

/// Of all tables but distributed hypertables, and of those that are made from now on.
pub fn set_default_factor(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.check_superuser("set the default replication factor")?;
    let (factor, nodes) = (factor(args)?, host.node_names().len());
    if usize::from(factor) > nodes.max(1) {
        let detail = format!("The cluster has {nodes} data nodes, while the replication factor is {factor}.");
        return Err(Error::new(SqlState::INSUFFICIENT_DATA_NODES, "replication factor too large").detail(detail));
    }
    host.change(CatalogChange::SetReplicationFactor { table: None, factor })?;
    let catalog = host.catalog();
    let mut tables =
        catalog.tables().filter(|table| table.hypertable.as_ref().is_none_or(|hypertable| !hypertable.distributed));
    tables.try_for_each(|table| remove_surplus(host, table, factor))?;
    Ok(vec![void()])
}

/// Sound ones stay, and of these the ones that readers prefer.
fn remove_surplus(host: &mut Host<'_>, table: &TableDef, factor: u16) -> Result<()> {
    for chunk in host.catalog().chunks(table.id).iter() {
        let mut replicas = chunk.replicas.iter().collect::<Vec<_>>();
        replicas
            .sort_by_cached_key(|replica| (!replica.is_in_sync(), !host.session.cluster().nodes().is_sound(replica)));
        replicas
            .into_iter()
            .skip(factor.into())
            .try_for_each(|replica| host.change(ReplicaChange::Remove.of(chunk, replica.id)))?;
    }
    Ok(())
}

/// A chunk, or the only one of a plain table; and what to call it.
pub(crate) fn chunk(host: &mut Host<'_>, oid: Option<u32>) -> Result<(Arc<TableDef>, Arc<ChunkDef>, String)> {
    if let Some(table) = host.table(oid).ok().filter(|table| table.hypertable.is_none())
        && let Some(chunk) = host.catalog().chunks(table.id).iter().next()
    {
        return Ok((Arc::clone(&table), Arc::clone(chunk), table.name.clone()));
    }
    let (table, hypertable, chunk) = host.chunk(oid)?;
    Ok((table, Arc::clone(&chunk), chunk.name(&hypertable)))
}

/// `copy_chunk`, and `move_chunk`, after which the replica that was copied is removed.
pub fn copy(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let function = args.function.implementation;
    host.session.caller().check_no_block(function)?;
    let (table, chunk, name) = chunk(host, args.oid("chunk"))?;
    host.check_owner(&table)?;
    let (Some(from), Some(to)) = (args.text("source_node"), args.text("destination_node")) else {
        return Err(invalid_value("invalid source or destination node"));
    };
    let (from, to) = (host.node(Some(from))?.name.clone(), host.node(Some(to))?.name.clone());
    let old = chunk
        .replica_on(&from)
        .ok_or_else(|| invalid_value(format!("chunk \"{name}\" does not exist on source data node \"{from}\"")))?;
    if chunk.replica_on(&to).is_some() {
        return Err(invalid_value(format!("chunk \"{name}\" already exists on destination data node \"{to}\"")));
    }
    if !host.catalog().placement(&table).nodes.contains(&to) {
        let message = format!("data node \"{to}\" is not attached to hypertable \"{}\"", host.name_of(&table));
        return Err(Error::new(SqlState::DATA_NODE_NOT_ATTACHED, message)
            .hint("A node that is being drained counts as detached."));
    }
    let (catalog, instead_of) = (host.catalog(), (function == "move_chunk").then_some(old.id));
    let others = || chunk.replicas.iter().map(|replica| &replica.node).filter(|node| **node != from);
    let crowding = |node| catalog.servers().crowding(node, others());
    if instead_of.is_some() && crowding(&to) > crowding(&from) {
        return Err(wrong_state(format!("chunk \"{name}\" already has a replica in the zone of data node \"{to}\""))
            .hint("Choose a node in another zone, or move that replica first."));
    }
    let cluster = Arc::clone(host.session.cluster());
    let id = cluster.new_replica_id();
    wait(cluster.change(vec![ReplicaChange::Add { node: to, instead_of }.of(&chunk, id)]))?;
    host.afterwards.goals.push(ReplicaGoal::Arrived(ChunkKey::of(&chunk), id));
    Ok(vec![void()])
}

/// Where the statement can be cancelled, and without holding on to its snapshot: it may take hours.
pub(crate) async fn wait_for(session: &mut dyn Context, goals: Vec<ReplicaGoal>) -> Result<()> {
    let cluster = Arc::clone(session.cluster());
    for goal in goals {
        while !cluster.has_reached(&goal).await? {
            session.transaction().lock().await.refresh()?;
            tokio::time::sleep(WAIT_INTERVAL).await;
        }
    }
    Ok(())
}

/// For when all replicas in sync are lost for good: the one that lacks the least takes their place. Gives its node.
pub fn restore_stale(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.check_superuser("restore a stale chunk")?;
    let (_, chunk, name) = chunk(host, args.oid("chunk"))?;
    let cluster = Arc::clone(host.session.cluster());
    let is_sound = |replica: &&Replica| cluster.nodes().is_sound(replica);
    if let Some(whole) = chunk.in_sync().find(is_sound) {
        return Err(wrong_state(format!("data node \"{}\" has all rows of chunk \"{name}\"", whole.node)));
    }
    cluster.check_not_replaying(&chunk)?;
    let stale = chunk.replicas.iter().filter(is_sound).filter(|replica| replica.state > ReplicaState::EMPTY);
    let stale = stale
        .max_by_key(|replica| replica.state)
        .ok_or_else(|| wrong_state(format!("no replica of chunk \"{name}\" is available")))?;
    let lost = chunk.nodes().map(|node| format!("\"{node}\"")).collect::<Vec<_>>().join(", ");
    let detail = format!("What was written to it while data node \"{}\" was away is only on {lost}.", stale.node);
    if !args.bool("accept_data_loss", false) {
        let hint = "If that is lost for good, use accept_data_loss => true.";
        return Err(wrong_state(format!("chunk \"{name}\" would lose committed changes")).detail(detail).hint(hint));
    }
    host.notice(Notice::warning(SqlState::WARNING, format!("chunk \"{name}\" loses committed changes")).detail(detail));
    host.change(ReplicaChange::Rewind.of(&chunk, stale.id))?;
    Ok(vec![vec![Value::text(stale.node.as_str())]])
}

/// For a node that has lost commits which no other node has. Gives the number of chunks that may have lost some.
pub fn restore_stale_node(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.session.caller().check_no_block("restore_stale_node()")?;
    host.session.check_writable("restore_stale_node()")?;
    host.check_superuser("restore a stale data node")?;
    let node = host.node(args.text("node_name"))?;
    let cluster = Arc::clone(host.session.cluster());
    let chunks_count = wait(cluster.restore_stale_node(&node, args.bool("accept_data_loss", false)))?;
    if chunks_count > 0 {
        let text = format!("chunks on data node \"{}\" may have lost committed changes", node.name);
        host.notice(Notice::warning(SqlState::WARNING, text));
    }
    Ok(vec![vec![Value::Int(chunks_count as i64)]])
}

/// The scrub of one table, now: a row for each replica that is in sync.
pub fn verify(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let table = host.table(args.oid("relation"))?;
    host.check_owner(&table)?;
    let mut rows = Vec::new();
    let catalog = host.catalog();
    for chunk in catalog.chunks_in(table.id) {
        let name = match (&table.hypertable, catalog.table_by_id(chunk.table)) {
            (Some(hypertable), _) => Value::text(chunk.name(hypertable)),
            (None, Some(partition)) if table.is_partitioned() => Value::text(partition.name.as_str()),
            (None, _) => Value::Null,
        };
        let verified = wait(host.session.cluster().verify(ChunkKey::of(chunk)))?;
        for (node, digest) in verified.digests {
            let (count, problem) = match digest {
                Ok(digest) if verified.differ => {
                    (Value::Int(digest.rows as i64), Value::text("the replicas have different rows"))
                }
                Ok(digest) => (Value::Int(digest.rows as i64), Value::Null),
                Err(error) => (Value::Null, Value::text(error.message)),
            };
            rows.push(vec![name.clone(), Value::text(node.as_str()), count, problem]);
        }
    }
    Ok(rows)
}
