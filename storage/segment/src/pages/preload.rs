//! Fills free room in the page cache with a segment's indexes and pages. Rows that were looked up in memory before a seal or a
//! compaction would otherwise cost several times as much after it, until each of their pages has been read once.

use super::ColumnPages;
use crate::OpenSegment;
use crate::blocks::BlockReader;
use crate::error::Result;
use std::sync::Arc;

impl OpenSegment {
    /// Stops when the cache has no more room to spare.
    ///
    /// # Errors
    /// Those of a scan.
    pub fn preload(self: &Arc<Self>) -> Result<()> {
        let Some(cache) = &self.pages else { return Ok(()) };
        let input = Arc::new(BlockReader::new(Arc::clone(self), Arc::default()));
        let indexes = self.indexes.lock().clone();
        for index in indexes {
            index.preload(cache, &input.tally);
        }
        // Few readers need the last column, which has the commit sequences.
        for mut column in (0..self.columns.len() - 1).filter_map(|root| ColumnPages::new(self, &input, root, true)) {
            let mut row = 0;
            while u64::from(row) < self.record.rows && cache.has_spare_room() {
                row = column.load(row, true)?.0.end;
            }
        }
        Ok(())
    }
}
