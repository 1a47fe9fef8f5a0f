//! What a transaction assumes of the catalog, in the form in which the leader gets it.

use crate::{DomainDef, FunctionDef, Job, Publication, SequenceDef, TypeDef, ViewDef};
use definitions::{Hypertable, TableDef};
use proto::{ColumnId, TableId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::PgType;

/// One aspect of one object, as a transaction saw it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Assumption {
    pub(crate) subject: Subject,
    pub(crate) aspect: Aspect,
    pub(crate) fact: Fact,
}

/// An object that a change depends on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    Database(String),
    Schema {
        database: String,
        name: String,
    },
    Role(String),
    Relation(TableId),
    /// An enum, a range type or a domain.
    Type(u32),
    Routine(u32),
    Job(u32),
    Publication(u32),
}

/// The part of an object that a change assumes to be as its transaction saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Aspect {
    /// It exists, and is not another object of the same name.
    Identity,
    /// A relation has the same name and columns.
    Columns,
    Definition,
    /// A hypertable has the same dimensions and data nodes.
    Placement,
    /// A table has lost no unique key.
    Keys,
    /// Nothing new depends on it.
    Dependents,
    /// No new continuous aggregate calls the function.
    Aggregates,
    /// It has the same schema, name and owner, by any of which a statement may have chosen it.
    Naming,
}

/// The value of an aspect. A definition lacks the parts that others may change meanwhile without harm.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Fact {
    Oid(u32),
    Columns(String, Vec<(ColumnId, String, PgType)>),
    Table(Box<TableDef>),
    Placement(Option<Box<Hypertable>>),
    View(Arc<ViewDef>),
    Sequence(Box<SequenceDef>),
    Type(Arc<TypeDef>),
    Domain(Arc<DomainDef>),
    Function(Box<FunctionDef>),
    Job(Arc<Job>),
    /// There may be more of them later.
    Keys(BTreeSet<u32>),
    /// There may be fewer of them later.
    Dependents(BTreeSet<String>),
    /// The oid of the schema, the name and the owner.
    Naming(u32, String, String),
    Publication(Arc<Publication>),
}
