//! The coordinator's door to all of this: prepare a statement, run it, explain it.

mod preparing;

use crate::bindable::Bindable;
use crate::context::{QueryContext, Scope};
use crate::continuous::{self, Maintenance};
use crate::cut::fragment;
use crate::dependencies::{Dependencies, FoldedSettings};
use crate::direct::Direct;
use crate::explain::{self, Analyzed, ExplainOptions, Explained};
use crate::output::{OutputColumn, with_record_fields};
use crate::plan_cache::constants::{self, Marks};
use crate::plan_cache::template::{Instance, Template, Templates};
use crate::prepare::Planner;
use crate::provider::holds_rows;
use crate::row_by_row::waits_for_session;
use crate::state::{session_state, with_session};
use crate::statement_memory::{Memory, StatementMemory};
use crate::target::narrowed;
use crate::{join_fallback, last_point, ranked_rows, time_limit};
use arrow::array::RecordBatch;
use datafusion::common::ParamValues;
use datafusion::common::ScalarValue;
use datafusion::common::metadata::{FieldMetadata, ScalarAndMetadata};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SessionState, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::prelude::SessionConfig;
use definitions::continuous::ContinuousDef;
use definitions::{DateParsingContext, Settings};
use exec::executor::{EngineOptions, PARTITIONS_MAX, runtime, task};
use exec::operators::{conditions_in_turn, on_coordinator};
use functions::cast::convert_scalar;
use functions::error::from_datafusion;
use functions::options::{QueryMemory, config};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use proto::{Clock, Error, Result, SqlState};
use resources::cooperative::{Scheduling, interruptible};
use resources::workers::{Rows, Workers};
use semantics::host;
use std::sync::Arc;
use tree::stack::{with_large_stack, with_large_stack_async};
use types::{PgType, Zone};

/// A statement whose names and types are known. `run` plans it anew when its relations have changed, or when the plan holds
/// settings or a time that are not those of the run.
#[derive(Clone)]
pub struct Prepared {
    query: Arc<dyn Bindable>,
    plan: LogicalPlan,
    params: Vec<PgType>,
    columns: Vec<OutputColumn>,
    dependencies: Dependencies,
    /// What it looked up, for a run in the same breath.
    fresh: Option<Arc<Scope>>,
    templates: Arc<Templates>,
    /// How its constants are read; `None`: as whoever runs it reads them.
    reading: Option<DateParsingContext>,
    /// Those under which `plan` was made.
    settings: FoldedSettings,
    /// The `now()` under which `plan` was made, if that matters.
    now_us: Option<i64>,
    warnings: Vec<Error>,
    /// With all that planning copies.
    expressions_count: usize,
}

impl Prepared {
    /// The types of `$1 …`.
    pub fn params(&self) -> &[PgType] {
        &self.params
    }

    pub fn columns(&self) -> &[OutputColumn] {
        &self.columns
    }

    /// What the client is to be warned of, once.
    pub fn warnings(&self) -> &[Error] {
        &self.warnings
    }

    /// How its constants are read; `None` once it is shared.
    pub fn reading(&self) -> Option<&DateParsingContext> {
        self.reading.as_ref()
    }

    /// Whether it calls a function that the session's task must answer.
    pub fn calls_session(&self) -> bool {
        let mut found = false;
        let _ = self.plan.apply_with_subqueries(|node| {
            found |= node.expressions().iter().any(host::calls_session);
            Ok(TreeNodeRecursion::Continue)
        });
        found
    }

    pub fn dependencies(&self) -> &Dependencies {
        &self.dependencies
    }

    /// As [`Dependencies::hold`].
    pub fn is_current(&self, context: &QueryContext) -> bool {
        self.dependencies.hold(context)
    }

    /// For whoever runs it again and again, and from other sessions: it keeps nothing of the one that prepared it, and its
    /// constants are read as each run's session reads them. `None` when the plan holds rows that were made as it was planned,
    /// such as those of `generate_series`, or constants that were read in another way.
    pub fn shared(self) -> Option<Prepared> {
        let is_lasting = !holds_rows(&self.plan) && self.reading.as_ref().is_none_or(|own| self.settings.read_as(own));
        is_lasting.then(|| Prepared { fresh: None, templates: Arc::new(Templates::expected()), reading: None, ..self })
    }

