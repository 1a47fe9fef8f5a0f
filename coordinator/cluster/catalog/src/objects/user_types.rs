//! The types that users have made.

use definitions::CheckDef;
use serde::{Deserialize, Serialize};
use tree::derived::Support;
use tree::{Dependencies, DomainRef, Stored};
use types::{PgType, UserType};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TypeDef {
    pub ty: UserType,
    pub database: String,
    pub schema: String,
    pub owner: String,
    /// A range type's `SUBTYPE_DIFF`. Nothing calls it: it is kept for dumps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subtype_diff: Option<Support>,
    /// Those of a composite type's fields, or of their domains. `None` and missing entries mean the default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub collations: Vec<Option<types::Collation>>,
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
    /// `None` is the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collation: Option<types::Collation>,
    pub nullable: bool,
    pub default: Option<Stored>,
    /// Over [`tree::StoredColumn::VALUE`].
    pub checks: Vec<CheckDef>,
}

impl TypeDef {
    pub fn collation_of(&self, position: usize) -> Option<types::Collation> {
        self.collations.get(position).copied().flatten()
    }

    pub fn set_collation(&mut self, position: usize, collation: Option<types::Collation>) {
        if self.collation_of(position) != collation {
            self.collations.resize(self.ty.attributes().len(), None);
            self.collations[position] = collation;
        }
    }

    pub fn remove_field(&mut self, position: usize) {
        self.ty.fields.get_or_insert_default().remove(position);
        self.ty.domains.remove(position);
        if position < self.collations.len() {
            self.collations.remove(position);
        }
    }

    /// The types and domains of its fields at any depth, the range type of a multirange type, or the function of a range type.
    pub fn uses(&self) -> Dependencies {
        let fields = self.ty.attributes().iter().enumerate();
        let mut used = Dependencies::of_types(fields.map(|(at, (_, ty))| (ty, self.ty.domain_of(at))));
        used.types.extend(self.ty.is_multirange.then(|| self.ty.defining_oid()));
        if let Some(Support::Routine(oid)) = self.subtype_diff {
            used.routines.insert(oid);
        }
        used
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
