//! Runs fragments on a node: decode, bind, execute, stream.

use super::decoded::Decoded;
use super::metrics::fragment_metrics;
use crate::bind::bind;
use crate::fragment::codec;
use crate::fragment::metrics::FragmentMetrics;
use crate::fragment::narrow::narrow;
use crate::light::{is_light, only_streams};
use crate::operators::{coded_batches, has_codes, runnable};
use crate::pool::fan_in;
pub use crate::pool::with_pool;
use crate::shuffle::{Sources, publish, publish_spool};
use crate::store::ChunkStore;
use arrow::array::RecordBatch;
use bytes::Bytes;
use datafusion::common::Result;
use datafusion::config::ConfigNonZeroUsize;
use datafusion::execution::TaskContext;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::MemoryLimit;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::physical_plan::execute_stream;
use datafusion::prelude::SessionConfig;
use definitions::cache::Cache;
use definitions::{Settings, Stage};
use functions::error::from_datafusion;
use functions::options::{QueryMemory, config};
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt, stream};
use proto::metrics::METRICS;
use proto::{
    Clock, Error, FetchRequest, FragmentMessage, FragmentRequest, FragmentStream, MemoryShare, Publishers, Reaction,
    Shortcut, Shuffle, SqlState,
};
use resources::admission::Admission;
use resources::cooperative::Scheduling;
use resources::memory::SharedMemory;
use resources::queue::Meters;
use resources::quota::Quotas;
use resources::spill::Spill;
use resources::unread::{Unread, bytes_of};
use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use types::{Styles, TimeZone};

/// Answers are cut into batches of at most about this size: large enough to hide what a message costs, small enough for many
/// to wait for their readers.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// Each sort sets memory aside for the merge of what it spills: one part of all memory in so many, and not more than this.
/// More of it makes merges wider, and is missing where many sort a few rows at the same time.
const MERGE_PART: usize = 512;
const MERGE_BYTES_MAX: usize = 1 << 20;
/// A merge must hold several batches, so with little memory they have fewer rows: one for so many bytes of the limit.
const BYTES_PER_BATCH_ROW: usize = 8 << 10;
const BATCH_ROWS_MIN: usize = 1024;
/// What an exchange spills is read file by file. DataFusion (apache/datafusion#24883) waits for more of the oldest file even
/// when the batch that is wanted was written to another one, for ever if nothing more comes. With a file for each batch
/// there is nothing to wait for.
const SPILL_FILE_BYTES: usize = 1;
/// Only a few larger plans are kept, such as those that read whole rows of a wide table. Beyond the second size, none is.
const DECODED_BYTES_MAX: usize = 64 << 10;
const LARGE_DECODED_BYTES_MAX: usize = 512 << 10;
const LARGE_DECODED_MAX: NonZeroUsize = NonZeroUsize::new(16).expect("it is not zero");
/// No process plans or runs wider than this, whatever it is asked.
pub const STREAMS_MAX: usize = 64;

/// Limits of a process's query work.
#[derive(Debug, Clone)]
pub struct EngineOptions {
    /// Sorts, aggregates and joins of all running queries together. Beyond it they spill, or the query fails with
    /// `OUT_OF_MEMORY`.
    pub memory_bytes: usize,
    /// `None`: nothing is spilled.
    pub spill: Option<Spill>,
}

impl Default for EngineOptions {
    fn default() -> Self {
        EngineOptions { memory_bytes: 1 << 30, spill: None }
    }
}

pub fn runtime(options: &EngineOptions) -> Arc<RuntimeEnv> {
    let pool = Arc::new(SharedMemory::of_process(options.memory_bytes));
    let build = |disk| RuntimeEnvBuilder::new().with_memory_pool(pool.clone()).with_disk_manager_builder(disk).build();
    let disabled = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
    let runtime = options.spill.as_ref().and_then(|spill| {
        let disk = DiskManagerBuilder::default()
            .with_mode(DiskManagerMode::Directories(vec![spill.dir().to_owned()]))
            .with_max_temp_directory_size(spill.bytes_max())
            .with_max_spill_merge_fan_in(fan_in(options.memory_bytes));
        let built = build(disk);
        built.inspect_err(|error| tracing::error!(%error, "queries cannot spill")).ok()
    });
    Arc::new(runtime.unwrap_or_else(|| build(disabled).expect("a runtime without files has nothing to fail on")))
}

