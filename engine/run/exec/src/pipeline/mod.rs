//! A light fragment as chains of steps that all its runs share. A run makes no operator: it puts its values into the expressions, and
//! takes the rows of each chain's source through its `step`s. A source is a `scan`, the rows of a broadcast, a `join` of two chains, or a
//! chain that waits for subqueries. A join, a sort or an `aggregate` gets all rows as one batch, unless only the `top_rows` are wanted.
//!
//! It is for few rows. A run that meets more, takes long or fails is given up, and the fragment's operators repeat it. So they alone
//! report errors. A run that cannot stay in place, as for a page that is not cached, is repeated as a pipeline on a query thread.
//!
//! The same steps run the `recursion` of a query that reads no table.
//!
//! Invariants
//! - A pipeline never changes. All that a run learns is in its `Run` or on its stack.
//! - A batch without rows may have any columns.

mod aggregate;
mod join;
mod recursion;
mod scan;
mod step;
mod top_rows;

pub(crate) use recursion::RecursiveTerm;

use crate::fragment::metrics::{FragmentMetrics, OperatorMetrics};
use crate::fragment::scan::ChunkScan;
use crate::parameter::Values;
use crate::parameter::results::OwnResults;
use crate::parameter::rows::RowsSlot;
use crate::store::ChunkStore;
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::placeholder_row::PlaceholderRowExec;
use datafusion::physical_plan::scalar_subquery::ScalarSubqueryExec;
use join::{Join, ProbeKey};
use proto::{Clock, FragmentRequest, Scalar, Shortcut, in_place};
use resources::bytes_of;
use scan::Scan;
use semantics::plans::Plan;
use std::sync::Arc;
use std::time::Duration;
use step::{Step, through};

/// With more rows from a join or a broadcast, the kernels and dictionaries of the operators pay.
const ROWS_MAX: usize = 512;
/// Of one chain. The rows in hand are not counted as memory of their query.
const BYTES_MAX: usize = 256 << 10;
/// A run on a query thread may take so many times as long as one in place.
const QUERY_THREAD_FACTOR: u32 = 10;

pub(crate) struct Pipeline {
    chain: Chain,
    /// In the order of their metrics, which begins with the whole plan.
    operators: Vec<Plan>,
    has_subqueries: bool,
}

struct Chain {
    source: Source,
    /// One for each operator, from that of the source upwards.
    steps: Vec<Step>,
}

enum Source {
    Scan(Box<Scan>),
    Broadcast,
    Constant(RecordBatch),
    Join(Box<Join>),
    /// The input, and then each subquery.
    Subqueries(Vec<Chain>),
}

struct Run<'a> {
    request: &'a FragmentRequest,
    store: &'a dyn ChunkStore,
    clock: &'a dyn Clock,
    started: Duration,
    values: Vec<Scalar>,
    results: Option<OwnResults>,
    /// What scans are told by the joins above them, with the rows of the build side.
    learnt: Vec<(&'a ProbeKey, RecordBatch)>,
    operators: Vec<OperatorMetrics>,
}

impl Pipeline {
    /// `plan` is light and lasting, and has one stream.
    pub fn of(plan: &Plan) -> Option<Pipeline> {
        let mut operators = Vec::new();
        let chain = Chain::of(plan, &mut operators)?;
        let has_subqueries = operators.iter().any(|operator| operator.is::<ScalarSubqueryExec>());
        Some(Pipeline { chain, operators, has_subqueries })
    }

    /// The rows of the answer, if it has any, and its metrics. `None`: the run is given up.
    pub fn run(
        &self,
        request: &FragmentRequest,
        store: &dyn ChunkStore,
        clock: &dyn Clock,
    ) -> Option<(Option<RecordBatch>, FragmentMetrics)> {
        // It shares their hash tables.
        (request.shortcuts.allows(Shortcut::OwnJoins) && request.shortcuts.allows(Shortcut::OwnAggregates))
            .then_some(())?;
        let operators = self.operators.iter().map(|operator| OperatorMetrics {
            name: operator.name().to_owned(),
            rows: Some(0),
            busy_us: None,
            spilled_bytes: None,
            scan: None,
        });
        let mut run = Run {
            request,
            store,
            clock,
            started: clock.elapsed(),
            values: crate::parameter::decode(&request.values).ok()?,
            results: self.has_subqueries.then(|| OwnResults::new(&self.operators[0])),
            learnt: Vec::new(),
            operators: operators.collect(),
        };
        let rows = self.chain.rows(&mut run)?;
        let elapsed_us = run.elapsed().as_micros() as u64;
        Some(((rows.num_rows() > 0).then_some(rows), FragmentMetrics { elapsed_us, operators: run.operators }))
    }
}

