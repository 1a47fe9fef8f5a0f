//! From a prepared statement to the cut plan of one run: through the plan cache, or with the run's values as literals.

use super::attempts::Attempts;
use super::{Engine, Prepared};
use crate::context::{Dependencies, QueryContext, Relation, Scope};
use crate::cut::fragment;
use crate::exchange::remote::RemoteExec;
use crate::parameters::TemplateValues;
use crate::physical_planner::without_guesses;
use crate::plan_cache::{Evaluator, GenericPlan, Instance, Template};
use crate::prepare::{OutputColumn, Planner};
use crate::prometheus::{BareRequest, Scan, ScanRunner, computes_series};
use crate::state::configured;
pub(super) use crate::state::state;
use crate::{choices, continuous};
use arrow::array::RecordBatch;
use datafusion::common::metadata::ScalarAndMetadata;
use datafusion::common::{ParamValues, ScalarValue};
use datafusion::execution::{SessionState, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::prelude::SessionConfig;
use definitions::DateParsingContext;
use exec::executor::task;
use exec::operators::{conditions_in_turn, on_coordinator, runnable};
use exec::widening::AttemptPlanner;
use functions::error::from_datafusion;
use functions::options::config;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt};
use optimizer::rewrites::fallback::{declined, give_up_if_internal};
use optimizer::rewrites::stages::{self, Purpose};
use proto::{Error, Result, Shortcut, Shortcuts};
use resources::workers::{Rows, move_to_workers};
use semantics::host;
use semantics::plans::Plan;
use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use tree::stack::with_large_stack;

/// Larger statements are planned for each run, so that cached plans take little memory. These are about 16,000 expressions.
const CACHED_PLAN_BYTES_MAX: usize = 24 << 20;

pub(super) struct Planned {
    pub plan: Plan,
    pub scope: Arc<Scope>,
    pub work: Work,
    /// It is expected to read little.
    pub small: bool,
}

/// What a run leaves to the coordinator.
pub(super) enum Work {
    Operators(Arc<TaskContext>),
    /// The plan is one brief fragment, whose rows are passed on.
    Relay(RemoteExec),
    /// The plan lists these constants.
    Row(RecordBatch),
    Request(BareRequest),
}

impl Planned {
    pub fn interruptible(self) -> Result<Planned> {
        let Work::Operators(_) = self.work else { return Ok(self) };
        let plan = finished(self.plan, self.scope.shortcuts());
        Ok(Planned { plan: plan.map_err(from_datafusion)?, ..self })
    }

    /// Begins when the first is asked for, on the runtime of whoever asks.
    pub fn rows(self) -> Rows {
        let Planned { plan, scope, work, .. } = self;
        match work {
            Work::Operators(task) => {
                let begun = async move {
                    Ok::<_, Error>(execute_stream(plan, task).map_err(from_datafusion)?.map_err(from_datafusion))
                };
                futures::stream::once(begun).try_flatten().boxed()
            }
            Work::Relay(remote) if remote.fragment.parts.len() == 1 => remote.node_rows(0, None, scope),
            Work::Relay(remote) => {
                let answers =
                    (0..remote.fragment.parts.len()).map(|part| remote.node_rows(part, None, Arc::clone(&scope)));
                futures::stream::select_all(answers).boxed()
            }
            Work::Request(request) => request.rows(plan.schema()),
            Work::Row(row) => futures::stream::iter([Ok(row)]).boxed(),
        }
    }
}

/// The last steps after the cut.
pub(super) fn finished(plan: Plan, shortcuts: Shortcuts) -> datafusion::common::Result<Plan> {
    runnable(on_coordinator(conditions_in_turn(plan)?, shortcuts)?, shortcuts)
}

/// A statement's lowered plan as it is right for one run.
struct Lowered {
    plan: LogicalPlan,
    dependencies: Dependencies,
    /// It holds values that depend on the time of the run.
    reads_clock: bool,
    /// The values of the parameters, if it is right for no others.
    params: Option<Vec<ScalarValue>>,
}

impl Engine {
    /// Binds or plans within the statement's allowance, and on a large stack.
    pub(super) fn bounded<T>(&self, context: &QueryContext, work: impl FnOnce() -> Result<T>) -> Result<T> {
        with_large_stack(|| self.statements.allowance(context.settings.quota.as_ref()).run(work))?
    }

