//! An append-only log of records in a directory of files: the node's write-ahead log and the coordinator's two-phase
//! log. It knows nothing of what the records mean.
//!
//! Invariants
//! - Records come back in the order of `append`, each exactly as it was, or opening fails with the file and offset.
//! - A record is durable once `sync` of its `Lsn` returned; one fsync serves all who wait (group commit).
//! - After a failed write or fsync the log is poisoned: every call fails, nothing is retried. The one exception is a
//!   full disk: the part written is cut off again, and only if that fails too is the log poisoned.
//! - Buffered records reach the file before any later one. They stay buffered while the disk is full.
//! - One thread at a time is inside fsync: of two, the operating system may tell only one of an error.
//! - A file is synced before the next one is made; `recover` rests on it. The bytes: see `record`.

mod record;
mod recover;
#[cfg(test)]
mod tests;

use crate::Lsn;
use crate::error::{Result, SYNC, StorageError};
use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};
use proto::metrics::METRICS;
use proto::{failpoint, in_place};
use record::{FILE_HEADER_BYTES, FileHeader};
use std::collections::VecDeque;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use vfs::{Vfs, VfsFile};

/// Longest payload of one record: a whole wire message and room for its frame.
pub const RECORD_BYTES_MAX: usize = 128 << 20;

#[derive(Debug, Clone)]
pub struct LogOptions {
    /// A file that would grow beyond it is closed and the next one begun. A longer record gets a file of its own.
    pub segment_bytes_max: u64,
    /// The log was durable up to here, as another file says: what is missing or bad before it is damage, no torn tail.
    pub durable_end: Lsn,
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions { segment_bytes_max: 64 << 20, durable_end: Lsn(0) }
    }
}

pub struct Log {
    vfs: Arc<dyn Vfs>,
    dir: PathBuf,
    options: LogOptions,
    state: Mutex<State>,
    sync_ended: Condvar,
    /// Held by the one thread that removes files. It is taken before `state`.
    truncating: Mutex<()>,
    /// The last answer of `bytes`.
    known_bytes: AtomicU64,
    /// A copy of `State::end`. The store asks for it under its own lock, and must not wait for a write then.
    end: AtomicU64,
}

struct State {
    /// The last of `files`.
    file: Arc<dyn VfsFile>,
    /// Starts of all files, oldest first.
    files: VecDeque<u64>,
    end: u64,
    /// The last records before `end`, which are not in the file yet.
    buffer: Vec<u8>,
    /// Everything before it is durable.
    synced: u64,
    /// `header_crc` of the last record.
    chain: u32,
    /// A thread is inside fsync.
    syncing: bool,
    poison: Option<String>,
}

impl Log {
    /// Opens the log in `dir`, which is made when missing. `visit` gets every intact record in order; its `Bytes` are
    /// slices of the file, 8-byte aligned within it. A torn tail of the last file is cut.
    ///
    /// # Errors
    /// Damage anywhere else (file and offset named), the disk's errors, and those of `visit`.
    pub fn open(
        vfs: Arc<dyn Vfs>,
        dir: &Path,
        options: LogOptions,
        visit: &mut dyn FnMut(Lsn, Bytes) -> Result<(), StorageError>,
    ) -> Result<Log, StorageError> {
        recover::open(vfs, dir, options, visit)
    }

    /// Like `open`, but changes nothing. Where the log starts and ends.
    pub fn verify(
        vfs: &dyn Vfs,
        dir: &Path,
        durable_end: Lsn,
        visit: &mut dyn FnMut(Lsn, Bytes) -> Result<(), StorageError>,
    ) -> Result<Range<Lsn>, StorageError> {
        recover::check_only(vfs, dir, durable_end, visit)
    }

    /// Adds one record, the concatenation of `parts`, which must not be empty. Ordered, not yet durable.
    ///
    /// # Errors
    /// A full disk (nothing was added), a record beyond `RECORD_BYTES_MAX`, or a poisoned log.
    pub fn append(&self, parts: &[&[u8]]) -> Result<Lsn, StorageError> {
        self.append_buffered(parts, 0)
    }

    /// As `append`, but up to `buffer_bytes` of such records stay in memory until the next write or their `sync`. They are lost with the
    /// process, and a full disk is reported to that later call.
    ///
    /// # Errors
    /// As `append`.
    pub fn append_buffered(&self, parts: &[&[u8]], buffer_bytes: usize) -> Result<Lsn, StorageError> {
        let bytes = parts.iter().map(|part| part.len()).sum::<usize>();
        assert!(bytes > 0, "an empty record is a mark");
        if bytes > RECORD_BYTES_MAX {
            return Err(StorageError::RecordTooLong { bytes, max: RECORD_BYTES_MAX });
        }
        self.write(parts, buffer_bytes)
    }

