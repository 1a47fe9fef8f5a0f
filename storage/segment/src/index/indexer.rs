//! Gives rows their keys. Rows for which that fails get the empty key, so no failure of a user's expression stops a build.

use super::key::{self, Class, Values};
use super::labels;
use super::sorter::Sorter;
use crate::decimals;
use crate::error::Result;
use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray};
use arrow::datatypes::DataType;
use proto::{ColumnId, IndexKey, KeyMaker, KeyMakers, KeyPart, ScalarRef};
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// Further parts of a key are left out, which bounds its length.
const PARTS_MAX: usize = 8;

/// The values of a column in some rows. `None` if the rows are older than the column.
pub(super) type Columns<'a> = &'a dyn Fn(ColumnId) -> Option<ArrayRef>;

/// An index with the means to compute its keys.
pub struct Indexer {
    pub key: IndexKey,
    sources: Vec<Source>,
    /// Those of its makers.
    pub(super) versions: Vec<String>,
}

/// Within one process, the makers of a recipe are all alike.
impl PartialEq for Indexer {
    fn eq(&self, other: &Indexer) -> bool {
        self.key == other.key
    }
}

enum Source {
    Column(ColumnId),
    Maker(Arc<dyn KeyMaker>, Vec<(ColumnId, DataType)>),
}

/// The parts that the files of a key have.
pub(super) fn parts_of(key: &IndexKey) -> &[KeyPart] {
    &key.parts[..key.parts.len().min(PARTS_MAX)]
}

/// Whether a row can have several values of the part.
pub(super) fn has_terms(part: &KeyPart) -> bool {
    matches!(part, KeyPart::Terms(_) | KeyPart::Labels(_))
}

/// Whether a scan can test the key's conditions about as quickly as it can read their columns.
pub(super) fn is_plain(key: &IndexKey) -> bool {
    key.parts.iter().all(|part| matches!(part, KeyPart::Column(_)))
}

impl Indexer {
    /// `None` if the key has no parts, or one that cannot be computed.
    pub fn new(key: IndexKey, makers: KeyMakers<'_>) -> Option<Indexer> {
        (key.parts.len() == 1 || (!key.parts.is_empty() && !key.parts.iter().any(has_terms))).then_some(())?;
        let (mut sources, mut versions) = (Vec::new(), Vec::new());
        for part in parts_of(&key) {
            sources.push(match part {
                KeyPart::Column(column) | KeyPart::Labels(column) => Source::Column(*column),
                KeyPart::Value(recipe) | KeyPart::Terms(recipe) => {
                    let maker = makers(recipe)?;
                    let columns = maker.columns();
                    versions.push(maker.version());
                    Source::Maker(maker, columns)
                }
            });
        }
        Some(Indexer { key, sources, versions })
    }

    /// Whether all its parts are columns.
    pub fn is_plain(&self) -> bool {
        is_plain(&self.key)
    }

    /// How many of its first parts read only columns that the rows have.
    pub(super) fn parts_within(&self, has_column: &dyn Fn(ColumnId) -> bool) -> usize {
        self.sources.iter().take_while(|source| source.columns().into_iter().all(has_column)).count()
    }

    /// Those that so many of its first parts read, each once.
    pub(super) fn columns(&self, parts_count: usize) -> Vec<ColumnId> {
        let mut all = self.sources[..parts_count].iter().flat_map(Source::columns).collect::<Vec<_>>();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Pushes the keys of the next rows. `classes` has an entry for each part that they are to have, which is set once one of its values has been seen.
    pub(super) fn add(
        &self,
        columns: Columns<'_>,
        rows: Range<u32>,
        classes: &mut [Option<Class>],
        sorter: &mut Sorter<'_>,
    ) -> Result<()> {
        let sources = &self.sources[..classes.len()];
        let arrays = sources.iter().map(|source| source.values(columns).filter(|all| all.len() == rows.len()));
        let Some(arrays) = arrays.collect::<Option<Vec<_>>>() else { return sorter.push(&[], rows) };
        let mut values_of = |part: usize, array: &ArrayRef| {
            Values::of(array).filter(|values| *classes[part].get_or_insert(values.class()) == values.class())
        };
        match &self.key.parts[0] {
            KeyPart::Labels(_) => {
                if let Some(series) = arrays[0].as_string_opt::<i32>() {
                    return add_labels(series, rows.start, sorter);
                }
            }
            KeyPart::Terms(_) => {
                if let Some(lists) = arrays[0].as_list_opt::<i32>()
                    && let Some(terms) = values_of(0, lists.values())
                {
                    return add_terms(lists, &terms, rows, sorter);
                }
            }
            KeyPart::Column(_) | KeyPart::Value(_) => {
                let parts = arrays.iter().enumerate().map(|(part, array)| values_of(part, array));
                if let Some(parts) = parts.collect::<Option<Vec<_>>>() {
                    return add_values(&parts, rows, sorter);
                }
            }
        }
        sorter.push(&[], rows)
    }
}

impl Source {
    fn columns(&self) -> Vec<ColumnId> {
        match self {
            Source::Column(column) => vec![*column],
            Source::Maker(_, wanted) => wanted.iter().map(|(column, _)| *column).collect(),
        }
    }

    fn values(&self, columns: Columns<'_>) -> Option<ArrayRef> {
        match self {
            Source::Column(column) => columns(*column),
            Source::Maker(maker, wanted) => {
                let inputs = wanted.iter().map(|(column, ty)| decimals::cast(&columns(*column)?, ty).ok());
                let inputs = inputs.collect::<Option<Vec<_>>>()?;
                // The rows stay, so a function that panics on one of them would stop the store after every start.
                catch_unwind(AssertUnwindSafe(|| maker.values(&inputs))).ok()?
            }
        }
    }
}

fn add_values(parts: &[Values], rows: Range<u32>, sorter: &mut Sorter<'_>) -> Result<()> {
    let mut bytes = Vec::new();
    for (at, row) in rows.enumerate() {
        bytes.clear();
        parts.iter().for_each(|values| key::append(values.get(at), &mut bytes));
        sorter.push(&bytes, row..row + 1)?;
    }
    Ok(())
}

fn add_terms(lists: &ListArray, terms: &Values, rows: Range<u32>, sorter: &mut Sorter<'_>) -> Result<()> {
    let (offsets, mut bytes) = (lists.value_offsets(), Vec::new());
    for (at, row) in rows.enumerate().filter(|(at, _)| lists.is_valid(*at)) {
        for term in offsets[at] as usize..offsets[at + 1] as usize {
            bytes.clear();
            if let Some(term) = terms.get(term) {
                key::append(Some(term), &mut bytes);
            }
            sorter.push(&bytes, row..row + 1)?;
        }
    }
    Ok(())
}

fn add_labels(series: &StringArray, first_row: u32, sorter: &mut Sorter<'_>) -> Result<()> {
    let (series, mut start) = (series.iter().collect::<Vec<_>>(), first_row);
    let (mut terms, mut bytes) = (Vec::new(), Vec::new());
    for same in series.chunk_by(|a, b| a == b) {
        let rows = start..start + same.len() as u32;
        start = rows.end;
        if !same[0].is_some_and(|text| labels::of_series(text, &mut terms)) {
            sorter.push(&[], rows)?;
            continue;
        }
        for term in &terms {
            bytes.clear();
            key::append(Some(ScalarRef::Int(*term)), &mut bytes);
            sorter.push(&bytes, rows.clone())?;
        }
    }
    Ok(())
}
