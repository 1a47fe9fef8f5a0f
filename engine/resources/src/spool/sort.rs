//! An external merge sort of a spool. It needs the memory of a few portions, whatever else is running.

use super::{PORTION_BATCHES, Reader, Spool, internal};
use crate::interrupt::blocking;
use arrow::array::RecordBatch;
use arrow::compute::interleave_record_batch;
use arrow::row::{Row, RowConverter, Rows, SortField};
use proto::Result;

/// So many runs are merged at once, which takes one batch of each.
const FAN_IN: usize = PORTION_BATCHES;
/// Sorting a row takes about this much memory beyond its values.
const ENTRY_BYTES: usize = 64;

impl Spool {
    /// The rows in the order of their first `keys_count` columns. All batches have the same schema. The sort is not stable.
    ///
    /// # Errors
    /// Of reading and writing spools.
    pub async fn sorted(mut self, keys_count: usize) -> Result<Spool> {
        if self.rows_count < 2 {
            return Ok(self);
        }
        let row_bytes = self.bytes.div_ceil(self.rows_count);
        let run_bytes = self.portion_bytes() * row_bytes / row_bytes.max(ENTRY_BYTES / 2);
        let mut input = self.take().reader(run_bytes);
        // Each run with the number of merges that made it. The numbers never rise.
        let mut runs = Vec::<(usize, Spool)>::new();
        while let Some(rows) = input.next().await? {
            let mut run = self.new_empty();
            let sort = || in_order(&mut [Head::of(rows, keys_count)?], None);
            if runs.is_empty() && input.has_ended() {
                run.push(&sort()?)?;
                return Ok(run);
            }
            run.push(&blocking(sort)?)?;
            runs.push((0, run.set_aside()?));
            while let Some(first) = runs.len().checked_sub(FAN_IN).filter(|at| runs[*at].0 == runs[runs.len() - 1].0) {
                let level = runs[first].0 + 1;
                let run = merged(self.new_empty(), runs.split_off(first), keys_count).await?;
                runs.push((level, run.set_aside()?));
            }
        }
        drop(input);
        merged(self, runs, keys_count).await
    }
}

/// The batch of a run that is in memory.
struct Head {
    rows: RecordBatch,
    keys: Rows,
    /// The rows before it have gone to the output.
    next: usize,
}

impl Head {
    fn of(rows: RecordBatch, keys_count: usize) -> Result<Head> {
        let columns = &rows.columns()[..keys_count];
        let fields = columns.iter().map(|column| SortField::new(column.data_type().clone())).collect();
        let keys = RowConverter::new(fields).and_then(|converter| converter.convert_columns(columns));
        Ok(Head { keys: keys.map_err(internal)?, rows, next: 0 })
    }

    fn last_key(&self) -> Row<'_> {
        self.keys.row(self.keys.num_rows() - 1)
    }
}

async fn merged(mut output: Spool, runs: Vec<(usize, Spool)>, keys_count: usize) -> Result<Spool> {
    let (mut heads, mut readers) = (Vec::new(), Vec::<Reader>::new());
    let mut due = runs.into_iter().map(|(_, run)| run.batches()).collect::<Vec<_>>();
    loop {
        while let Some(mut reader) = due.pop() {
            if let Some(rows) = reader.next().await? {
                heads.push(Head::of(rows, keys_count)?);
                readers.push(reader);
            }
        }
        // No row that is still on disk comes before it.
        let Some(bound) = heads.iter().map(Head::last_key).min().map(|key| key.data().to_vec()) else {
            return Ok(output);
        };
        output.push(&in_order(&mut heads, Some(&bound))?)?;
        while let Some(at) = heads.iter().position(|head| head.next == head.rows.num_rows()) {
            heads.swap_remove(at);
            due.push(readers.swap_remove(at));
        }
    }
}

/// Takes the rows up to `bound` from the heads, which are then each sorted. Without a bound it takes all.
fn in_order(heads: &mut [Head], bound: Option<&[u8]>) -> Result<RecordBatch> {
    let mut places = Vec::new();
    for (at, head) in heads.iter_mut().enumerate() {
        while head.next < head.rows.num_rows() && bound.is_none_or(|bound| head.keys.row(head.next).data() <= bound) {
            places.push((at, head.next));
            head.next += 1;
        }
    }
    let heads = &*heads;
    places.sort_by_key(|(at, row)| heads[*at].keys.row(*row));
    interleave_record_batch(&heads.iter().map(|head| &head.rows).collect::<Vec<_>>(), &places).map_err(internal)
}
