//! The rows that wait for AFTER triggers, in the order in which they were written. Rows of all tables and events share one spool.
//!
//! ```text
//! the position of the row's source | the columns of the old row, if any | those of the new row, if any
//! ```

use crate::assign::internal;
use crate::event::Changes;
use crate::rules::RowRules;
use arrow::array::{ArrayRef, AsArray, RecordBatch, UInt32Array};
use arrow::datatypes::{SchemaRef, UInt32Type};
use proto::Result;
use resources::Spool;
use std::sync::Arc;

pub(super) struct Queue {
    sources: Vec<QueuedRules>,
    pub spool: Spool,
    /// Actions of foreign keys have written its rows.
    pub is_of_action: bool,
}

struct QueuedRules {
    rules: Arc<RowRules>,
    /// Those of the old and of the new rows.
    schemas: [Option<SchemaRef>; 2],
    has_postponed_keys: bool,
}

/// Consecutive rows of one table and event.
pub(super) struct QueuedRows<'a> {
    pub rules: &'a RowRules,
    pub rows: Changes,
    /// Their foreign keys have not seen them yet.
    pub has_postponed_keys: bool,
}

impl Queue {
    pub fn new(spool: Spool, is_of_action: bool) -> Queue {
        Queue { sources: Vec::new(), spool, is_of_action }
    }

    pub fn push(&mut self, rules: &Arc<RowRules>, rows: &Changes, has_postponed_keys: bool) -> Result<()> {
        let [old, new] = rows.seen();
        let schemas = [old, new].map(|rows| rows.map(RecordBatch::schema));
        let known = self.sources.iter().rposition(|source| {
            source.rules.is_like(rules) && source.schemas == schemas && source.has_postponed_keys == has_postponed_keys
        });
        let source = known.unwrap_or(self.sources.len());
        self.sources.extend(known.is_none().then(|| QueuedRules {
            rules: Arc::clone(rules),
            schemas,
            has_postponed_keys,
        }));
        let source = UInt32Array::from(vec![source as u32; rows.count()]);
        let columns = old.into_iter().chain(new).flat_map(|rows| rows.columns().iter().cloned());
        let columns = [Arc::new(source) as ArrayRef].into_iter().chain(columns).map(|column| ("", column, true));
        self.spool.push(&RecordBatch::try_from_iter_with_nullable(columns).map_err(internal)?)
    }

    /// Whether any trigger fires for each of the rows.
    pub fn has_row_triggers(&self) -> bool {
        self.sources.iter().any(|source| !source.rules.triggers().after.is_empty())
    }

    pub fn has_postponed_keys(&self) -> bool {
        self.sources.iter().any(|source| source.has_postponed_keys)
    }

    /// Takes a batch of the spool apart.
    pub fn rows_of(&self, batch: &RecordBatch) -> Result<Vec<QueuedRows<'_>>> {
        let (mut all, mut start) = (Vec::new(), 0);
        for run in batch.column(0).as_primitive::<UInt32Type>().values().chunk_by(|a, b| a == b) {
            let QueuedRules { rules, schemas, has_postponed_keys } = &self.sources[run[0] as usize];
            let mut columns = batch.columns()[1..].iter().map(|column| column.slice(start, run.len()));
            let [old, new] = schemas.clone().map(|schema| {
                let own = columns.by_ref().take(schema.as_ref()?.fields().len()).collect();
                Some(RecordBatch::try_new(schema?, own).map_err(internal))
            });
            let rows = Changes { old: old.transpose()?, new: new.transpose()?, ..Changes::of(rules.writing()) };
            all.push(QueuedRows { rules, rows, has_postponed_keys: *has_postponed_keys });
            start += run.len();
        }
        Ok(all)
    }
}
