//! The checksummed pieces that an index consists of: nodes, and pages of its Bloom filter.
//!
//! ```text
//! frame  stored length u16 | full length u16 | bytes, with zstd if the lengths differ | crc32c u32; little-endian
//! ```
//! The checksum is seeded with the frame's offset and the file's own seed, so a frame is valid in one place only.

use crate::error::{Result, StorageError};
use arrow::buffer::ScalarBuffer;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::VfsFile;
use zstd::bulk::Compressor;

pub(super) const HEADER_BYTES: usize = 4;
pub(super) const CRC_BYTES: usize = 4;
const WRITE_BYTES: usize = 256 << 10;

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Place {
    pub offset: u64,
    /// Of the whole frame.
    pub length: usize,
}

/// Frames on their way into a file, or in memory.
pub(super) struct Frames {
    file: Option<(Arc<dyn VfsFile>, PathBuf)>,
    seed: u32,
    written_bytes: u64,
    buffer: Vec<u8>,
    compressor: Option<Compressor<'static>>,
}

impl Frames {
    pub(super) fn in_memory() -> Frames {
        Frames { file: None, seed: 0, written_bytes: 0, buffer: Vec::new(), compressor: None }
    }

    pub(super) fn in_file(file: Arc<dyn VfsFile>, path: &Path, seed: u32) -> Frames {
        Frames { file: Some((file, path.to_owned())), seed, ..Frames::in_memory() }
    }

    /// The same, but it compresses where it is asked to.
    pub(super) fn compressing(self) -> Frames {
        Frames { compressor: Compressor::new(1).ok(), ..self }
    }

    /// `is_compressible`: it is worth trying zstd.
    pub(super) fn push(&mut self, bytes: &[u8], is_compressible: bool) -> Result<Place> {
        let compressor = self.compressor.as_mut().filter(|_| is_compressible);
        let compressed = compressor.and_then(|compressor| compressor.compress(bytes).ok());
        let stored = compressed.as_deref().filter(|stored| stored.len() < bytes.len() / 8 * 7).unwrap_or(bytes);
        let (start, offset) = (self.buffer.len(), self.written_bytes + self.buffer.len() as u64);
        for length in [stored.len(), bytes.len()] {
            self.buffer.extend(u16::try_from(length).expect("nodes and pages are short").to_le_bytes());
        }
        self.buffer.extend_from_slice(stored);
        let crc = checksum(self.seed, offset, &self.buffer[start..]);
        self.buffer.extend(crc);
        let length = self.buffer.len() - start;
        if self.buffer.len() >= WRITE_BYTES {
            self.flush()?;
        }
        Ok(Place { offset, length })
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        if let Some((file, path)) = self.file.as_ref().filter(|_| !self.buffer.is_empty()) {
            file.append(&[self.buffer.as_slice()]).map_err(StorageError::io("write", path))?;
            self.written_bytes += self.buffer.len() as u64;
            self.buffer.clear();
        }
        Ok(())
    }

    /// The contents of a frame that has been flushed.
    pub(super) fn read(&self, place: Place) -> Result<ScalarBuffer<u8>> {
        match &self.file {
            Some((file, path)) => read_frame(file.as_ref(), path, self.seed, place),
            None => {
                let frame = &self.buffer[place.offset as usize..][..place.length];
                Ok(frame[HEADER_BYTES..place.length - CRC_BYTES].to_vec().into())
            }
        }
    }

    /// All frames, if they are in memory.
    pub(super) fn into_bytes(mut self) -> ScalarBuffer<u8> {
        self.buffer.shrink_to_fit();
        self.buffer.into()
    }
}

fn checksum(seed: u32, offset: u64, bytes: &[u8]) -> [u8; CRC_BYTES] {
    crc32c::crc32c_append(seed ^ offset as u32, bytes).to_le_bytes()
}

/// # Errors
/// `Damaged`, and the disk's.
pub(super) fn read_frame(file: &dyn VfsFile, path: &Path, seed: u32, place: Place) -> Result<ScalarBuffer<u8>> {
    let mut frame = vec![0; place.length];
    file.read_at(place.offset, &mut frame).map_err(StorageError::io("read", path))?;
    let damaged = || StorageError::damaged(path, place.offset, "a page of the index is damaged");
    let (checked, crc) = frame.split_at(place.length - CRC_BYTES);
    if *crc != checksum(seed, place.offset, checked) {
        return Err(damaged());
    }
    let (stored, full_length) = (&checked[HEADER_BYTES..], usize::from(u16::from_le_bytes([frame[2], frame[3]])));
    match stored.len() == full_length {
        true => Ok(stored.to_vec().into()),
        false => Ok(zstd::bulk::decompress(stored, full_length).map_err(|_| damaged())?.into()),
    }
}
