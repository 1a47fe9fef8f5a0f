//! An index file.
//!
//! ```text
//! file    stripe…  footer (JSON)  footer's length (u32)  footer's crc32c (u32)
//! stripe  line…                   one for each block of the filters, which all have the same size
//! line    block…  crc32c (u32)    that block of each page's filter; the checksum is seeded with the line's offset
//! ```
//! A stripe covers consecutive pages of one row group. Nothing is known about rows that no stripe covers.

use crate::error::{Result, StorageError};
use crate::page_cache::SegmentPages;
use crate::{PAGE_ROWS, SegmentRecord};
use proto::{IndexKey, IndexTerms, ReplicaId};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use vfs::{Vfs, VfsFile};
use xxhash_rust::xxh3::xxh3_64;

/// It is part of a file's name, so a change of the format or of the hashes only has the files built again.
const VERSION: u32 = 1;
/// That of the index of a [sorted key](is_sorted_key).
const SORTED_KEY_VERSION: u32 = 2;
/// It keeps a line short.
pub(super) const STRIPE_PAGES_MAX: usize = 64;
pub(super) const CRC_BYTES: usize = 4;

#[derive(Serialize, Deserialize)]
pub(super) struct Footer {
    pub key: IndexKey,
    pub segment_crc: u32,
    pub stripes: Vec<Stripe>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Stripe {
    pub rows: Range<u32>,
    pub offset: u64,
    pub lines_count: usize,
    /// The lines that lookups have read singly since the stripe was last read whole.
    #[serde(skip)]
    pub lines_read: AtomicUsize,
}

/// The index of one segment for one key. Its footer is in memory, and the file is open only during a lookup.
pub struct PageIndex {
    pub(super) vfs: Arc<dyn Vfs>,
    path: PathBuf,
    bytes: u64,
    pub(super) footer: Footer,
    /// Whole stripes, by their offsets.
    pub(super) cached: OnceLock<SegmentPages>,
    is_damaged: AtomicBool,
    on_damage: Box<dyn Fn() + Send + Sync>,
}

/// The name depends on the segment's checksum, because a crash can give the segment's number to other rows.
pub fn index_file_name(chunk: ReplicaId, record: &SegmentRecord, key: &IndexKey) -> String {
    let (major, minor, _) = char::UNICODE_VERSION;
    let version = match key.terms {
        // A later Unicode may give a letter another case.
        IndexTerms::Caseless | IndexTerms::Trigrams => u32::from_be_bytes([major, minor, 0, 0]) + VERSION,
        IndexTerms::Lexemes(_) => u32::from_be_bytes([major, minor, textsearch::LEXEMES_VERSION, 0]) + VERSION,
        _ if is_sorted_key(record, key) => SORTED_KEY_VERSION,
        _ => VERSION,
    };
    let identity = serde_json::to_vec(&(version, PAGE_ROWS, record.tail_crc, record.bytes, key));
    format!("{chunk}-{}-{:016x}.index", record.number, xxh3_64(&identity.expect("numbers and strings always encode")))
}

/// Whether a plain table's segment is sorted by the column. Its values then ascend even if they are random.
pub(super) fn is_sorted_key(record: &SegmentRecord, key: &IndexKey) -> bool {
    record.time.is_none() && record.sort.first() == Some(&key.column)
}

pub(super) fn line_crc(offset: u64, blocks: &[u8]) -> [u8; CRC_BYTES] {
    crc32c::crc32c_append(offset as u32, blocks).to_le_bytes()
}

impl Footer {
    pub(super) fn encode(&self) -> Vec<u8> {
        let json = serde_json::to_vec(self).expect("numbers and strings always encode");
        [&json[..], &(json.len() as u32).to_le_bytes()[..], &crc32c::crc32c(&json).to_le_bytes()[..]].concat()
    }

    /// Also returns the length of the file.
    pub(super) fn read(file: &dyn VfsFile, path: &Path) -> Result<(Footer, u64)> {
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
        Ok((serde_json::from_slice(&json).map_err(|_| damaged())?, bytes))
    }
}

impl PageIndex {
    /// A lookup that fails calls `on_damage`.
    ///
    /// # Errors
    /// The disk's; `Damaged` also for the file of another segment or key.
    pub fn open(
        vfs: &Arc<dyn Vfs>,
        path: &Path,
        record: &SegmentRecord,
        key: &IndexKey,
        on_damage: Box<dyn Fn() + Send + Sync>,
    ) -> Result<PageIndex> {
        let file = vfs.open(path).map_err(StorageError::io("open", path))?;
        let (footer, bytes) = Footer::read(file.as_ref(), path)?;
        if footer.key != *key || footer.segment_crc != record.tail_crc {
            return Err(StorageError::damaged(path, 0, "the index belongs to another segment or column"));
        }
        let (cached, is_damaged) = Default::default();
        Ok(PageIndex { vfs: Arc::clone(vfs), path: path.to_owned(), bytes, footer, cached, is_damaged, on_damage })
    }

    pub fn key(&self) -> &IndexKey {
        &self.footer.key
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether a lookup has failed. The file should then be built again.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    pub(super) fn note_damage(&self) {
        self.is_damaged.store(true, Ordering::Relaxed);
        (self.on_damage)();
    }
}
