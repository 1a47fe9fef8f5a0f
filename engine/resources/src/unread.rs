//! Rows that were made before anybody took them, as for a cursor that is fetched from now and then, or a client that reads
//! slowly. They count as memory of queries, and they are few: a query for which nobody asks costs its process about a megabyte.

use arrow::array::RecordBatch;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::TryStreamExt;
use proto::{Error, SqlState};
use std::sync::Arc;
use tokio::sync::Semaphore;

pub use proto::footprint::bytes_of;

/// What may wait in one place. A batch that is larger waits by itself.
const ROOM_BYTES: usize = 256 << 10;
/// The room is counted in these.
const UNIT_BYTES: usize = 64;

/// One place where rows wait.
pub struct Unread {
    room: Semaphore,
    memory: MemoryReservation,
}

impl Unread {
    pub fn new(memory: &Arc<dyn MemoryPool>) -> Arc<Unread> {
        let memory = MemoryConsumer::new("unread rows").register(memory);
        Arc::new(Unread { room: Semaphore::new(ROOM_BYTES / UNIT_BYTES), memory })
    }

    /// Before so many bytes are put there: waits until there is room. They exist, so the memory is theirs in any case; others
    /// spill for it.
    pub async fn enter(&self, bytes: usize) {
        self.memory.grow(bytes);
        self.room.acquire_many(units(bytes)).await.expect("the room is never closed").forget();
    }

    /// They were taken.
    pub fn leave(&self, bytes: usize) {
        self.memory.shrink(bytes);
        self.room.add_permits(units(bytes) as usize);
    }

    /// The rows as they are taken.
    pub fn taken(self: Arc<Self>, rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
        let (schema, taken) = (rows.schema(), move |batch: &RecordBatch| self.leave(bytes_of(batch)));
        Box::pin(RecordBatchStreamAdapter::new(schema, rows.inspect_ok(taken)))
    }
}

pub(crate) fn too_many() -> Error {
    Error::new(SqlState::OUT_OF_MEMORY, "out of memory for another large result")
        .detail("Many open cursors or slow clients have not read their rows.")
        .hint("Close some cursors, or raise --memory.")
}

fn units(bytes: usize) -> u32 {
    bytes.min(ROOM_BYTES).div_ceil(UNIT_BYTES) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::execution::memory_pool::UnboundedMemoryPool;
    use futures::FutureExt;

    #[test]
    fn few_bytes_wait_together_a_large_batch_alone_and_all_count_as_memory() {
        let pool: Arc<dyn MemoryPool> = Arc::new(UnboundedMemoryPool::default());
        let unread = Unread::new(&pool);
        assert!(unread.enter(ROOM_BYTES / 2).now_or_never().is_some());
        assert!(unread.enter(ROOM_BYTES / 2).now_or_never().is_some());
        let mut large = Box::pin(unread.enter(10 * ROOM_BYTES));
        assert!((&mut large).now_or_never().is_none());
        assert_eq!(pool.reserved(), 11 * ROOM_BYTES, "also what stands before the door");
        unread.leave(ROOM_BYTES / 2);
        assert!((&mut large).now_or_never().is_none());
        unread.leave(ROOM_BYTES / 2);
        assert!((&mut large).now_or_never().is_some());
        assert!(unread.enter(1).now_or_never().is_none());
        drop(large);
        drop(unread);
        assert_eq!(pool.reserved(), 0);
    }
}
