//! The part of a process's query memory that the sessions of one role share. Operators spill at its limit just as they do at the
//! limit of the process.

use crate::memory::SharedMemory;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use parking_lot::Mutex;
use proto::MemoryQuota;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Weak};

/// The pools of the roles that use memory at the moment.
pub struct Quotas {
    process: Arc<dyn MemoryPool>,
    roles: Mutex<HashMap<MemoryQuota, Weak<RoleMemory>>>,
}

impl Quotas {
    pub fn new(process: &Arc<dyn MemoryPool>) -> Quotas {
        Quotas { process: Arc::clone(process), roles: Mutex::default() }
    }

    /// What is reserved in this pool counts for the process, too.
    pub fn pool(&self, quota: &MemoryQuota) -> Arc<dyn MemoryPool> {
        let mut roles = self.roles.lock();
        if let Some(pool) = roles.get(quota).and_then(Weak::upgrade) {
            return pool;
        }
        let bytes_max = match self.process.memory_limit() {
            MemoryLimit::Finite(all) => all.min(quota.bytes_max as usize),
            _ => quota.bytes_max as usize,
        };
        let (own, process) = (SharedMemory::new(bytes_max), Arc::clone(&self.process));
        let pool = Arc::new(RoleMemory { role: quota.role.clone(), own, process });
        roles.retain(|_, pool| pool.strong_count() > 0);
        roles.insert(quota.clone(), Arc::downgrade(&pool));
        pool
    }
}

#[derive(Debug)]
struct RoleMemory {
    role: String,
    own: SharedMemory,
    process: Arc<dyn MemoryPool>,
}

impl MemoryPool for RoleMemory {
    fn name(&self) -> &str {
        "role"
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.own.unregister(consumer);
        self.process.unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.own.grow(reservation, additional);
        self.process.grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.own.shrink(reservation, shrink);
        self.process.shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        self.own.try_grow(reservation, additional).map_err(|refusal| {
            let limit = format!("The limit is seriatim.query_memory_limit of role \"{}\"", self.role);
            DataFusionError::ResourcesExhausted(format!("{} {limit}, which a superuser can raise.", refusal.message()))
        })?;
        self.process.try_grow(reservation, additional).inspect_err(|_| self.own.shrink(reservation, additional))
    }

    fn reserved(&self) -> usize {
        self.own.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.own.memory_limit()
    }
}

impl fmt::Display for RoleMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of role \"{}\"", self.own, self.role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queries_of_a_role_share_its_limit_within_that_of_the_process() {
        let process: Arc<dyn MemoryPool> = Arc::new(SharedMemory::new(1000));
        let quotas = Quotas::new(&process);
        let [first, second, other] = ["app", "app", "other"].map(|role| {
            MemoryConsumer::new("rows").register(&quotas.pool(&MemoryQuota { role: role.to_owned(), bytes_max: 600 }))
        });
        first.try_grow(500).unwrap();
        assert!(second.try_grow(101).unwrap_err().to_string().contains("of role \"app\""));
        assert!(other.try_grow(501).is_err());
        drop(first);
        other.try_grow(600).unwrap();
        assert_eq!(process.reserved(), 600);
    }
}
