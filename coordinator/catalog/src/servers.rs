//! The processes of `seriatim server` that belong to the cluster, and what their coming and going means for tables.
//!
//! The replicated log decides who votes. The catalog has the operator's choice, and a copy of the result for the servers that
//! have no log. `late_tables` looks after hypertables that were not yet committed when a server came or went.

mod late_tables;

use super::{CatalogChange, CatalogState, Grantee};
use definitions::TableDef;
use proto::{Error, NodeName, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A session's pid has ten bits for its server.
const NUMBER_MAX: u64 = 1023;

/// The name of the data node in a server's process.
pub fn node_of_member(member: u64) -> NodeName {
    NodeName(format!("dn{member}"))
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ServerDef {
    pub number: u64,
    /// Where the other servers reach it, as `host:port`.
    pub address: String,
    /// The data nodes in its process. Only a former `embedded` has two, until the second has been drained.
    pub nodes: Vec<NodeName>,
    pub is_voter: bool,
    /// It is dropped as soon as it has neither replicas nor a vote.
    pub is_leaving: bool,
    /// `None` for a founder.
    pub joined_us: Option<i64>,
}

/// Empty unless the cluster consists of servers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Servers {
    listed: BTreeMap<u64, ServerDef>,
    removed: BTreeSet<u64>,
    /// Second nodes that were dropped. Their servers answer to these names until they restart.
    former_nodes: BTreeSet<NodeName>,
    version: u64,
    founders_count: u64,
    chosen: Vec<u64>,
}

/// Stored as JSON: a variant may be added, never changed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ServerChange {
    /// The first servers, numbered from 1.
    Found(Vec<ServerDef>),
    /// With the incarnation of its directory.
    Add(ServerDef, u64),
    SetAddress {
        number: u64,
        address: String,
    },
    /// The server's data node has just been added. Tables that use all other nodes use it too.
    Attach(u64),
    SetLeaving {
        number: u64,
        is_leaving: bool,
    },
    /// Its data nodes must have been dropped.
    Drop(u64),
    ChooseVoters(Vec<u64>),
    NoteVoters(Vec<u64>),
}

impl Servers {
    pub fn all(&self) -> impl Iterator<Item = &ServerDef> {
        self.listed.values()
    }

    pub fn get(&self, number: u64) -> Option<&ServerDef> {
        self.listed.get(&number)
    }

    pub fn of_node(&self, node: &NodeName) -> Option<&ServerDef> {
        self.all().find(|server| server.nodes.contains(node))
    }

    /// Whether no separate data node may have this name.
    pub fn reserves(&self, node: &NodeName) -> bool {
        self.of_node(node).is_some() || self.former_nodes.contains(node)
    }

    /// Rises with every change.
    pub fn version(&self) -> u64 {
        self.version
    }

    pub fn is_empty(&self) -> bool {
        self.listed.is_empty()
    }

    pub fn was_removed(&self, number: u64) -> bool {
        self.removed.contains(&number)
    }

    pub fn founders_count(&self) -> u64 {
        self.founders_count
    }

    /// Whether there has ever been more than one.
    pub fn has_grown(&self) -> bool {
        self.listed.len() + self.removed.len() > 1
    }

    /// Ascending. They vote while they can, and others stand in for those that are gone.
    pub fn chosen(&self) -> &[u64] {
        &self.chosen
    }

    pub fn voters(&self) -> Vec<u64> {
        self.all().filter(|server| server.is_voter).map(|server| server.number).collect()
    }

    fn edit(&mut self, number: u64) -> Result<&mut ServerDef> {
        self.listed.get_mut(&number).ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_OBJECT, format!("server {number} does not exist"))
                .hint("The view seriatim_information.servers lists them.")
        })
    }

    fn choose(&mut self, numbers: &[u64]) -> Result<()> {
        let distinct = numbers.iter().copied().collect::<BTreeSet<_>>();
        if !matches!(numbers.len(), 3 | 5) || distinct.len() < numbers.len() {
            return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "the voters must be 3 or 5 different servers"));
        }
        for number in numbers {
            if self.edit(*number)?.is_leaving {
                return Err(refused(format!("server {number} is being removed")));
            }
        }
        self.chosen = distinct.into_iter().collect();
        Ok(())
    }
}

