//! Checksums of a segment file.
//!
//! ```text
//! 0            block of 4 KiB | block | … | last, shorter block       the row groups, the directory of series
//! tail_offset  crc32c of each block | page index | Parquet footer     checked as one, crc32c in the manifest
//! ```
//! The checksums are little-endian, and lie where Parquet readers do not look. The footer's key-value metadata has the size of a
//! block as `seriatim.block_bytes`. So nothing is read that is not covered, page headers included: the manifest vouches for the
//! tail, the tail for the blocks.
//!
//! The footer also has `seriatim.blocks`: the crc32c of each large block of 64 KiB, eight hexadecimal digits each. Releases up to
//! 0.4.0 write and read only those. Reads from a bucket use them too, because a request costs more than its bytes.

mod reader;
mod remote_file;
mod spare;

pub(super) use reader::BlockReader;
pub(super) use remote_file::RemoteFile;

use super::SegmentRecord;
use crate::error::{Result, StorageError};
use bytes::{Buf, Bytes};
use crc32c::{crc32c, crc32c_append};
use parquet::errors::{ParquetError, Result as ParquetResult};
use parquet::file::metadata::{KeyValue, ParquetMetaData};
use parquet::file::reader::{ChunkReader, Length};
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::{Vfs, VfsFile};

/// The operating system reads no less.
pub(super) const BLOCK_BYTES: u64 = 4 << 10;
pub(super) const BLOCK_BYTES_KEY: &str = "seriatim.block_bytes";
const LARGE_BLOCK_BYTES: u64 = 64 << 10;
const LARGE_BLOCKS_KEY: &str = "seriatim.blocks";
const WRITE_BYTES: usize = 256 << 10;
const VERIFY_BYTES: u64 = 4 << 20;

/// Appends to the file and sums what passes.
pub(super) struct BlockWriter {
    file: Arc<dyn VfsFile>,
    pending: Vec<u8>,
    bytes: u64,
    blocks: Checksums,
    large_blocks: Checksums,
    tail_offset: Option<u64>,
    tail_crc: u32,
}

/// The crc32c of each block of the body.
struct Checksums {
    block_bytes: u64,
    crcs: Vec<u32>,
}

impl Checksums {
    fn new(block_bytes: u64) -> Checksums {
        Checksums { block_bytes, crcs: Vec::new() }
    }

    /// Adds the bytes that follow the first `offset` ones.
    fn append(&mut self, mut offset: u64, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let filled = offset % self.block_bytes;
            let (part, rest) = bytes.split_at(bytes.len().min((self.block_bytes - filled) as usize));
            match self.crcs.last_mut() {
                Some(crc) if filled > 0 => *crc = crc32c_append(*crc, part),
                _ => self.crcs.push(crc32c(part)),
            }
            (offset, bytes) = (offset + part.len() as u64, rest);
        }
    }
}

impl BlockWriter {
    pub(super) fn new(file: Arc<dyn VfsFile>) -> BlockWriter {
        let pending = Vec::with_capacity(WRITE_BYTES);
        let (blocks, large_blocks) = (Checksums::new(BLOCK_BYTES), Checksums::new(LARGE_BLOCK_BYTES));
        BlockWriter { file, pending, bytes: 0, blocks, large_blocks, tail_offset: None, tail_crc: 0 }
    }

    /// All row groups are written; the rest is the tail. Returns the bytes that it must begin with, and notes for the footer.
    pub(super) fn end_body(&mut self) -> (Vec<u8>, [KeyValue; 2]) {
        assert!(self.tail_offset.is_none(), "the body ends once");
        self.tail_offset = Some(self.bytes);
        let hex = self.large_blocks.crcs.iter().map(|crc| format!("{crc:08x}")).collect::<String>();
        let size = KeyValue::new(BLOCK_BYTES_KEY.to_owned(), BLOCK_BYTES.to_string());
        let checksums = self.blocks.crcs.iter().flat_map(|crc| crc.to_le_bytes()).collect();
        (checksums, [KeyValue::new(LARGE_BLOCKS_KEY.to_owned(), hex), size])
    }

    /// `(file length, tail offset, tail checksum)` after everything was written and made durable.
    pub(super) fn finish(mut self) -> io::Result<(u64, u64, u32)> {
        self.write_pending()?;
        // Of whatever kind: see `StorageError::is_disk_full`.
        self.file.sync().map_err(io::Error::other)?;
        Ok((self.bytes, self.tail_offset.expect("end_body comes first"), self.tail_crc))
    }

