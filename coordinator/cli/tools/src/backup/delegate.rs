//! The orders with which a policy's backup drives a `hosted` worker on another server, and the side that sends them.
//!
//! A reply in the mail must come within a second, and may be lost. So an order is repeated until the worker reports it done, and
//! one that comes twice or late changes nothing. A reply is an `Option<Vec<Exported>>` in JSON, with `None` for "not yet".

use super::repository::Repository;
use super::waiting::within;
use super::worker::{DISCARD_TIMEOUT, Exported, Task, files_of};
use anyhow::{bail, ensure};
use gateway::Cluster;
use proto::{Rng, SystemRng};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A server is given up after so many seconds without a reply. Its lease usually ends sooner.
const SILENCES_MAX: usize = 10;

/// What a server needs besides its own `--backup-to` and `--backup-key-file`.
#[derive(Clone, Serialize, Deserialize)]
pub struct Assignment {
    pub policy: String,
    /// From `Transaction::share_backup`.
    pub snapshot: String,
    /// As every encrypted manifest shows it. `None`: the backup is not encrypted.
    pub key_fingerprint: Option<Vec<u8>>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Batch {
    /// From 1.
    pub number: u32,
    /// Left out once the worker has replied to this batch.
    pub tasks: Vec<Task>,
}

#[derive(Serialize, Deserialize)]
pub enum Order {
    /// Done when the worker has found the backup's marker in its own destination, and has the snapshot.
    Begin {
        worker: u64,
        assignment: Assignment,
        marker: String,
    },
    Write {
        worker: u64,
        batch: Batch,
    },
    /// The worker discards an unfinished batch. The reply has the layers of the batch with this number, if that was finished.
    End {
        worker: u64,
        number: u32,
    },
}

/// A worker on another server.
pub struct Delegate {
    cluster: Arc<Cluster>,
    server: u64,
    repository: Repository,
    worker: u64,
    /// The batch that is under way, or comes next.
    number: u32,
}

impl Delegate {
    pub fn new(cluster: Arc<Cluster>, server: u64, repository: Repository) -> Delegate {
        Delegate { cluster, server, repository, worker: SystemRng.next_u64(), number: 1 }
    }

    /// The caller limits the wait, which a folder that hangs makes endless.
    pub async fn begin(&self, assignment: &Assignment, marker: &str) -> anyhow::Result<()> {
        let order = Order::Begin { worker: self.worker, assignment: assignment.clone(), marker: marker.to_owned() };
        while self.ask(&order, SILENCES_MAX).await?.is_none() {}
        Ok(())
    }

    /// As `Worker::batch`. It waits as long as the worker says that it is at work.
    pub async fn batch(&mut self, tasks: &[Task]) -> anyhow::Result<Vec<Exported>> {
        let mut unsent = tasks.to_vec();
        let exported = loop {
            let batch = Batch { number: self.number, tasks: std::mem::take(&mut unsent) };
            if let Some(exported) = self.ask(&Order::Write { worker: self.worker, batch }, SILENCES_MAX).await? {
                break exported;
            }
        };
        ensure!(exported.len() == tasks.len(), "its report does not fit the batch");
        // The marker has shown only that the server sees the files of this one.
        if let Some(last) = files_of(&exported).pop() {
            ensure!(self.repository.has(&last).await?, "its file {last} is not in this server's --backup-to");
        }
        self.number += 1;
        Ok(exported)
    }

    /// Removes the files that `batch` has not returned. A worker that misses this order ends by itself.
    pub async fn end(&self) {
        let ending = async {
            let late = self.ask(&Order::End { worker: self.worker, number: self.number }, 1).await?;
            self.repository.remove_all(&files_of(&late.unwrap_or_default())).await
        };
        // A worker without such a batch replies with an error.
        let _ = within(DISCARD_TIMEOUT, ending).await;
    }

    async fn ask(&self, order: &Order, attempts_max: usize) -> anyhow::Result<Option<Vec<Exported>>> {
        let order = serde_json::to_string(order)?;
        for _ in 0..attempts_max {
            if let Some(reply) = self.cluster.order_backup_work(self.server, order.clone()).await? {
                return Ok(serde_json::from_str(&reply)?);
            }
        }
        bail!("the server does not answer")
    }
}
