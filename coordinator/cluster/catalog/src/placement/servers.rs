//! The processes of `seriatim server` that belong to the cluster, and what their coming and going means for tables.
//!
//! The replicated log decides who votes. The catalog has the operator's choice, and a copy of the result for the servers that
//! have no log. `late_tables` looks after hypertables that were not yet committed when a server came or went.

use crate::{CatalogChange, CatalogState, Grantee, ServerChange, ServerDef, Servers, errors, node_of_member};
use definitions::TableDef;
use proto::{Error, NodeName, Result, SqlState};
use std::sync::Arc;

/// A session's pid has ten bits for its server.
const NUMBER_MAX: u64 = 1023;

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

    pub(crate) fn change_servers(&mut self, change: &ServerChange) -> Result<()> {
        let mut next = self.clone();
        let servers = Arc::make_mut(&mut next.servers);
        servers.version += 1;
        let changed = || errors::changed_meanwhile("the list of servers");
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
            ServerChange::SetZone { number, zone } => servers.edit(*number)?.zone.clone_from(zone),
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
    pub(crate) fn forget_second_node(&mut self, name: &NodeName) {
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
        self.adjust_slices(&before)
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
            let text = format!(
                "insufficient number of data nodes for table \"{}\" without server {number}",
                self.shown_name(table)
            );
            return Err(Error::new(SqlState::INSUFFICIENT_DATA_NODES, text)
                .hint("Add another server first, or lower the replication factor."));
        }
        self.adjust_slices(&before)
    }

    /// A hypertable that had a hash slice for each of its nodes has one for each again.
    fn adjust_slices(&mut self, before: &CatalogState) -> Result<()> {
        for table in before.tables() {
            let hypertable = table.hypertable.as_ref().filter(|own| own.distributed);
            let Some(space) = hypertable.and_then(|own| own.space.as_ref()) else { continue };
            let (former, hash_slices) = (before.placement(table).nodes.len(), usize::from(space.hash_slices));
            let count = self.placement(&self.tables[&table.id]).nodes.len().clamp(1, proto::slots::SLOTS_COUNT);
            if hash_slices == former && count != former {
                self.apply(&CatalogChange::SetHashSlices { table: table.id, hash_slices: count as u16 })?;
            }
        }
        Ok(())
    }
}

pub(crate) fn refused(text: String) -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
}
