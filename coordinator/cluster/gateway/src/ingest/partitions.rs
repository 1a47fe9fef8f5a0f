//! Which partition each row belongs to. Every row that is stored in a tree of partitions passes here, whichever table of the
//! tree the statement names.

use super::check::check_nulls;
use super::computed_keys::ComputedKeys;
use arrow::array::{Array, ArrayRef, RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use catalog::CatalogState;
use definitions::TableDef;
use definitions::partition::{KeyItem, Scheme, Value};
use proto::{Error, Result, SqlState, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::Formatter;

/// Routes rows that have the columns of `table`. Only those of partition keys are read.
pub struct Router<'a> {
    pub(crate) catalog: &'a CatalogState,
    pub(crate) table: &'a TableDef,
    pub(crate) keys: &'a dyn ComputedKeys,
}

impl Router<'_> {
    /// Whether all rows are within the bounds of the table, and of the partitions above it.
    ///
    /// # Errors
    /// Of evaluating a key's expressions.
    pub fn admits(&self, rows: &RecordBatch) -> Result<bool> {
        let line = self.catalog.ancestors(self.table.id).collect::<Vec<_>>();
        // From the root down: an expression need not have a value for rows that never reach it.
        for pair in line.windows(2).rev() {
            let Some(scheme) = &pair[1].partition.scheme else { continue };
            if self.partitions(scheme, &self.key(scheme, rows)?)?.iter().any(|id| *id != Some(pair[0].id)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The table that stores each row.
    ///
    /// # Errors
    /// `23514` for a row that is outside of the table's bounds, or that no partition takes.
    pub fn leaves(&self, rows: &RecordBatch) -> Result<Vec<TableId>> {
        if !self.admits(rows)? {
            let TableDef { schema, name, .. } = self.table;
            let text = format!("new row for relation \"{name}\" violates partition constraint");
            return Err(Error::new(SqlState::CHECK_VIOLATION, text).of_table(schema, name, None));
        }
        self.leaves_below(self.table.id, rows)
    }

    /// Checks rows that may never be stored against the tables that would store them.
    ///
    /// # Errors
    /// As [`Router::leaves`], and `23502`.
    pub fn check(&self, rows: &RecordBatch) -> Result<()> {
        for (leaf, numbers) in grouped(self.leaves(rows)?) {
            let leaf = self.defined(leaf)?;
            let own = reordered(rows, self.table, leaf)?;
            check_nulls(leaf, |place| {
                let nulls = own.column(place).logical_nulls();
                nulls.is_some_and(|nulls| numbers.iter().any(|row| nulls.is_null(*row as usize)))
            })?;
        }
        Ok(())
    }

    /// The rows of each table that stores some, with its columns.
    pub(crate) fn split(&self, rows: &RecordBatch) -> Result<Vec<(Arc<TableDef>, RecordBatch)>> {
        // The rows have passed the rules of the partitions that the statement began with.
        let now = &self.defined(self.table.id)?.partition;
        if now.has_rules_below() && now.scheme != self.table.partition.scheme {
            let text = format!("the partitions of \"{}\" were changed while it was being written to", self.table.name);
            return Err(Error::new(SqlState::OBJECT_IN_USE, text));
        }
        let mut parts = Vec::new();
        for (leaf, numbers) in grouped(self.leaves(rows)?) {
            let leaf = self.defined(leaf)?;
            parts.push((Arc::clone(leaf), reordered(&taken(rows, &numbers)?, self.table, leaf)?));
        }
        Ok(parts)
    }

    fn defined(&self, id: TableId) -> Result<&Arc<TableDef>> {
        self.catalog.table_by_id(id).ok_or_else(|| catalog::errors::changed_meanwhile("the partition"))
    }

    fn leaves_below(&self, id: TableId, rows: &RecordBatch) -> Result<Vec<TableId>> {
        let (table, mut leaves) = (self.defined(id)?, vec![id; rows.num_rows()]);
        let Some(scheme) = &table.partition.scheme else { return Ok(leaves) };
        let key = self.key(scheme, rows)?;
        for (partition, numbers) in grouped(self.partitions(scheme, &key)?) {
            let Some(partition) = partition else {
                return Err(no_partition(table, scheme, &key, numbers[0] as usize)?);
            };
            let below = match self.defined(partition)?.partition.scheme {
                Some(_) => self.leaves_below(partition, &taken(rows, &numbers)?)?,
                None => vec![partition; numbers.len()],
            };
            numbers.iter().zip(below).for_each(|(number, leaf)| leaves[*number as usize] = leaf);
        }
        Ok(leaves)
    }

    fn key(&self, scheme: &Scheme, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        scheme.key.iter().map(|item| self.keys.partition_values(self.table, scheme, item, rows)).collect()
    }

    /// The partition of each row.
    fn partitions(&self, scheme: &Scheme, key: &[ArrayRef]) -> Result<Vec<Option<TableId>>> {
        let types = scheme.key.iter().map(|item| item.ty(self.table)).collect::<Vec<_>>();
        let columns = key.iter().zip(&types).map(|(column, ty)| Value::of_column(column, ty).map(Vec::into_iter));
        let (mut columns, mut row) = (columns.collect::<Result<Vec<_>>>()?, Vec::<Value>::new());
        let partition = |_| {
            row.clear();
            row.extend(columns.iter_mut().filter_map(|column| column.next()));
            scheme.find(&row, &types).map(|partition| partition.table)
        };
        Ok((0..key[0].len()).map(partition).collect())
    }
}

/// Rows of one table of a tree, with their columns in the order of another.
///
/// # Errors
/// `40001` if a column was added since `from` was looked up.
pub fn reordered(rows: &RecordBatch, from: &TableDef, to: &TableDef) -> Result<RecordBatch> {
    if from.columns.iter().map(|column| column.id).eq(to.columns.iter().map(|column| column.id)) {
        return Ok(rows.clone());
    }
    let positions = to.columns.iter().map(|column| from.columns.iter().position(|other| other.id == column.id));
    let positions =
        positions.collect::<Option<Vec<_>>>().ok_or_else(|| catalog::errors::changed_meanwhile("the table"))?;
    rows.project(&positions).map_err(|error| Error::internal(error.to_string()))
}

/// The numbers of the rows that have each value.
fn grouped<T: Ord>(values: Vec<T>) -> BTreeMap<T, Vec<u32>> {
    let mut groups = BTreeMap::<T, Vec<u32>>::new();
    values.into_iter().zip(0..).for_each(|(value, number)| groups.entry(value).or_default().push(number));
    groups
}

fn taken(rows: &RecordBatch, numbers: &[u32]) -> Result<RecordBatch> {
    if numbers.len() == rows.num_rows() {
        return Ok(rows.clone());
    }
    take_record_batch(rows, &UInt32Array::from(numbers.to_vec())).map_err(|error| Error::internal(error.to_string()))
}

fn no_partition(table: &TableDef, scheme: &Scheme, key: &[ArrayRef], row: usize) -> Result<Error> {
    let shown = |(item, column): (&KeyItem, &ArrayRef)| -> Result<String> {
        if column.is_null(row) {
            return Ok("null".to_owned());
        }
        let mut text = Vec::new();
        Formatter::UTC.format(column, row, &item.ty(table), &mut text)?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    };
    let values = scheme.key.iter().zip(key).map(shown).collect::<Result<Vec<_>>>()?.join(", ");
    let names = scheme.key.iter().map(|item| item.label(table)).collect::<Vec<_>>().join(", ");
    let text = format!("no partition of relation \"{}\" found for row", table.name);
    let detail = format!("Partition key of the failing row contains ({names}) = ({values}).");
    Ok(Error::new(SqlState::CHECK_VIOLATION, text).detail(detail).of_table(&table.schema, &table.name, None))
}
