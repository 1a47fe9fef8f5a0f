//! Moves between tiers. The twin knows nothing of them, because they change no answer.

use super::super::tiers::{set, step};
use super::*;
use proto::tier::MoveStep;
use proto::{Scalar, SqlState};
use vfs::Fault;

impl Life {
    pub(super) fn change_tier(&mut self) {
        // Otherwise most moves would give way.
        (0..self.dice.below(12)).for_each(|_| self.commit());
        if self.dice.below(2) == 0 {
            self.vacuum();
        }
        let chunk = self.any_chunk();
        let id = ReplicaId(chunk);
        let (before, last) = (self.store().tier_stats(id), self.store().last_commits(&[id]).unwrap());
        (self.seq, self.number) = (self.seq + 1, self.number + 1);
        let (version, set) = (self.seq - self.dice.below(self.seq - before.version.0), set(chunk, self.number));
        let (what, steps) = match self.dice.below(5) {
            0 | 1 => ("move to the bucket", vec![MoveStep::Upload(set), MoveStep::Adopt(set)]),
            2 | 3 => ("move to the directory", vec![MoveStep::ToDirectory { snapshot: CommitSeq(version) }]),
            _ => ("download", vec![MoveStep::Download]),
        };
        let is_cut = self.dice.below(4) == 0;
        if is_cut {
            self.vfs.set_fault(Fault::Crash(self.dice.below(30)));
        }
        let moved = steps.into_iter().try_for_each(|one| step(self.store(), chunk, version, one));
        let has_crashed = self.vfs.crashed();
        if is_cut {
            self.vfs.restart();
            self.store = None;
            self.come_back();
        }
        let after = self.store().tier_stats(id);
        assert!(after.version == CommitSeq(version) || moved.is_err() && after.version == before.version);
        match moved {
            _ if has_crashed => self.counts.add("power cut within a move"),
            Ok(()) => {
                let (all, old) = (self.twin.rows(chunk, self.seq), self.twin.rows(chunk, version));
                let late = all.iter().filter(|row| what == "download" || !old.contains(row)).count();
                assert_eq!(after.late_rows, late as u64);
                assert!(is_cut || self.store().last_commits(&[id]).unwrap() == last);
                if before.rows + after.rows > 0 {
                    self.counts.add(if after.rows > 0 && all != old { "move with later commits" } else { what });
                }
            }
            Err(StorageError::ChunkDropped(_)) => assert!(self.twin.dropped.contains(&chunk)),
            Err(StorageError::InDoubt { .. }) => assert!(self.twin.closed(chunk)),
            Err(StorageError::SnapshotTooOld { .. }) if version < self.twin.floor => {
                self.counts.add("move with a snapshot too old")
            }
            Err(StorageError::Move(error)) if error.code == SqlState::OBJECT_IN_USE => {
                self.counts.add("move that gives way")
            }
            Err(error) => panic!("{what}: {error}"),
        }
        // As the leader would.
        if let Some(former) = before.set.filter(|_| after.version > before.version) {
            let bucket = self.bucket.as_ref().unwrap();
            for key in bucket.keys().iter().filter(|key| key.starts_with(&former)) {
                bucket.remove(key);
            }
        }
        self.check(chunk);
    }

    /// The range of a segment's series hides no row.
    pub(super) fn check_series(&self, chunk: u32, snapshot: u64, rows: &[Row]) {
        let host = Some(format!("host_{}", self.dice.clone().below(6)));
        let predicates = vec![range(HOST, host.clone().map(Scalar::Text), host.clone().map(Scalar::Text))];
        let found =
            rows_of(self.store().scan(ScanRequest { predicates, ..request(chunk, snapshot) }).unwrap()).unwrap();
        let count = |rows: &[Row]| rows.iter().filter(|row| row.host == host).count();
        assert_eq!(count(&found), count(rows));
    }
}