    /// Adds a record that nobody visits, durable on return: it proves that all before it was durable.
    pub fn mark(&self) -> Result<(), StorageError> {
        self.sync(self.end())?;
        let lsn = self.write(&[], 0)?;
        self.sync(lsn)
    }

    /// Blocks until the record at `lsn` and all before it are durable.
    ///
    /// # Errors
    /// The failed fsync, which poisons the log: whether the record is durable is then unknown. A full disk, if it is still buffered.
    pub fn sync(&self, lsn: Lsn) -> Result<(), StorageError> {
        let mut state = self.state.lock();
        let wanted = lsn.0.saturating_add(1).min(state.end);
        loop {
            state.check()?;
            if state.synced >= wanted {
                return Ok(());
            }
            if state.syncing {
                self.sync_ended.wait(&mut state);
                continue;
            }
            if state.written() < wanted {
                self.flush(&mut state, &[])?;
            }
            let (target, file) = (state.written(), Arc::clone(&state.file));
            state.syncing = true;
            let outcome = MutexGuard::unlocked(&mut state, || file.sync());
            state.syncing = false;
            self.sync_ended.notify_all();
            match outcome {
                Ok(()) => {
                    METRICS.log_syncs.add(1);
                    state.synced = state.synced.max(target);
                }
                Err(source) => return Err(self.poison(&mut state, SYNC, source)),
            }
        }
    }

    /// The position behind the last record; the next one begins there, or behind a file header.
    pub fn end(&self) -> Lsn {
        Lsn(self.end.load(Ordering::SeqCst))
    }

    /// The size of its files. Never waits: while the log is being written, it repeats its last answer.
    pub fn bytes(&self) -> u64 {
        if let Some(state) = self.state.try_lock() {
            self.known_bytes.store(state.end - state.files[0], Ordering::Relaxed);
        }
        self.known_bytes.load(Ordering::Relaxed)
    }

    /// Everything before it was removed.
    pub fn start(&self) -> Lsn {
        Lsn(*self.state.lock().files.front().expect("a log has a file"))
    }

    /// Begins a new file, so that `truncate_before` can remove all records so far.
    ///
    /// # Errors
    /// As `append`.
    pub fn begin_file(&self) -> Result<(), StorageError> {
        let mut state = self.state.lock();
        self.sync_ended.wait_while(&mut state, |state| state.syncing);
        state.check()?;
        self.rotate(&mut state)
    }

    /// Whether `truncate_before` would remove a file.
    pub fn has_file_before(&self, lsn: Lsn) -> bool {
        self.state.lock().files.get(1).is_some_and(|second| *second <= lsn.0)
    }

    /// Removes the files that hold only records before `lsn`; never the last file. Appends and syncs go on meanwhile, because
    /// removing a large file can take tens of milliseconds.
    pub fn truncate_before(&self, lsn: Lsn) -> Result<(), StorageError> {
        let _one_at_a_time = self.truncating.lock();
        let mut state = self.state.lock();
        state.check()?;
        while state.files.len() > 1 && state.files[1] <= lsn.0 {
            let path = self.dir.join(file_name(state.files[0]));
            MutexGuard::unlocked(&mut state, || self.vfs.remove(&path)).map_err(StorageError::io("remove", &path))?;
            state.files.pop_front();
            // After each file, so that a crash cannot bring back an older file without a younger one.
            let synced = MutexGuard::unlocked(&mut state, || self.vfs.sync_dir(&self.dir));
            synced.map_err(|source| self.poison(&mut state, SYNC, source))?;
        }
        Ok(())
    }