/// A node's query engine.
pub struct Executor {
    store: Arc<dyn ChunkStore>,
    clock: Arc<dyn Clock>,
    runtime: Arc<RuntimeEnv>,
    quotas: Quotas,
    meters: Arc<Meters>,
    published: Sources,
    /// By the bytes of a plan, and whether it runs in one stream.
    decoded: Cache<(Bytes, bool), Arc<Decoded>>,
    large_decoded: Cache<(Bytes, bool), Arc<Decoded>>,
}

impl Executor {
    pub fn new(store: Arc<dyn ChunkStore>, clock: Arc<dyn Clock>, options: &EngineOptions) -> Executor {
        let (published, runtime) = (Sources::default(), runtime(options));
        let quotas = Quotas::new(&runtime.memory_pool);
        let (meters, decoded) = (Meters::new(options.memory_bytes), Cache::new(Shortcut::NodeCache, Stage::Planning));
        let large_decoded = Cache::with_capacity(Shortcut::NodeCache, Stage::Planning, LARGE_DECODED_MAX);
        Executor { store, clock, runtime, quotas, meters, published, decoded, large_decoded }
    }

    /// Finds the nodes that fragments fetch rows from.
    pub fn with_publishers(self, publishers: Arc<dyn Publishers>) -> Executor {
        Executor { published: Sources { publishers, ..self.published }, ..self }
    }

    /// Starts a fragment. The work happens where the stream is polled, and on that runtime's threads; dropping the
    /// stream ends it. The last message holds the metrics. The stream of a shared subplan stays open after it, and keeps the rows.
    ///
    /// # Errors
    /// When the plan cannot be decoded or does not fit the request; `CONNECTION_FAILURE` when the request counts on other time
    /// zone rules. Later errors come out of the stream.
    pub fn start(&self, request: &FragmentRequest) -> proto::Result<FragmentStream> {
        self.start_in(request, None, None)
    }

    /// As `start`, for one of many fragments. Those that nodes send each other rows for take no turns: one that waits for
    /// another must not keep it from working. `known` is what [`Executor::decoded`] gave for the request, if it was asked.
    ///
    /// # Errors
    /// As `start`.
    pub fn start_in(
        &self,
        request: &FragmentRequest,
        known: Option<Arc<Decoded>>,
        admission: Option<&Arc<Admission>>,
    ) -> proto::Result<FragmentStream> {
        let started = self.clock.elapsed();
        // Its coordinator finds out when it next asks, and gives it the rules.
        if has_other_zones(request) {
            let text = "this node has other time zone rules than its coordinator";
            return Err(Error::new(SqlState::CONNECTION_FAILURE, text).reaction(Reaction::Retry));
        }
        let admission = admission.filter(|_| request.shuffle == Shuffle::default());
        let decoded = known.map_or_else(|| self.decoded(request), Ok)?;
        let (context, reports) = match &decoded.context {
            Some(context) => (Arc::clone(context), stream::empty().boxed()),
            None => {
                let (meter, reports) = self.meters.of(request.query);
                let runtime = meter.measuring(&self.runtime_of(request));
                let config = config(&settings_of(request)).with_extension(meter);
                (task(config, &runtime, self.scheduling(admission)), reports.boxed())
            }
        };
        let plan = bind(
            &decoded.plan().map_err(from_datafusion)?,
            request,
            &self.store,
            &self.clock,
            admission,
            &self.published,
        )
        .map_err(from_datafusion)?;
        let plan = runnable(plan, request.shortcuts).map_err(from_datafusion)?;
        let mut kept = None;
        let batches = match request.shuffle.publishes {
            None if request.takes_dictionaries && has_codes(&plan) => {
                let batches = execute_stream(Arc::clone(&plan), context).map_err(from_datafusion)?;
                coded_batches(batches, BATCH_BYTES_MAX)
                    .map(|batch| batch.map(FragmentMessage::Batch).map_err(from_datafusion))
                    .boxed()
            }
            None => messages(execute_stream(Arc::clone(&plan), context).map_err(from_datafusion)?).boxed(),
            Some(number) => {
                let (key, exchanges) = ((request.snapshot, number), &self.published.exchanges);
                let done = match publish_spool(exchanges, &plan, key, &context).map_err(from_datafusion)? {
                    Some((filled, open)) => {
                        kept = Some(open);
                        filled.boxed()
                    }
                    None => publish(exchanges, &plan, key, &context).map_err(from_datafusion)?.boxed(),
                };
                stream::once(done).filter_map(|()| async { None }).boxed()
            }
        };
        let clock = Arc::clone(&self.clock);
        let metrics = stream::once(async move {
            let elapsed = clock.elapsed().saturating_sub(started);
            METRICS.fragments.add(elapsed);
            Ok(last_message(&fragment_metrics(plan.as_ref(), elapsed.as_micros() as u64)))
        });
        let end = stream::poll_fn(move |_| if kept.is_some() { Poll::Pending } else { Poll::Ready(None) });
        Ok(with_reports(batches, reports).chain(metrics).chain(end).boxed())
    }

