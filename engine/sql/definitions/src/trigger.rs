//! Triggers, and when they fire.

use proto::ColumnId;
use serde::{Deserialize, Serialize};
use tree::Stored;

/// A function that is told of rows that are written: before they are stored, when it may change them, or after the statement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerDef {
    pub oid: u32,
    pub name: String,
    /// By its oid.
    pub function: u32,
    pub on_insert: bool,
    pub on_update: bool,
    #[serde(default)]
    pub on_delete: bool,
    #[serde(default)]
    pub after: bool,
    /// Once, however many rows there are.
    #[serde(default)]
    pub each_statement: bool,
    /// An UPDATE must set one of them; empty: any will do.
    #[serde(default)]
    pub columns: Vec<ColumnId>,
    /// What its function finds in TG_ARGV.
    #[serde(default)]
    pub arguments: Vec<String>,
    /// WHEN, over OLD and NEW.
    #[serde(default)]
    pub condition: Option<Stored>,
    #[serde(default)]
    pub on_truncate: bool,
    /// The names that REFERENCING gives to the rows of the statement, before and after it.
    #[serde(default)]
    pub old_table: Option<String>,
    #[serde(default)]
    pub new_table: Option<String>,
    #[serde(default)]
    pub firing: Firing,
    /// Only a constraint trigger has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub constraint: Option<TriggerTiming>,
    /// INSTEAD OF, on a view. It runs like a BEFORE trigger of rows, and the rows are not stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub instead: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TriggerTiming {
    NotDeferrable,
    InitiallyImmediate,
    InitiallyDeferred,
}

/// The values of `session_replication_role` under which a trigger fires.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Firing {
    #[default]
    Origin,
    Replica,
    Always,
    Disabled,
}

impl TriggerDef {
    pub fn timing(&self) -> &'static str {
        match (self.instead, self.after) {
            (true, _) => "INSTEAD OF",
            (false, true) => "AFTER",
            (false, false) => "BEFORE",
        }
    }

    /// The commands that write rows and fire it.
    pub fn commands(&self) -> impl Iterator<Item = &'static str> + use<> {
        let all = [(self.on_insert, "INSERT"), (self.on_delete, "DELETE"), (self.on_update, "UPDATE")];
        all.into_iter().filter(|(fires, _)| *fires).map(|(_, command)| command)
    }

    pub fn is_enabled(&self, replication_role: &str) -> bool {
        match self.firing {
            Firing::Origin => replication_role != "replica",
            Firing::Replica => replication_role == "replica",
            Firing::Always => true,
            Firing::Disabled => false,
        }
    }

    /// Whether it is `INITIALLY DEFERRED`. `None` unless it is deferrable.
    pub fn is_deferred(&self) -> Option<bool> {
        self.constraint
            .filter(|own| *own != TriggerTiming::NotDeferrable)
            .map(|own| own == TriggerTiming::InitiallyDeferred)
    }

    pub fn has_transition_tables(&self) -> bool {
        self.old_table.is_some() || self.new_table.is_some()
    }
}