    fn holds_for(&self, settings: &Settings) -> bool {
        self.settings.are_of(settings) && self.now_us.is_none_or(|now_us| now_us == settings.now_us)
    }
}

pub struct QueryResult {
    pub columns: Vec<OutputColumn>,
    /// Dropping it cancels the query on every node.
    pub stream: BoxStream<'static, Result<RecordBatch>>,
    /// The same rows without the coordinator, if that can be.
    pub direct: Option<Direct>,
    /// The rows only come while the session answers the calls of its host, and the query must not be run again.
    pub calls_session: bool,
}

#[derive(Clone)]
pub struct Engine {
    runtime: Arc<RuntimeEnv>,
    statements: Arc<StatementMemory>,
    clock: Arc<dyn Clock>,
    /// `None`: queries are computed where their rows are asked for.
    workers: Option<Arc<Workers>>,
}

impl Engine {
    pub fn new(options: &EngineOptions, clock: Arc<dyn Clock>) -> Engine {
        let statements = Arc::new(StatementMemory::new(options.memory_bytes));
        Engine { runtime: runtime(options), statements, clock, workers: None }
    }

    /// Queries are computed on `workers`.
    pub fn on(self, workers: Arc<Workers>) -> Engine {
        Engine { workers: Some(workers), ..self }
    }

    /// What all queries of the process together hold at the moment.
    pub fn memory_bytes_used(&self) -> usize {
        self.runtime.memory_pool.reserved()
    }

