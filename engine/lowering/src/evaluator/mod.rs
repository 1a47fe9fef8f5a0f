//! Computes expressions over rows without planning a query: checks, defaults, generated columns, keys and PL/pgSQL.
//!
//! An expression may read its input columns and call any function. It must not have sub-queries or parameters.
//!
//! Invariants
//! - Nothing that depends on the statement is folded, so an [`Evaluator`] serves any session at any time.
//! - AND and OR compute their right side only for the rows that need it (`lazy`, `in_turn`).
//! - Calls that can see each other's effects are made row by row.

pub mod in_turn;
pub mod lazy;

use crate::lower;
use arrow::array::{ArrayRef, RecordBatch, new_empty_array};
use arrow::compute::concat;
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::DFSchemaRef;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::config::ConfigOptions;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{Expr, Volatility};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use definitions::Settings;
use functions::error::from_datafusion;
use functions::options::{QueryMemory, SqlOptions, allowance_of, config};
use functions::rows::reshaped;
use functions::sequences::{SequenceAccess, Sequences};
use proto::Result;
use semantics::host::{self, Effects, Host};
use semantics::plans::TreeWalk;
use std::collections::HashSet;
use std::sync::Arc;
use tree::stack::with_large_stack;

/// What functions know of their statement: the zone, the styles, `now()`, the sequences and the host.
#[derive(Debug, Clone)]
pub struct Surroundings(pub(crate) Arc<ConfigOptions>);

impl Surroundings {
    /// The `host` answers for as long as the caller keeps it.
    pub fn new(
        settings: &Settings,
        memory: QueryMemory,
        sequences: Option<Arc<dyn Sequences>>,
        host: Option<Arc<dyn Host>>,
    ) -> Surroundings {
        let mut config = config(settings);
        let options = config.options_mut();
        options.extensions.insert(memory);
        if let Some(sequences) = sequences {
            options.extensions.insert(SequenceAccess(sequences));
        }
        if let Some(host) = host {
            host::attach(options, host);
        }
        Surroundings(Arc::clone(config.options()))
    }

    /// Without sequences and without a host.
    pub fn alone(settings: &Settings) -> Surroundings {
        Surroundings(Arc::clone(config(settings).options()))
    }

    /// The settings that decide how casts are lowered.
    fn zone_and_styles(&self) -> Option<(&str, u64)> {
        self.0.extensions.get::<SqlOptions>().map(|options| (options.time_zone.as_str(), options.styles))
    }
}

/// Expressions that are compiled once and computed often.
#[derive(Debug)]
pub struct Evaluator {
    exprs: Vec<tree::Expr>,
    /// The inputs that the expressions read, and their positions among all inputs.
    inputs: Vec<tree::Column>,
    positions: Vec<usize>,
    /// `lowered` is valid for the zone and the styles of these.
    lowered_in: Surroundings,
    schema: DFSchemaRef,
    lowered: Vec<Expr>,
}

impl Evaluator {
    /// Whether the expression can be computed without a query.
    pub fn serves(expr: &tree::Expr) -> bool {
        let mut is_plain = true;
        expr.visit(&mut |part| is_plain &= !matches!(part.kind, tree::ExprKind::Subquery(_)));
        is_plain
    }

    /// `settings` are those that it will probably be used with. Under another zone it is compiled again for each use.
    ///
    /// # Errors
    /// `0A000` for what the engine cannot compute, and the errors of casts of constants.
    pub fn new(exprs: &[tree::Expr], inputs: &[tree::Column], settings: &Settings) -> Result<Evaluator> {
        Evaluator::new_in(exprs, inputs, &Surroundings::alone(settings))
    }

    pub(crate) fn new_in(exprs: &[tree::Expr], inputs: &[tree::Column], around: &Surroundings) -> Result<Evaluator> {
        let mut read = HashSet::new();
        exprs.iter().for_each(|expr| expr.visit(&mut |part| read.extend(part.as_column())));
        let (positions, inputs): (Vec<_>, Vec<_>) =
            inputs.iter().cloned().enumerate().filter(|(_, column)| read.contains(&column.id)).unzip();
        let lower = || with_large_stack(|| lowered(exprs, &inputs, &around.0));
        let (schema, lowered) = allowance_of(&around.0).run(lower)?.map_err(from_datafusion)?;
        // The session's sequences must not outlive its statement.
        let mut options = ConfigOptions::new();
        options.extensions.insert(around.0.extensions.get::<SqlOptions>().cloned().unwrap_or_default());
        let lowered_in = Surroundings(Arc::new(options));
        Ok(Evaluator { exprs: exprs.to_vec(), inputs, positions, lowered_in, schema, lowered })
    }

    /// Whether an expression calls the session. It must then be computed within [`host::blocking`], while the session listens.
    pub fn calls_session(&self) -> bool {
        self.lowered.iter().any(host::calls_session)
    }

    /// One array for each expression, in the Arrow type of its PostgreSQL type. The columns of `batch` are the inputs, by
    /// position; those that no expression reads may be missing at the end.
    ///
    /// # Errors
    /// Those of the expressions.
    pub fn evaluate(&self, batch: &RecordBatch, around: &Surroundings) -> Result<Vec<ArrayRef>> {
        self.ready(around)?.evaluate(|position| Ok(Arc::clone(batch.column(position))), batch.num_rows())
    }

