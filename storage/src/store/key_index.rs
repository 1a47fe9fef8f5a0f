//! A temporary index of one unique key, or of the identities of rows, over segments of one chunk, for one transaction.
//!
//! Statistics cannot narrow a search for keys in random order, so each block of a large load would read all earlier segments.
//! A segment that has been read several times over is therefore indexed. The index is a log-structured merge tree: files of
//! sorted entries, of which those of similar size are merged. Memory holds one hash and one checksum for each page. The files
//! are never synced, and never read after a restart.
//!
//! ```text
//! entry: hash of the key u64, segment u64, row u32; little-endian
//! ```

use super::Core;
use super::private_segment::Garbage;
use crate::error::{Result, StorageError};
use arrow::datatypes::DataType;
use bytes::{Buf, BufMut};
use crc32c::crc32c;
use proto::{ColumnId, ReplicaId};
use roaring::RoaringBitmap;
use segment::SegmentRecord;
use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use vfs::VfsFile;

const ENTRY_BYTES: usize = 20;
const PAGE_ENTRIES: usize = if cfg!(test) { 4 } else { 256 };
/// Larger files are not made, so that no write waits for more than a few seconds.
const RUN_ENTRIES_MAX: usize = 32 << 20;
const WRITE_BYTES: usize = 256 << 10;
/// Indexing a segment costs about as much as searching it so many times.
const READS_MAX: u64 = if cfg!(test) { 1 } else { 4 };
/// For each so many bytes of a transaction's share of memory, one entry is sorted at a time.
const SHARE_BYTES_PER_ENTRY: usize = 64;

/// The hash of a row's key, its segment and its position.
pub(super) type Entry = (u64, u64, u32);

/// Hashes depend on the types of the key's columns. The index of identities has the columns that they ignore, and no types.
pub(super) type KeyIndexes = HashMap<(ReplicaId, Vec<ColumnId>, Vec<DataType>), KeyIndex>;

#[derive(Default)]
pub(super) struct KeyIndex {
    /// The segments whose rows are all in `runs`.
    pub(super) covered: HashSet<u64>,
    /// How many rows searches have read, of each other segment and in all.
    rows_read: HashMap<u64, u64>,
    rows_read_total: u64,
    /// Oldest first.
    runs: Vec<Run>,
}

/// One file of sorted entries.
struct Run {
    path: PathBuf,
    entries_count: usize,
    /// The last hash and the checksum of each page.
    pages: Vec<(u64, u32)>,
    garbage: Garbage,
}

impl KeyIndex {
    /// Notes a search of a segment, and tells whether to index it. A transaction that has read few rows indexes nothing.
    pub(super) fn note_read(&mut self, core: &Core, segment: &SegmentRecord, rows: u64) -> bool {
        let read = self.rows_read.entry(segment.number).or_default();
        *read += rows;
        self.rows_read_total += rows;
        *read >= READS_MAX * segment.rows && self.rows_read_total >= (core.share_bytes() / SHARE_BYTES_PER_ENTRY) as u64
    }

    /// Adds the entries of all rows of a segment.
    pub(super) fn cover(
        &mut self,
        core: &Core,
        segment: u64,
        batches: impl Iterator<Item = Result<Vec<Entry>>>,
    ) -> Result<()> {
        let mut entries = Vec::<Entry>::new();
        for batch in batches {
            if entries.len() > core.share_bytes() / SHARE_BYTES_PER_ENTRY {
                self.add(core, std::mem::take(&mut entries))?;
            }
            entries.extend(batch?);
        }
        self.add(core, entries)?;
        self.covered.insert(segment);
        Ok(())
    }

    fn add(&mut self, core: &Core, mut entries: Vec<Entry>) -> Result<()> {
        entries.sort_unstable();
        self.runs.push(Run::write(core, entries.into_iter().map(Ok))?);
        while let [.., older, newer] = &self.runs[..]
            && older.entries_count <= 2 * newer.entries_count
            && older.entries_count + newer.entries_count <= RUN_ENTRIES_MAX
        {
            let merged = Run::write(core, merged(older.entries(core)?, newer.entries(core)?))?;
            self.runs.truncate(self.runs.len() - 2);
            self.runs.push(merged);
        }
        Ok(())
    }