    /// Every poll of `work` is [`Engine::bounded`].
    pub(super) async fn bounded_async(
        &self,
        context: &QueryContext,
        mut work: impl Future<Output = Result<Planned>> + Unpin,
    ) -> Result<Planned> {
        poll_fn(|task| {
            self.bounded(context, || Ok(work.poll_unpin(task))).unwrap_or_else(|error| Poll::Ready(Err(error)))
        })
        .await
    }

    /// The plan of a run, from the statement's cache if possible.
    pub(super) async fn planned(
        &self,
        prepared: &Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
    ) -> Result<Planned> {
        let (typed, shortcuts) = (prepared.typed(params)?, context.settings.shortcuts);
        if !prepared.cache.is_empty() {
            let scope = self.scope(prepared, context);
            let made = OnceLock::new();
            let options = || Arc::clone(made.get_or_init(|| self.config(&scope)).options());
            let evaluator = Evaluator { params: &typed, config: &options };
            if let Some((generic, values)) =
                shortcuts.attempt(Shortcut::PlanCache, || prepared.cache.find(&scope, &evaluator))
            {
                if let Some(template) = generic.template() {
                    if let Some(row) = shortcuts.attempt(Shortcut::SmallQueries, || template.constant_row(&values)) {
                        return Ok(Planned {
                            plan: Arc::clone(&template.plan),
                            scope,
                            work: Work::Row(row),
                            small: true,
                        });
                    }
                    let task = || self.task(self.config(&scope));
                    if let Some(request) =
                        shortcuts.attempt(Shortcut::SmallQueries, || BareRequest::of(&template.plan, &values, task))
                    {
                        let (plan, work) = (Arc::clone(&template.plan), Work::Request(request));
                        return Ok(Planned { plan, scope, work, small: false });
                    }
                    if let Some(instance) = template.instance(&values, &scope, &options).map_err(from_datafusion)? {
                        return Ok(
                            self.ready(instance, &scope, || made.into_inner().unwrap_or_else(|| self.config(&scope)))
                        );
                    }
                }
                return self.bounded_async(context, Box::pin(self.by_generic_plan(&generic, values, &scope))).await;
            }
        }
        let mut generic_error = None;
        if shortcuts.allows(Shortcut::PlanCache)
            && prepared.cache.missed()
            && prepared.plan_bytes <= CACHED_PLAN_BYTES_MAX
        {
            match self.bounded_async(context, Box::pin(self.newly_cached(prepared, &typed, context))).await {
                Ok(planned) => return Ok(planned),
                Err(error) => generic_error = Some(error),
            }
        }
        // If the error is the statement's own, the plan with its values has it too.
        let planned = self.bounded_async(context, Box::pin(self.plan(prepared, params, context))).await?;
        if let Some(error) = generic_error {
            give_up_if_internal("making a generic plan", error).map_err(from_datafusion)?;
        }
        Ok(planned)
    }

    /// A plan for these values alone.
    pub(super) async fn plan(
        &self,
        prepared: &Prepared,
        params: &[ScalarValue],
        context: &QueryContext,
    ) -> Result<Planned> {
        let _memory = self.statements.for_planning(prepared.plan_bytes, params)?;
        let scope = self.scope(prepared, context);
        let mut state = state(&scope, &self.runtime);
        let params = prepared.typed(params)?;
        let Lowered { mut plan, dependencies, .. } = lowered(prepared, &params, &state, &scope)?;
        fit_to_relations(&mut state, &dependencies, &scope);
        if !params.is_empty() {
            plan = crate::parameters::with_literals(plan, &ParamValues::List(params)).map_err(from_datafusion)?;
        }
        if let Some(rewritten) =
            continuous::answer_from_aggregates(&plan, &[], &state, &scope).map_err(from_datafusion)?
        {
            return self.over_partials(rewritten.plan, &state, &scope).await;
        }
        choices::gather_statistics(&plan, &state).await;
        let (plan, _) = choices::analyzed(plan, Vec::new(), &state).map_err(from_datafusion)?;
        let optimized = state.optimizer().optimize(plan, &state, |_, _| {}).map_err(from_datafusion)?;
        self.cut(physical(&optimized, false, &state).await?, &state, &scope)
    }