    /// `holder` names the memory in an error about its limit.
    pub fn memory(&self, holder: &str) -> Memory {
        Memory(MemoryConsumer::new(holder).register(&self.runtime.memory_pool))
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
    pub async fn run(
        &self,
        prepared: &Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
    ) -> Result<QueryResult> {
        let planned = match self.planned_before(prepared, params, context)? {
            Some(planned) => planned,
            None => with_large_stack_async(self.plan(prepared, params, context, Joins::Hashed)).await?,
        };
        if waits_for_session(&planned.plan) {
            let stream = host::workers()?.carry(planned.interruptible()?.rows(), &self.runtime.memory_pool);
            let stream = with_record_fields(stream, &prepared.columns);
            return Ok(QueryResult { columns: prepared.columns.clone(), stream, direct: None, calls_session: true });
        }
        let hashes = join_fallback::hashes(&planned.plan);
        let small = planned.small && !hashes;
        let direct = Direct::of(&planned.plan, &planned.task);
        let mut rows = planned.interruptible()?.rows();
        if hashes {
            let (engine, prepared, context) = (self.clone(), prepared.clone(), context.clone());
            let params = params.to_vec();
            rows = join_fallback::or_else(rows, move || async move {
                let planned = with_large_stack_async(engine.plan(&prepared, &params, &context, Joins::Merged)).await?;
                match join_fallback::merges(&planned.plan).map_err(from_datafusion)? {
                    true => Ok(planned.interruptible()?.rows()),
                    false => Err(Error::unsupported("a merge join by these keys")),
                }
            });
        }
        Ok(QueryResult {
            columns: prepared.columns.clone(),
            stream: with_record_fields(self.carried(rows, small), &prepared.columns),
            direct,
            calls_session: false,
        })
    }

    /// The rows as they are computed on the workers, from now on; when they are `small`, from when they are not.
    fn carried(&self, rows: Rows, small: bool) -> Rows {
        match &self.workers {
            Some(workers) if small => workers.carry_if_long(rows, &self.runtime.memory_pool, Arc::clone(&self.clock)),
            Some(workers) => workers.carry(rows, &self.runtime.memory_pool),
            None => rows,
        }
    }

    pub(crate) fn query_memory(&self) -> QueryMemory {
        QueryMemory::of(&self.runtime)
    }

    fn scheduling(&self) -> Scheduling {
        Scheduling { clock: Arc::clone(&self.clock), admission: None }
    }

    /// What `EXPLAIN` shows; with `analyze`, after running it.
    ///
    /// # Errors
    /// As [`Engine::run`]; with `analyze` also the errors of execution.
    pub async fn explain(
        &self,
        prepared: &Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
        options: &ExplainOptions,
    ) -> Result<Explained> {
        let started = self.clock.elapsed();
        let planned = with_large_stack_async(self.plan(prepared, params, context, Joins::Hashed)).await?;
        let planned = planned.interruptible()?;
        let plan = Arc::clone(&planned.plan);
        let planning = self.clock.elapsed() - started;
        let notes = planned.task.session_config().get_extension::<Scope>().map_or_else(Vec::new, |scope| scope.notes());
        let mut analyzed = None;
        if options.analyze {
            let started = self.clock.elapsed();
            let mut stream = match waits_for_session(&plan) {
                true => host::workers()?.carry(planned.rows(), &self.runtime.memory_pool),
                false => self.carried(planned.rows(), false),
            };
            let mut rows = 0;
            while let Some(batch) = stream.next().await {
                rows += batch?.num_rows();
            }
            analyzed = Some(Analyzed { rows, execution: self.clock.elapsed() - started });
        }
        let mut explained = explain::explanation(plan.as_ref(), planning, analyzed.as_ref(), options);
        if !notes.is_empty() {
            explained.root.tell("Continuous Aggregate", explain::Value::List(notes));
        }
        Ok(explained)
    }

    /// The plan of a former run with this run's constants, if there is one that fits.
    fn planned_before(
        &self,
        prepared: &Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
    ) -> Result<Option<Planned>> {
        if prepared.templates.is_empty() {
            return Ok(None);
        }
        let scope = Arc::new(scope_for(prepared, context));
        let params = typed(prepared, params)?;
        let Some((template, values)) = prepared.templates.find(&params, &scope) else { return Ok(None) };
        if !prepared.dependencies.hold_in(&scope) {
            return Ok(None);
        }
        let mut config = configured(config(&context.settings), &scope);
        config.options_mut().extensions.insert(QueryMemory::of(&self.runtime));
        let instance = template.instance(&values, &scope, config.options()).map_err(from_datafusion)?;
        Ok(instance.map(|Instance { plan, small }| {
            let task = task(config, &self.runtime, self.scheduling());
            Planned { plan, task, small }
        }))
    }

    async fn plan(
        &self,
        prepared: &Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
        joins: Joins,
    ) -> Result<Planned> {
        let _memory = self.statements.for_planning(prepared.expressions_count, params)?;
        let scope = Arc::new(scope_for(prepared, context));
        let mut state = state(&scope, &self.runtime);
        state.config_mut().options_mut().optimizer.prefer_hash_join = joins == Joins::Hashed;
        if prepared.dependencies.has_changed_rows() {
            // RETURNING gives rows in the order in which they were changed.
            let options = state.config_mut().options_mut();
            options.optimizer.enable_round_robin_repartition = false;
            options.optimizer.repartition_file_scans = false;
        }
        let has_same_relations = prepared.dependencies.hold_in(&scope);
        let logical = match has_same_relations && prepared.holds_for(&context.settings) {
            true => prepared.plan.clone(),
            false => self.planned_anew(prepared, &state, &scope)?,
        };
        let used = scope.used();
        let catalogs_count = used.iter().filter(|(_, used)| matches!(used, crate::Relation::Catalog(_))).count();
        if catalogs_count > 0 && catalogs_count == used.len() {
            // No node takes part, and there are too few rows to divide among threads.
            state.config_mut().options_mut().execution.target_partitions = 1;
        }
        let params = typed(prepared, params)?;
        if !continuous::candidates(&scope).is_empty() {
            let filled = narrowed(filled_in(logical.clone(), params.clone(), &prepared.params)?, &scope)
                .map_err(from_datafusion)?;
            // What is dirty differs from run to run: it leaves no template.
            if let Some(analyzed) = continuous::rewritten(filled, &state, &scope).map_err(from_datafusion)? {
                return self.over_partials(analyzed, &state, &scope).await;
            }
        }
        let may_be_kept = has_same_relations && catalogs_count == 0 && prepared.now_us.is_none();
        let marked = match may_be_kept && joins == Joins::Hashed && prepared.templates.is_wanted() {
            true => marked(&logical, &params, &state, &scope)?,
            false => None,
        };
        let (plan, marks) = match marked {
            Some((analyzed, marks)) => {
                // Analyzed once is enough, and twice would change it: what it made of casts are constants now.
                (physical(filled_in(analyzed, params, &prepared.params)?, &state).await?, Some(marks))
            }
            None => {
                let logical =
                    narrowed(filled_in(logical, params, &prepared.params)?, &scope).map_err(from_datafusion)?;
                (state.create_physical_plan(&logical).await.map_err(from_datafusion)?, None)
            }
        };
        let (planned, template) = self.cut(plan, marks, &state, &scope)?;
        template.into_iter().for_each(|template| prepared.templates.keep(Arc::new(template)));
        Ok(planned)
    }

    /// The rows of a query that a refresh needs.
    ///
    /// # Errors
    /// As [`Engine::run`].
    pub async fn maintain(
        &self,
        aggregate: &ContinuousDef,
        query: &Maintenance,
        context: &QueryContext,
    ) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        let scope = Arc::new(Scope::new(context));
        let state = state(&scope, &self.runtime);
        let analyzed = with_large_stack(|| query.plan(aggregate, &state, &scope)).map_err(from_datafusion)?;
        let planned = with_large_stack_async(self.over_partials(analyzed, &state, &scope)).await?;
        Ok(self.carried(planned.interruptible()?.rows(), false))
    }

