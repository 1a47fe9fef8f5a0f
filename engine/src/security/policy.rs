//! Row-level policies as the catalog keeps them.

use proto::TableId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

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
    /// For rows that are there, as SQL in which relations are named by their oids.
    pub using: Option<String>,
    /// For new rows; without it `using` counts.
    pub check: Option<String>,
    /// What its sub-queries read.
    pub reads: BTreeSet<TableId>,
}

impl PolicyDef {
    pub fn conditions(&self) -> impl Iterator<Item = &String> {
        self.using.iter().chain(&self.check)
    }

    pub fn conditions_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.using.iter_mut().chain(&mut self.check)
    }
}
