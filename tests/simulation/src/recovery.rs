//! What must be true some time after the last fault. Each check returns what is still wrong.

use crate::tables::{self, Rows};
use crate::workload::Workload;
use crate::world::World;
use catalog::{CatalogState, node_of_member};
use definitions::Replica;
use gateway::Cluster;
use proto::{CommitSeq, NodeName};
use std::collections::BTreeSet;
use std::sync::Arc;

macro_rules! ensure {
    ($holds:expr, $($problem:tt)+) => {
        if !$holds {
            return Err(format!($($problem)+));
        }
    };
}

/// Returns the leader's cluster if all servers have a lease from it.
pub fn check_leases(world: &World) -> Result<Arc<Cluster>, String> {
    let leader = world.leader().and_then(|index| world.cluster(index)).ok_or("nobody leads")?;
    for index in world.machines() {
        ensure!(world.cluster(index).is_some_and(|own| own.epoch() == leader.epoch()), "machine {index} has no lease");
    }
    Ok(leader)
}

/// Every server reaches every node, and the nodes have no open transactions.
pub fn check_nodes(world: &World) -> Result<(), String> {
    check_leases(world)?;
    for index in world.machines() {
        let name = node_of_member(index as u64 + 1);
        for cluster in world.machines().into_iter().filter_map(|other| world.cluster(other)) {
            let reason = cluster.nodes().link(&name).map_or_else(Some, |link| link.down_reason());
            ensure!(reason.is_none(), "node {name} stays down: {reason:?}");
        }
        let status = world.nodes[index].lock().as_ref().unwrap().store.status();
        let open = status.in_doubt.iter().chain(&status.staged).min();
        ensure!(open.is_none(), "node {name} keeps a transaction for ever: {open:?}");
    }
    Ok(())
}

/// The faults have left nothing behind, and the operator's goals are reached.
pub fn check_all(world: &World) -> Result<(), String> {
    let leader = check_leases(world)?;
    check_nodes(world)?;
    let (catalog, locks) = (leader.catalog(), leader.locks().everything().unwrap());
    ensure!(Arc::strong_count(&world.sessions) == 1, "a session hangs; locks: {locks:?}");
    ensure!(locks.is_empty(), "a lock is left: {locks:?}");
    check_replicas(world, &catalog)?;
    if world.has_separate_nodes { Ok(()) } else { check_servers(world, &catalog) }
}

fn check_replicas(world: &World, catalog: &CatalogState) -> Result<(), String> {
    for table in catalog.tables() {
        let placement = catalog.placement(table);
        for chunk in catalog.chunks(table.id).iter() {
            ensure!(chunk.replicas.iter().all(Replica::is_in_sync), "a replica stays behind: {chunk:?}");
            ensure!(chunk.replicas.iter().all(|it| it.instead_of.is_none()), "a move never ends: {chunk:?}");
            ensure!(!chunk.is_moving(), "a chunk never reaches its goal: {chunk:?}");
            ensure!(chunk.replicas.len() >= placement.factor, "a chunk has too few replicas: {chunk:?}");
        }
        ensure!(placement.nodes.len() == world.machines().len(), "table {} uses only {:?}", table.id, placement.nodes);
    }
    ensure!(catalog.all_hints().next().is_none(), "hints are left");
    Ok(())
}

fn check_servers(world: &World, catalog: &CatalogState) -> Result<(), String> {
    let (servers, running) = (catalog.servers(), world.machines());
    let listed = servers.all().map(|server| (server.number as usize - 1, server.is_leaving));
    ensure!(listed.eq(running.iter().map(|index| (*index, false))), "machines {running:?} run, but {servers:?}");
    let voters = servers.voters();
    for index in &running {
        let own = world.server(*index).unwrap().coordinator.voters();
        ensure!(own == voters, "machine {index} takes {own:?} for the voters, but they are {voters:?}");
    }
    if world.workload == Workload::Zones {
        return check_zones(world, catalog);
    }
    let count = if servers.chosen().len() == 5 && running.len() >= 5 { 5 } else { running.len().min(3) };
    let chosen = servers.chosen().iter().filter(|number| servers.get(**number).is_some());
    let are_chosen = chosen.clone().filter(|number| voters.contains(number)).count() == chosen.count().min(count);
    ensure!(voters.len() == count && are_chosen, "{voters:?} vote, but {:?} were chosen", servers.chosen());
    Ok(())
}

