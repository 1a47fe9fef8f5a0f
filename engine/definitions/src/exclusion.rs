//! `EXCLUDE` constraints. Each is one of its table's indexes, with an operator for each item.

use crate::{IndexDef, TableDef};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExclusionOperator {
    Equals,
    /// Of ranges. A constraint has it at most once.
    Overlaps,
}

impl ExclusionOperator {
    pub fn symbol(self) -> &'static str {
        match self {
            ExclusionOperator::Equals => "=",
            ExclusionOperator::Overlaps => "&&",
        }
    }
}

impl IndexDef {
    pub fn is_exclusion(&self) -> bool {
        !self.exclusion.is_empty()
    }
}

impl TableDef {
    pub fn exclusions(&self) -> impl Iterator<Item = &IndexDef> {
        self.indexes.iter().filter(|index| index.is_exclusion())
    }

    pub fn has_exclusions(&self) -> bool {
        self.indexes.iter().any(IndexDef::is_exclusion)
    }

    pub fn exclusion(&self, name: &str) -> Option<&IndexDef> {
        self.exclusions().find(|index| index.name == name)
    }
}
