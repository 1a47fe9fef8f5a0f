//! The part of a spool that is on disk, in one of DataFusion's spill files. The file goes when its last reader does.
//!
//! ```text
//! for each batch:  compressed length u64 | length u64 | the batch as an Arrow IPC stream, compressed with zstd
//! ```

use arrow::array::RecordBatch;
use datafusion::execution::disk_manager::DiskManager;
use datafusion::execution::spill_file::SpillFile;
use proto::ipc::{decode_body, encode_body};
use proto::{Error, Result, SqlState};
use std::fmt::Display;
use std::fs::File;
use std::io::{Read, Write};
use std::sync::Arc;

const ZSTD_LEVEL: i32 = 1;

/// The first batches of a file. A clone does not see what is appended later, and must not be appended to.
#[derive(Clone)]
pub(super) struct Extent {
    file: Arc<dyn SpillFile>,
    batches_count: usize,
}

impl Extent {
    pub fn create(disk: &Arc<DiskManager>) -> Result<Extent> {
        Ok(Extent { file: disk.create_tmp_file("spool").map_err(failed)?, batches_count: 0 })
    }

    /// After an error it has none of the batches, and must not be appended to again.
    pub fn append(&mut self, batches: impl Iterator<Item = Result<RecordBatch>>) -> Result<()> {
        let (mut writer, mut count) = (self.file.open_writer().map_err(failed)?, 0);
        let mut compressor = zstd::bulk::Compressor::new(ZSTD_LEVEL).map_err(failed)?;
        for batch in batches {
            let body = encode_body(&batch?)?;
            let compressed = compressor.compress(&body).map_err(failed)?;
            let lengths = [compressed.len(), body.len()].map(|length| (length as u64).to_le_bytes());
            writer.write_all(lengths.as_flattened()).map_err(failed)?;
            writer.write_all(&compressed).map_err(failed)?;
            count += 1;
        }
        self.batches_count += count;
        Ok(())
    }

    /// Blocks while it reads.
    pub fn batches(self) -> impl Iterator<Item = Result<RecordBatch>> + Send {
        let mut open = None;
        (0..self.batches_count).map(move |_| self.read_next(&mut open))
    }

    fn read_next(&self, open: &mut Option<File>) -> Result<RecordBatch> {
        let file = match open {
            Some(file) => file,
            closed => {
                let path = self.file.path().ok_or_else(|| Error::internal("a spill file has no path"))?;
                closed.insert(File::open(path).map_err(failed)?)
            }
        };
        let mut lengths = [[0_u8; 8]; 2];
        file.read_exact(lengths.as_flattened_mut()).map_err(failed)?;
        let [compressed_length, length] = lengths.map(|length| u64::from_le_bytes(length) as usize);
        let mut compressed = vec![0; compressed_length];
        file.read_exact(&mut compressed).map_err(failed)?;
        decode_body(zstd::bulk::decompress(&compressed, length).map_err(failed)?.into())
    }
}

/// A temporary file of plain bytes. It is removed when this is dropped. All calls block.
pub struct ScratchFile(Arc<dyn SpillFile>);

impl ScratchFile {
    pub(super) fn create(disk: &Arc<DiskManager>) -> Result<ScratchFile> {
        disk.create_tmp_file("scratch").map(ScratchFile).map_err(failed)
    }

    /// # Errors
    /// `53100` when there is no room on disk.
    pub fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.open_writer().map_err(failed)?.write_all(bytes).map_err(failed)
    }

    /// For reading.
    pub fn open(&self) -> Result<File> {
        File::open(self.0.path().ok_or_else(|| Error::internal("a spill file has no path"))?).map_err(failed)
    }
}

/// DataFusion tells these causes apart only in its messages.
fn failed(error: impl Display) -> Error {
    let text = error.to_string();
    if text.contains("used disk space during the spilling process") {
        return Error::new(SqlState::DISK_FULL, "statement needs more temporary disk space than is allowed")
            .hint("Raise --spill-mib, which all statements of a process share, or change fewer rows at once.");
    }
    let code = if text.contains("No space left on device") { SqlState::DISK_FULL } else { SqlState::IO_ERROR };
    Error::new(code, format!("could not keep the rows of a statement in a temporary file: {text}"))
        .hint("Check the folder \"spill\" of the data directory, and the free space on its disk.")
}
