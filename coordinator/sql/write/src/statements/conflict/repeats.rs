//! Incoming rows that have the same key. The number of the first row with a key stands for that key, so one bit for each row
//! tells which keys the statement has written.

use crate::assign::internal;
use crate::expressions::numbers;
use arrow::array::{Array, ArrayRef, AsArray, Int64Array, RecordBatch};
use arrow::datatypes::Int64Type;
use arrow::row::{RowConverter, SortField};
use gateway::ingest::RowSet;
use proto::{Error, Result, SqlState};
use resources::Spool;
use resources::spool::Reader;
use std::ops::Range;
use std::sync::Arc;

pub(super) struct Repeats {
    /// Each row that repeats a key, and the first row with that key.
    pairs: ByNumber,
    /// That first row for each of the current rows.
    firsts: Vec<i64>,
    taken: RowSet,
}

impl Repeats {
    /// The key has the columns at `places`. A key with a NULL equals no other.
    pub async fn of(incoming: &Spool, places: &[usize]) -> Result<Repeats> {
        let pairs =
            if incoming.rows_count() < 2 { incoming.new_empty() } else { Box::pin(pairs(incoming, places)).await? };
        Ok(Repeats { pairs: ByNumber::of(pairs).await?, firsts: Vec::new(), taken: RowSet::default() })
    }

    /// Makes the rows with these numbers the current ones. They follow the last current ones.
    pub async fn advance(&mut self, rows: Range<i64>) -> Result<()> {
        self.firsts = rows.clone().collect();
        loop {
            let (pairs, end) = self.pairs.next_below(rows.end).await?;
            if let Some(pairs) = pairs {
                let firsts = pairs.column(1).as_primitive::<Int64Type>();
                for (number, first) in numbers(&pairs)?.values().iter().zip(firsts.values()) {
                    self.firsts[(number - rows.start) as usize] = *first;
                }
            }
            if end == rows.end {
                return Ok(());
            }
        }
    }

    /// Whether an earlier row has claimed the key of this one among the current rows.
    pub fn is_taken(&self, row: usize) -> bool {
        self.taken.contains(self.firsts[row])
    }

    pub fn claim(&mut self, row: usize) {
        self.taken.insert(self.firsts[row]);
    }
}

pub(super) fn updated_twice() -> Error {
    Error::new(SqlState::CARDINALITY_VIOLATION, "ON CONFLICT DO UPDATE command cannot affect row a second time")
        .hint("Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
}

async fn pairs(incoming: &Spool, places: &[usize]) -> Result<Spool> {
    let keys = incoming.mapped(|rows| {
        let key = places.iter().map(|place| numeric_bytes::comparable(rows.column(*place)));
        batch_of(key.chain(rows.columns().last().cloned()))
    });
    let sorted = keys.await?.sorted(places.len() + 1).await?;
    // No key is empty.
    let (mut last_key, mut first) = (Vec::<u8>::new(), 0_i64);
    let pairs = sorted.mapped(|rows| {
        let (own, key) = rows.columns().split_last().expect("the rows have their numbers");
        let converter = RowConverter::new(key.iter().map(|it| SortField::new(it.data_type().clone())).collect());
        let keys = converter.and_then(|converter| converter.convert_columns(key)).map_err(internal)?;
        let (mut repeating, mut firsts) = (Vec::new(), Vec::new());
        for (row, number) in own.as_primitive::<Int64Type>().values().iter().enumerate() {
            if keys.row(row).data() != last_key.as_slice() {
                keys.row(row).data().clone_into(&mut last_key);
                first = *number;
            } else if key.iter().all(|column| column.is_valid(row)) {
                repeating.push(*number);
                firsts.push(first);
            }
        }
        batch_of([repeating, firsts].map(|values| Arc::new(Int64Array::from(values)) as ArrayRef))
    });
    pairs.await
}

fn batch_of(columns: impl IntoIterator<Item = ArrayRef>) -> Result<RecordBatch> {
    RecordBatch::try_from_iter_with_nullable(columns.into_iter().map(|column| ("", column, true))).map_err(internal)
}

/// Rows whose first column is the number of an incoming row, read in that order. No number occurs twice.
pub(super) struct ByNumber {
    rest: Reader,
    head: Option<RecordBatch>,
}

impl ByNumber {
    pub async fn of(rows: Spool) -> Result<ByNumber> {
        Ok(ByNumber { rest: rows.sorted(1).await?.portions(), head: None })
    }

    /// All further rows below a number, and that number. It is `end`, unless those would be more than a portion.
    pub async fn next_below(&mut self, end: i64) -> Result<(Option<RecordBatch>, i64)> {
        if self.head.is_none() {
            self.head = self.rest.next().await?;
        }
        let Some(rows) = self.head.take() else { return Ok((None, end)) };
        let all = numbers(&rows)?.values();
        let count = all.partition_point(|number| *number < end);
        if count < all.len() {
            self.head = Some(rows.slice(count, all.len() - count));
            return Ok(((count > 0).then(|| rows.slice(0, count)), end));
        }
        let end = if self.rest.has_ended() { end } else { all[count - 1] + 1 };
        Ok((Some(rows), end))
    }
}
