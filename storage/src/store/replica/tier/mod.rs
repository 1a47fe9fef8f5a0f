//! Moves of a replica between the data directory and a tier. A tiered chunk is an ordinary chunk whose segments are elsewhere: late
//! rows and removals stay local, and every snapshot shows what it showed before.
//!
//! 1. `rewrite` writes the versions up to a snapshot as new segments, each with one range of series.
//! 2. For the bucket, one replica uploads them as a `set`, and all read its references back.
//! 3. `adopt` adds the replica's own later commits, and puts the result in the replica's place.
//!
//! `download` is the way back, and `stats` tells what has changed since a move.
//!
//! Invariants
//! - A move is one edit of the manifest, which also records the version of its goal.
//! - A replica's version never falls. So the leader may delete a set once all replicas have a higher one.
//! - A store never deletes an object.

mod adopt;
mod download;
mod rewrite;
mod set;
mod stats;

use crate::error::{Result, StorageError};
use crate::store::state::State;
use crate::store::{Core, Store};
use proto::bucket::Objects;
use proto::failpoint::Bug;
use proto::tier::{MoveStep, ReplicaMove};
use proto::{CommitSeq, Error, Reaction, ReplicaId, SqlState};
use segment::Place;
use std::sync::Arc;

/// It is told the bytes of each segment that was written. It may sleep, or end the move.
type Pace<'a> = &'a mut dyn FnMut(u64) -> Result<()>;

impl Store {
    /// Takes one step towards a goal, unless the replica has reached it. Durable on return. The replica must be in sync; one that has
    /// nothing can also adopt a set. `pace` is told the bytes of each segment, may sleep, and returns whether to go on.
    ///
    /// # Errors
    /// 55006 while the replica is being written; 72000 if only a later snapshot can help; 55000 if the replica has a higher version,
    /// or the store lacks that tier; those of `scan`; the tier's and the disk's.
    pub fn move_replica(&self, request: &ReplicaMove, pace: &mut dyn FnMut(u64) -> bool) -> Result<(), StorageError> {
        let (core, id, version) = (&self.core, request.replica, request.version);
        let _one_at_a_time = core.tiering.lock();
        let mut pace = |bytes: u64| {
            self.check_epoch(request.epoch)?;
            if pace(bytes) { core.check() } else { Err(refused("the move was canceled")) }
        };
        pace(0)?;
        check_goal(&core.state.lock(), id, version)?;
        if core.state.lock().tiers.version(id) == version {
            return Ok(());
        }
        match request.step {
            MoveStep::Upload(set) => core.write_set(id, &set.prefix(), version, &mut pace),
            MoveStep::Adopt(set) => core.adopt(core.read_set(id, &set.prefix(), version)?, version),
            MoveStep::ToDirectory { snapshot } => core.move_to_directory(id, version, snapshot, &mut pace),
            MoveStep::Download => core.download(id, version, &mut pace),
        }
    }
}

impl Core {
    fn move_to_directory(
        self: &Arc<Self>,
        id: ReplicaId,
        version: CommitSeq,
        snapshot: CommitSeq,
        pace: Pace,
    ) -> Result<()> {
        let dir = self.places.tier.as_ref().ok_or_else(|| refused("the data node has no --tier-dir"))?;
        // A long transaction would make each rewrite useless.
        drop(self.when_idle(id)?);
        let rewritten =
            self.rewrite(id, version, snapshot, dir, &mut |record| pace(record.bytes).map(|()| Place::Directory))?;
        self.adopt(rewritten, version)
    }

    pub(super) fn bucket(&self) -> Result<&dyn Objects> {
        self.options.bucket.as_deref().ok_or_else(|| refused("the data node has no --tier-to"))
    }
}

fn check_goal(state: &State, id: ReplicaId, version: CommitSeq) -> Result<()> {
    if state.dropped.contains(id) {
        return Err(StorageError::ChunkDropped(id));
    }
    if version < state.tiers.version(id) && !Bug::TierLowerVersion.is_on() {
        return Err(refused("the replica has made a later move between tiers"));
    }
    Ok(())
}

fn refused(reason: &str) -> StorageError {
    StorageError::Move(Box::new(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, reason)))
}

fn busy() -> StorageError {
    let error = Error::new(SqlState::OBJECT_IN_USE, "the chunk cannot move while it is being written");
    StorageError::Move(Box::new(error.reaction(Reaction::Retry)))
}

fn unusable(reason: &str) -> StorageError {
    StorageError::Move(Box::new(Error::new(
        SqlState::SNAPSHOT_TOO_OLD,
        format!("the chunk has to be rewritten again: {reason}"),
    )))
}
