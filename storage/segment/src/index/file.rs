//! An index as a whole.
//!
//! ```text
//! file  leaf… | node of the next level… | root | page of the filter… | footer (JSON) | footer's length u32 | footer's crc32c u32
//! ```
//! All but the footer are `frames`.

use super::frames::{CRC_BYTES, HEADER_BYTES, Place, read_frame};
use super::indexer::Indexer;
use super::key::Class;
use crate::SegmentRecord;
use crate::error::{Result, StorageError};
use crate::page_cache::SegmentPages;
use arrow::buffer::ScalarBuffer;
use proto::{IndexKey, ReplicaId};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use vfs::{Vfs, VfsFile};
use xxhash_rust::xxh3::xxh3_64;

/// It is part of a file's name, so a change of the format only has the files built again.
const VERSION: u32 = 3;

#[derive(Serialize, Deserialize)]
pub(super) struct Footer {
    /// That of the checksums. It tells the files of different segments and keys apart.
    pub seed: u32,
    pub rows_count: u32,
    /// Of each part that its keys have. `None` if it has no value that could be of another class than a bound.
    pub classes: Vec<Option<Class>>,
    /// Otherwise the segment is sorted by the key, and the file has at most a filter.
    pub has_tree: bool,
    /// `None` if no row has a key.
    pub root: Option<Place>,
    /// The number of levels above the leaves.
    pub height: usize,
    pub ordinals_count: u64,
    /// So many rows have the empty key, and with it the first ordinals.
    pub unknown_count: u64,
    pub filter: Option<Filter>,
}

/// A Bloom filter of the keys of all rows.
#[derive(Serialize, Deserialize)]
pub(super) struct Filter {
    pub offset: u64,
    pub blocks_count: usize,
    pub first_key: Vec<u8>,
    pub last_key: Vec<u8>,
}

/// The index of one segment or block for one key.
pub struct SortedIndex {
    key: IndexKey,
    bytes: u64,
    pub(super) footer: Footer,
    pub(super) medium: Medium,
}

pub(super) enum Medium {
    Memory(ScalarBuffer<u8>),
    File(IndexFile),
}

/// It is open only during a lookup.
pub(super) struct IndexFile {
    pub vfs: Arc<dyn Vfs>,
    pub path: PathBuf,
    /// Its frames, by their offsets.
    pub cached: OnceLock<SegmentPages>,
    pub is_damaged: AtomicBool,
    pub on_damage: Box<dyn Fn() + Send + Sync>,
}

/// The name depends on the segment's checksum, because a crash can give the segment's number to other rows. The files of Bloom
/// filters that release 0.5.0 writes have hyphens in their names, so neither release checks those of the other.
pub fn index_file_name(chunk: ReplicaId, record: &SegmentRecord, indexer: &Indexer) -> String {
    format!("{chunk}_{}_{:016x}.index", record.number, identity(record, indexer))
}

/// The chunk and the number of the segment in such a name.
pub fn segment_of_index(path: &Path) -> Option<(ReplicaId, u64)> {
    let mut parts = path.file_name()?.to_str()?.split('_');
    Some((ReplicaId(parts.next()?.parse().ok()?), parts.next()?.parse().ok()?))
}

fn identity(record: &SegmentRecord, indexer: &Indexer) -> u64 {
    let key = &indexer.key;
    let all =
        serde_json::to_vec(&(VERSION, record.tail_crc, record.bytes, &key.parts, key.is_probed, &indexer.versions));
    xxh3_64(&all.expect("numbers and strings always encode"))
}

pub(super) fn seed_of(record: &SegmentRecord, indexer: &Indexer) -> u32 {
    identity(record, indexer) as u32
}