impl CatalogState {
    pub fn servers(&self) -> &Servers {
        &self.servers
    }

    /// A number whose data node's name is free too. Those of removed servers come last.
    ///
    /// # Errors
    /// 54000 when there is none.
    pub fn free_server_number(&self) -> Result<u64> {
        let servers = self.servers();
        let last = servers.listed.keys().chain(&servers.removed).max().copied().unwrap_or(0);
        let is_unused = |node: NodeName| self.node(&node).is_err() && !servers.reserves(&node);
        let is_free = |number: &u64| servers.get(*number).is_none() && is_unused(node_of_member(*number));
        (last + 1..=NUMBER_MAX).chain(servers.founders_count + 1..=last).find(is_free).ok_or_else(|| {
            Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("a cluster can have at most {NUMBER_MAX} servers"))
        })
    }

    /// A table that has too few nodes left now that this one is draining.
    pub fn table_that_needs(&self, node: &NodeName) -> Option<&Arc<TableDef>> {
        self.tables().find(|table| {
            let placement = self.placement(table);
            let holds = self.chunks(table.id).iter().any(|chunk| chunk.replica_on(node).is_some());
            placement.nodes.len() < if holds { placement.factor } else { 1 }
        })
    }

    pub(super) fn change_servers(&mut self, change: &ServerChange) -> Result<()> {
        let mut next = self.clone();
        let servers = Arc::make_mut(&mut next.servers);
        servers.version += 1;
        let changed = || super::errors::changed_meanwhile("the list of servers");
        match change {
            ServerChange::Found(_) if !servers.is_empty() => return Err(changed()),
            ServerChange::Found(founders) => {
                servers.listed = founders.iter().map(|server| (server.number, server.clone())).collect();
                servers.chosen = servers.listed.keys().copied().collect();
                servers.founders_count = founders.len() as u64;
                let unused = founders.iter().flat_map(|server| &server.nodes).filter(|node| self.node(node).is_err());
                unused.for_each(|node| next.forget_second_node(node));
            }
            ServerChange::Add(server, _) => {
                servers.removed.remove(&server.number);
                let is_taken = server.nodes.iter().any(|node| self.node(node).is_ok());
                if is_taken || servers.listed.insert(server.number, server.clone()).is_some() {
                    return Err(changed());
                }
            }
            ServerChange::SetAddress { number, address } => servers.edit(*number)?.address.clone_from(address),
            ServerChange::Attach(number) => next.attach_server(*number)?,
            ServerChange::SetLeaving { number, is_leaving } => next.set_leaving(*number, *is_leaving)?,
            ServerChange::Drop(number) => {
                let server = servers.edit(*number)?;
                if !server.is_leaving || server.nodes.iter().any(|node| self.node(node).is_ok()) {
                    return Err(changed());
                }
                servers.listed.remove(number);
                servers.removed.insert(*number);
            }
            ServerChange::ChooseVoters(numbers) => servers.choose(numbers)?,
            ServerChange::NoteVoters(voters) => {
                servers.listed.values_mut().for_each(|server| server.is_voter = voters.contains(&server.number));
            }
        }
        *self = next;
        Ok(())
    }

    /// A server keeps the name of its first node, because the leader adds that node again.
    pub(super) fn forget_second_node(&mut self, name: &NodeName) {
        if self.servers.of_node(name).is_some_and(|server| node_of_member(server.number) != *name) {
            let servers = Arc::make_mut(&mut self.servers);
            servers.listed.values_mut().for_each(|server| server.nodes.retain(|node| node != name));
            servers.former_nodes.insert(name.clone());
            servers.version += 1;
        }
    }

    fn attach_server(&mut self, number: u64) -> Result<()> {
        let (before, name) = (self.clone(), node_of_member(number));
        let server = Arc::make_mut(&mut self.servers).edit(number)?;
        if server.is_leaving {
            return Err(refused(format!("server {number} is being removed")));
        }
        if !server.nodes.contains(&name) {
            server.nodes.insert(0, name.clone());
        }
        self.apply(&CatalogChange::GrantNode { name: name.clone(), grantee: Grantee::Public })?;
        let has_data =
            |other: &&ServerDef| other.number != number && other.nodes.iter().any(|node| before.node(node).is_ok());
        let others = before.servers.all().filter(has_data).collect::<Vec<_>>();
        // With the second machine, tables get a second replica. Two nodes on one disk must not hold both.
        let only = others.first().filter(|_| others.len() == 1);
        if let Some(only) = only {
            self.replication_factor = Some(self.default_replication_factor().max(2));
            for second in only.nodes.iter().skip(1) {
                self.edit_node(second)?.draining = true;
            }
        }
        for table in before.tables() {
            let Some(hypertable) = table.hypertable.as_ref().filter(|own| own.distributed) else { continue };
            let own = &hypertable.data_nodes;
            let uses_all = before.nodes().all(|node| node.name == name || node.draining || own.contains(&node.name));
            let home = only.filter(|only| own.iter().any(|node| only.nodes.contains(node)));
            if !uses_all && home.is_none() {
                continue;
            }
            let added = home.map(|home| &home.nodes[0]).into_iter().chain([&name]);
            let added = added.filter(|node| !own.contains(node) && before.node(node).is_ok());
            let nodes = own.iter().chain(added).cloned().collect();
            self.apply(&CatalogChange::SetDataNodes { table: table.id, nodes })?;
            if home.is_some() && hypertable.replication_factor < 2 {
                self.apply(&CatalogChange::SetReplicationFactor { table: Some(table.id), factor: 2 })?;
            }
        }
        self.repartition(&before)
    }

    fn set_leaving(&mut self, number: u64, is_leaving: bool) -> Result<()> {
        let before = self.clone();
        let server = Arc::make_mut(&mut self.servers).edit(number)?;
        server.is_leaving = is_leaving;
        let nodes = server.nodes.iter().filter(|node| before.node(node).is_ok()).cloned().collect::<Vec<_>>();
        if self.servers.all().all(|server| server.is_leaving) {
            return Err(refused(format!("server {number} is the last one, and cannot be removed")));
        }
        for node in nodes.iter().filter(|node| is_leaving || **node == node_of_member(number)) {
            self.edit_node(node)?.draining = is_leaving;
        }
        if let Some(table) = nodes.iter().filter(|_| is_leaving).find_map(|node| self.table_that_needs(node)) {
            let text =
                format!("insufficient number of data nodes for table \"{}\" without server {number}", table.name);
            return Err(Error::new(SqlState::INSUFFICIENT_DATA_NODES, text)
                .hint("Add another server first, or lower the replication factor."));
        }
        self.repartition(&before)
    }

    /// A hypertable that had a hash partition for each of its nodes has one for each again.
    fn repartition(&mut self, before: &CatalogState) -> Result<()> {
        for table in before.tables() {
            let hypertable = table.hypertable.as_ref().filter(|own| own.distributed);
            let Some(space) = hypertable.and_then(|own| own.space.as_ref()) else { continue };
            let (former, partitions) = (before.placement(table).nodes.len(), usize::from(space.partitions));
            let count = self.placement(&self.tables[&table.id]).nodes.len().clamp(1, proto::slots::SLOTS_COUNT);
            if partitions == former && count != former {
                self.apply(&CatalogChange::SetPartitions { table: table.id, partitions: count as u16 })?;
            }
        }
        Ok(())
    }
}

fn refused(text: String) -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
}
