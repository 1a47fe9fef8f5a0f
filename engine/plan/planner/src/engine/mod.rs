//! The coordinator's door to all of this: prepare a statement (`preparing`), plan a run of it (`planning`), run it (`queued`), explain it (`explaining`).
//! Statements that write share some of their queries (`writes`, `write_queries`).

mod attempts;
mod evaluators;
mod explaining;
mod planning;
mod prepared;
mod preparing;
mod queued;
mod session_calls;
mod statement_memory;
mod write_queries;
mod writes;

pub use explaining::Analysis;
pub use prepared::Prepared;
pub use statement_memory::Memory;

use crate::context::{QueryContext, Scope, StatisticsAccess};
use crate::continuous::Maintenance;
use crate::exchange::direct::{Direct, TextForm};
use crate::prepare::{OutputColumn, with_record_fields};
use crate::prometheus::Scan;
use arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::runtime_env::RuntimeEnv;
use definitions::Stage;
use definitions::cache::Cache;
use definitions::continuous::ContinuousDef;
use evaluators::Evaluators;
use exec::executor::{EngineOptions, runtime, with_pool};
use functions::error::from_datafusion;
use functions::options::QueryMemory;
use futures::stream::BoxStream;
use lowering::Surroundings;
use optimizer::cost::StatisticsCache;
use planning::state;
use proto::{Clock, MemoryQuota, Result, Shortcut, boxed};
use resources::cooperative::Scheduling;
use resources::queue::{Meter, Queue};
use resources::quota::Quotas;
use resources::workers::Workers;
use session_calls::{only_calls_first, waits_for_session};
use statement_memory::StatementMemory;
use std::sync::Arc;
use write_queries::WriteQueries;

pub struct QueryResult {
    pub columns: Arc<[OutputColumn]>,
    /// Dropping it cancels the query on every node.
    pub stream: BoxStream<'static, Result<RecordBatch>>,
    /// The same rows without the coordinator, if that can be.
    pub direct: Option<Direct>,
    /// The rows only come while the session answers the calls of its host, and the query must not be run again.
    pub calls_session: bool,
    /// Its calls of the session have no effects, and all come before its first row.
    pub only_calls_first: bool,
}

#[derive(Clone)]
pub struct Engine {
    runtime: Arc<RuntimeEnv>,
    quotas: Arc<Quotas>,
    statements: Arc<StatementMemory>,
    statistics: StatisticsAccess,
    /// The prepared scans of PromQL. A role uses about eight of the table of samples. Those of measurements have the second cache,
    /// so that a selector over thousands of tables does not displace the others.
    scans: Arc<[Cache<Scan, Arc<Prepared>>; 2]>,
    write_queries: Arc<WriteQueries>,
    pub evaluators: Arc<Evaluators>,
    clock: Arc<dyn Clock>,
    queue: Arc<Queue>,
    /// Of the query that this copy of the engine runs.
    meter: Option<Arc<Meter>>,
    /// `None`: queries are computed where their rows are asked for, and never wait.
    workers: Option<Arc<Workers>>,
}

impl Engine {
    pub fn new(options: &EngineOptions, clock: Arc<dyn Clock>) -> Engine {
        let statements = Arc::new(StatementMemory::new(options.memory_bytes));
        let runtime = runtime(options);
        let statistics =
            StatisticsAccess { cache: Arc::new(StatisticsCache::new(Arc::clone(&clock))), is_for_explain: false };
        Engine {
            quotas: Arc::new(Quotas::new(&runtime.memory_pool)),
            runtime,
            statements,
            statistics,
            scans: Arc::new(std::array::from_fn(|_| Cache::new(Shortcut::StatementCache, Stage::Binding))),
            write_queries: Arc::new(WriteQueries::new()),
            evaluators: Arc::new(Evaluators::new()),
            queue: Queue::new(options.memory_bytes, Arc::clone(&clock)),
            meter: None,
            clock,
            workers: None,
        }
    }