impl Chain {
    /// Adds those of `plan` to `operators`.
    fn of(plan: &Plan, operators: &mut Vec<Plan>) -> Option<Chain> {
        let mut step = Step::unchanged(plan, operators.len());
        operators.push(Arc::clone(plan));
        let inputs = plan.children().into_iter().map(|input| Chain::of(input, operators));
        let mut inputs = inputs.collect::<Option<Vec<_>>>()?;
        let source = if let Some(scan) = plan.downcast_ref::<ChunkScan>() {
            step.fetch = scan.limit;
            Source::Scan(Box::new(Scan::of(scan)?))
        } else if plan.is::<RowsSlot>() {
            Source::Broadcast
        } else if plan.is::<PlaceholderRowExec>() {
            Source::Constant(proto::batch_of(plan.schema(), Vec::new(), 1).ok()?)
        } else if plan.is::<HashJoinExec>() {
            Source::Join(Box::new(Join::of(plan, inputs.try_into().ok()?)?))
        } else if plan.is::<ScalarSubqueryExec>() {
            Source::Subqueries(inputs)
        } else {
            let mut chain = inputs.pop().filter(|_| inputs.is_empty())?;
            let step = step.above(chain.steps.last_mut()?)?;
            chain.steps.push(step);
            return Some(chain);
        };
        Some(Chain { source, steps: vec![step] })
    }

    /// `None`: the run is given up.
    fn rows<'a>(&'a self, run: &mut Run<'a>) -> Option<RecordBatch> {
        let (mut steps, plan) = (step::begun(&self.steps, &*run).ok()?, &self.steps[0].plan);
        let mut whole = |rows: RecordBatch| {
            (rows.num_rows() <= ROWS_MAX && bytes_of(&rows) <= BYTES_MAX).then_some(())?;
            through(&mut steps, rows)
        };
        let rows = match &self.source {
            Source::Broadcast => whole(plan.downcast_ref::<RowsSlot>()?.rows(&run.request.values).ok()?),
            Source::Constant(rows) => whole(rows.clone()),
            Source::Join(join) => whole(join.rows(run)?),
            Source::Subqueries(chains) => whole(after_subqueries(plan.downcast_ref()?, chains, run)?),
            Source::Scan(scan) => scan.rows(&mut steps, run),
        };
        for progress in &steps {
            run.operators[progress.step.number].rows = Some(progress.rows_count as u64);
        }
        rows
    }
}

/// The rows of the first chain, once the others have given their results.
fn after_subqueries<'a>(level: &ScalarSubqueryExec, chains: &'a [Chain], run: &mut Run<'a>) -> Option<RecordBatch> {
    for (link, chain) in level.subqueries().iter().zip(&chains[1..]) {
        let rows = chain.rows(run)?;
        let value = match rows.num_rows() {
            0 => ScalarValue::try_from(link.plan.schema().field(0).data_type()),
            1 => ScalarValue::try_from_array(rows.column(0), 0),
            _ => return None,
        };
        run.results.as_ref()?.of(level.results())?.set(link.index, value.ok()?).ok()?;
    }
    chains[0].rows(run)
}

fn united(schema: &SchemaRef, mut batches: Vec<RecordBatch>) -> Option<RecordBatch> {
    if batches.len() == 1 { batches.pop() } else { concat_batches(schema, &batches).ok() }
}

impl Run<'_> {
    fn elapsed(&self) -> Duration {
        self.clock.elapsed().saturating_sub(self.started)
    }

    fn is_in_time(&self) -> bool {
        let (elapsed, in_place_max) = (self.elapsed(), in_place::TIME_MAX.get());
        in_place::blocking_if(elapsed > in_place_max, || elapsed <= QUERY_THREAD_FACTOR * in_place_max)
    }
}

impl Values for Run<'_> {
    fn value(&self, number: usize, ty: &DataType) -> Result<ScalarValue> {
        self.values.value(number, ty)
    }

    fn results(&self) -> Option<&OwnResults> {
        self.results.as_ref()
    }
}
