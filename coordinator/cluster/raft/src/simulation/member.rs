//! One member: its disk, which outlives it, and the process that runs on it now and then.

use super::app::App;
use crate::core::{Core, Options};
use crate::disk::{Disk, Durable, Genesis};
use crate::entries::Entries;
use crate::step::{Input, Persist};
use bytes::Bytes;
use std::path::Path;
use std::sync::Arc;
use vfs::SimVfs;
use wal::{LogOptions, StorageError};

/// Inputs a paused or busy process lets wait; what comes then is dropped, as a full socket would.
const INBOX_MAX: usize = 5_000;

pub struct Member<A: App> {
    pub vfs: SimVfs,
    pub process: Option<Process<A>>,
    /// How often it was started; what was meant for an earlier process does not reach a later one.
    pub starts_count: u64,
    pub paused: bool,
    founders_count: u64,
    pub tick_ms: u64,
    /// See `Options::has_reports`.
    pub has_reports: bool,
    /// What an idle process had made durable when it was stopped.
    persisted: Option<Persisted>,
}

/// Term, vote, index and term of the last entry.
type Persisted = (u64, u64, u64, Option<u64>);

pub struct Process<A: App> {
    pub core: Core,
    pub disk: Disk,
    /// What was applied up to here …
    pub applied: u64,
    /// … and what it adds up to.
    pub state: A::State,
    pub inbox: Vec<Input>,
    pub work: Work,
}

/// Where a process is in its round.
pub enum Work {
    Idle,
    /// The disk is at it; `Durable` comes when it is done.
    Writing(Option<Durable>),
    /// The disk was full: the same again later.
    Refused(Persist),
}

impl<A: App> Member<A> {
    pub fn new(seed: u64, founders_count: u64) -> Member<A> {
        Member {
            vfs: SimVfs::new(seed),
            process: None,
            starts_count: 0,
            paused: false,
            founders_count,
            tick_ms: 100,
            has_reports: false,
            persisted: None,
        }
    }

    /// # Errors
    /// Those of a disk that fails in the middle of it.
    pub fn start(&mut self, member: usize, seed: u64, genesis: Bytes) -> Result<(), StorageError> {
        self.starts_count += 1;
        let voters = (1..=self.founders_count).collect();
        let genesis = || Genesis { member: member as u64 + 1, incarnation: seed, voters, state: genesis };
        let options = LogOptions { segment_bytes_max: A::SEGMENT_BYTES_MAX, ..LogOptions::default() };
        let vfs = Arc::new(self.vfs.clone());
        let (disk, entries) = Disk::open(vfs, Path::new("/raft"), options, genesis)?;
        if let Some(persisted) = self.persisted.take() {
            assert_eq!(durable_part(&entries), persisted, "member {member} starts with what was persisted");
        }
        let (applied, state) = (entries.snapshot_index(), A::decode(entries.snapshot_state()));
        let options = Options {
            snapshot_ticks: 10,
            has_reports: self.has_reports,
            ..Options::new(member as u64 + 1, seed ^ self.starts_count)
        };
        let core = Core::new(options, entries);
        self.process = Some(Process { core, disk, applied, state, inbox: Vec::new(), work: Work::Idle });
        Ok(())
    }

    /// Before a stop. In the middle of a write nobody knows what will be there.
    pub fn remember(&mut self) {
        let idle = self.process.as_ref().filter(|process| matches!(process.work, Work::Idle));
        self.persisted = idle.map(|process| durable_part(process.core.entries()));
    }

    pub fn receive(&mut self, input: Input) {
        if let Some(process) = self.process.as_mut().filter(|process| process.inbox.len() < INBOX_MAX) {
            process.inbox.push(input);
        }
    }
}

fn durable_part(entries: &Entries) -> Persisted {
    (entries.state.term, entries.state.vote, entries.last(), entries.term_of(entries.last()))
}
