//! A system catalog as the planner reads it, and the keys by which it asks for some of its rows.

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use proto::Result;
use std::collections::BTreeSet;

pub trait CatalogTable: Send + Sync {
    /// The columns, and after them the system columns.
    fn schema(&self) -> SchemaRef;

    /// How many of the last columns are system columns such as `tableoid`, which `*` leaves out.
    fn system_columns_count(&self) -> usize;

    /// Whether it has no rows in any state of the catalog. Joins and sub-queries over it are then not planned at all.
    fn is_always_empty(&self) -> bool;

    /// What `rows` would take.
    fn effort(&self, key: Option<&Key>) -> Effort;

    /// At least the values of a column, if they are known without making rows and none is NULL.
    fn possible_names(&self, column: usize) -> Option<Vec<String>>;

    /// Whether no row can have NULL in the column.
    fn is_never_null(&self, column: usize) -> bool;

    /// At least the oids that the object identifier type with the oid `ty` prints as `text`, if they can be looked up.
    fn oids_printed_as(&self, ty: u32, text: &str) -> Option<Vec<i64>>;

    /// The `columns` of at least those rows that `key` allows.
    ///
    /// # Errors
    /// `42501` when the reader may not read it.
    fn rows(&self, columns: &[usize], key: Option<&Key>) -> Result<Vec<RecordBatch>>;
}

/// A row is wanted if one of these columns has a value that is allowed there.
pub type Key = Vec<(usize, Allowed)>;

/// NULL is never allowed.
#[derive(Debug, Clone, PartialEq)]
pub enum Allowed {
    Numbers(BTreeSet<i64>),
    Names(BTreeSet<String>),
    /// The characters of a whole name, where `None` stands for any one.
    Pattern(Vec<Option<char>>),
    /// The same for the beginning of a name.
    Prefix(Vec<Option<char>>),
    /// The oids of the relations in the schemas of the search path.
    Visible,
}

/// The scans of a plan are read in this order, because each may give keys to the later ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effort {
    /// So many values are looked up.
    Lookups(usize),
    /// The rows do not grow with the tables, chunks or roles.
    Fixed,
    /// The contents of so many schemas are listed.
    Schemas(usize),
    /// All that some roles own is listed.
    Owners,
    /// All rows are made, which another key would avoid.
    Whole,
}

impl Allowed {
    pub(crate) fn has_name(&self, name: &str) -> bool {
        match self {
            Allowed::Numbers(_) | Allowed::Visible => false,
            Allowed::Names(names) => names.contains(name),
            Allowed::Pattern(pattern) | Allowed::Prefix(pattern) => {
                let mut rest = name.chars();
                pattern.iter().all(|wanted| rest.next().is_some_and(|own| wanted.is_none_or(|wanted| wanted == own)))
                    && (matches!(self, Allowed::Prefix(_)) || rest.next().is_none())
            }
        }
    }
}