    /// For many batches of one statement.
    pub fn ready(&self, around: &Surroundings) -> Result<Ready> {
        if around.zone_and_styles() != self.lowered_in.zone_and_styles() {
            let anew = Evaluator::new_in(&self.exprs, &self.inputs, around)?.ready_as_lowered(around)?;
            return Ok(Ready { positions: self.positions.clone(), ..anew });
        }
        self.ready_as_lowered(around)
    }

    fn ready_as_lowered(&self, around: &Surroundings) -> Result<Ready> {
        let mut props = ExecutionProps::new();
        props.config_options = Some(Arc::clone(&around.0));
        let physical = |expr| {
            lazy::rewritten(create_physical_expr(expr, &self.schema, &props, &PhysicalPlanningContext::default())?)
                .data()
        };
        let physical =
            with_large_stack(|| self.lowered.iter().map(physical).collect::<datafusion::common::Result<Vec<_>>>());
        let exprs =
            physical.map_err(from_datafusion)?.into_iter().zip(self.exprs.iter().map(|expr| expr.ty.arrow())).collect();
        Ok(Ready { exprs, schema: Arc::clone(self.schema.inner()), positions: self.positions.clone() })
    }
}

/// An [`Evaluator`] in the surroundings of one statement.
pub struct Ready {
    exprs: Vec<(Arc<dyn PhysicalExpr>, DataType)>,
    schema: SchemaRef,
    positions: Vec<usize>,
}

impl Ready {
    /// Whether `holds` for each expression, given the columns that it reads.
    pub fn all(&self, holds: impl Fn(&Arc<dyn PhysicalExpr>, &Schema) -> bool) -> bool {
        self.exprs.iter().all(|(expr, _)| holds(expr, &self.schema))
    }

    /// The expressions, and the inputs that they read in the order in which those were given.
    pub fn into_parts(self) -> (Vec<Arc<dyn PhysicalExpr>>, SchemaRef) {
        (self.exprs.into_iter().map(|(expr, _)| expr).collect(), self.schema)
    }

    /// `input` gives the values of the input at a position.
    pub fn evaluate(&self, input: impl Fn(usize) -> Result<ArrayRef>, rows_count: usize) -> Result<Vec<ArrayRef>> {
        if rows_count == 0 {
            return Ok(self.exprs.iter().map(|(_, ty)| new_empty_array(ty)).collect());
        }
        let columns = self.positions.iter().zip(self.schema.fields());
        let columns =
            columns.map(|(position, field)| reshaped(&input(*position)?, field.data_type()).map_err(from_datafusion));
        let batch = proto::batch_of(Arc::clone(&self.schema), columns.collect::<Result<_>>()?, rows_count);
        let batch = batch.map_err(|error| from_datafusion(error.into()))?;
        let mut effects = Effects::default();
        self.exprs.iter().filter(|_| rows_count > 1).for_each(|(expr, _)| effects.add(expr));
        let values = if effects.need_row_order() { self.row_by_row(&batch) } else { self.values(&batch) };
        values.map_err(from_datafusion)
    }

    fn values(&self, batch: &RecordBatch) -> datafusion::common::Result<Vec<ArrayRef>> {
        self.exprs.iter().map(|(expr, ty)| reshaped(&expr.evaluate(batch)?.into_array(batch.num_rows())?, ty)).collect()
    }

    fn row_by_row(&self, batch: &RecordBatch) -> datafusion::common::Result<Vec<ArrayRef>> {
        let rows = (0..batch.num_rows()).map(|row| self.values(&batch.slice(row, 1)));
        let rows = rows.collect::<datafusion::common::Result<Vec<_>>>()?;
        let column = |at: usize| Ok(concat(&rows.iter().map(|row| row[at].as_ref()).collect::<Vec<_>>())?);
        (0..self.exprs.len()).map(column).collect()
    }
}

fn lowered(
    exprs: &[tree::Expr],
    inputs: &[tree::Column],
    config: &Arc<ConfigOptions>,
) -> datafusion::common::Result<(DFSchemaRef, Vec<Expr>)> {
    let (schema, exprs) = lower::alone::expressions(exprs, inputs, config)?;
    let context = SimplifyContext::builder().with_schema(Arc::clone(&schema)).with_config_options(Arc::clone(config));
    let context = context.build();
    let simplifier = ExprSimplifier::new(context.clone());
    // Some functions, such as `coalesce`, exist only in their simplified form.
    let simplified = |part: Expr| match part {
        Expr::ScalarFunction(call) if call.func.signature().volatility == Volatility::Immutable => {
            Ok(Transformed::yes(match call.func.simplify(call.args, &context)? {
                ExprSimplifyResult::Simplified(expr) => expr,
                ExprSimplifyResult::Original(args) => call.func.call(args),
            }))
        }
        part => Ok(Transformed::no(part)),
    };
    let exprs = exprs.into_iter().map(|expr| simplifier.coerce(expr, &schema)?.transform_up(simplified).data());
    let exprs = exprs.collect::<datafusion::common::Result<_>>()?;
    Ok((schema, exprs))
}
