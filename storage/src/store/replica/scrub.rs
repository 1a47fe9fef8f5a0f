//! Finding damage before a query does, and remembering it for the coordinator, which has the replica copied anew.

use super::history::{ObjectAccess, Run};
use super::identity::identities;
use crate::error::{Result, StorageError};
use crate::manifest::deletes;
use crate::store::{Core, Store};
use proto::{CommitSeq, Digest, ReplicaId, SqlState};

impl Store {
    /// Checks all files of the replica as the disk has them now, and sums up the rows that the snapshot shows.
    ///
    /// # Errors
    /// As `scan`.
    pub fn digest(&self, id: ReplicaId, snapshot: CommitSeq) -> Result<Digest, StorageError> {
        let digest =
            self.core.digest(ObjectAccess::Uncached, id, snapshot).inspect_err(|error| self.note_damage(id, error))?;
        self.core.state.lock().tiers.damaged.remove(&id);
        Ok(digest)
    }

    /// As `digest`, but it checks only the sizes of segments in the bucket, and leaves their rows out.
    pub fn digest_without_set(&self, id: ReplicaId, snapshot: CommitSeq) -> Result<Digest, StorageError> {
        self.core.digest(ObjectAccess::Unopened, id, snapshot).inspect_err(|error| self.note_damage(id, error))
    }

    /// For errors that come out of a scan: `status` lists the replica from now on, if the error is about its files.
    pub fn note_damage(&self, id: ReplicaId, error: &StorageError) {
        self.core.note_damage(id, error);
    }
}

impl Core {
    pub(in crate::store) fn note_damage(&self, id: ReplicaId, error: &StorageError) {
        if matches!(error, StorageError::Bucket(error) if error.code == SqlState::DATA_CORRUPTED) {
            let mut state = self.state.lock();
            if !state.dropped.contains(id) && state.tiers.damaged.insert(id) {
                tracing::error!(replica = %id, %error, "an object of a tiered chunk is missing or damaged");
            }
        }
        let is_damage = matches!(error, StorageError::Damaged { .. } | StorageError::Io { action: "read", .. });
        if is_damage && self.state.lock().damaged.insert(id) {
            proto::mark!("recovery: a damaged replica is found");
            tracing::error!(replica = %id, %error, "a replica is damaged");
        }
    }

    fn digest(&self, access: ObjectAccess, id: ReplicaId, snapshot: CommitSeq) -> Result<Digest> {
        self.check_listed(id)?;
        let history = self.history_with(access, id, None, |_, _| true)?;
        history.check_snapshot(snapshot)?;
        history.unopened.iter().try_for_each(|(record, _)| self.check_object(record))?;
        let mut digest = Digest::default();
        for run in &history.runs {
            if let Run::Segment(_, segment, _) = run {
                segment.verify_blocks()?;
            }
            let hidden = run.deletes().hidden(snapshot);
            for versions in run.matching(&[])? {
                self.check()?;
                let shown = versions?.filtered(|seq, position| seq <= snapshot && !hidden.contains(position))?;
                for row in identities(&shown, &history.dropped.ignored)? {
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
        for path in self.places.files_of(id, record) {
            if !vfs.exists(&path).map_err(StorageError::io("look for", &path))? {
                return Err(StorageError::damaged(&path, 0, "the file is missing"));
            }
        }
        for segment in record.segments.iter().filter(|segment| segment.place.key().is_none()) {
            self.places.segment(id, segment.clone()).open_uncached(vfs)?;
        }
        record.deletes.iter().try_for_each(|file| deletes::load(vfs, &dir, id, file).map(drop))
    }
}
