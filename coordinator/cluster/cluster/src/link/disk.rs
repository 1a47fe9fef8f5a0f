//! What is known of the disk of a link's node. The leader judges it, and gateways take that over.

use super::Link;
use crate::runtime::sleep;
use proto::health::DiskHealth;
use proto::{Error, SqlState};
use std::time::Duration;

pub const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Commits wait for a hung disk for so many times its timeout.
pub const DISK_STALL_TIMEOUTS: u32 = 2;
pub const DISK_REMEDY: &str = "Check the disk of that machine. The node is used again when its disk has recovered.";

/// What the leader knows of one node's disk.
#[derive(Default)]
pub struct NodeDisk {
    /// Its latest answer.
    pub report: Option<DiskHealth>,
    /// It has not answered the latest question.
    pub is_silent: bool,
    pub is_avoided: bool,
    pub is_stopping: bool,
}

impl Link {
    /// Whether other replicas are preferred, because its disk is much slower than others or it is about to stop.
    pub fn is_avoided(&self) -> bool {
        let disk = self.disk().lock();
        disk.is_avoided || disk.is_stopping
    }

    /// Ends when a call that begins now has waited too long for a sick disk. It is for calls that the caller can do without.
    pub async fn until_passed_over(&self) -> Error {
        sleep(DISK_STALL_TIMEOUTS * self.timeouts().disk).await;
        while !self.is_avoided() {
            sleep(DISK_CHECK_INTERVAL).await;
        }
        Error::new(SqlState::IO_ERROR, "the disk is hung or very slow").hint(DISK_REMEDY).on_node(self.name())
    }

    /// By its latest answer, however old: a node that stays silent is taken down by the regular check.
    pub(crate) fn is_disk_working(&self) -> bool {
        self.disk().lock().report.as_ref().is_some_and(|report| !report.is_hung())
    }

    /// Takes over the leader's judgement, on a gateway in another process.
    pub(crate) fn adopt_disk(&self, is_avoided: bool, is_working: bool) {
        let mut disk = self.disk().lock();
        (disk.is_avoided, disk.report) = (is_avoided, is_working.then(DiskHealth::default));
    }

    /// What is wrong with its disk, for operators.
    pub fn disk_problem(&self) -> Option<String> {
        let slow =
            || self.disk().lock().is_avoided.then(|| "the disk is much slower than those of other nodes".to_owned());
        self.disk_report().and_then(|report| report.failure()).or_else(slow)
    }

    /// The answer to the latest question, if it gave one.
    pub fn disk_report(&self) -> Option<DiskHealth> {
        let disk = self.disk().lock();
        disk.report.clone().filter(|_| !disk.is_silent)
    }
}