    /// The whole answer at once, if the fragment is a pipeline over few rows. `known` is what [`Executor::decoded`] gave.
    pub fn answer(&self, request: &FragmentRequest, known: &Decoded) -> Option<FragmentStream> {
        (!has_other_zones(request)).then_some(())?;
        let run = || known.in_pipeline(|pipeline| pipeline.run(request, self.store.as_ref(), self.clock.as_ref()));
        let (rows, metrics) = request.shortcuts.attempt(Shortcut::Pipelines, run)?;
        METRICS.fragments.add(Duration::from_micros(metrics.elapsed_us));
        let end = last_message(&metrics);
        Some(stream::iter(rows.map(FragmentMessage::Batch).into_iter().chain([end]).map(Ok)).boxed())
    }

    /// A stream of what a fragment publishes here. The work of that fragment happens where the stream is polled.
    ///
    /// # Errors
    /// When there is none (any more).
    pub fn fetch(&self, request: &FetchRequest) -> proto::Result<FragmentStream> {
        let FetchRequest { snapshot, exchange, stream, .. } = *request;
        let published = self.published.exchanges.take(snapshot, exchange, stream)?;
        let end = FragmentMetrics { elapsed_us: 0, operators: Vec::new() };
        let end = stream::once(async move { Ok(last_message(&end)) });
        Ok(messages(published).chain(end).boxed())
    }

    /// Where a fragment's rows wait for whoever asked for them.
    pub fn unread(&self) -> Arc<Unread> {
        Unread::new(&self.runtime.memory_pool)
    }

    /// Whether no rows wait to be fetched.
    pub fn publishes_nothing(&self) -> bool {
        self.published.exchanges.is_empty()
    }

    fn runtime_of(&self, request: &FragmentRequest) -> Arc<RuntimeEnv> {
        match &request.quota {
            Some(quota) => with_pool(&self.runtime, self.quotas.pool(quota)),
            None => Arc::clone(&self.runtime),
        }
    }

    fn scheduling(&self, admission: Option<&Arc<Admission>>) -> Scheduling {
        Scheduling { clock: Arc::clone(&self.clock), admission: admission.cloned() }
    }

    /// Statements come again, and decoding their plan costs as much as running it. What is kept was never executed.
    ///
    /// # Errors
    /// When the plan cannot be decoded.
    pub fn decoded(&self, request: &FragmentRequest) -> proto::Result<Arc<Decoded>> {
        let settings = settings_of(request);
        let cache = if request.plan.len() <= DECODED_BYTES_MAX { &self.decoded } else { &self.large_decoded };
        let key = (request.plan.len() <= LARGE_DECODED_BYTES_MAX)
            .then(|| cache.key((request.plan.clone(), narrows(request)), &settings));
        if let Some(known) = key.as_ref().and_then(|key| cache.get(key)) {
            return Ok(known);
        }
        let runtime = self.runtime_of(request);
        let plan = codec::decode(&request.plan, &decoding(&settings, &runtime))?;
        let plan = crate::operators::operands_in_turn(plan).map_err(from_datafusion)?;
        let plan = if narrows(request) { narrow(plan).map_err(from_datafusion)? } else { plan };
        let is_light = narrows(request) && is_light(&plan);
        let context =
            (is_light && only_streams(&plan)).then(|| task(config(&settings), &runtime, self.scheduling(None)));
        let decoded = Arc::new(Decoded::new(plan, is_light, context));
        if let Some(key) = key.filter(|_| decoded.is_lasting) {
            cache.put(key, Arc::clone(&decoded));
        }
        Ok(decoded)
    }
}

