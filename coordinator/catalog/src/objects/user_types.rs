//! The types that users have made.

use definitions::CheckDef;
use serde::{Deserialize, Serialize};
use tree::{Dependencies, DomainRef, Stored};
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
    /// The domain that it is declared over. Before format 21, it has copies of that one's constraints instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<DomainRef>,
    pub nullable: bool,
    pub default: Option<Stored>,
    /// Over [`tree::StoredColumn::VALUE`].
    pub checks: Vec<CheckDef>,
}

impl TypeDef {
    /// The types and domains of its fields, at any depth.
    pub fn uses(&self) -> Dependencies {
        Dependencies::of_types(self.ty.attributes().iter().enumerate().map(|(at, (_, ty))| (ty, self.ty.domain_of(at))))
    }
}

impl DomainDef {
    /// The types and the domain that it is declared over.
    pub fn uses(&self) -> Dependencies {
        Dependencies::of_types([(&self.ty, self.base)])
    }

    pub fn expressions(&self) -> impl Iterator<Item = &Stored> {
        self.default.iter().chain(self.checks.iter().map(|check| &check.condition))
    }

    pub fn expressions_mut(&mut self) -> impl Iterator<Item = &mut Stored> {
        self.default.iter_mut().chain(self.checks.iter_mut().map(|check| &mut check.condition))
    }

    /// Whether it may forbid a value of its base type.
    pub fn is_constrained(&self) -> bool {
        !self.nullable || !self.checks.is_empty() || self.base.is_some() || self.ty.has_domains()
    }
}
