//! The backups that the leader makes for a backup policy. Each policy has a repository of its own below `--backup-to`.
//!
//! A frequent policy has a hold on the snapshot of its last backup. Without it, the nodes would forget which rows were removed
//! since, so that the next backup would write their chunks whole and have no `past`.

use super::base::Reading;
use super::key::Key;
use super::prune;
use super::repository::Repository;
use super::source::{SnapshotReader, code_of};
use super::write::{self, Plan, unless_stopped};
use anyhow::Context;
use catalog::{BackupPolicy, CatalogChange, Job};
use futures::future::BoxFuture;
use gateway::{BackupDestination, Cluster};
use proto::{Error, Result, SqlState};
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
        Ok(Arc::new(Scheduled { root: root.to_owned(), key }))
    }

    async fn run(&self, cluster: Arc<Cluster>, job: &Job, policy: &BackupPolicy) -> anyhow::Result<()> {
        let is_there = self.root.contains("://") || block_in_place(|| Path::new(&self.root).is_dir());
        anyhow::ensure!(is_there, "the leader has no folder {}, which --backup-to names", self.root);
        let plan = Plan {
            is_attempt: false,
            place: format!("{}/{}", self.root.trim_end_matches('/'), policy.name),
            key: self.key.clone().filter(|_| policy.encrypted),
            base: Some(Reading::Daily),
            skip_unavailable: policy.skip_unavailable,
            hold: cluster.catalog().hold_of(job),
        };
        let stop = cluster.ended_token().child_token();
        let _stops_when_dropped = stop.clone().drop_guard();
        // In a task of its own, a backup that is stopped can still remove its files.
        tokio::spawn(back_up(cluster, job.id, plan, policy.keep as usize, stop)).await?
    }
}

impl BackupDestination for Scheduled {
    fn has_key(&self) -> bool {
        self.key.is_some()
    }

    fn write<'a>(&'a self, cluster: Arc<Cluster>, job: &'a Job, policy: &'a BackupPolicy) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let outcome = self.run(cluster, job, policy).await;
            outcome.map_err(|error| Error::new(code_of(&error).unwrap_or(SqlState::IO_ERROR), format!("{error:#}")))
        })
    }
}

impl fmt::Debug for Scheduled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scheduled").field("root", &self.root).finish_non_exhaustive()
    }
}

async fn back_up(
    cluster: Arc<Cluster>,
    job: u32,
    plan: Plan,
    keep: usize,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let (hold, began) = (plan.hold.as_deref(), cluster.clock.elapsed());
    // However long a backup takes, the next one can build on it.
    let age_max = || HOLD_AGE_MAX + cluster.clock.elapsed().saturating_sub(began);
    take_hold(&cluster, hold, age_max()).await;
    let mut transaction = cluster.begin();
    transaction.go_back(None)?;
    let snapshot = transaction.snapshot().seq();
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
    let pruning = prune::run_when_due(&written.repository, written.cluster, &written.entry, keep);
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
