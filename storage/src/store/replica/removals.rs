//! The removals of an import, which wait until all its rows have arrived. Those that do not fit into memory wait in a file.

use super::Head;
use super::export::removals_max;
use crate::error::{Result, StorageError};
use bytes::Bytes;
use proto::CommitSeq;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use vfs::VfsFile;
use wal::replication::frame::{self, bad};
use wal::replication::identity::{self, Group};

/// The bounds of a group take about as much memory as the search for so many rows.
const GROUP_WEIGHT: usize = 4;

/// As many removals as one search takes.
#[derive(Default)]
pub(super) struct Removals {
    pub(super) groups: Vec<Group>,
    /// The commit that removed each row.
    pub(super) by: Vec<CommitSeq>,
}

impl Removals {
    pub(super) fn add(&mut self, by: Vec<CommitSeq>, payload: &[u8]) -> Result<()> {
        self.groups.extend(identity::decode(payload)?);
        self.by.extend(by);
        Ok(())
    }

    pub(super) fn is_full(&self) -> bool {
        self.by.len() + GROUP_WEIGHT * self.groups.len() > if cfg!(test) { 8 } else { removals_max() }
    }
}

/// Frames of removals. No manifest lists the file.
pub(super) struct SpilledRemovals {
    pub(super) path: PathBuf,
    file: Arc<dyn VfsFile>,
    /// Of the frames that were not read back yet, which begin at `offset`.
    lengths: VecDeque<usize>,
    offset: u64,
}

impl SpilledRemovals {
    pub(super) fn new(path: PathBuf, file: Arc<dyn VfsFile>) -> SpilledRemovals {
        SpilledRemovals { path, file, lengths: VecDeque::new(), offset: 0 }
    }

    pub(super) fn append(&mut self, frame: &[u8]) -> Result<()> {
        self.lengths.push_back(frame.len());
        self.file.append(&[frame]).map_err(StorageError::io("write", &self.path))
    }

    /// Reads frames back until `removals` is full or none is left.
    pub(super) fn fill(&mut self, removals: &mut Removals) -> Result<()> {
        while !removals.is_full()
            && let Some(length) = self.lengths.pop_front()
        {
            let mut bytes = vec![0; length];
            self.file.read_at(self.offset, &mut bytes).map_err(StorageError::io("read", &self.path))?;
            self.offset += length as u64;
            let (Head::Removals { by }, payload) = frame::decode(&Bytes::from(bytes))? else {
                return Err(bad("is out of order"));
            };
            removals.add(by, &payload)?;
        }
        Ok(())
    }
}
