//! The file that keeps the removals of a chunk's segments: written as a whole when removals are sealed, and then listed
//! in the manifest in place of the one before. All integers little-endian.
//!
//! ```text
//! 0   "SERIDEL1"
//! 8   format version u32
//! 12  crc32c u32 of bytes 8..12 and 16..
//! 16  chunk u32
//! 20  sets u32
//! 24  sets: segment u64, commit sequence u64, length u64, then the rows as a portable Roaring bitmap of that length
//! ```
//! Sets are ordered by segment and sequence. In version 2, the first sets of a segment may have the sequence 2^64 - 1, and a
//! `Pack` of many commits in place of the bitmap.

use super::{ChunkDeletes, Part};
use crc32c::{crc32c, crc32c_append};
use proto::{CommitSeq, ReplicaId};
use roaring::RoaringBitmap;
use segment::address::Pack;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;
use vfs::{Vfs, read_all};
use wal::error::{Result, SYNC, StorageError};

const MAGIC: &[u8; 8] = b"SERIDEL1";
const VERSION: u32 = 1;
const PACKED_VERSION: u32 = 2;
const PACK_SEQ: CommitSeq = CommitSeq(u64::MAX);
const HEADER_BYTES: usize = 24;
const SET_HEADER_BYTES: usize = 24;

/// How the manifest lists a deletes file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletesRecord {
    /// Drawn from the same numbers as segments.
    pub number: u64,
    pub bytes: u64,
    /// crc32c of the whole file.
    pub crc: u32,
    /// Rows removed.
    pub rows: u64,
}

impl DeletesRecord {
    pub fn file_name(&self, chunk: ReplicaId) -> String {
        file_name(chunk, self.number)
    }
}

pub fn file_name(chunk: ReplicaId, number: u64) -> String {
    format!("{chunk}-{number}.deletes")
}

/// Writes the removals of segments, durable but for the file's name: the caller syncs the directory.
///
/// # Errors
/// The disk's. The file may then be there in part; nobody lists it.
pub fn write(
    vfs: &dyn Vfs,
    dir: &Path,
    chunk: ReplicaId,
    number: u64,
    deletes: &ChunkDeletes,
) -> Result<DeletesRecord> {
    let (bytes, rows) = (encode(chunk, deletes, true), super::count(deletes));
    let path = dir.join(file_name(chunk, number));
    // Numbers are given again when an earlier try failed before the manifest listed it.
    if vfs.exists(&path).map_err(StorageError::io("look for", &path))? {
        vfs.remove(&path).map_err(StorageError::io("remove", &path))?;
    }
    let file = vfs.create(&path).map_err(StorageError::io("create", &path))?;
    file.append(&[&bytes]).map_err(StorageError::io("write", &path))?;
    file.sync().map_err(StorageError::io(SYNC, &path))?;
    Ok(DeletesRecord { number, bytes: bytes.len() as u64, crc: crc32c(&bytes), rows })
}

/// # Errors
/// `Damaged` naming the file.
pub fn load(vfs: &dyn Vfs, dir: &Path, chunk: ReplicaId, record: &DeletesRecord) -> Result<ChunkDeletes> {
    let path = dir.join(record.file_name(chunk));
    let file = vfs.open(&path).map_err(StorageError::io("open", &path))?;
    let bytes = read_all(file.as_ref()).map_err(StorageError::io("read", &path))?;
    if bytes.len() as u64 != record.bytes || crc32c(&bytes) != record.crc {
        return Err(StorageError::damaged(&path, 0, "the checksum of the deletes file is wrong"));
    }
    decode(&bytes, chunk).map_err(|(offset, reason)| StorageError::damaged(&path, offset as u64, reason))
}

