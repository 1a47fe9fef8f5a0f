//! The cluster's side of scheduled backups. Their destination and their key belong to the process, and not to the catalog.

use crate::txn::Cluster;
use catalog::{BackupPolicy, Job};
use futures::future::BoxFuture;
use proto::{Error, Result, SqlState};
use std::fmt::Debug;
use std::sync::Arc;

/// Where a server writes scheduled backups.
pub trait BackupDestination: Debug + Send + Sync {
    fn has_key(&self) -> bool;

    /// Makes one backup, and removes old ones. A dropped future stops it.
    fn write<'a>(&'a self, cluster: Arc<Cluster>, job: &'a Job, policy: &'a BackupPolicy) -> BoxFuture<'a, Result<()>>;
}

impl Cluster {
    /// # Errors
    /// 55000 when this server has none, or lacks the key for an encrypted backup.
    pub fn backup_destination(&self, encrypted: bool) -> Result<Arc<dyn BackupDestination>> {
        let flag = match &self.options.backups {
            Some(destination) if destination.has_key() || !encrypted => return Ok(Arc::clone(destination)),
            Some(_) => "--backup-key-file",
            None => "--backup-to",
        };
        let text = format!("this backup policy needs {flag}, and this server was started without it");
        Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text).hint("Start every server with that flag."))
    }

    /// # Errors
    /// 42501 when the job's owner is no superuser any more; those of the backup.
    pub async fn run_backup(self: Arc<Self>, job: &Job, policy: &BackupPolicy) -> Result<()> {
        if !self.catalog().role(&policy.owner)?.superuser {
            return Err(Error::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "the owner of a backup policy must be a superuser",
            ));
        }
        let destination = self.backup_destination(policy.encrypted)?;
        destination.write(self, job, policy).await
    }
}
