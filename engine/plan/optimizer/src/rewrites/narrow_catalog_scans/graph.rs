//! What a plan's conditions say about its scans of catalogs. It holds for all values of the plan's parameters.

use arrow::datatypes::FieldRef;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use std::collections::BTreeSet;
use tree::RelationName;

#[derive(Debug)]
pub struct Graph {
    pub(crate) scans: Vec<Scan>,
    pub(crate) clauses: Vec<Clause>,
    /// A call of the session may change what the functions of the catalog answer, so these cannot be computed in advance.
    pub(crate) calls_session: bool,
    /// Each with the scans that must be read before its values are known.
    sources: Vec<(Source, BTreeSet<usize>)>,
}

#[derive(Debug)]
pub struct Scan {
    pub relation: RelationName,
    pub columns: Vec<usize>,
}

/// A column of a scan, by its position among those that are read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Place {
    pub scan: usize,
    pub position: usize,
    pub form: Form,
}

/// What the values of a column have passed through.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Form {
    Plain,
    /// `quote_ident`.
    Quoted,
    /// The output of the object identifier type with this oid.
    Printed(u32),
}

/// Only those rows of the scan matter that pass one of the tests, each of the column at its position.
#[derive(Debug, Clone)]
pub(crate) struct Clause {
    pub scan: usize,
    pub tests: Vec<(usize, Test)>,
}

#[derive(Debug, Clone)]
pub(crate) enum Test {
    Among(SourceId),
    /// The same, but computing the values is only worthwhile when nothing can be looked up.
    AmongPossible(SourceId),
    Quoted(SourceId),
    Printed(u32, SourceId),
    Like(SourceId),
    Regex(SourceId),
    Visible,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct SourceId(usize);

/// At least the values that an expression has in any row, including NULL.
#[derive(Debug)]
pub(crate) enum Source {
    Column(Place),
    /// As `CatalogTable::possible_names`.
    Possible(Place),
    Constant(ScalarValue),
    /// The results for all combinations of the inputs, which are the columns of the expression.
    Computed(Expr, Vec<(FieldRef, SourceId)>),
    /// The elements of arrays.
    Elements(SourceId),
    Union(Vec<SourceId>),
    /// The same values, but they are unknown if one is NULL or the place can have a NULL.
    WithoutNulls(SourceId, Place),
}

impl Graph {
    pub(crate) fn new(scans: Vec<Scan>) -> Graph {
        Graph { scans, clauses: Vec::new(), calls_session: false, sources: Vec::new() }
    }

    pub fn has_clauses(&self) -> bool {
        !self.clauses.is_empty()
    }

    pub(crate) fn add(&mut self, source: Source) -> SourceId {
        let scans = match &source {
            Source::Column(place) => BTreeSet::from([place.scan]),
            Source::Constant(_) | Source::Possible(_) => BTreeSet::new(),
            Source::Computed(_, inputs) => inputs.iter().flat_map(|(_, input)| self.scans_of(*input)).collect(),
            Source::Elements(input) | Source::WithoutNulls(input, _) => self.scans_of(*input).collect(),
            Source::Union(parts) => parts.iter().flat_map(|part| self.scans_of(*part)).collect(),
        };
        self.sources.push((source, scans));
        SourceId(self.sources.len() - 1)
    }

    pub(crate) fn source(&self, id: SourceId) -> &Source {
        &self.sources[id.0].0
    }

    pub(crate) fn scans_of(&self, id: SourceId) -> impl Iterator<Item = usize> {
        self.sources[id.0].1.iter().copied()
    }
}
