//! An index file, and lookups in it.
//!
//! ```text
//! file    stripe…  footer (JSON)  footer's length (u32)  footer's crc32c (u32)
//! stripe  line…                   one for each block of the filters, which all have the same size
//! line    block…  crc32c (u32)    that block of each page's filter; the checksum is seeded with the line's offset
//! ```
//! A stripe covers consecutive pages of one row group. Nothing is known about rows that no stripe covers.

use super::bloom::{BLOCK_BYTES, block_of, contains};
use super::terms::Lookup;
use crate::error::{Result, StorageError};
use crate::{PAGE_ROWS, SegmentRecord};
use proto::{IndexKey, ReplicaId, ScanTally};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use vfs::{Vfs, VfsFile};
use xxhash_rust::xxh3::xxh3_64;

/// It is part of a file's name, so a change of the format or of the hashes only has the files built again.
const VERSION: u32 = 1;
/// A set of a stripe's pages fits into a word.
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
}

/// The index of one segment for one key. Only its footer is in memory, and the file is open only during a lookup.
pub struct PageIndex {
    vfs: Arc<dyn Vfs>,
    path: PathBuf,
    bytes: u64,
    footer: Footer,
    is_damaged: AtomicBool,
    on_damage: Box<dyn Fn() + Send + Sync>,
}

/// The name depends on the segment's checksum, because a crash can give the segment's number to other rows.
pub fn index_file_name(chunk: ReplicaId, record: &SegmentRecord, key: &IndexKey) -> String {
    let identity = serde_json::to_vec(&(VERSION, PAGE_ROWS, record.tail_crc, record.bytes, key));
    format!("{chunk}-{}-{:016x}.index", record.number, xxh3_64(&identity.expect("numbers and strings always encode")))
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
        let is_damaged = AtomicBool::new(false);
        Ok(PageIndex { vfs: Arc::clone(vfs), path: path.to_owned(), bytes, footer, is_damaged, on_damage })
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

    /// The rows of a row group that may match. `None` if the file cannot be read.
    pub(crate) fn select(&self, group: Range<u32>, lookup: &Lookup, tally: &ScanTally) -> Option<Vec<Range<u32>>> {
        let (mut rows, mut next) = (Vec::new(), group.start);
        for stripe in self.footer.stripes.iter().filter(|stripe| group.contains(&stripe.rows.start)) {
            let Some(pages) = self.pages(stripe, lookup, tally) else {
                self.is_damaged.store(true, Ordering::Relaxed);
                (self.on_damage)();
                return None;
            };
            for (page, start) in stripe.rows.clone().step_by(PAGE_ROWS).enumerate() {
                if (pages >> page) & 1 == 0 {
                    rows.push(next..start);
                    next = stripe.rows.end.min(start + PAGE_ROWS as u32);
                }
            }
        }
        rows.push(next..group.end);
        rows.retain(|range| range.start < range.end);
        Some(rows)
    }

    /// A bit for each page of the stripe that may have a match.
    fn pages(&self, stripe: &Stripe, lookup: &Lookup, tally: &ScanTally) -> Option<u64> {
        let pages_count = stripe.rows.len().div_ceil(PAGE_ROWS);
        let all = u64::MAX >> STRIPE_PAGES_MAX.checked_sub(pages_count)?;
        let file = self.vfs.open(&self.path).ok()?;
        let mut line = vec![0; pages_count * BLOCK_BYTES + CRC_BYTES];
        let mut having = |hash: u64| {
            let offset = stripe.offset + (block_of(hash, stripe.lines_count) * line.len()) as u64;
            file.read_at(offset, &mut line).ok()?;
            tally.bytes_read.add(line.len());
            let (blocks, crc) = line.as_chunks::<BLOCK_BYTES>();
            let pages = blocks.iter().enumerate().map(|(page, block)| u64::from(contains(block, hash)) << page);
            (*crc == line_crc(offset, blocks.as_flattened())).then(|| pages.sum::<u64>())
        };
        match lookup {
            Lookup::Any(hashes) => hashes
                .iter()
                .try_fold(0u64, |pages, hash| Some(if pages == all { all } else { pages | having(*hash)? })),
            Lookup::All(hashes) => {
                hashes.iter().try_fold(all, |pages, hash| Some(if pages == 0 { 0 } else { pages & having(*hash)? }))
            }
        }
    }
}
