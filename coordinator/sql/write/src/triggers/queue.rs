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

/// Rules, with the schemas of their old and new rows.
type QueuedRules = (Arc<RowRules>, [Option<SchemaRef>; 2]);

impl Queue {
    pub fn new(spool: Spool, is_of_action: bool) -> Queue {
        Queue { sources: Vec::new(), spool, is_of_action }
    }

    pub fn push(&mut self, rules: &Arc<RowRules>, rows: &Changes) -> Result<()> {
        let [old, new] = rows.seen();
        let schemas = [old, new].map(|rows| rows.map(RecordBatch::schema));
        let known = self.sources.iter().rposition(|source| Arc::ptr_eq(&source.0, rules) && source.1 == schemas);
        let source = known.unwrap_or(self.sources.len());
        self.sources.extend(known.is_none().then(|| (Arc::clone(rules), schemas)));
        let source = UInt32Array::from(vec![source as u32; rows.count()]);
        let columns = old.into_iter().chain(new).flat_map(|rows| rows.columns().iter().cloned());
        let columns = [Arc::new(source) as ArrayRef].into_iter().chain(columns).map(|column| ("", column, true));
        self.spool.push(&RecordBatch::try_from_iter_with_nullable(columns).map_err(internal)?)
    }

    /// Whether any trigger fires for each of the rows.
    pub fn has_row_triggers(&self) -> bool {
        self.sources.iter().any(|(rules, _)| !rules.triggers().after.is_empty())
    }

    /// Takes a batch of the spool apart.
    pub fn rows_of(&self, batch: &RecordBatch) -> Result<Vec<(&RowRules, Changes)>> {
        let (mut all, mut start) = (Vec::new(), 0);
        for run in batch.column(0).as_primitive::<UInt32Type>().values().chunk_by(|a, b| a == b) {
            let (rules, schemas) = &self.sources[run[0] as usize];
            let mut columns = batch.columns()[1..].iter().map(|column| column.slice(start, run.len()));
            let [old, new] = schemas.clone().map(|schema| {
                let own = columns.by_ref().take(schema.as_ref()?.fields().len()).collect();
                Some(RecordBatch::try_new(schema?, own).map_err(internal))
            });
            all.push((
                &**rules,
                Changes { old: old.transpose()?, new: new.transpose()?, ..Changes::of(rules.writing()) },
            ));
            start += run.len();
        }
        Ok(all)
    }
}
