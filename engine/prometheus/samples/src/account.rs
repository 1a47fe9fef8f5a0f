//! Query memory and cancellation, in the form that the evaluator of PromQL asks for.

use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use functions::error::from_datafusion;
use promql::Budget;
use proto::Result;

/// Memory is reserved in steps of this size, because the pool has a lock.
const STEP_BYTES: usize = 16 << 10;

/// Dropping it returns the memory.
pub struct Account(MemoryReservation);

impl Account {
    pub fn new(context: &TaskContext) -> Account {
        Account(MemoryConsumer::new("PromQL").register(context.memory_pool()))
    }

    /// An empty account of the same query.
    pub(crate) fn another(&self) -> Account {
        Account(self.0.new_empty())
    }
}

impl Budget for Account {
    fn resize(&self, bytes: usize) -> Result<()> {
        self.0.try_resize(bytes.div_ceil(STEP_BYTES).saturating_mul(STEP_BYTES)).map_err(from_datafusion)
    }

    fn check(&self) -> Result<()> {
        resources::abandon::check()
    }
}