    pub(super) async fn over_partials(
        &self,
        analyzed: LogicalPlan,
        state: &SessionState,
        scope: &Arc<Scope>,
    ) -> Result<Planned> {
        let optimized = state.optimizer().optimize(analyzed, state, |_, _| {}).map_err(from_datafusion)?;
        self.cut(physical(&optimized, true, state).await?, state, scope)
    }

    /// Makes a generic plan, and keeps it once it has served this run.
    async fn newly_cached(
        &self,
        prepared: &Prepared,
        params: &[ScalarAndMetadata],
        context: &QueryContext,
    ) -> Result<Planned> {
        let scope = self.scope(prepared, context);
        let state = state(&scope, &self.runtime);
        let Lowered { plan, dependencies, reads_clock, params: pinned } = lowered(prepared, params, &state, &scope)?;
        if reads_clock {
            return Err(from_datafusion(declined("a plan that holds the current time")));
        }
        choices::gather_statistics(&plan, &state).await;
        let evaluator = Evaluator { params, config: &|| Arc::clone(state.config_options()) };
        let generic =
            GenericPlan::new(&plan, dependencies, pinned, &evaluator, &state, &scope).map_err(from_datafusion)?;
        let values = generic.values(&evaluator).ok_or_else(|| from_datafusion(declined("constants that change")))?;
        let planned = self.by_generic_plan(&generic, values, &scope).await?;
        prepared.cache.keep(generic);
        Ok(planned)
    }

    /// Makes a physical plan: a template if there can be one, or else one for this run.
    async fn by_generic_plan(
        &self,
        generic: &GenericPlan,
        values: Vec<ScalarValue>,
        scope: &Arc<Scope>,
    ) -> Result<Planned> {
        let mut state = state(scope, &self.runtime);
        fit_to_relations(&mut state, &generic.dependencies, scope);
        if let Some(plan) = generic.for_template().map_err(from_datafusion)? {
            let mut state = state.clone();
            state.config_mut().set_extension(Arc::new(TemplateValues(values.clone())));
            let plan = physical(&plan, generic.reads_partials(), &state).await?;
            let template = Template::new(plan, &values, Purpose::Statement, state.config_options())
                .map_err(from_datafusion)?
                .map(Arc::new);
            generic.set_template(template.clone());
            let instance =
                template.map(|template| template.instance(&values, scope, &|| Arc::clone(state.config_options())));
            if let Some(instance) = instance.transpose().map_err(from_datafusion)?.flatten() {
                return Ok(self.ready(instance, scope, || state.config().clone()));
            }
        }
        let plan = generic.with_values(&values).map_err(from_datafusion)?;
        self.cut(physical(&plan, generic.reads_partials(), &state).await?, &state, scope)
    }

    fn scope(&self, prepared: &Prepared, context: &QueryContext) -> Arc<Scope> {
        let scope = prepared.scope(context);
        scope.statistics.access.get_or_init(|| self.statistics.clone());
        scope
    }

    fn cut(&self, plan: Plan, state: &SessionState, scope: &Arc<Scope>) -> Result<Planned> {
        let plan = limit_scans(plan, state, scope).and_then(|plan| fragment(plan, scope, state.config_options()));
        Ok(self
            .ready(Instance { plan: plan.map_err(from_datafusion)?, small: false }, scope, || state.config().clone()))
    }

    /// Of a run that needs no planner.
    fn config(&self, scope: &Arc<Scope>) -> SessionConfig {
        let mut config = configured(config(&scope.context.settings), scope);
        config.options_mut().extensions.insert(self.query_memory());
        scope.context.relations.host().into_iter().for_each(|host| host::attach(config.options_mut(), host));
        config
    }

    fn ready(&self, instance: Instance, scope: &Arc<Scope>, config: impl FnOnce() -> SessionConfig) -> Planned {
        let Instance { plan, small } = instance;
        if let Some(meter) = &self.meter {
            scope.meter.get_or_init(|| Arc::clone(meter));
        }
        // The reader of a selector takes the answers of all nodes at once, so none needs a task that reads ahead.
        let is_relayed =
            |remote: &RemoteExec| remote.is_brief() || (small && remote.fragment.plan.is::<samples::SeriesExec>());
        let work = match plan.downcast_ref::<RemoteExec>() {
            Some(remote) if is_relayed(remote) && remote.fragment.runtime.is_empty() => Work::Relay(remote.clone()),
            _ => Work::Operators(self.task(config())),
        };
        Planned { plan, scope: Arc::clone(scope), work, small }
    }

