//! The log as the algorithm reads it: entries in memory behind the last snapshot, and what a start must know. It writes
//! nothing; `disk` fills it at start, `core` keeps it level with what was persisted.
//!
//! ```text
//! … truncated | entries …………………………………… last
//!                   ^ snapshot.index, at or above truncated
//! ```
//! Entries a snapshot already covers stay a while, so that a member that is a little behind gets them, not the snapshot.
//!
//! Memory: all entries since the last snapshot, `ENTRIES_KEPT` before it, and the snapshot itself.

use super::configuration::Configuration;
use bytes::Bytes;
use proto::peer::{EntryId, LogState};
use raft::prelude::{Entry, EntryType, HardState, Snapshot, SnapshotMetadata};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};
use std::collections::VecDeque;

/// Entries before the snapshot that stay for members that lag.
const ENTRIES_KEPT: u64 = 1000;
/// What an entry counts on top of its data where sizes are limited.
const ENTRY_OVERHEAD_BYTES: u64 = 24;
/// How much of an entry its checksum covers. It is computed in every round, so a long entry must not cost more.
const CHECKSUM_BYTES_MAX: usize = 1024;

pub struct Entries {
    pub(super) state: HardState,
    /// As of the last entry that was applied.
    pub(super) configuration: Configuration,
    snapshot: Snapshot,
    /// Index and term of the entry before the first.
    truncated: (u64, u64),
    entries: VecDeque<Entry>,
}

impl Entries {
    /// What a snapshot alone says. `index` at least 1: an index of 0 means "no snapshot" to the algorithm.
    pub(super) fn new(members: impl Into<Configuration>, index: u64, term: u64, state: Bytes) -> Entries {
        assert!(index > 0 && term > 0, "a group begins with a snapshot");
        let configuration = members.into();
        let snapshot = snapshot(&configuration, index, term, state);
        let state = HardState { term, commit: index, ..HardState::default() };
        Entries { state, configuration, snapshot, truncated: (index, term), entries: VecDeque::new() }
    }

    pub fn voters(&self) -> &[u64] {
        &self.configuration.voters
    }

    /// Whether the configuration has changed since the snapshot.
    pub(super) fn needs_snapshot(&self) -> bool {
        let stored = self.meta().get_conf_state();
        stored.voters != self.configuration.voters || stored.learners != self.configuration.learners
    }

    /// As of the last entry, committed or not.
    pub(super) fn last_configuration(&self) -> Configuration {
        self.entries.iter().rev().find_map(Configuration::of_entry).unwrap_or_else(|| self.configuration.clone())
    }

    /// Everything up to here is in the snapshot's state.
    pub fn snapshot_index(&self) -> u64 {
        self.meta().index
    }

    /// The state machine as it was at `snapshot_index`.
    pub fn snapshot_state(&self) -> &Bytes {
        &self.snapshot.data
    }

    /// What a start may apply to the snapshot's state: index and data. Of a member that is alone that is all there is,
    /// else what is known to be committed. Entries of new leaders are left out, they have no data.
    pub fn since_snapshot(&self) -> impl Iterator<Item = (u64, &Bytes)> {
        self.since_snapshot_until(if self.voters().len() == 1 { self.last() } else { self.state.commit })
    }

    pub(super) fn since_snapshot_until(&self, until: u64) -> impl Iterator<Item = (u64, &Bytes)> {
        let since =
            self.entries.iter().filter(move |entry| entry.index > self.snapshot_index() && entry.index <= until);
        since
            .filter(|entry| entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty())
            .map(|entry| (entry.index, &entry.data))
    }

    pub fn last(&self) -> u64 {
        self.truncated.0 + self.entries.len() as u64
    }

    /// What the other members are told when they connect.
    pub fn log_state(&self) -> LogState {
        let entry = |index| EntryId { term: self.term_of(index).unwrap_or_default(), index };
        LogState {
            term: self.state.term,
            committed: entry(self.commit()),
            committed_checksum: self.checksum_of(self.commit()),
            last: entry(self.last()),
        }
    }

    pub(super) fn commit(&self) -> u64 {
        self.state.commit
    }

    pub(super) fn term_of(&self, index: u64) -> Option<u64> {
        match index.checked_sub(self.truncated.0)? {
            0 => Some(self.truncated.1),
            offset => self.entries.get(offset as usize - 1).map(|entry| entry.term),
        }
    }

    /// `None` for an entry that is not here.
    pub(super) fn checksum_of(&self, index: u64) -> Option<u32> {
        let data = &self.entries.get(index.checked_sub(self.truncated.0 + 1)? as usize)?.data;
        Some(crc32c::crc32c(&data[..data.len().min(CHECKSUM_BYTES_MAX)]))
    }

    /// Adds an entry; whatever was at its place and behind it was never committed, and goes.
    pub(super) fn push(&mut self, entry: Entry) {
        assert!(entry.index > self.truncated.0, "entry {} is already in a snapshot", entry.index);
        assert!(entry.index <= self.last() + 1, "entry {} leaves a gap behind {}", entry.index, self.last());
        self.entries.truncate((entry.index - self.truncated.0 - 1) as usize);
        self.entries.push_back(entry);
    }

    /// Drops all entries behind the snapshot.
    pub(super) fn forget_tail(&mut self) {
        self.entries.truncate((self.snapshot_index() - self.truncated.0) as usize);
    }

