//! A COPY stream on all cores: the session splits it into blocks of whole records, blocking threads parse them, and the
//! batches come back in the order of the data, so that the first error is the one PostgreSQL would give.
//!
//! Bounded: no more blocks are under way than there are cores, or than the memory budget has room for. The session then waits for
//! the oldest before it takes more of the client's bytes. Dropping it leaves at most those blocks to run to their end, for nobody.

use super::{Block, BlockParser, CopyOptions, LineSplitter};
use arrow::array::RecordBatch;
use proto::budget::{self, Buffered, Load};
use proto::{Error, Result, boxed};
use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use types::{PgType, TimeContext};

/// The threads that parse, for all loads together. The allocator keeps several MiB for each.
static THREADS: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(2 * std::thread::available_parallelism().map_or(1, usize::from)));

/// Clients send lines or a few KiB at a time; a block should be worth a thread's while and give a batch of some size.
fn block_bytes_min(load: &Load) -> usize {
    load.block_bytes(budget::share(512, 512 << 10..=2 << 20))
}

pub struct ParallelParser {
    splitter: LineSplitter,
    load: Load,
    options: Arc<CopyOptions>,
    columns: Vec<(String, PgType)>,
    context: TimeContext,
    table: String,
    workers_max: usize,
    /// Parsers without work; their builders keep their memory.
    idle: Vec<BlockParser>,
    under_way: VecDeque<(JoinHandle<Result<Parsed>>, Buffered)>,
}

/// A block's batches, and the parser, free again.
type Parsed = (BlockParser, Vec<RecordBatch>);

impl ParallelParser {
    /// As `CopyParser::new`.
    ///
    /// # Errors
    /// 42703 for a column that an option names and the data does not have.
    pub fn new(
        options: CopyOptions,
        columns: Vec<(String, PgType)>,
        context: TimeContext,
        table: &str,
        workers_max: usize,
    ) -> Result<ParallelParser> {
        assert!(workers_max > 0, "somebody must parse");
        let splitter = LineSplitter::new(&options);
        let options = Arc::new(options);
        let first = BlockParser::new(Arc::clone(&options), &columns, context, table)?;
        Ok(ParallelParser {
            splitter,
            load: Load::begin(),
            options,
            columns,
            context,
            table: table.to_owned(),
            workers_max,
            idle: vec![first],
            under_way: VecDeque::new(),
        })
    }

    /// Takes in bytes, cut anywhere; gives the batches that are ready, in the order of the data.
    ///
    /// # Errors
    /// What PostgreSQL gives for the data, with its `CONTEXT`.
    #[boxed]
    pub async fn push(&mut self, bytes: &[u8]) -> Result<Vec<RecordBatch>> {
        self.splitter.block_bytes_min = block_bytes_min(&self.load);
        let Some(block) = self.splitter.push(bytes)? else { return Ok(Vec::new()) };
        let mut ready = Vec::new();
        while self.under_way.len() >= if Buffered::has_room() { self.workers_max } else { 1 } {
            ready.extend(self.oldest().await?);
        }
        self.start(block).await?;
        Ok(ready)
    }

    /// The next batches after the end of the data; empty when there are no more.
    ///
    /// # Errors
    /// As `push`.
    #[boxed]
    pub async fn finish(&mut self) -> Result<Vec<RecordBatch>> {
        if let Some(block) = self.splitter.finish() {
            self.start(block).await?;
        }
        while !self.under_way.is_empty() {
            let ready = self.oldest().await?;
            if !ready.is_empty() {
                return Ok(ready);
            }
        }
        Ok(Vec::new())
    }

    async fn start(&mut self, block: Block) -> Result<()> {
        let mut parser = match self.idle.pop() {
            Some(parser) => parser,
            None => BlockParser::new(Arc::clone(&self.options), &self.columns, self.context, &self.table)?,
        };
        // The text, and about as much for its columns.
        let buffered = Buffered::new(2 * block.bytes.len());
        let thread = THREADS.acquire().await.expect("it is never closed");
        let parsing = tokio::task::spawn_blocking(proto::cost::passed_to_thread(move || {
            let _thread = thread;
            let mut batches = Vec::new();
            parser.parse(&block, &mut batches)?;
            batches.extend(parser.take()?);
            Ok((parser, batches))
        }));
        self.under_way.push_back((parsing, buffered));
        Ok(())
    }

    async fn oldest(&mut self) -> Result<Vec<RecordBatch>> {
        let (oldest, _) = self.under_way.front_mut().expect("the caller has seen that there is one");
        let parsed = oldest.await;
        self.under_way.pop_front();
        let (parser, batches) = parsed.unwrap_or_else(|e| Err(Error::internal(format!("parsing stopped: {e}"))))?;
        self.idle.push(parser);
        Ok(batches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CopyParser;
    use arrow::compute::concat_batches;

    fn columns() -> Vec<(String, PgType)> {
        vec![("a".to_owned(), PgType::Int4), ("b".to_owned(), PgType::Text)]
    }

    fn lines(count: usize) -> String {
        (0..count).map(|n| format!("{n},\"text of \"\"{n}\"\"\nand more\"\n")).collect()
    }

    async fn parse(text: &str, piece: usize, workers: usize) -> Result<Vec<RecordBatch>> {
        let mut parser = ParallelParser::new(CopyOptions::csv(), columns(), TimeContext::UTC, "t", workers).unwrap();
        let mut batches = Vec::new();
        for piece in text.as_bytes().chunks(piece) {
            batches.extend(parser.push(piece).await?);
        }
        loop {
            let more = parser.finish().await?;
            if more.is_empty() {
                return Ok(batches);
            }
            batches.extend(more);
        }
    }

    #[tokio::test]
    async fn many_threads_give_the_rows_of_one_in_its_order() {
        let text = lines(200_000);
        let mut one = CopyParser::new(CopyOptions::csv(), &columns(), TimeContext::UTC, "t").unwrap();
        let mut expected = one.push(text.as_bytes()).unwrap();
        let schema = one.schema().clone();
        expected.extend(one.finish().unwrap());
        let expected = concat_batches(&schema, &expected).unwrap();
        for (piece, workers) in [(8 << 10, 1), (100_003, 2), (text.len(), 4)] {
            let found = parse(&text, piece, workers).await.unwrap();
            assert!(piece == text.len() || found.len() > 1, "it was one block");
            assert_eq!(concat_batches(&schema, &found).unwrap(), expected);
        }
        assert!(parse("", 1, 2).await.unwrap().is_empty());
        assert_eq!(parse("7,x", 1, 2).await.unwrap()[0].num_rows(), 1);
    }

    /// Of two bad blocks the second may be parsed first.
    #[tokio::test]
    async fn the_first_error_in_the_data_is_reported() {
        let good = lines(100_000);
        let text = format!("{good}bad,1\n{good}{good}worse,1\n{good}");
        let error = parse(&text, 64 << 10, 4).await.unwrap_err();
        assert_eq!(error.message, "invalid input syntax for type integer: \"bad\"");
        assert_eq!(error.context.as_deref(), Some("COPY t, line 200001, column a: \"bad\""));
    }
}
