//! Finding damage before a query does, and remembering it for the coordinator, which has the replica copied anew.

use super::history::Run;
use super::identity::identities;
use crate::deletes;
use crate::error::{Result, StorageError};
use crate::store::{Core, Store};
use proto::{CommitSeq, Digest, ReplicaId};
use segment::OpenSegment;

impl Store {
    /// Checks all files of the replica as the disk has them now, and sums up the rows that the snapshot shows.
    ///
    /// # Errors
    /// As `scan`.
    pub fn digest(&self, id: ReplicaId, snapshot: CommitSeq) -> Result<Digest, StorageError> {
        self.core.digest(id, snapshot).inspect_err(|error| self.core.note_damage(id, error))
    }

    /// For errors that come out of a scan: `status` lists the replica from now on, if the error is about its files.
    pub fn note_damage(&self, id: ReplicaId, error: &StorageError) {
        self.core.note_damage(id, error);
    }
}

impl Core {
    pub(in crate::store) fn note_damage(&self, id: ReplicaId, error: &StorageError) {
        let is_damage = matches!(error, StorageError::Damaged { .. } | StorageError::Io { action: "read", .. });
        if is_damage && self.state.lock().damaged.insert(id) {
            proto::mark!("recovery: a damaged replica is found");
            tracing::error!(replica = %id, %error, "a replica is damaged");
        }
    }

    fn digest(&self, id: ReplicaId, snapshot: CommitSeq) -> Result<Digest> {
        self.check_listed(id)?;
        let history = self.history(id, None, |_, _| true)?;
        history.check_snapshot(snapshot)?;
        let mut digest = Digest::default();
        for run in &history.runs {
            if let Run::Segment(_, segment, _) = run {
                segment.verify_blocks()?;
            }
            let hidden = run.deletes().hidden(snapshot);
            for versions in run.matching(&[])? {
                self.check()?;
                for row in
                    identities(&versions?.filtered(|seq, position| seq <= snapshot && !hidden.contains(position))?)?
                {
                    digest = Digest { rows: digest.rows + 1, hash: digest.hash.wrapping_add(row as u64) };
                }
            }
        }
        Ok(digest)
    }

    /// What is read once and then remembered: that the files are there, their footers, and the deletes file.
    fn check_listed(&self, id: ReplicaId) -> Result<()> {
        let (vfs, dir) = (self.vfs.as_ref(), self.segments_dir());
        // No file goes while it is listed.
        let durable = self.durable.lock();
        let Some(record) = durable.chunks.get(&id) else { return Ok(()) };
        for path in record.file_names(id).map(|name| dir.join(name)) {
            if !vfs.exists(&path).map_err(StorageError::io("look for", &path))? {
                return Err(StorageError::damaged(&path, 0, "the file is missing"));
            }
        }
        for segment in &record.segments {
            OpenSegment::open(vfs, &dir.join(segment.file_name(id)), segment)?;
        }
        record.deletes.iter().try_for_each(|file| deletes::load(vfs, &dir, id, file).map(drop))
    }
}