/// Checks all checksums of an index file, and that it has the right name.
///
/// # Errors
/// `Damaged`, and the disk's.
pub fn check_index(vfs: &dyn Vfs, path: &Path) -> Result<()> {
    let file = vfs.open(path).map_err(StorageError::io("open", path))?;
    let (footer, end, _) = Footer::read(file.as_ref(), path)?;
    if !path.to_string_lossy().ends_with(&format!("{:08x}.index", footer.seed)) {
        return Err(misplaced(path));
    }
    let mut offset = 0;
    while offset < end {
        let mut stored = [0; 2];
        file.read_at(offset, &mut stored).map_err(StorageError::io("read", path))?;
        let length = HEADER_BYTES + usize::from(u16::from_le_bytes(stored)) + CRC_BYTES;
        if offset + length as u64 > end {
            return Err(StorageError::damaged(path, offset, "a page of the index is too long"));
        }
        read_frame(file.as_ref(), path, footer.seed, Place { offset, length })?;
        offset += length as u64;
    }
    Ok(())
}

fn misplaced(path: &Path) -> StorageError {
    StorageError::damaged(path, 0, "the index belongs to another segment or key")
}

impl Footer {
    pub(super) fn encode(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("numbers and strings always encode");
        [&json[..], &(json.len() as u32).to_le_bytes()[..], &crc32c::crc32c(&json).to_le_bytes()[..]].concat()
    }

    /// Also returns where it begins, and the length of the file.
    fn read(file: &dyn VfsFile, path: &Path) -> Result<(Footer, u64, u64)> {
        let bytes = file.len().map_err(StorageError::io("read", path))?;
        let damaged = || StorageError::damaged(path, bytes, "the footer of the index is damaged");
        let (end, mut words) = (bytes.checked_sub(8).ok_or_else(damaged)?, [[0u8; 4]; 2]);
        file.read_at(end, words.as_flattened_mut()).map_err(StorageError::io("read", path))?;
        let [length, crc] = words.map(u32::from_le_bytes);
        let start = end.checked_sub(u64::from(length)).ok_or_else(damaged)?;
        let mut json = vec![0; length as usize];
        file.read_at(start, &mut json).map_err(StorageError::io("read", path))?;
        if crc32c::crc32c(&json) != crc {
            return Err(damaged());
        }
        Ok((serde_json::from_slice(&json).map_err(|_| damaged())?, start, bytes))
    }

    /// Whether bounds of these classes can be compared with the values of the parts at these positions.
    pub(super) fn compares_with(&self, classes: &[(usize, Class)]) -> bool {
        classes.iter().all(|(part, class)| self.classes[*part].is_none_or(|own| own == *class))
    }
}

impl SortedIndex {
    /// A lookup that fails calls `on_damage`.
    ///
    /// # Errors
    /// The disk's; `Damaged` also for the file of another segment or key.
    pub fn open(
        vfs: &Arc<dyn Vfs>,
        path: &Path,
        record: &SegmentRecord,
        indexer: &Indexer,
        on_damage: Box<dyn Fn() + Send + Sync>,
    ) -> Result<SortedIndex> {
        let file = vfs.open(path).map_err(StorageError::io("open", path))?;
        let (footer, _, bytes) = Footer::read(file.as_ref(), path)?;
        if footer.seed != seed_of(record, indexer) {
            return Err(misplaced(path));
        }
        let (cached, is_damaged) = Default::default();
        let file = IndexFile { vfs: Arc::clone(vfs), path: path.to_owned(), cached, is_damaged, on_damage };
        Ok(SortedIndex { key: indexer.key.clone(), bytes, footer, medium: Medium::File(file) })
    }

    pub(super) fn in_memory(key: IndexKey, footer: Footer, frames: ScalarBuffer<u8>) -> SortedIndex {
        SortedIndex { key, bytes: frames.len() as u64, footer, medium: Medium::Memory(frames) }
    }

    pub fn key(&self) -> &IndexKey {
        &self.key
    }

    /// It is empty for an index in memory.
    pub fn path(&self) -> &Path {
        match &self.medium {
            Medium::File(file) => &file.path,
            Medium::Memory(_) => Path::new(""),
        }
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether a lookup has failed. The file should then be built again.
    pub fn is_damaged(&self) -> bool {
        matches!(&self.medium, Medium::File(file) if file.is_damaged.load(Ordering::Relaxed))
    }

    /// From now on, what is read of the file goes into the cache that has these pages.
    pub(crate) fn share_cache(&self, pages: &SegmentPages) {
        if let Medium::File(file) = &self.medium {
            file.cached.get_or_init(|| pages.for_another_file());
        }
    }
}