    /// Queries are computed on `workers`.
    pub fn on(self, workers: Arc<Workers>) -> Engine {
        Engine { workers: Some(workers), ..self }
    }

    /// The engine whose memory is that of a role. Whatever takes a `QueryContext` applies the quota of its settings by itself.
    pub fn limited(&self, quota: Option<&MemoryQuota>) -> Engine {
        match quota {
            Some(quota) => Engine { runtime: with_pool(&self.runtime, self.quotas.pool(quota)), ..self.clone() },
            None => self.clone(),
        }
    }

    /// What all queries of the process together hold at the moment.
    pub fn memory_bytes_used(&self) -> usize {
        self.runtime.memory_pool.reserved()
    }

    /// `holder` names the memory in an error about its limit.
    pub fn memory(&self, holder: &str) -> Memory {
        Memory(MemoryConsumer::new(holder).register(&self.runtime.memory_pool))
    }

    /// A place for rows that a statement needs later, however many they are.
    pub fn spool(&self) -> resources::Spool {
        resources::Spool::new(&self.runtime)
    }

    /// Reserves memory for a long statement's tokens and trees.
    ///
    /// # Errors
    /// `OUT_OF_MEMORY` when there is not as much left.
    pub fn statement_memory(&self, bytes: usize) -> Result<Memory> {
        self.statements.reserve(bytes)
    }

    /// Runs it at the context's snapshot.
    ///
    /// # Errors
    /// Of planning. Errors of execution come out of the stream.
    #[boxed]
    pub async fn run(
        &self,
        prepared: &Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
    ) -> Result<QueryResult> {
        self.run_for(prepared, params, context, TextForm::Plain).await
    }

    /// As [`Engine::run`], and with the same errors, for a reader that takes texts in this form.
    #[boxed]
    pub async fn run_for(
        &self,
        prepared: &Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
        texts: TextForm,
    ) -> Result<QueryResult> {
        let engine = self.for_query(context);
        let prepared = &*self.with_rows(prepared, params, context)?;
        let planned = engine.planned(prepared, params, context).await?;
        let calls_session = waits_for_session(&planned.plan);
        let only_calls_first = calls_session && only_calls_first(&planned.plan);
        let direct = Direct::of(&planned.plan, &planned.scope).filter(|_| !calls_session);
        if let Some(direct) = &direct {
            direct.deliver(texts);
        }
        let rows = engine.queued(planned.interruptible()?, calls_session, Some((prepared, params, texts)), context)?;
        let stream = with_record_fields(rows, &prepared.columns);
        Ok(QueryResult { columns: prepared.columns.clone(), stream, direct, calls_session, only_calls_first })
    }

    /// For expressions that the statement computes without a plan. The host answers for as long as the caller keeps `context`.
    pub fn surroundings(&self, context: &QueryContext) -> Surroundings {
        let QueryContext { settings, relations, .. } = context;
        Surroundings::new(
            settings,
            self.limited(settings.quota.as_ref()).query_memory(),
            relations.sequences(),
            relations.host(),
        )
    }

    fn query_memory(&self) -> QueryMemory {
        QueryMemory::of(&self.runtime)
    }

    fn scheduling(&self) -> Scheduling {
        Scheduling { clock: Arc::clone(&self.clock), admission: None }
    }

    /// The rows of a query that a refresh needs.
    ///
    /// # Errors
    /// As [`Engine::run`].
    #[boxed]
    pub async fn maintain(
        &self,
        aggregate: &ContinuousDef,
        query: &Maintenance,
        context: &QueryContext,
    ) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let engine = self.for_query(context);
        let scope = Arc::new(Scope::new(context));
        let state = state(&scope, &engine.runtime);
        let analyzed = self.bounded(context, || query.plan(aggregate, &state, &scope).map_err(from_datafusion))?;
        let planned = self.bounded_async(context, Box::pin(engine.over_partials(analyzed, &state, &scope))).await?;
        engine.queued(planned.interruptible()?, false, None, context)
    }
}

#[cfg(test)]
pub(crate) mod tests;
