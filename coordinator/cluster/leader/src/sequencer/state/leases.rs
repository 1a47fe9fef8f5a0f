//! The leader's table of the leases of other processes.

use cluster::running::{OWN_LEASE, Report};
use proto::failpoint::Bug;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tokio_util::sync::CancellationToken;

#[derive(Default)]
pub(crate) struct Leases {
    pub(crate) last: u32,
    /// Those of other processes, until they are released.
    pub(crate) listed: BTreeMap<u32, ListedLease>,
}

impl Leases {
    /// The number of the latest lease, and what each one has reported.
    pub(crate) fn reports(&self) -> (u32, BTreeMap<u32, Arc<Report>>) {
        let counted = self
            .listed
            .iter()
            .filter(|(_, listed)| !Bug::SweepIgnoresDeciding.is_on() || listed.lease.strong_count() > 0);
        (self.last, counted.map(|(number, listed)| (*number, Arc::clone(&listed.report))).collect())
    }

    pub(crate) fn note_report(&mut self, lease: u32, report: Report) {
        if let Some(listed) = self.listed.get_mut(&lease) {
            listed.report = Arc::new(report);
        }
    }

    pub(crate) fn is_released(&self, lease: u32) -> bool {
        (OWN_LEASE + 1..=self.last).contains(&lease) && !self.listed.contains_key(&lease)
    }

    pub(crate) fn release(&mut self, lease: u32) {
        if let Some(listed) = self.listed.remove(&lease) {
            listed.released.cancel();
        }
    }
}

pub(crate) struct ListedLease {
    pub(crate) server: u64,
    pub(crate) lease: Weak<dyn Revocable>,
    pub(crate) report: Arc<Report>,
    pub(crate) released: CancellationToken,
}

/// All that the table needs of a lease.
pub(crate) trait Revocable: Send + Sync {
    fn revoke(&self);
}
