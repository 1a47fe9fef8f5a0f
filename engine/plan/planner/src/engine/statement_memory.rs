//! The memory of long statements: their syntax trees and their plans. Neither asks before it allocates, so each is estimated
//! and reserved first. It is a budget of its own, so that long statements and running queries cannot starve each other.
//! What a statement grows to while it is bound and planned counts against its allowance.

use arrow::array::{Array, RecordBatch};
use datafusion::common::ScalarValue;
use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryConsumer, MemoryPool, MemoryReservation};
use functions::error::from_datafusion;
use proto::budget::Pressure;
use proto::budget::allowance::Allowance;
use proto::footprint::{bytes_of, detached};
use proto::{Error, MemoryQuota, Result, SqlState};
use resources::spool::COLUMN_BYTES;
use std::sync::Arc;

/// With less, a list of 100,000 items would be refused.
const BUDGET_BYTES_MIN: usize = 512 << 20;
/// The peak of resident memory for an element of an array parameter, which may become a list.
const ELEMENT_BYTES: usize = 400;
/// Smaller plans are not counted, so that small statements run even when large ones hold the whole budget.
const COUNTED_BYTES_MIN: usize = 8 << 20;

/// Memory a statement takes beside its plans, out of what all queries of the process share. Given back when dropped.
#[derive(Debug)]
pub struct Memory(pub(crate) MemoryReservation);

impl Memory {
    pub fn bytes(&self) -> usize {
        self.0.size()
    }

    /// # Errors
    /// `OUT_OF_MEMORY` when there is not as much left.
    pub fn grow(&self, bytes: usize) -> Result<()> {
        self.0.try_grow(bytes).map_err(from_datafusion)
    }

    /// Counts rows, and returns the batch to keep in their place.
    ///
    /// # Errors
    /// As `grow`.
    pub fn hold(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        self.grow(bytes_of(rows) + rows.num_columns() * COLUMN_BYTES)?;
        detached(rows)
    }
}

pub(crate) struct StatementMemory {
    pool: Arc<dyn MemoryPool>,
    bytes_max: usize,
}

impl StatementMemory {
    /// As large as the memory of queries, and no less than 512 MiB unless that is more than a quarter of the process's budget.
    pub fn new(query_memory_bytes: usize) -> StatementMemory {
        let bytes_max = query_memory_bytes.max(proto::budget::share(4, 0..=BUDGET_BYTES_MIN));
        StatementMemory { pool: Arc::new(GreedyMemoryPool::new(bytes_max)), bytes_max }
    }

    /// # Errors
    /// `53200` when there is not as much left.
    pub fn reserve(&self, bytes: usize) -> Result<Memory> {
        Pressure::of_growth(0, bytes.min(self.bytes_max)).check("a long statement")?;
        let reservation = MemoryConsumer::new("a statement").register(&self.pool);
        if reservation.try_grow(bytes).is_ok() {
            return Ok(Memory(reservation));
        }
        let [wanted, used, all] = [bytes, self.pool.reserved(), self.bytes_max].map(|bytes| bytes.div_ceil(1 << 20));
        Err(Error::new(SqlState::OUT_OF_MEMORY, "out of memory to parse and plan the statement")
            .detail(format!("It needs about {wanted} MiB more, and long statements hold {used} of {all} MiB."))
            .hint("Send shorter statements or fewer at once, load rows with COPY, or raise --query-memory-mib."))
    }

    /// What binding or planning one statement of a role may make.
    pub fn allowance(&self, quota: Option<&MemoryQuota>) -> Allowance {
        resources::interrupt::allowance(quota.map_or(usize::MAX, |quota| quota.bytes_max as usize).min(self.bytes_max))
    }

    /// To be held while a plan of this size is optimized with these parameters.
    ///
    /// # Errors
    /// As `reserve`.
    pub fn for_planning(&self, plan_bytes: usize, params: &[ScalarValue]) -> Result<Option<Memory>> {
        let elements = |value: &ScalarValue| if let ScalarValue::List(list) = value { list.values().len() } else { 0 };
        let of_params = params.iter().map(elements).sum::<usize>() * ELEMENT_BYTES;
        let bytes = plan_bytes.saturating_add(of_params);
        (bytes >= COUNTED_BYTES_MIN).then(|| self.reserve(bytes)).transpose()
    }
}
