//! The types that users have made.

use definitions::CheckDef;
use serde::{Deserialize, Serialize};
use tree::Stored;
use types::{PgType, UserType};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TypeDef {
    pub ty: UserType,
    pub database: String,
    pub schema: String,
    pub owner: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DomainDef {
    pub oid: u32,
    pub database: String,
    pub schema: String,
    pub name: String,
    pub owner: String,
    pub ty: PgType,
    pub nullable: bool,
    pub default: Option<Stored>,
    /// Over [`tree::StoredColumn::VALUE`].
    pub checks: Vec<CheckDef>,
}

impl DomainDef {
    pub fn expressions(&self) -> impl Iterator<Item = &Stored> {
        self.default.iter().chain(self.checks.iter().map(|check| &check.condition))
    }

    pub fn expressions_mut(&mut self) -> impl Iterator<Item = &mut Stored> {
        self.default.iter_mut().chain(self.checks.iter_mut().map(|check| &mut check.condition))
    }

    pub fn is_constrained(&self) -> bool {
        !self.nullable || !self.checks.is_empty()
    }
}