    fn write_pending(&mut self) -> io::Result<()> {
        if !self.pending.is_empty() {
            self.file.append(&[&self.pending])?;
            self.pending.clear();
        }
        Ok(())
    }

    fn sum(&mut self, bytes: &[u8]) {
        if self.tail_offset.is_some() {
            self.tail_crc = crc32c_append(self.tail_crc, bytes);
        } else {
            self.blocks.append(self.bytes, bytes);
            self.large_blocks.append(self.bytes, bytes);
        }
        self.bytes += bytes.len() as u64;
    }
}

impl Write for BlockWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.sum(bytes);
        self.pending.extend_from_slice(bytes);
        if self.pending.len() >= WRITE_BYTES {
            self.write_pending()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An open segment file of which every byte handed out was verified.
pub(super) struct VerifiedFile {
    path: PathBuf,
    pub(super) source: Source,
    tail_offset: u64,
    checksums: Checksums,
    /// In the order of the file.
    column_chunks: Vec<ColumnChunk>,
}

struct ColumnChunk {
    bytes: Range<u64>,
    group: usize,
    leaf: usize,
}

/// Verified parts of a Parquet file, for a reader that asks for nothing else.
pub(super) struct Excerpt {
    /// Of the whole file.
    pub length: u64,
    /// Each with its offset, ascending.
    pub parts: Vec<(u64, Bytes)>,
}

pub(super) enum Source {
    Local(Arc<dyn VfsFile>),
    Remote(RemoteFile),
}

impl Source {
    pub(super) fn local(vfs: &dyn Vfs, path: &Path, record: &SegmentRecord) -> Result<Source> {
        let file = vfs.open(path).map_err(StorageError::io("open", path))?;
        let bytes = file.len().map_err(StorageError::io("measure", path))?;
        if bytes != record.bytes || record.tail_offset > bytes {
            return Err(StorageError::damaged(path, bytes, format!("the file should have {} bytes", record.bytes)));
        }
        Ok(Source::Local(file))
    }
}

impl VerifiedFile {
    /// Also returns the tail. Blocks can be read after `set_checksums`.
    pub(super) fn open(source: Source, path: &Path, record: &SegmentRecord) -> Result<(VerifiedFile, Bytes)> {
        let tail_offset = record.tail_offset;
        let verified = VerifiedFile {
            path: path.to_owned(),
            source,
            tail_offset,
            checksums: Checksums::new(LARGE_BLOCK_BYTES),
            column_chunks: Vec::new(),
        };
        let bytes = verified.tail(record)?;
        Ok((verified, bytes))
    }

    /// Reads and verifies all that is behind the body.
    pub(super) fn tail(&self, record: &SegmentRecord) -> Result<Bytes> {
        let mut tail = vec![0; (record.bytes - record.tail_offset) as usize];
        let find_damage = |tail: &[u8]| (crc32c(tail) != record.tail_crc).then_some(record.tail_offset);
        self.read_checked(record.tail_offset, &mut tail, "the footer's checksum is wrong", find_damage)?;
        Ok(tail.into())
    }

    /// `find_damage` gives the offset of a wrong checksum.
    fn read_checked(
        &self,
        offset: u64,
        buf: &mut [u8],
        reason: &str,
        find_damage: impl Fn(&[u8]) -> Option<u64>,
    ) -> Result<()> {
        match &self.source {
            Source::Remote(file) => file.read(&self.path, offset, buf, find_damage),
            Source::Local(file) => {
                file.read_at(offset, buf).map_err(StorageError::io("read", &self.path))?;
                find_damage(buf).map_or(Ok(()), |at| Err(StorageError::damaged(&self.path, at, reason)))
            }
        }
    }

    pub(super) fn set_checksums(&mut self, metadata: &ParquetMetaData, tail: &[u8]) -> Result<()> {
        let note = |key: &str| {
            let pairs = metadata.file_metadata().key_value_metadata().into_iter().flatten();
            pairs.filter(|pair| pair.key == key).find_map(|pair| pair.value.as_deref())
        };
        let checksums = match note(BLOCK_BYTES_KEY).filter(|_| matches!(self.source, Source::Local(_))) {
            Some(size) => size.parse::<u64>().ok().filter(|size| *size > 0).map(|block_bytes| {
                let all = tail.as_chunks::<4>().0.iter().map(|crc| u32::from_le_bytes(*crc));
                Checksums { block_bytes, crcs: all.take(self.tail_offset.div_ceil(block_bytes) as usize).collect() }
            }),
            None => {
                let number = |digits: &[u8]| u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok();
                let crcs = note(LARGE_BLOCKS_KEY).unwrap_or("").as_bytes().chunks(8).map(number);
                crcs.collect::<Option<Vec<u32>>>().map(|crcs| Checksums { block_bytes: LARGE_BLOCK_BYTES, crcs })
            }
        };
        self.checksums = checksums
            .filter(|found| found.crcs.len() as u64 == self.tail_offset.div_ceil(found.block_bytes))
            .ok_or_else(|| {
                StorageError::damaged(&self.path, self.tail_offset, "the list of block checksums is wrong")
            })?;
        for (group, columns) in metadata.row_groups().iter().enumerate() {
            for (leaf, column) in columns.columns().iter().enumerate() {
                let (start, length) = column.byte_range();
                self.column_chunks.push(ColumnChunk { bytes: start..start + length, group, leaf });
            }
        }
        self.column_chunks.sort_by_key(|column| column.bytes.start);
        Ok(())
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn verify_blocks(&self) -> Result<()> {
        let mut starts = (0..self.tail_offset).step_by(VERIFY_BYTES as usize);
        starts.try_for_each(|start| self.read(start..self.tail_offset.min(start + VERIFY_BYTES)).map(drop))
    }

    /// The blocks around `range` of the body: what is read for it.
    pub(super) fn blocks(&self, range: &Range<u64>) -> Range<u64> {
        let size = self.checksums.block_bytes;
        range.start / size * size..range.end.next_multiple_of(size).min(self.tail_offset)
    }

    /// Reads and verifies the blocks around `range` of the body.
    pub(super) fn read(&self, range: Range<u64>) -> Result<Bytes> {
        self.check_within(&range)?;
        let whole = self.blocks(&range);
        let mut bytes = vec![0; (whole.end - whole.start) as usize];
        self.read_blocks(whole.start, &mut bytes)?;
        Ok(Bytes::from(bytes).slice((range.start - whole.start) as usize..(range.end - whole.start) as usize))
    }

    fn check_within(&self, range: &Range<u64>) -> Result<()> {
        if range.start > range.end || range.end > self.tail_offset {
            return Err(StorageError::damaged(&self.path, range.start, "a reference points outside of the file"));
        }
        Ok(())
    }

    /// Fills `buf` with whole blocks, and verifies them.
    fn read_blocks(&self, start: u64, buf: &mut [u8]) -> Result<()> {
        let (size, crcs) = (self.checksums.block_bytes, &self.checksums.crcs);
        self.read_checked(start, buf, "the block's checksum is wrong", |bytes| {
            let mut blocks = bytes.chunks(size as usize).zip(start / size..);
            let (_, index) = blocks.find(|(block, index)| crc32c(block) != crcs[*index as usize])?;
            Some(index * size)
        })
    }

    fn column_chunk(&self, start: u64) -> Option<&ColumnChunk> {
        let after = self.column_chunks.partition_point(|column| column.bytes.start <= start);
        self.column_chunks[..after].last().filter(|column| column.bytes.contains(&start))
    }
}

impl Length for Excerpt {
    fn len(&self) -> u64 {
        self.length
    }
}

impl Excerpt {
    /// From `start` to the end of its part, which must be at least `length` bytes.
    fn rest(&self, start: u64, length: usize) -> ParquetResult<Bytes> {
        let part = self.parts.iter().rfind(|(offset, _)| *offset <= start);
        let rest = part.and_then(|(offset, bytes)| {
            let at = (start - offset) as usize;
            (at.saturating_add(length) <= bytes.len()).then(|| bytes.slice(at..))
        });
        rest.ok_or_else(|| ParquetError::EOF("a reference points outside of the metadata".to_owned()))
    }
}

impl ChunkReader for Excerpt {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> ParquetResult<Self::T> {
        Ok(self.rest(start, 0)?.reader())
    }

    fn get_bytes(&self, start: u64, length: usize) -> ParquetResult<Bytes> {
        Ok(self.rest(start, length)?.slice(..length))
    }
}
