//! The snapshot's file: the state machine, and what of the log it stands for. Replaced whole, under another name first.
//!
//! ```text
//!   0..8     "SERICAT\0"
//!   8..12    format version, u32 little-endian, as all that follow
//!   12..16   CRC32C of the version and the rest, u32; in version 4 of the rest alone
//!   16..24   member, u64
//!   24..32   position: records of the log before it do not count any more, u64
//!   32..40   index of the last entry in the state, u64
//!   40..48   its term, u64
//!   48..72   term, vote and commit index when it was written, 3 × u64
//!   72..80   incarnation, u64
//!   80..84   number of members, u32
//!   84..     members, u64 each with the highest bit set for a learner, then the state to the end
//! ```

use crate::configuration::Configuration;
use crate::entries::Entries;
use bytes::Bytes;
use proto::version::Window;
use raft::prelude::HardState;
use std::path::Path;
use vfs::{Vfs, read_all};
use wal::{Lsn, SYNC, StorageError};

pub const SNAPSHOT_FILE: &str = "CATALOG";
const MAGIC: &[u8; 8] = b"SERICAT\0";
/// A version before 5 knows no sequences, foreign keys, conditions and enums, one before 6 no materialized views, one
/// before 7 no functions, one before 8 no triggers, one before 11 no replicas, one before 12 no continuous aggregates, one
/// before 13 no row-level policies, one before 14 no `SECURITY DEFINER`, one before 15 no computed keys, one
/// before 16 neither the known backups nor what nodes have acknowledged: it would lose them. One before 17 has
/// definitions as SQL text, and cannot read bound ones. One before 18 has no partitions, range types, exclusion constraints
/// and transition tables. One before 19 has no history, scheduled backups and domains in routines.
/// One before 20 has no binary log entries, cluster version, joined servers and hints. One before 21 reserves no ids,
/// and records neither the domains of columns nor how keys change the case of letters. It has no composite types, holds and tier.
/// One before 22 does not record dropped chunks, converted columns, grown row types and what has paused a job. It has no finished
/// rows in continuous aggregates, no disabled foreign keys, no collations and no order of the expressions of an index. It has no
/// text search, equal NULLs in keys, constraint triggers, names of NOT NULL constraints and jobs of pg_cron, and reports PostgreSQL 15.
/// Its servers have no zones.
pub const FORMAT: Window = Window { previous: 22, current: 23 };
/// What it says is read as it is.
const OLDEST_FORMAT: u32 = 4;
const CHECKED_FROM: usize = 16;
const VOTERS_AT: usize = 84;

pub(super) struct SnapshotFile {
    pub(super) format: u32,
    pub(super) member: u64,
    pub(super) incarnation: u64,
    pub(super) position: Lsn,
    /// Behind the snapshot there are none yet.
    pub(super) entries: Entries,
}

/// Replaces the file. Durable on return.
pub(super) fn write(
    vfs: &dyn Vfs,
    dir: &Path,
    format: u32,
    (member, incarnation): (u64, u64),
    position: Lsn,
    entries: &Entries,
) -> Result<(), StorageError> {
    let (index, state) = (entries.snapshot_index(), &entries.state);
    let term = entries.term_of(index).expect("a snapshot knows its own term");
    let mut head = Vec::with_capacity(VOTERS_AT - CHECKED_FROM + 8 * entries.voters().len());
    for word in [member, position.0, index, term, state.term, state.vote, state.commit, incarnation] {
        head.extend_from_slice(&word.to_le_bytes());
    }
    head.extend_from_slice(&(entries.configuration.members().count() as u32).to_le_bytes());
    head.extend(entries.configuration.encode());
    let body = entries.snapshot_state();
    let crc = crc32c::crc32c_append(crc32c::crc32c_append(crc32c::crc32c(&format.to_le_bytes()), &head), body);
    let (path, scratch) = (dir.join(SNAPSHOT_FILE), dir.join("CATALOG.new"));
    if vfs.exists(&scratch).map_err(StorageError::io("open", &scratch))? {
        vfs.remove(&scratch).map_err(StorageError::io("remove", &scratch))?;
    }
    let written = vfs.create(&scratch).map_err(StorageError::io("create", &scratch))?;
    written
        .append(&[MAGIC, &format.to_le_bytes(), &crc.to_le_bytes(), &head, body])
        // A part of it would take the last room from the log.
        .inspect_err(|_| drop(vfs.remove(&scratch)))
        .map_err(StorageError::io("write", &scratch))?;
    written.sync().map_err(StorageError::io(SYNC, &scratch))?;
    vfs.rename(&scratch, &path).map_err(StorageError::io("rename", &path))?;
    vfs.sync_dir(dir).map_err(StorageError::io(SYNC, dir))
}

/// # Errors
/// 55000 for another format version; XX001 for damage.
pub(super) fn read(vfs: &dyn Vfs, path: &Path) -> Result<SnapshotFile, StorageError> {
    let file = vfs.open(path).map_err(StorageError::io("open", path))?;
    let bytes = Bytes::from(read_all(file.as_ref()).map_err(StorageError::io("read", path))?);
    let u32_at = |at: usize| bytes.get(at..at + 4).and_then(|word| word.try_into().ok()).map(u32::from_le_bytes);
    let u64_at = |at: usize| bytes.get(at..at + 8).and_then(|word| word.try_into().ok()).map(u64::from_le_bytes);
    let damaged = |at: usize, reason: &str| StorageError::damaged(path, at as u64, reason);
    let short = || damaged(0, "the file is too short");
    let (version, crc) = (u32_at(8).ok_or_else(short)?, u32_at(12).ok_or_else(short)?);
    if !bytes.starts_with(MAGIC) {
        return Err(damaged(0, "not a catalog file"));
    }
    if !(OLDEST_FORMAT..=FORMAT.newest()).contains(&version) {
        return Err(StorageError::Format {
            path: path.to_owned(),
            found: version.to_string(),
            expected: FORMAT.newest(),
        });
    }
    let of_version = if version == OLDEST_FORMAT { 0 } else { crc32c::crc32c(&version.to_le_bytes()) };
    if crc32c::crc32c_append(of_version, &bytes[CHECKED_FROM..]) != crc {
        return Err(damaged(CHECKED_FROM, "wrong checksum"));
    }
    let word = |number: usize| u64_at(CHECKED_FROM + 8 * number).ok_or_else(short);
    let voters_count = u32_at(VOTERS_AT - 4).ok_or_else(short)? as usize;
    let state_at = VOTERS_AT + 8 * voters_count;
    if state_at > bytes.len() || voters_count == 0 || word(2)? == 0 || word(3)? == 0 {
        return Err(damaged(CHECKED_FROM, "the snapshot makes no sense"));
    }
    let mut entries =
        Entries::new(Configuration::decode(&bytes[VOTERS_AT..state_at]), word(2)?, word(3)?, bytes.slice(state_at..));
    entries.state = HardState { term: word(4)?, vote: word(5)?, ..HardState::default() };
    // Entries that were committed then are committed now, but the log must be read first to have them.
    entries.state.commit = word(6)?;
    Ok(SnapshotFile { format: version, member: word(0)?, incarnation: word(7)?, position: Lsn(word(1)?), entries })
}
