//! The cluster's side of scheduled backups. Their destination and their key belong to the process, and not to the catalog.

use crate::{BackupDestination, Cluster};
use catalog::{BackupPolicy, Job};
use cluster::errors::refused;
use proto::{Error, Result, SqlState, boxed};
use std::sync::Arc;

impl Cluster {
    /// Without it, backup policies fail on this server. Only the first call has an effect.
    pub fn back_up_to(&self, destination: &Arc<dyn BackupDestination>) {
        self.backups.get_or_init(|| Arc::clone(destination));
    }

    /// # Errors
    /// 55000 when this server has none, or lacks the key for an encrypted backup.
    pub fn backup_destination(&self, encrypted: bool) -> Result<Arc<dyn BackupDestination>> {
        let flag = match self.backups.get() {
            Some(destination) if destination.has_key() || !encrypted => return Ok(Arc::clone(destination)),
            Some(_) => "--backup-key-file",
            None => "--backup-to",
        };
        let text = format!("this backup policy needs {flag}, and this server was started without it");
        Err(refused(text).hint("Start every server with that flag."))
    }

    /// # Errors
    /// 42501 when the job's owner is no superuser any more; those of the backup.
    #[boxed]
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
