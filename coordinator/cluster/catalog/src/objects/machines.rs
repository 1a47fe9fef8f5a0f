//! The data nodes and the servers of the cluster.

use super::privileges::Grantee;
use crate::placement::refused;
use proto::{CommitSeq, Error, NodeName, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NodeDef {
    pub oid: u32,
    pub name: NodeName,
    pub owner: String,
    /// As the user gave it.
    pub host: String,
    pub port: u16,
    pub database: String,
    /// What the node said of its directory when it was added; another one means that it lost its disk.
    pub incarnation: u64,
    /// The commit that last gave it an empty directory.
    #[serde(default)]
    pub renewed: Option<CommitSeq>,
    /// `alter_data_node(available => …)`.
    pub available: bool,
    /// It gets no new replicas, and those that it has move away.
    #[serde(default)]
    pub draining: bool,
    /// `GRANT USAGE ON FOREIGN SERVER`.
    pub usage: BTreeSet<Grantee>,
}

impl NodeDef {
    pub fn address(&self) -> String {
        format!("{}:{}", self.host_in_address(), self.port)
    }

    fn host_in_address(&self) -> String {
        match self.host.contains(':') && !self.host.starts_with('[') {
            true => format!("[{}]", self.host),
            false => self.host.clone(),
        }
    }

    /// Where clients fetch rows, by what the node says of it.
    pub fn flight_addr(&self, said: &str) -> Option<String> {
        match said.strip_prefix(':') {
            Some(port) => Some(format!("{}:{port}", self.host_in_address())),
            None => (!said.is_empty()).then(|| said.to_owned()),
        }
    }
}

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
    /// Its `--zone`, as it last announced it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// Empty unless the cluster consists of servers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Servers {
    pub(crate) listed: BTreeMap<u64, ServerDef>,
    pub(crate) removed: BTreeSet<u64>,
    /// Second nodes that were dropped. Their servers answer to these names until they restart.
    pub(crate) former_nodes: BTreeSet<NodeName>,
    pub(crate) version: u64,
    pub(crate) founders_count: u64,
    pub(crate) chosen: Vec<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) choice_overrides_zones: bool,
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

    /// Whether the voters were chosen when zones were known. Founders and earlier choices give way to servers in other zones.
    pub fn choice_overrides_zones(&self) -> bool {
        self.choice_overrides_zones
    }

    pub fn voters(&self) -> Vec<u64> {
        self.all().filter(|server| server.is_voter).map(|server| server.number).collect()
    }

    pub(crate) fn edit(&mut self, number: u64) -> Result<&mut ServerDef> {
        self.listed.get_mut(&number).ok_or_else(|| {
            Error::new(SqlState::UNDEFINED_OBJECT, format!("server {number} does not exist"))
                .hint("The view seriatim_information.servers lists them.")
        })
    }

    pub(crate) fn choose(&mut self, numbers: &[u64]) -> Result<()> {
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
        self.choice_overrides_zones = self.listed.values().any(|server| server.zone.is_some());
        Ok(())
    }
}