/// The fragment's account is charged now, because its balance leaves with this message.
fn last_message(metrics: &FragmentMetrics) -> FragmentMessage {
    proto::cost::add(metrics.cost());
    FragmentMessage::Metrics(metrics.encode(), None)
}

fn has_other_zones(request: &FragmentRequest) -> bool {
    request.time_zones != 0 && request.time_zones != TimeZone::digest()
}

/// A fragment that publishes ends in an exchange, which must stay.
fn narrows(request: &FragmentRequest) -> bool {
    request.parallelism == 1 && request.shuffle.publishes.is_none()
}

/// Ends when the `batches` do.
fn with_reports(
    mut batches: FragmentStream,
    mut reports: BoxStream<'static, MemoryShare>,
) -> impl Stream<Item = proto::Result<FragmentMessage>> + Send {
    stream::poll_fn(move |context| match reports.poll_next_unpin(context) {
        Poll::Ready(Some(share)) => Poll::Ready(Some(Ok(FragmentMessage::Memory(share)))),
        _ => batches.poll_next_unpin(context),
    })
}

fn settings_of(request: &FragmentRequest) -> Settings {
    Settings {
        time_zone: request.time_zone.clone(),
        styles: Styles::from_code(request.styles),
        now_us: request.now_us,
        similarity_thresholds: request.similarity_thresholds,
        parallelism: (request.parallelism as usize).clamp(1, STREAMS_MAX),
        shortcuts: request.shortcuts,
        quota: request.quota.clone(),
        ..Settings::default()
    }
}

/// What the decoder asks for: the configuration that functions are to see. The codec finds them by their names.
fn decoding(settings: &Settings, runtime: &Arc<RuntimeEnv>) -> TaskContext {
    let mut config = config(settings);
    config.options_mut().extensions.insert(QueryMemory::of(runtime));
    let (scalar, higher) = (HashMap::new(), HashMap::new());
    let (aggregate, window) = (HashMap::new(), HashMap::new());
    TaskContext::new(None, String::new(), config, scalar, higher, aggregate, window, Arc::clone(runtime))
}

/// What operators ask for while they run. Finished plans hold their functions: none is looked up by its name any more.
pub fn task(mut config: SessionConfig, runtime: &Arc<RuntimeEnv>, scheduling: Scheduling) -> Arc<TaskContext> {
    config.set_extension(Arc::new(scheduling));
    if let MemoryLimit::Finite(bytes) = runtime.memory_pool.memory_limit() {
        let batch_rows = config.batch_size().min((bytes / BYTES_PER_BATCH_ROW).max(BATCH_ROWS_MIN));
        config = config.with_batch_size(batch_rows);
        config.options_mut().execution.sort_spill_reservation_bytes = (bytes / MERGE_PART).min(MERGE_BYTES_MAX);
    }
    config.options_mut().execution.max_spill_file_size_bytes =
        ConfigNonZeroUsize::try_new(SPILL_FILE_BYTES).expect("it is not zero");
    let (scalar, higher) = (HashMap::new(), HashMap::new());
    let (aggregate, window) = (HashMap::new(), HashMap::new());
    Arc::new(TaskContext::new(None, String::new(), config, scalar, higher, aggregate, window, Arc::clone(runtime)))
}

fn messages(
    batches: impl Stream<Item = Result<RecordBatch>> + Send,
) -> impl Stream<Item = proto::Result<FragmentMessage>> + Send {
    // An operator that has failed must not be polled again.
    let batches = stream::try_unfold(Box::pin(batches), |mut batches| async move {
        batches.next().await.transpose().map(|batch| batch.map(|batch| (batch, batches)))
    });
    batches.flat_map(|batch| match batch {
        Ok(batch) => stream::iter(cut(batch).into_iter().map(|b| Ok(FragmentMessage::Batch(b))).collect::<Vec<_>>()),
        Err(error) => stream::iter(vec![Err(from_datafusion(error))]),
    })
}

/// Pieces that fit into a message each. A single row is never cut.
fn cut(batch: RecordBatch) -> Vec<RecordBatch> {
    let pieces = bytes_of(&batch).div_ceil(BATCH_BYTES_MAX).clamp(1, batch.num_rows().max(1));
    let rows = batch.num_rows().div_ceil(pieces).max(1);
    (0..batch.num_rows()).step_by(rows).map(|at| batch.slice(at, rows.min(batch.num_rows() - at))).collect()
}
