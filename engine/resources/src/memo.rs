//! What a sub-query has yielded, by the outer values that it was run for. It asks for memory; without any it forgets the
//! oldest, and they are run again.

use arrow::array::RecordBatch;
use datafusion::common::HashMap;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// More than this is not worth what others could do with it.
const BYTES_MAX: usize = 64 << 20;
/// Of an entry beside its rows: its key twice, and its places.
const ENTRY_BYTES: usize = 256;

/// Outer values, as bytes that are equal when they are.
pub type Key = Arc<[u8]>;

/// The rows of a run that belong to one key. The parts of a run are kept one after the other, so they are also forgotten together.
#[derive(Debug, Clone)]
pub struct Part {
    pub rows: Arc<RecordBatch>,
    pub range: Range<usize>,
    bytes: usize,
}

impl Part {
    pub fn whole(rows: RecordBatch) -> Part {
        Part { range: 0..rows.num_rows(), bytes: rows.get_array_memory_size(), rows: Arc::new(rows) }
    }

    pub fn split(rows: RecordBatch, ranges: Vec<Range<usize>>) -> impl Iterator<Item = Part> {
        let (row_bytes, rows) = (rows.get_array_memory_size().div_ceil(rows.num_rows().max(1)), Arc::new(rows));
        ranges.into_iter().map(move |range| Part { rows: Arc::clone(&rows), bytes: row_bytes * range.len(), range })
    }

    /// Its share of the memory of all rows.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

pub struct Memo {
    known: HashMap<Key, (Part, usize)>,
    /// The oldest first.
    order: VecDeque<Key>,
    memory: MemoryReservation,
}

impl Memo {
    pub fn new(context: &TaskContext) -> Memo {
        let memory = MemoryConsumer::new("results of a sub-query").register(context.memory_pool());
        Memo { known: HashMap::new(), order: VecDeque::new(), memory }
    }

    pub fn get(&self, key: &Key) -> Option<Part> {
        self.known.get(key).map(|(rows, _)| rows.clone())
    }

    pub fn keep(&mut self, key: Key, rows: Part) {
        let bytes = rows.bytes + 2 * key.len() + ENTRY_BYTES;
        if bytes > BYTES_MAX {
            return;
        }
        while self.memory.size() + bytes > BYTES_MAX || self.memory.try_grow(bytes).is_err() {
            if !self.forget() {
                return;
            }
        }
        if let Some((_, before)) = self.known.insert(Arc::clone(&key), (rows, bytes)) {
            self.memory.shrink(before);
            return;
        }
        self.order.push_back(key);
    }

    /// The oldest; false when there is none.
    fn forget(&mut self) -> bool {
        let Some(key) = self.order.pop_front() else { return false };
        if let Some((_, bytes)) = self.known.remove(&key) {
            self.memory.shrink(bytes);
        }
        true
    }

    /// Gives all memory back; false when there was none.
    pub fn clear(&mut self) -> bool {
        let held = !self.known.is_empty();
        self.known.clear();
        self.order.clear();
        self.memory.free();
        held
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::Int32Array;
    use datafusion::execution::memory_pool::GreedyMemoryPool;
    use datafusion::execution::runtime_env::RuntimeEnvBuilder;

    fn rows(value: i32) -> Part {
        let column: arrow::array::ArrayRef = Arc::new(Int32Array::from(vec![value]));
        Part::whole(RecordBatch::try_from_iter([("v", column)]).unwrap())
    }

    fn key(value: i32) -> Key {
        value.to_be_bytes().as_slice().into()
    }

    #[test]
    fn without_memory_the_oldest_is_forgotten() {
        let each = rows(0).bytes + 8 + ENTRY_BYTES;
        let pool = Arc::new(GreedyMemoryPool::new(each * 2));
        let runtime = RuntimeEnvBuilder::new().with_memory_pool(pool).build_arc().unwrap();
        let context = TaskContext::default().with_runtime(runtime);
        let mut memo = Memo::new(&context);
        (0..3).for_each(|value| memo.keep(key(value), rows(value)));
        assert_eq!([0, 1, 2].map(|value| memo.get(&key(value)).is_some()), [false, true, true]);
        let mut other = Memo::new(&context);
        other.keep(key(0), rows(0));
        assert!(other.get(&key(0)).is_none(), "no memory, nothing kept, no error");
        assert!(memo.clear());
        other.keep(key(0), rows(0));
        assert!(other.get(&key(0)).is_some());
    }
}