/// No two voters share a zone, and a chunk is in as many zones as it can be.
fn check_zones(world: &World, catalog: &CatalogState) -> Result<(), String> {
    let voters = catalog.servers().voters();
    let zones = voters.iter().map(|number| world.workload.zone_of(*number as usize - 1)).collect::<BTreeSet<_>>();
    ensure!((voters.len(), zones.len()) == (3, 3), "the voters {voters:?} are not one in each zone");
    for chunk in catalog.all_chunks() {
        let zones = chunk.nodes().filter_map(|node| world.workload.zone_of(machine_of(world, node)?));
        let count = zones.collect::<BTreeSet<_>>().len();
        ensure!(count == chunk.replicas.len().min(3), "replicas share a zone: {chunk:?}");
    }
    Ok(())
}

/// Every server that is left can read all commits of the replicated tables.
pub fn check_available(world: &World) -> Result<(), String> {
    let catalog = check_leases(world)?.catalog();
    for cluster in world.machines().into_iter().filter_map(|index| world.cluster(index)) {
        let serves =
            |replica: &Replica| machine_of(world, &replica.node).is_some() && cluster.nodes().is_sound(replica);
        for chunk in catalog.all_chunks() {
            let factor = catalog.placement(catalog.table_by_id(chunk.table).unwrap()).factor;
            ensure!(factor == 1 || chunk.in_sync().any(serves), "a chunk cannot be read: {chunk:?}");
        }
    }
    Ok(())
}

/// The history keeps no replica that has moved.
pub fn check_moved_replicas(world: &World) -> Result<(), String> {
    let catalog = check_leases(world)?.catalog();
    let moved = catalog.garbage().values().flatten().find(|(id, _)| catalog.garbage_database(**id).is_none());
    ensure!(moved.is_none(), "a replica that has moved is left: {moved:?}");
    Ok(())
}

/// The nodes may forget old versions of rows, and have dropped the replicas that nobody needs.
pub fn check_cleanup(world: &World, snapshot: CommitSeq) -> Result<(), String> {
    let catalog = check_leases(world)?.catalog();
    ensure!(catalog.garbage().values().all(|left| left.is_empty()), "garbage is left: {:?}", catalog.garbage());
    for index in world.machines() {
        ensure!(world.nodes[index].lock().as_ref().unwrap().horizon >= snapshot, "the horizon is stuck");
    }
    Ok(())
}

/// Reads every replica that is in sync, straight from its store.
pub fn read_stores(world: &World, catalog: &CatalogState, snapshot: CommitSeq) -> Rows {
    let mut rows = Vec::new();
    for chunk in catalog.all_chunks() {
        let rows_of = |replica: &Replica| {
            let index = machine_of(world, &replica.node);
            let node = world.nodes[index.expect("a replica is on a machine that runs")].lock();
            tables::stored_rows(&node.as_ref().unwrap().store, chunk.table, replica.id, snapshot)
        };
        let copies = chunk.in_sync().map(rows_of).collect::<Vec<_>>();
        assert!(copies.iter().all(|copy| *copy == copies[0]), "the replicas of chunk {} differ: {copies:?}", chunk.id);
        rows.extend_from_slice(&copies[0]);
    }
    rows
}

fn machine_of(world: &World, node: &NodeName) -> Option<usize> {
    world.machines().into_iter().find(|index| node_of_member(*index as u64 + 1) == *node)
}