    /// The rows that have one of the hashes, by segment. The hashes are sorted.
    pub(super) fn find(&self, core: &Core, hashes: &[(u64, u32)]) -> Result<HashMap<u64, RoaringBitmap>> {
        let mut found = HashMap::<u64, RoaringBitmap>::new();
        for run in &self.runs {
            let (file, mut bytes, mut loaded) = (run.open(core)?, Vec::new(), None);
            for (hash, _) in hashes {
                for page in run.pages.partition_point(|(last, _)| last < hash)..run.pages.len() {
                    if loaded.replace(page) != Some(page) {
                        run.read(file.as_ref(), page, &mut bytes)?;
                    }
                    let entries = bytes.as_chunks::<ENTRY_BYTES>().0;
                    let rest = &entries[entries.partition_point(|entry| decode(entry).0 < *hash)..];
                    for (_, segment, row) in rest.iter().map(decode).take_while(|entry| entry.0 == *hash) {
                        found.entry(segment).or_default().insert(row);
                    }
                    if run.pages[page].0 > *hash {
                        break;
                    }
                }
            }
        }
        Ok(found)
    }
}

impl Run {
    fn write(core: &Core, entries: impl Iterator<Item = Result<Entry>>) -> Result<Run> {
        let path = core.segments_dir().join(format!("{}.keys", core.next_number()));
        // A crash may have left one of this number.
        if core.vfs.exists(&path).map_err(StorageError::io("look for", &path))? {
            core.vfs.remove(&path).map_err(StorageError::io("remove", &path))?;
        }
        let file = core.vfs.create(&path).map_err(StorageError::io("create", &path))?;
        let mut run = Run { path, entries_count: 0, pages: Vec::new(), garbage: core.state.lock().garbage.clone() };
        let (mut entries, mut bytes) = (entries.peekable(), Vec::<u8>::new());
        while entries.peek().is_some() {
            let (start, mut last) = (bytes.len(), 0);
            for entry in entries.by_ref().take(PAGE_ENTRIES) {
                let (hash, segment, row) = entry?;
                bytes.put_u64_le(hash);
                bytes.put_u64_le(segment);
                bytes.put_u32_le(row);
                last = hash;
                run.entries_count += 1;
            }
            run.pages.push((last, crc32c(&bytes[start..])));
            if bytes.len() >= WRITE_BYTES || entries.peek().is_none() {
                file.append(&[&bytes]).map_err(StorageError::io("write", &run.path))?;
                bytes.clear();
            }
        }
        Ok(run)
    }

    fn open(&self, core: &Core) -> Result<Arc<dyn VfsFile>> {
        core.vfs.open(&self.path).map_err(StorageError::io("open", &self.path))
    }

    fn read(&self, file: &dyn VfsFile, page: usize, bytes: &mut Vec<u8>) -> Result<()> {
        let offset = (page * PAGE_ENTRIES * ENTRY_BYTES) as u64;
        bytes.resize((self.entries_count - page * PAGE_ENTRIES).min(PAGE_ENTRIES) * ENTRY_BYTES, 0);
        file.read_at(offset, bytes).map_err(StorageError::io("read", &self.path))?;
        match crc32c(bytes) == self.pages[page].1 {
            true => Ok(()),
            false => Err(StorageError::damaged(&self.path, offset, "the checksum of a page of keys is wrong")),
        }
    }

    /// Not to be read beyond an error.
    fn entries(&self, core: &Core) -> Result<impl Iterator<Item = Result<Entry>>> {
        let (file, mut bytes) = (self.open(core)?, Vec::new());
        Ok((0..self.entries_count).map(move |at| {
            if at.is_multiple_of(PAGE_ENTRIES) {
                self.read(file.as_ref(), at / PAGE_ENTRIES, &mut bytes)?;
            }
            Ok(decode(&bytes.as_chunks::<ENTRY_BYTES>().0[at % PAGE_ENTRIES]))
        }))
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.garbage.add(&self.path);
    }
}

fn decode(entry: &[u8; ENTRY_BYTES]) -> Entry {
    let mut bytes = &entry[..];
    (bytes.get_u64_le(), bytes.get_u64_le(), bytes.get_u32_le())
}

fn merged<I: Iterator<Item = Result<Entry>>>(a: I, b: I) -> impl Iterator<Item = Result<Entry>> {
    let (mut a, mut b) = (a.peekable(), b.peekable());
    std::iter::from_fn(move || match (a.peek(), b.peek()) {
        (Some(Ok(first)), Some(Ok(second))) if second < first => b.next(),
        (None, _) | (_, Some(Err(_))) => b.next(),
        _ => a.next(),
    })
}