/// Without `may_pack` it writes version 1, which tests of the reader need.
fn encode(chunk: ReplicaId, deletes: &ChunkDeletes, may_pack: bool) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&u32::to_le_bytes(if may_pack { PACKED_VERSION } else { VERSION }));
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&chunk.0.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    let (mut sets, mut bitmap) = (0u32, Vec::new());
    for (part, removed) in deletes {
        assert!(part.is_segment(), "only removals of segments outlive the log");
        let mut add = |seq: CommitSeq, body: &[u8]| {
            bytes.extend([part.0 as u64, seq.0, body.len() as u64].into_iter().flat_map(u64::to_le_bytes));
            bytes.extend_from_slice(body);
            sets += 1;
        };
        let commits: Box<dyn Iterator<Item = _>> = if may_pack {
            removed.packs().for_each(|pack| add(PACK_SEQ, pack.bytes()));
            Box::new(removed.unpacked())
        } else {
            Box::new(removed.by_seq())
        };
        for (seq, rows) in commits {
            bitmap.clear();
            RoaringBitmap::serialize_into(&rows, &mut bitmap).expect("a vector takes all bytes");
            add(seq, &bitmap);
        }
    }
    bytes[20..24].copy_from_slice(&sets.to_le_bytes());
    let crc = checksum(&bytes);
    bytes[12..16].copy_from_slice(&crc.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8], chunk: ReplicaId) -> Result<ChunkDeletes, (usize, String)> {
    let bad = |at: usize, reason: &str| (at, reason.to_owned());
    let u32_at = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
    let u64_at = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
    if bytes.len() < HEADER_BYTES || !bytes.starts_with(MAGIC) {
        return Err(bad(0, "this is not a deletes file"));
    }
    if u32_at(12) != checksum(bytes) {
        return Err(bad(12, "the checksum is wrong"));
    }
    if ![VERSION, PACKED_VERSION].contains(&u32_at(8)) {
        return Err(bad(8, "the version is unknown"));
    }
    if u32_at(16) != chunk.0 {
        return Err(bad(16, "the file belongs to another chunk"));
    }
    let mut deletes = ChunkDeletes::new();
    let mut at = HEADER_BYTES;
    for _ in 0..u32_at(20) {
        let body = at + SET_HEADER_BYTES;
        if body > bytes.len() || u64_at(at + 16) > (bytes.len() - body) as u64 {
            return Err(bad(at, "the file ends within a set"));
        }
        let (part, seq, end) = (Part(u64_at(at) as i64), CommitSeq(u64_at(at + 8)), body + u64_at(at + 16) as usize);
        let removed = Arc::make_mut(deletes.entry(part).or_default());
        if seq != PACK_SEQ {
            let rows = RoaringBitmap::deserialize_from(&bytes[body..end]).map_err(|error| (body, error.to_string()))?;
            removed.add(seq, &rows);
        } else if !Pack::parse(&bytes[body..end]).is_some_and(|pack| removed.append(pack)) {
            return Err(bad(body, "the pack is malformed"));
        }
        at = end;
    }
    deletes.values_mut().for_each(|removed| Arc::make_mut(removed).shrink_to_fit());
    match at == bytes.len() {
        true => Ok(deletes),
        false => Err(bad(at, "the file is longer than its sets")),
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    [&bytes[8..12], &bytes[16..]].into_iter().fold(0, crc32c_append)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_come_back_and_no_cut_or_foreign_file_does() {
        let mut deletes = ChunkDeletes::new();
        let far: RoaringBitmap = (0..100_000).step_by(7).collect();
        Arc::make_mut(deletes.entry(Part(3)).or_default()).add(CommitSeq(9), &far);
        Arc::make_mut(deletes.entry(Part(3)).or_default()).add(CommitSeq(4), &[1, 2].into());
        Arc::make_mut(deletes.entry(Part(8)).or_default()).add(CommitSeq(4), &[0].into());
        for seq in 10..600 {
            Arc::make_mut(deletes.entry(Part(3)).or_default()).add(CommitSeq(seq), &[7 * seq as u32 + 1].into());
        }
        let files = [false, true].map(|may_pack| encode(ReplicaId(5), &deletes, may_pack));
        assert!(files[1].len() + 500 * 38 < files[0].len());
        for bytes in files {
            assert_eq!(decode(&bytes, ReplicaId(5)).unwrap(), deletes);
            assert!(decode(&bytes, ReplicaId(6)).is_err());
            assert!((0..bytes.len()).all(|cut| decode(&bytes[..cut], ReplicaId(5)).is_err()));
        }
    }
}
