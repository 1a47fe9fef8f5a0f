//! The backups that the leader makes for a backup policy. Each policy has a repository of its own below `--backup-to`.
//! The other servers write the layers of their own chunks there, if they have the same destination and key.
//!
//! A frequent policy has a hold on the snapshot of its last backup. Without it, the nodes would forget which rows were removed
//! since, so that the next backup would write their chunks whole and have no `past`.

use super::base::Reading;
use super::crew::Helpers;
use super::delegate::{Assignment, Order};
use super::hosted::{HostedWorkers, Site};
use super::key::Key;
use super::prune;
use super::repository::Repository;
use super::source::{SnapshotReader, code_of};
use super::waiting::unless_stopped;
use super::write::{self, Plan};
use anyhow::Context;
use catalog::{BackupPolicy, CatalogChange, Job};
use futures::future::BoxFuture;
use gateway::{BackupDestination, Cluster};
use proto::{Error, Result, Rng, SqlState, SystemRng};
use std::fmt;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::block_in_place;
use tokio_util::sync::CancellationToken;

/// For how long backups may fail or be paused before their hold is given up.
const HOLD_AGE_MAX: Duration = Duration::from_hours(1);
/// How often a running backup extends that time.
const HOLD_RENEWAL_INTERVAL: Duration = Duration::from_mins(5);

/// A server's `--backup-to` and `--backup-key-file`.
pub struct Scheduled {
    root: String,
    key: Option<Key>,
    hosted: HostedWorkers,
}

impl Scheduled {
    /// A folder is not looked at yet: a volume that is not mounted must fail the backups, and not the server.
    ///
    /// # Errors
    /// When the key or the address of the bucket cannot be used.
    pub fn open(root: &str, key_file: Option<&Path>) -> anyhow::Result<Arc<dyn BackupDestination>> {
        if root.contains("://") {
            Repository::open(root, None).context("cannot use --backup-to")?;
        }
        let key = key_file.map(Key::read).transpose()?;
        Ok(Arc::new(Scheduled { root: root.to_owned(), key, hosted: HostedWorkers::default() }))
    }

    async fn run(&self, cluster: Arc<Cluster>, job: &Job, policy: &BackupPolicy) -> anyhow::Result<()> {
        let is_there = self.root.contains("://") || block_in_place(|| Path::new(&self.root).is_dir());
        anyhow::ensure!(is_there, "the leader has no folder {}, which --backup-to names", self.root);
        let plan = Plan {
            is_attempt: false,
            place: self.place_of(&policy.name),
            key: self.key.clone().filter(|_| policy.encrypted),
            base: Some(Reading::Daily),
            skip_unavailable: policy.skip_unavailable,
            hold: cluster.catalog().hold_of(job),
            helpers: Helpers::None,
        };
        let stop = cluster.ended_token().child_token();
        let _stops_when_dropped = stop.clone().drop_guard();
        // In a task of its own, a backup that is stopped can still remove its files.
        tokio::spawn(back_up(cluster, job.id, policy.clone(), plan, stop)).await?
    }

    async fn take_order(&self, cluster: Arc<Cluster>, order: &str) -> anyhow::Result<String> {
        let reply = match serde_json::from_str::<Order>(order)? {
            Order::Begin { worker, assignment: Assignment { policy, snapshot, key_fingerprint }, marker } => {
                let key = self.key.clone().filter(|_| key_fingerprint.is_some());
                let has_same_key = key.as_ref().map(Key::fingerprint) == key_fingerprint;
                anyhow::ensure!(has_same_key, "it does not have this server's --backup-key-file");
                let site = Site { cluster, snapshot, place: self.place_of(&policy), key, marker };
                self.hosted.begin(worker, site).await?
            }
            Order::Write { worker, batch } => self.hosted.write(worker, batch).await?,
            Order::End { worker, number } => self.hosted.end(worker, number).await?,
        };
        Ok(serde_json::to_string(&reply)?)
    }

    fn place_of(&self, policy: &str) -> String {
        format!("{}/{policy}", self.root.trim_end_matches('/'))
    }
}

impl BackupDestination for Scheduled {
    fn has_key(&self) -> bool {
        self.key.is_some()
    }

    fn write<'a>(&'a self, cluster: Arc<Cluster>, job: &'a Job, policy: &'a BackupPolicy) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move { self.run(cluster, job, policy).await.map_err(with_code) })
    }

    fn answer(&self, cluster: Arc<Cluster>, order: String) -> BoxFuture<'_, Result<String>> {
        Box::pin(async move { self.take_order(cluster, &order).await.map_err(with_code) })
    }
}

impl fmt::Debug for Scheduled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scheduled").field("root", &self.root).finish_non_exhaustive()
    }
}

fn with_code(error: anyhow::Error) -> Error {
    Error::new(code_of(&error).unwrap_or(SqlState::IO_ERROR), format!("{error:#}"))
}

async fn back_up(
    cluster: Arc<Cluster>,
    job: u32,
    policy: BackupPolicy,
    mut plan: Plan,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let (hold, began) = (plan.hold.as_deref(), cluster.clock.elapsed());
    // However long a backup takes, the next one can build on it.
    let age_max = || HOLD_AGE_MAX + cluster.clock.elapsed().saturating_sub(began);
    take_hold(&cluster, hold, age_max()).await;
    let mut transaction = cluster.begin();
    transaction.go_back(None)?;
    let snapshot = transaction.snapshot().seq();
    if cluster.has_backup_workers() {
        let assignment = Assignment {
            policy: policy.name.clone(),
            snapshot: transaction.share_backup(&policy.database, SystemRng.next_u64())?,
            key_fingerprint: plan.key.as_ref().map(Key::fingerprint),
        };
        plan.helpers = Helpers::Mail(Arc::clone(&cluster), assignment);
    }
    let mut writing = pin!(write::run(SnapshotReader::Local(Box::new(transaction)), &plan, &stop));
    let written = loop {
        match tokio::time::timeout(HOLD_RENEWAL_INTERVAL, &mut writing).await {
            Ok(written) => break written?,
            Err(_) => take_hold(&cluster, hold, age_max()).await,
        }
    };
    for gap in &written.gaps {
        tracing::warn!(place = %plan.place, "a backup left out {gap}: it is unavailable");
    }
    tracing::info!(place = %plan.place, "{written}");
    // Otherwise frequent backups would push those of other destinations out of the cluster's list.
    if let Some(base) = written.base {
        cluster.change(vec![CatalogChange::ForgetBackup(base)]).await?;
    }
    if let Some(hold) = hold {
        cluster.move_hold(hold, snapshot, age_max()).await?;
    }
    let pruning = prune::run_when_due(&written.repository, written.cluster, &written.entry, policy.keep as usize);
    let pruned = unless_stopped(&stop, pruning).await.context("cannot remove old backups");
    let restorable = match &written.past {
        Some(past) => past.restorable(&written.entry, &unless_stopped(&stop, written.repository.entries()).await?),
        None => None,
    };
    if restorable != cluster.catalog().restorable(job) {
        cluster.change(vec![CatalogChange::SetRestorable(job, restorable)]).await?;
    }
    pruned
}

/// A backup without a hold is better than none.
async fn take_hold(cluster: &Cluster, hold: Option<&str>, age_max: Duration) {
    if let Some(hold) = hold
        && let Err(error) = cluster.take_hold(hold, age_max).await
    {
        tracing::warn!(hold, %error, "a hold could not be taken");
    }
}
