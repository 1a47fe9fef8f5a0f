//! COPY with `FORMAT parquet`. A file that comes in is kept whole before it is read, on disk unless it is small.

use ::copy::{ParquetLimits, ParquetReader, ParquetTarget, ParquetWriter};
use arrow_clients::{Forms, outgoing};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use planner::Memory;
use proto::budget::{self, Load};
use proto::{Error, Result};
use resources::interrupt::{self, blocking};
use resources::spool::{ScratchFile, Spool};
use service::{CopyBlock, CopyStream, OutputColumn, RowStream};
use std::sync::LazyLock;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// Clients hold a whole message in memory.
const MESSAGE_BYTES: usize = 256 << 10;
/// One file is decoded at a time for so much of the budget.
const READER_BYTES: usize = 128 << 20;
/// After this time a file is decoded without a turn, because those ahead of it may wait for its locks.
const TURN_WAIT_MAX: Duration = Duration::from_secs(30);

static READERS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(budget::share(READER_BYTES, 2..=256)));

pub fn encoded(columns: &[OutputColumn], rows: RowStream) -> Result<CopyStream> {
    let columns = columns.iter().map(|column| (column.name.clone(), column.columnar_type())).collect();
    let writer = ParquetWriter::new(columns, |array, ty, context| outgoing(array, ty, context, Forms::Exact))?;
    let blocks = stream::try_unfold(Some((rows, writer)), |state| async move {
        let Some((mut rows, mut writer)) = state else { return Ok::<_, Error>(None) };
        Ok(Some(match rows.try_next().await? {
            Some(batch) => (block(blocking(|| writer.write(&batch))?, batch.num_rows()), Some((rows, writer))),
            None => (block(blocking(|| writer.finish())?, 0), None),
        }))
    });
    Ok(blocks.boxed())
}

fn block(bytes: Vec<u8>, rows_count: usize) -> CopyBlock {
    let ends = (0..bytes.len()).step_by(MESSAGE_BYTES).map(|start| bytes.len().min(start + MESSAGE_BYTES));
    CopyBlock { message_ends: ends.collect(), bytes: bytes.into(), rows_count: rows_count as u64 }
}

pub struct Upload {
    target: ParquetTarget,
    /// It stays empty, and only lends its limits.
    spool: Spool,
    memory: Memory,
    file: Option<ScratchFile>,
    /// The bytes after those of the file.
    tail: Vec<u8>,
    load: Load,
    _turn: Option<SemaphorePermit<'static>>,
}

impl Upload {
    pub fn new(target: ParquetTarget, spool: Spool, memory: Memory) -> Upload {
        Upload { target, spool, memory, file: None, tail: Vec::new(), load: Load::begin(), _turn: None }
    }

    pub async fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.tail.extend_from_slice(bytes);
        let portion_bytes = self.spool.portion_bytes();
        let bytes_max = if self.spool.can_spill() { self.load.block_bytes(portion_bytes) } else { portion_bytes };
        if self.tail.len() >= bytes_max {
            let mut file = self.file.take().map_or_else(|| self.spool.scratch_file(), Ok)?;
            let tail = std::mem::take(&mut self.tail);
            // Blocking in place would move the sessions to ever new threads, each of which keeps freed memory.
            let appended = tokio::task::spawn_blocking(move || file.append(&tail).map(|()| file)).await;
            self.file = Some(appended.map_err(|error| Error::internal(error.to_string()))??);
        }
        Ok(())
    }

    /// All bytes have come. The upload must outlive the reader.
    pub async fn reader(&mut self) -> Result<ParquetReader> {
        self._turn = timeout(TURN_WAIT_MAX, READERS.acquire()).await.ok().and_then(|turn| turn.ok());
        let (tail, target) = (std::mem::take(&mut self.tail), self.target.clone());
        let reserve = |bytes: usize| self.memory.grow(bytes);
        let limits = ParquetLimits {
            reserve: &reserve,
            batch_bytes: self.spool.portion_bytes(),
            check_interrupt: interrupt::check,
        };
        blocking(|| match &mut self.file {
            Some(file) => ParquetReader::open(file.append(&tail).and_then(|()| file.open())?, target, &limits),
            None => ParquetReader::open(Bytes::from(tail), target, &limits),
        })
    }
}