    async fn over_partials(&self, analyzed: LogicalPlan, state: &SessionState, scope: &Scope) -> Result<Planned> {
        let plan = continuous::aggregated_apart(physical(analyzed, state).await?).map_err(from_datafusion)?;
        Ok(self.cut(plan, None, state, scope)?.0)
    }

    fn cut(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        marks: Option<Marks>,
        state: &SessionState,
        scope: &Scope,
    ) -> Result<(Planned, Option<Template>)> {
        let plan = match scope.context.settings.push_down {
            true => ranked_rows::mark(plan, state.config_options())
                .and_then(last_point::mark)
                .and_then(time_limit::mark)
                .map_err(from_datafusion)?,
            false => plan,
        };
        let task = task(state.config().clone(), &self.runtime, self.scheduling());
        let template = marks.and_then(|marks| Template::new(Arc::clone(&plan), marks, scope));
        let plan = fragment(plan, scope, state.config_options()).map_err(from_datafusion)?;
        Ok((Planned { plan, task, small: false }, template))
    }

    fn planned_anew(&self, prepared: &Prepared, state: &SessionState, scope: &Scope) -> Result<LogicalPlan> {
        let reading = prepared.reading.clone().unwrap_or_else(|| DateParsingContext::of(&scope.context.settings));
        let planned = Planner::reading_as(state, scope, &reading)?.plan(&*prepared.query)?;
        let same_shape = |a: &OutputColumn, b: &OutputColumn| a.name == b.name && a.ty == b.ty;
        let same = planned.columns.len() == prepared.columns.len()
            && planned.columns.iter().zip(&prepared.columns).all(|(a, b)| same_shape(a, b));
        match same {
            true => Ok(planned.plan),
            false => Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cached plan must not change result type")),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Joins {
    Hashed,
    /// Slower, and never out of memory: sorts spill.
    Merged,
}

struct Planned {
    plan: Arc<dyn ExecutionPlan>,
    task: Arc<TaskContext>,
    /// It is expected to read little.
    small: bool,
}

impl Planned {
    fn interruptible(self) -> Result<Planned> {
        let plan = conditions_in_turn(self.plan).and_then(on_coordinator).and_then(interruptible);
        Ok(Planned { plan: plan.map_err(from_datafusion)?, ..self })
    }

    /// Begins when the first is asked for, on the runtime of whoever asks.
    fn rows(self) -> Rows {
        let begun =
            async move { Ok(execute_stream(self.plan, self.task).map_err(from_datafusion)?.map_err(from_datafusion)) };
        futures::stream::once(begun).try_flatten().boxed()
    }
}

/// DataFusion under the statement's settings. What the cut relies on is set here, whatever `semantics` chose.
fn state(scope: &Arc<Scope>, runtime: &RuntimeEnv) -> SessionState {
    let mut state = session_state(&scope.context.settings, QueryMemory::of(runtime));
    let config = state.config().clone();
    *state.config_mut() = configured(config, scope);
    with_session(&mut state, scope.context.relations.sequences(), scope.context.relations.host());
    state
}

fn configured(mut config: SessionConfig, scope: &Arc<Scope>) -> SessionConfig {
    let settings = &scope.context.settings;
    config.set_extension(Arc::clone(scope));
    let options = config.options_mut();
    // At least two, or there would be no exchanges to cut at.
    options.execution.target_partitions = settings.partitions.clamp(2, PARTITIONS_MAX);
    options.optimizer.prefer_existing_union = true;
    // They are filled in while the plan runs, in one process.
    options.optimizer.enable_dynamic_filter_pushdown = false;
    options.optimizer.enable_topk_dynamic_filter_pushdown = false;
    options.optimizer.enable_join_dynamic_filter_pushdown = false;
    options.optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    config
}

async fn physical(analyzed: LogicalPlan, state: &SessionState) -> Result<Arc<dyn ExecutionPlan>> {
    let optimized = state.optimizer().optimize(analyzed, state, |_, _| {}).map_err(from_datafusion)?;
    state.query_planner().create_physical_plan(&optimized, state).await.map_err(from_datafusion)
}

/// Marks the plan's exchangeable constants, if it is one that can be used again.
fn marked(
    plan: &LogicalPlan,
    params: &[ScalarValue],
    state: &SessionState,
    scope: &Scope,
) -> Result<Option<(LogicalPlan, Marks)>> {
    let analyzed = state.analyzer().execute_and_check(plan.clone(), state.config_options(), |_, _| {});
    constants::mark(analyzed.map_err(from_datafusion)?, params, scope).map_err(from_datafusion)
}

/// A value such as a `jsonb` is a text to Arrow, so it takes its type along as a constant does.
fn filled_in(plan: LogicalPlan, params: Vec<ScalarValue>, types: &[PgType]) -> Result<LogicalPlan> {
    let typed = |(value, ty): (ScalarValue, &PgType)| {
        let metadata = ty.has_own_text().then(|| FieldMetadata::new_from_field(&ty.field("", true)));
        ScalarAndMetadata::new(value, metadata)
    };
    match params.is_empty() {
        true => Ok(plan),
        false => plan
            .with_param_values(ParamValues::List(params.into_iter().zip(types).map(typed).collect()))
            .map_err(from_datafusion),
    }
}

/// A statement that is run as it was prepared keeps what it looked up; a later run looks again.
fn scope_for(prepared: &Prepared, context: &QueryContext) -> Scope {
    let same = |fresh: &&Arc<Scope>| (fresh.context.query, fresh.context.snapshot) == (context.query, context.snapshot);
    match prepared.fresh.as_ref().filter(same) {
        Some(fresh) => fresh.continued(context),
        None => Scope::new(context),
    }
}

/// Parameters in the types the statement gave them.
fn typed(prepared: &Prepared, values: &[ScalarValue]) -> Result<Vec<ScalarValue>> {
    let types = &prepared.params;
    if values.len() != types.len() {
        let message =
            format!("bind message supplies {} parameters, but the statement requires {}", values.len(), types.len());
        return Err(Error::new(SqlState::PROTOCOL_VIOLATION, message));
    }
    let typed = values.iter().zip(types).map(|(value, ty)| match ty {
        PgType::Numeric(_) => convert_scalar(value, &ty.arrow(), Zone::UTC, 0),
        _ => value.cast_to(&ty.arrow()),
    });
    typed.collect::<datafusion::common::Result<Vec<_>>>().map_err(from_datafusion)
}

#[cfg(test)]
pub(crate) mod tests;
