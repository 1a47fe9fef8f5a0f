//! The workers that this server runs for a policy's backup on another server. `delegate` has their orders.
//!
//! Doubtful cases
//! - The orders stop, or the lease ends. The worker removes the files of an unfinished batch. Those of a finished one stay, because
//!   the manifest may name them. If it does not, pruning removes them.
//! - `Begin` comes again after `End`. The new worker has another id, so no manifest names its files.

use super::delegate::Batch;
use super::key::Key;
use super::repository::Repository;
use super::source::SnapshotReader;
use super::waiting::SILENCE_MAX;
use super::worker::{Exported, Worker};
use anyhow::{Context, anyhow, ensure};
use gateway::Cluster;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::task::{JoinSet, block_in_place};
use tokio::time::timeout;

/// Each running policy has one here, which may buffer 100 MiB. Further policies do without this server.
const WORKERS_MAX: usize = 4;
/// How long a reply waits for the work. The mail allows a second.
const REPLY_WAIT: Duration = Duration::from_millis(400);

/// Where a worker reads and writes.
pub struct Site {
    pub cluster: Arc<Cluster>,
    pub snapshot: String,
    pub place: String,
    pub key: Option<Key>,
    /// It is in `place` only if the servers share that.
    pub marker: String,
}

#[derive(Default)]
pub struct HostedWorkers(Mutex<State>);

#[derive(Default)]
struct State {
    by_id: BTreeMap<u64, Channels>,
    tasks: JoinSet<()>,
}

/// Dropping them ends the worker.
struct Channels {
    /// Every order changes it, which tells the worker that it is still wanted.
    batches: watch::Sender<Batch>,
    reports: watch::Receiver<Report>,
}

#[derive(Default)]
struct Report {
    /// The last batch that is finished, or 0 once the worker has begun.
    number: Option<u32>,
    exported: Vec<Exported>,
    /// Why the worker has ended.
    failure: String,
}

impl HostedWorkers {
    pub async fn begin(&self, id: u64, site: Site) -> anyhow::Result<Option<Vec<Exported>>> {
        self.0.lock().await.start(id, site)?;
        self.write(id, Batch::default()).await
    }

    pub async fn write(&self, id: u64, batch: Batch) -> anyhow::Result<Option<Vec<Exported>>> {
        let number = batch.number;
        let reports = self.0.lock().await.pass_on(id, batch)?;
        reported(reports, number).await
    }

    pub async fn end(&self, id: u64, number: u32) -> anyhow::Result<Option<Vec<Exported>>> {
        let Channels { batches, reports } = self.0.lock().await.by_id.remove(&id).context("its worker has ended")?;
        drop(batches);
        reported(reports, number).await
    }
}

impl State {
    fn start(&mut self, id: u64, site: Site) -> anyhow::Result<()> {
        while self.tasks.try_join_next().is_some() {}
        self.by_id.retain(|known, channels| *known == id || !channels.batches.is_closed());
        if self.by_id.contains_key(&id) {
            return Ok(());
        }
        ensure!(self.tasks.len() < WORKERS_MAX, "it works on too many backups");
        let ((batches, ordered), (reporting, reports)) =
            (watch::channel(Batch::default()), watch::channel(Report::default()));
        self.tasks.spawn(serve(site, ordered, reporting));
        self.by_id.insert(id, Channels { batches, reports });
        Ok(())
    }

    fn pass_on(&self, id: u64, batch: Batch) -> anyhow::Result<watch::Receiver<Report>> {
        let channels = self.by_id.get(&id).context("its worker has ended")?;
        channels.batches.send_modify(|known| {
            if batch.number > known.number {
                *known = batch;
            }
        });
        Ok(channels.reports.clone())
    }
}

async fn reported(mut reports: watch::Receiver<Report>, number: u32) -> anyhow::Result<Option<Vec<Exported>>> {
    let finishing = reports.wait_for(move |report| report.number == Some(number));
    let has_ended = timeout(REPLY_WAIT, finishing).await.is_ok_and(|finished| finished.is_err());
    let report = reports.borrow();
    ensure!(!has_ended, "{}", report.failure);
    Ok((report.number == Some(number)).then(|| report.exported.clone()))
}

async fn serve(site: Site, batches: watch::Receiver<Batch>, reports: watch::Sender<Report>) {
    let (mut worker, orders) = (None, batches.clone());
    let outcome = tokio::select! {
        outcome = write_batches(&site, &mut worker, batches, &reports) => outcome,
        () = until_unwanted(orders) => Err(anyhow!("its worker has had no more orders")),
        () = site.cluster.ended() => Err(anyhow!("its lease has ended")),
    };
    if let Some(worker) = &mut worker {
        worker.discard().await;
    }
    if let Err(error) = outcome {
        reports.send_modify(|report| report.failure = format!("{error:#}"));
    }
}

/// The worker is put into `slot`, so that it outlives a dropped future.
async fn write_batches(
    site: &Site,
    slot: &mut Option<Worker>,
    mut batches: watch::Receiver<Batch>,
    reports: &watch::Sender<Report>,
) -> anyhow::Result<()> {
    let repository = block_in_place(|| Repository::open(&site.place, site.key.clone()))?;
    ensure!(repository.has(&site.marker).await?, "it does not share this server's --backup-to");
    let source = SnapshotReader::Local(Box::new(site.cluster.join_backup(&site.snapshot).await?));
    let worker = slot.insert(Worker::new(source, repository, site.cluster.id(), Duration::MAX));
    let (mut number, mut exported) = (0_u32, Vec::new());
    loop {
        reports.send_replace(Report { number: Some(number), exported, failure: String::new() });
        let batch = batches.wait_for(move |batch| batch.number > number).await.map(|batch| Batch::clone(&batch))?;
        (number, exported) = (batch.number, worker.batch(&batch.tasks).await?);
        proto::mark!("backup: a server writes layers for another");
    }
}

async fn until_unwanted(mut orders: watch::Receiver<Batch>) {
    while let Ok(Ok(())) = timeout(SILENCE_MAX, orders.changed()).await {}
}