    /// Another member's snapshot takes the place of everything.
    pub(super) fn install(&mut self, snapshot: Snapshot) {
        let meta = snapshot.get_metadata();
        assert!(meta.index >= self.meta().index, "a snapshot never goes back");
        self.configuration = Configuration::of_state(meta.get_conf_state());
        self.truncated = (meta.index, meta.term);
        self.state.commit = self.state.commit.max(meta.index);
        self.entries.clear();
        self.snapshot = snapshot;
    }

    /// A snapshot of our own, of an index that was applied.
    pub(super) fn compact(&mut self, index: u64, state: Bytes) {
        self.assert_compactable(index);
        let term = self.term_of(index).expect("an index between the snapshot and the last entry");
        // Only founders may replay the log from its beginning. A newcomer's first state may be that of another release.
        let until = index.saturating_sub(ENTRIES_KEPT).max(if self.needs_snapshot() { 2 } else { 0 });
        self.snapshot = snapshot(&self.configuration, index, term, state);
        while self.truncated.0 < until {
            let entry = self.entries.pop_front().expect("entries reach up to the last");
            self.truncated = (entry.index, entry.term);
        }
    }

    pub(super) fn assert_compactable(&self, index: u64) {
        assert!(index >= self.meta().index && index <= self.state.commit, "a snapshot is of what is committed");
    }

    fn meta(&self) -> &SnapshotMetadata {
        self.snapshot.get_metadata()
    }
}

fn snapshot(configuration: &Configuration, index: u64, term: u64, state: Bytes) -> Snapshot {
    let mut snapshot = Snapshot { data: state, ..Snapshot::default() };
    let meta = snapshot.mut_metadata();
    (meta.index, meta.term) = (index, term);
    meta.set_conf_state(configuration.to_state());
    snapshot
}

impl Storage for Entries {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.state.clone(), self.configuration.to_state()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.truncated.0 {
            return Err(Error::Store(StorageError::Compacted));
        }
        assert!(high <= self.last() + 1, "entries up to {high} were asked for, the last is {}", self.last());
        let max = max_size.into().unwrap_or(u64::MAX);
        let mut size = 0;
        let start = (low - self.truncated.0 - 1) as usize;
        let wanted = self.entries.range(start..start + (high - low) as usize);
        let fits = |entry: &&Entry| {
            let first = size == 0;
            size += entry.data.len() as u64 + ENTRY_OVERHEAD_BYTES;
            first || size <= max
        };
        Ok(wanted.take_while(fits).cloned().collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match self.term_of(index) {
            Some(term) => Ok(term),
            None if index < self.truncated.0 => Err(Error::Store(StorageError::Compacted)),
            None => Err(Error::Store(StorageError::Unavailable)),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.truncated.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, request_index: u64, _: u64) -> raft::Result<Snapshot> {
        match self.meta().index >= request_index {
            true => Ok(self.snapshot.clone()),
            false => Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, term: u64, bytes: usize) -> Entry {
        Entry { index, term, data: vec![7; bytes].into(), ..Entry::default() }
    }

    fn read(entries: &Entries, low: u64, high: u64, max: u64) -> Vec<(u64, u64)> {
        let read = Storage::entries(entries, low, high, max, GetEntriesContext::empty(false)).unwrap();
        read.iter().map(|entry| (entry.index, entry.term)).collect()
    }

    #[test]
    fn an_entry_replaces_its_place_and_all_behind_it() {
        let mut entries = Entries::new(vec![1], 1, 1, Bytes::new());
        (2..6).for_each(|index| entries.push(entry(index, 1, 0)));
        entries.push(entry(3, 2, 0));
        assert_eq!(read(&entries, 2, 4, u64::MAX), [(2, 1), (3, 2)]);
        assert_eq!((entries.last(), entries.term_of(4), entries.term_of(1)), (3, None, Some(1)));
    }

    #[test]
    fn reading_stops_at_the_size_asked_for_but_gives_one_entry_at_least() {
        let mut entries = Entries::new(vec![1], 1, 1, Bytes::new());
        (2..6).for_each(|index| entries.push(entry(index, 1, 100)));
        assert_eq!(read(&entries, 2, 6, 0), [(2, 1)]);
        assert_eq!(read(&entries, 2, 6, 250), [(2, 1), (3, 1)]);
        assert_eq!(read(&entries, 3, 6, u64::MAX), [(3, 1), (4, 1), (5, 1)]);
    }

    #[test]
    fn a_snapshot_keeps_the_youngest_entries_for_those_who_lag() {
        let mut entries = Entries::new(vec![1], 1, 1, Bytes::new());
        let last = ENTRIES_KEPT + 500;
        (2..=last).for_each(|index| entries.push(entry(index, 1, 0)));
        entries.state.commit = last;
        entries.compact(last - 10, Bytes::from_static(b"state"));
        assert_eq!(entries.snapshot_index(), last - 10);
        assert_eq!(entries.first_index().unwrap(), last - 10 - ENTRIES_KEPT + 1);
        assert_eq!(entries.last(), last);
        let compacted = Storage::entries(&entries, 2, 3, None, GetEntriesContext::empty(false));
        assert_eq!(compacted, Err(Error::Store(StorageError::Compacted)));
        assert_eq!(Storage::snapshot(&entries, 5, 2).unwrap().data, "state");
    }
}