    fn write(&self, parts: &[&[u8]], buffer_bytes: usize) -> Result<Lsn, StorageError> {
        let mut state = in_place::lock(&self.state);
        let framed = record::framed_len(parts.iter().map(|part| part.len()).sum());
        loop {
            state.check()?;
            let file_bytes = state.end - state.files.back().expect("a log has a file");
            if file_bytes == FILE_HEADER_BYTES || file_bytes + framed <= self.options.segment_bytes_max {
                break;
            }
            match state.syncing {
                true => in_place::blocking(|| self.sync_ended.wait(&mut state)),
                false => in_place::blocking(|| self.rotate(&mut state))?,
            }
        }
        let lsn = state.end;
        let (header, padding, chain) = record::frame(parts, lsn, state.chain, state.synced);
        let mut whole = Vec::with_capacity(parts.len() + 2);
        whole.push(header.as_slice());
        whole.extend_from_slice(parts);
        whole.push(padding);
        if failpoint::is_next("r2") {
            // Half of the record reaches the file, as when the machine stops in the middle.
            let torn = whole.concat();
            state.file.append(&[&state.buffer[..], &torn[..torn.len() / 2]]).ok();
        }
        failpoint::pass("r2");
        match state.buffer.len() + framed as usize <= buffer_bytes {
            true => whole.iter().for_each(|part| state.buffer.extend_from_slice(part)),
            false => in_place::blocking(|| self.flush(&mut state, &whole))?,
        }
        METRICS.log_bytes.add(framed);
        state.end += framed;
        self.end.store(state.end, Ordering::SeqCst);
        state.chain = chain;
        Ok(Lsn(lsn))
    }

    /// Writes the buffer, and `more` after it.
    fn flush(&self, state: &mut State, more: &[&[u8]]) -> Result<(), StorageError> {
        let parts = std::iter::once(&state.buffer[..]).chain(more.iter().copied()).collect::<Vec<_>>();
        let appended = state.file.append(&parts);
        appended.map_err(|source| self.undo_write(state, source))?;
        state.buffer.clear();
        Ok(())
    }

    /// After a failed append: a full disk is survived if the file can be cut to what it was.
    fn undo_write(&self, state: &mut State, source: std::io::Error) -> StorageError {
        let file_start = *state.files.back().expect("a log has a file");
        let path = self.dir.join(file_name(file_start));
        let error = StorageError::Io { action: "write", path, source };
        if error.is_disk_full() && state.file.truncate(state.written() - file_start).is_ok() {
            return error;
        }
        state.poison = Some(error.to_string());
        error
    }

    /// While no thread is inside fsync.
    fn rotate(&self, state: &mut State) -> Result<(), StorageError> {
        if !state.buffer.is_empty() {
            self.flush(state, &[])?;
        }
        if state.synced < state.end {
            state.file.sync().map_err(|source| self.poison(state, SYNC, source))?;
            state.synced = state.end;
            self.sync_ended.notify_all();
        }
        let header = FileHeader { start: state.end, chain: state.chain };
        match new_file(self.vfs.as_ref(), &self.dir, header) {
            Ok(file) => {
                state.files.push_back(state.end);
                state.end += FILE_HEADER_BYTES;
                self.end.store(state.end, Ordering::SeqCst);
                state.synced = state.end;
                state.file = file;
                Ok(())
            }
            Err(error) => {
                if !error.is_disk_full() || self.remove_leftover(state.end).is_err() {
                    state.poison = Some(error.to_string());
                }
                Err(error)
            }
        }
    }

    /// A file that could not be made must not come back after a crash, when the file before it has grown past its start.
    fn remove_leftover(&self, start: u64) -> std::io::Result<()> {
        let path = self.dir.join(file_name(start));
        match self.vfs.exists(&path)? {
            true => self.vfs.remove(&path).and_then(|()| self.vfs.sync_dir(&self.dir)),
            false => Ok(()),
        }
    }

    fn poison(&self, state: &mut State, action: &'static str, source: std::io::Error) -> StorageError {
        let path = self.dir.join(file_name(*state.files.back().expect("a log has a file")));
        let error = StorageError::Io { action, path, source };
        state.poison = Some(error.to_string());
        error
    }
}

impl State {
    /// Where the last file ends.
    fn written(&self) -> u64 {
        self.end - self.buffer.len() as u64
    }

    fn check(&self) -> Result<(), StorageError> {
        self.poison.as_ref().map_or(Ok(()), |reason| Err(StorageError::Poisoned(reason.clone())))
    }
}

/// An empty log file, durable with its name.
fn new_file(vfs: &dyn Vfs, dir: &Path, header: FileHeader) -> Result<Arc<dyn VfsFile>> {
    let path = dir.join(file_name(header.start));
    let file = vfs.create(&path).map_err(StorageError::io("create", &path))?;
    file.append(&[&header.encode()]).map_err(StorageError::io("write", &path))?;
    file.sync().map_err(StorageError::io(SYNC, &path))?;
    vfs.sync_dir(dir).map_err(StorageError::io(SYNC, dir))?;
    Ok(file)
}

fn file_name(start: u64) -> String {
    format!("{start:016x}.log")
}

fn parse_file_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".log").filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}