    fn task(&self, mut config: SessionConfig) -> Arc<TaskContext> {
        config.set_extension::<&'static dyn AttemptPlanner>(Arc::new(&Attempts));
        config.set_extension::<Box<dyn ScanRunner>>(Arc::new(Box::new(self.clone())));
        self.meter.iter().for_each(|meter| config.set_extension(Arc::clone(meter)));
        let measuring = self.meter.as_ref().map(|meter| meter.measuring(&self.runtime));
        task(config, measuring.as_ref().unwrap_or(&self.runtime), self.scheduling())
    }
}

impl ScanRunner for Engine {
    fn scan<'a>(
        &'a self,
        scan: Scan,
        params: &'a [ScalarValue],
        context: &'a QueryContext,
        with_literals: bool,
    ) -> BoxFuture<'a, Result<(Plan, Rows)>> {
        Box::pin(async move {
            let prepared = self.prepare_scan(scan, context)?;
            let planned = match with_literals {
                true => self.bounded_async(context, Box::pin(self.plan(&prepared, params, context))).await?,
                false => self.planned(&prepared, params, context).await?,
            };
            let planned = planned.interruptible()?;
            if !planned.small || computes_series(&planned.plan) {
                move_to_workers().await;
            }
            Ok((Arc::clone(&planned.plan), planned.rows()))
        })
    }
}

/// Binds the statement again if its relations have changed, or if its plan holds settings, values or a time that are not those of the run.
fn lowered(prepared: &Prepared, params: &[ScalarAndMetadata], state: &SessionState, scope: &Scope) -> Result<Lowered> {
    let inlined = |plan| stages::before_analysis(plan, scope.shortcuts()).map_err(from_datafusion);
    if prepared.dependencies.hold_in(scope) && prepared.holds_for(&scope.context.settings) {
        let (plan, dependencies) = (inlined(LogicalPlan::clone(&prepared.plan))?, prepared.dependencies().clone());
        return Ok(Lowered { plan, dependencies, reads_clock: prepared.now_us.is_some(), params: None });
    }
    let reading = DateParsingContext::of(prepared.settings.settings());
    let values = params.iter().map(|param| param.value.clone()).collect::<Vec<_>>();
    let planned = Planner::reading_as(state, scope, &reading)?.with_parameters(&values).plan(&*prepared.query)?;
    let same_shape = |a: &OutputColumn, b: &OutputColumn| {
        (&a.name, a.sum_scale) == (&b.name, b.sum_scale)
            && (a.ty == b.ty || (a.ty.innermost().0.as_user_type().is_some() && a.ty.same_as(&b.ty)))
    };
    let same = planned.columns.len() == prepared.columns.len()
        && planned.columns.iter().zip(prepared.columns()).all(|(a, b)| same_shape(a, b));
    match same {
        true => Ok(Lowered {
            plan: inlined(planned.plan)?,
            dependencies: Dependencies::of(scope),
            reads_clock: planned.reads_clock,
            params: planned.reads_parameters.then_some(values),
        }),
        false => Err(Error::result_changed()),
    }
}

async fn physical(optimized: &LogicalPlan, reads_partials: bool, state: &SessionState) -> Result<Plan> {
    let plan = match reads_partials {
        true => without_guesses(optimized, state).await.and_then(stages::over_partials),
        false => state.query_planner().create_physical_plan(optimized, state).await,
    };
    plan.map_err(from_datafusion)
}

/// Tells scans and nodes which rows they may leave out.
pub(super) fn limit_scans(plan: Plan, state: &SessionState, scope: &Scope) -> datafusion::common::Result<Plan> {
    stages::before_cut(plan, Purpose::Statement, state.config_options(), scope.shortcuts())
}

fn fit_to_relations(state: &mut SessionState, dependencies: &Dependencies, scope: &Scope) {
    let (options, used) = (state.config_mut().options_mut(), scope.used());
    if dependencies.has_changed_rows() {
        // RETURNING gives rows in the order in which they were changed.
        options.optimizer.enable_round_robin_repartition = false;
        options.optimizer.repartition_file_scans = false;
    }
    if !used.is_empty() && used.iter().all(|(_, used)| matches!(used, Relation::Catalog(_))) {
        // No node takes part, and there are too few rows to divide among threads.
        options.execution.target_partitions = 1;
    }
}
