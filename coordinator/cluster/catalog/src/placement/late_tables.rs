//! Hypertables that were committed after a server joined or left, but had been given their data nodes before. The change of
//! servers could not see them, so the leader makes up for it: in their commit, and in its upkeep for those of earlier releases.
//!
//! It does so with ordinary changes, and not while the table is applied, so that all releases get the same from the log.

use crate::{CatalogChange, CatalogState, node_of_member};
use definitions::{Hypertable, TableDef};
use proto::failpoint::Bug;
use proto::{NodeName, Result, TableId};

impl CatalogState {
    /// Whether these are all the data nodes of the cluster.
    pub fn are_all_nodes(&self, names: &[NodeName]) -> bool {
        self.nodes().all(|node| names.contains(&node.name))
    }

    pub(crate) fn assign_nodes(&mut self, table: TableId, nodes: &[NodeName]) -> Result<()> {
        let had_all_nodes = Some(self.are_all_nodes(nodes));
        let own = self.edit_hypertable(table)?;
        (own.data_nodes, own.had_all_nodes) = (nodes.to_vec(), had_all_nodes);
        Ok(())
    }

    /// As `overdue_placement`, for the hypertables that these changes make.
    pub fn overdue_placements_after(&self, changes: &[CatalogChange]) -> Vec<CatalogChange> {
        use CatalogChange as C;
        let places = |change: &CatalogChange| {
            matches!(change, C::MakeHypertable { .. } | C::PutAggregate { .. } | C::AddRestored(_))
        };
        if self.servers().is_empty() || !changes.iter().any(places) {
            return Vec::new();
        }
        let mut after = self.clone();
        // Changes that are refused here are refused in their commit too.
        if after.replay(self.seq(), changes).is_err() {
            return Vec::new();
        }
        let changed = after.changed_tables(self).into_iter().filter_map(|id| after.table_by_id(id));
        changed.flat_map(|table| after.overdue_placement(table)).collect()
    }

    /// How many replicas each chunk of the table should have, even if its factor does not say so yet.
    pub fn due_factor(&self, table: &TableDef) -> usize {
        let is_stranded =
            |own: &Hypertable| self.is_on_one_server(own) && !self.missed_nodes(&table.owner, own).is_empty();
        self.placement(table).factor.max(if table.hypertable.as_ref().is_some_and(is_stranded) { 2 } else { 1 })
    }

    /// What the servers' coming and going would have done to a hypertable that it has missed.
    pub fn overdue_placement(&self, table: &TableDef) -> Vec<CatalogChange> {
        let Some(own) = table.hypertable.as_ref().filter(|own| own.distributed) else { return Vec::new() };
        let (kept, missed) =
            (own.data_nodes.iter().filter(|node| self.node(node).is_ok()), self.missed_nodes(&table.owner, own));
        if missed.is_empty() && kept.clone().count() == own.data_nodes.len() {
            return Vec::new();
        }
        let nodes = kept.cloned().chain(missed).collect::<Vec<_>>();
        let count = nodes.iter().filter(|node| self.takes_chunks(node)).count().clamp(1, proto::slots::SLOTS_COUNT);
        let mut changes = vec![CatalogChange::SetDataNodes { table: table.id, nodes }];
        if own.replication_factor < 2 && self.due_factor(table) > self.placement(table).factor {
            changes.push(CatalogChange::SetReplicationFactor { table: Some(table.id), factor: 2 });
        }
        if own.space.as_ref().is_some_and(|space| usize::from(space.hash_slices) == own.data_nodes.len()) {
            changes.push(CatalogChange::SetHashSlices { table: table.id, hash_slices: count as u16 });
        }
        changes
    }

    /// The servers' nodes that would have been attached to the hypertable if it had been there when they joined.
    fn missed_nodes(&self, owner: &str, own: &Hypertable) -> Vec<NodeName> {
        // Earlier releases did not note it. A hypertable that asked for nothing has one replica only if it has missed the first join.
        let has_missed_first_join = || {
            own.hides_nodes
                && own.replication_factor == 1
                && self.default_replication_factor() > 1
                && self.is_on_one_server(own)
        };
        if !own.distributed
            || !own.had_all_nodes.unwrap_or_else(has_missed_first_join)
            || Bug::LateTableMissesServers.is_on()
        {
            return Vec::new();
        }
        let mut missed = Vec::new();
        for node in self.nodes().filter(|node| !node.draining && !own.data_nodes.contains(&node.name)) {
            let server = self.servers().of_node(&node.name);
            // A hypertable that lacks a separate data node does not use all others, and gets no new server.
            if server.is_none_or(|server| node_of_member(server.number) != node.name) || !self.may_use_node(owner, node)
            {
                return Vec::new();
            }
            missed.push(node.name.clone());
        }
        missed
    }

