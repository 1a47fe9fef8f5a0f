//! Row-level policies as the catalog keeps them.

use proto::TableId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tree::Stored;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RowSecurity {
    /// Without it policies have no effect; with it and without a policy nobody sees a row.
    pub is_enabled: bool,
    /// For the table's owner too.
    pub is_forced: bool,
    /// By name.
    pub policies: Vec<PolicyDef>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyCommand {
    All,
    Select,
    Insert,
    Update,
    Delete,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PolicyDef {
    pub oid: u32,
    pub name: String,
    pub command: PolicyCommand,
    /// A row must pass one permissive policy, and all restrictive ones.
    pub is_permissive: bool,
    /// Empty for everybody.
    pub roles: Vec<String>,
    /// For rows that are there.
    pub using: Option<Stored>,
    /// For new rows; without it `using` counts.
    pub check: Option<Stored>,
}

impl PolicyDef {
    pub fn conditions(&self) -> impl Iterator<Item = &Stored> {
        self.using.iter().chain(&self.check)
    }

    /// The relations that its sub-queries read.
    pub fn reads(&self) -> BTreeSet<TableId> {
        self.conditions().flat_map(|condition| condition.dependencies().relations.keys().copied()).collect()
    }
}
