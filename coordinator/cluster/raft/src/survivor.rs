//! The directory of a member whose group has lost its majority for good, opened in order to give it a new beginning.
//!
//! The member becomes the only voter, and its log one snapshot. Others are then added as to any group.

use super::configuration::Configuration;
use super::disk::{Disk, SNAPSHOT_FILE};
use super::driver::{StateMachine, with_hint};
use super::entries::Entries;
use proto::{Error, Result, SqlState};
use std::path::Path;
use std::sync::Arc;
use vfs::Vfs;
use wal::{LogOptions, StorageError};

/// Holds the lock of the directory.
pub struct SurvivingLog {
    disk: Disk,
    entries: Entries,
}

impl SurvivingLog {
    /// Reads the directory as a start would. Blocks.
    ///
    /// # Errors
    /// 55000 when it is not a coordinator's, or is in use; XX001 for damage.
    pub fn open(vfs: Arc<dyn Vfs>, dir: &Path) -> Result<SurvivingLog> {
        if !vfs.exists(&dir.join(SNAPSHOT_FILE)).map_err(StorageError::io("open", dir))? {
            let text = format!("{} does not hold the log of a coordinator", dir.display());
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text));
        }
        let opened = Disk::open(vfs, dir, LogOptions::default(), || unreachable!("the directory has a snapshot"));
        let (disk, entries) = opened.map_err(with_hint)?;
        Ok(SurvivingLog { disk, entries })
    }

    pub fn member(&self) -> u64 {
        self.disk.member()
    }

    pub fn configuration(&self) -> Configuration {
        self.entries.last_configuration()
    }

    pub fn term(&self) -> u64 {
        self.entries.state.term
    }

    /// What all entries add up to. Those that are not known to be committed count too, because clients may have been told so.
    ///
    /// # Errors
    /// XX001 when the snapshot or an entry cannot be used.
    pub fn state<M: StateMachine>(&self) -> Result<M> {
        let corrupt =
            |reason: String| Error::new(SqlState::DATA_CORRUPTED, format!("the catalog cannot be read: {reason}"));
        let mut machine = M::decode(self.entries.snapshot_state()).map_err(corrupt)?;
        for (_, data) in self.entries.since_snapshot_until(self.entries.last()) {
            machine.apply(data).map_err(corrupt)?;
        }
        Ok(machine)
    }

    /// Replaces the whole log by `state`, atomically. Durable on return.
    ///
    /// # Errors
    /// The disk's.
    pub fn replace<M: StateMachine>(mut self, term: u64, state: &M) -> Result<()> {
        assert!(term > self.term(), "terms never go back");
        let entries = Entries::new(vec![self.member()], self.entries.last() + 1, term, state.encode()?.into());
        Ok(self.disk.replace_snapshot(&entries, u64::MAX)?)
    }
}