    fn is_on_one_server(&self, own: &Hypertable) -> bool {
        let homes = self.servers().all().filter(|server| server.nodes.iter().any(|node| own.data_nodes.contains(node)));
        homes.count() == 1
    }

    fn takes_chunks(&self, name: &NodeName) -> bool {
        self.node(name).is_ok_and(|node| !node.draining)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::conditions;
    use crate::{NodeDef, ServerChange, ServerDef};
    use proto::{ClusterId, CommitSeq};

    const TABLE: TableId = TableId(20_000);

    fn commit(catalog: &mut CatalogState, changes: &[CatalogChange]) {
        catalog.apply_commit(CommitSeq(catalog.seq().0 + 1), changes).unwrap();
    }

    /// With these many servers, each of which has joined by itself.
    fn grown(count: u64) -> CatalogState {
        let mut catalog = CatalogState::new(ClusterId([1; 16]));
        for number in 1..=count {
            let node = NodeDef {
                oid: 16_384 + number as u32,
                name: node_of_member(number),
                owner: "postgres".to_owned(),
                host: "localhost".to_owned(),
                port: 5435,
                database: "postgres".to_owned(),
                incarnation: number,
                available: true,
                draining: false,
                renewed: None,
                usage: Default::default(),
            };
            let add = CatalogChange::Server(ServerChange::Add(ServerDef { number, ..ServerDef::default() }, number));
            let attach = CatalogChange::Server(ServerChange::Attach(number));
            commit(&mut catalog, &[add, CatalogChange::AddNode(node), attach]);
        }
        catalog
    }

    /// The number of nodes, the factor and the hash slices of a hypertable that arrives in a cluster of three servers.
    fn placed(nodes: &[&str], had_all_nodes: Option<bool>, hides_nodes: bool) -> (usize, u16, u16) {
        let (mut catalog, mut table) = (grown(3), conditions(TABLE.0, nodes));
        let own = table.hypertable.as_mut().unwrap();
        (own.had_all_nodes, own.hides_nodes) = (had_all_nodes, hides_nodes);
        commit(&mut catalog, &[CatalogChange::CreateTable(table.clone())]);
        let (overdue, due_factor) = (catalog.overdue_placement(&catalog.tables[&TABLE]), catalog.due_factor(&table));
        commit(&mut catalog, &overdue);
        assert!(catalog.overdue_placement(&catalog.tables[&TABLE]).is_empty());
        let own = catalog.table_by_id(TABLE).unwrap().hypertable.as_ref().unwrap();
        assert_eq!(usize::from(own.replication_factor), due_factor);
        (own.data_nodes.len(), own.replication_factor, own.space.as_ref().unwrap().hash_slices)
    }

    #[test]
    fn a_hypertable_that_had_all_nodes_gets_those_that_it_has_missed() {
        assert_eq!(placed(&["dn1"], Some(true), false), (3, 2, 3));
        assert_eq!(placed(&["dn1", "dn2"], Some(true), false), (3, 1, 3));
        assert_eq!(placed(&["dn1"], Some(false), true), (1, 1, 1));
    }

    #[test]
    fn a_hypertable_of_an_earlier_release_is_repaired_only_if_it_asked_for_nothing() {
        assert_eq!(placed(&["dn1"], None, true), (3, 2, 3));
        assert_eq!(placed(&["dn1"], None, false), (1, 1, 1));
        assert_eq!(placed(&["dn1", "dn2"], None, true), (2, 1, 2));
    }

    #[test]
    fn nodes_that_were_detached_stay_detached() {
        let (mut catalog, mut table) = (grown(3), conditions(TABLE.0, &["dn1", "dn2", "dn3"]));
        table.hypertable.as_mut().unwrap().hides_nodes = true;
        let detach = CatalogChange::SetDataNodes { table: TABLE, nodes: vec!["dn1".into()] };
        commit(&mut catalog, &[CatalogChange::CreateTable(table), detach]);
        assert!(catalog.overdue_placement(&catalog.tables[&TABLE]).is_empty());
    }
}
