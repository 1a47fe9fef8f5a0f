//! Step functions of time, such as `to_char(time, 'YYYY-MM-DD')` or `extract(dow FROM time) IN (0, 6)`. They are computed once for
//! each cell of a `grid`, and a row looks its value up in that table. The order of the rows does not matter.
//!
//! The ordinary expression fills the table. It also takes the batches that the table does not cover, and so reports all errors.

mod grid;

use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, RecordBatch, TimestampMicrosecondArray, UInt32Array};
use arrow::compute::{max, min, take};
use arrow::datatypes::{FieldRef, Schema, SchemaRef, TimestampMicrosecondType};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::PhysicalExpr;
use grid::{Check, Grid, Steps};
use parking_lot::Mutex;
use semantics::plans::{TreeWalk, over_single_column};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// A table is not counted as the query's memory, so it stays about as small as a batch.
const CELLS_MAX: i64 = 1 << 15;
const TABLE_BYTES_MAX: usize = 2 << 20;
/// A cell costs about three evaluations. One is computed for so many rows at most.
const ROWS_PER_CELL: i64 = 4;
/// A table reaches so many cells beyond the times seen, plus a quarter of their span, so that it is seldom rebuilt.
const MARGIN_CELLS: i64 = 16;
/// A table ends within about 4,500 years of 1970, far from the infinities and from any overflow.
const DISTANCE_US_MAX: u64 = 1 << 57;

type Expr = Arc<dyn PhysicalExpr>;

/// `expr` with a table for each step function in it. The result is meant for one stream of one run.
pub(super) fn with_steps(expr: &Expr, input: &Schema) -> Expr {
    let replaced = Arc::clone(expr).transform_down(|part| {
        Ok(match StepFunction::of(&part, input) {
            Some(function) => Transformed::new(Arc::new(function) as Expr, true, TreeNodeRecursion::Jump),
            None => Transformed::no(part),
        })
    });
    replaced.data().unwrap_or_else(|_| Arc::clone(expr))
}

pub(super) fn has_steps(expr: &Expr, input: &Schema) -> bool {
    matches!(expr.exists(|part| Ok(Steps::of(part, input).is_some())), Ok(true))
}

/// What a step function computes.
pub(super) fn original(expr: &Expr) -> Option<&Expr> {
    expr.downcast_ref::<StepFunction>().map(|function| &function.expr)
}

/// The values of a group key. Those of a step function may be dictionary-encoded, whatever their type.
pub(super) fn key_values(expr: &Expr, batch: &RecordBatch) -> Result<ArrayRef> {
    match expr.downcast_ref::<StepFunction>() {
        Some(function) => {
            function.values(batch, |values, places| Ok(Arc::new(DictionaryArray::try_new(places, values)?)))
        }
        None => expr.evaluate(batch)?.into_array(batch.num_rows()),
    }
}

#[derive(Debug, Clone)]
struct StepFunction {
    /// Its only child, which `CASE` may renumber.
    column: Expr,
    /// The expression over a batch of that column alone.
    expr: Expr,
    alone: SchemaRef,
    steps: Arc<Steps>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    table: Option<Table>,
    /// The rows seen, less those that have paid for tables.
    credit_rows: i64,
    /// Some cell has failed, so no further table is built.
    is_refused: bool,
}

#[derive(Debug)]
struct Table {
    /// Numbered from the origin of the grid.
    cells: Range<i64>,
    /// One for each cell, and one for NULL.
    values: ArrayRef,
}

impl StepFunction {
    fn of(expr: &Expr, input: &Schema) -> Option<StepFunction> {
        let column = Steps::of(expr, input)?.column;
        let alone = Arc::new(Schema::new(vec![input.field(column.index()).clone().with_nullable(true)]));
        let expr = over_single_column(expr).ok()?;
        let steps = Arc::new(Steps::of(&expr, &alone)?);
        Some(StepFunction { column: Arc::new(column), expr, alone, steps, state: Arc::default() })
    }

    /// `spread` gives each row the value at its place in the table.
    fn values(&self, batch: &RecordBatch, spread: fn(ArrayRef, UInt32Array) -> Result<ArrayRef>) -> Result<ArrayRef> {
        let column = self.column.evaluate(batch)?.into_array(batch.num_rows())?;
        let times = column.as_primitive::<TimestampMicrosecondType>();
        match self.look_up(times) {
            Some((values, places)) => spread(values, places),
            None => self.computed(&self.expr, times),
        }
    }

    fn computed(&self, expr: &Expr, times: &TimestampMicrosecondArray) -> Result<ArrayRef> {
        let column: ArrayRef = Arc::new(times.clone().with_data_type(self.alone.field(0).data_type().clone()));
        expr.evaluate(&RecordBatch::try_new(Arc::clone(&self.alone), vec![column])?)?.into_array(times.len())
    }

    fn look_up(&self, times: &TimestampMicrosecondArray) -> Option<(ArrayRef, UInt32Array)> {
        let (mut state, grid) = (self.state.lock(), self.steps.grid);
        state.credit_rows += times.len() as i64;
        let found = state.table.as_ref().and_then(|table| table.look_up(grid, times));
        if found.is_some() || state.is_refused {
            return found;
        }
        let cell = |us: i64| is_near(us).then_some(us)?.checked_sub(grid.origin_us)?.checked_div_euclid(grid.width_us);
        let own = cell(min(times)?)?..cell(max(times)?)? + 1;
        let both = state.table.as_ref().map(|table| table.cells.start.min(own.start)..table.cells.end.max(own.end));
        let cells = both.and_then(with_margins).or_else(|| with_margins(own))?;
        let cost_rows = (cells.end - cells.start) * ROWS_PER_CELL;
        if cost_rows > state.credit_rows {
            return None;
        }
        state.credit_rows -= cost_rows;
        state.table = self.table(cells);
        state.is_refused = state.table.is_none();
        state.table.as_ref()?.look_up(grid, times)
    }

    /// `None` if a cell has several values or raises an error. No row need lie in that cell.
    fn table(&self, cells: Range<i64>) -> Option<Table> {
        let Grid { width_us, origin_us } = self.steps.grid;
        let start = |cell: i64| cell.checked_mul(width_us)?.checked_add(origin_us).filter(|us| is_near(*us));
        let starts = (cells.start..=cells.end).map(start).collect::<Option<Vec<_>>>()?;
        let firsts = TimestampMicrosecondArray::from(starts[..starts.len() - 1].to_vec());
        let lasts = TimestampMicrosecondArray::from_iter_values(starts[1..].iter().map(|us| us - 1));
        for check in &self.steps.checks {
            let (Check::Constant(expr) | Check::Steady(expr, _)) = check;
            let (first, last) = (self.computed(expr, &firsts).ok()?, self.computed(expr, &lasts).ok()?);
            let holds = match check {
                Check::Constant(_) => first.to_data() == last.to_data(),
                Check::Steady(_, zone) => {
                    let first = first.as_primitive_opt::<TimestampMicrosecondType>()?.values();
                    let last = last.as_primitive_opt::<TimestampMicrosecondType>()?.values();
                    first.iter().zip(last).all(|(a, b)| zone.to_local(*b) - zone.to_local(*a) == width_us - 1)
                }
            };
            holds.then_some(())?;
        }
        let values = self.computed(&self.expr, &firsts.iter().chain([None]).collect()).ok()?;
        (values.get_array_memory_size() <= TABLE_BYTES_MAX).then_some(Table { cells, values })
    }
}

fn is_near(us: i64) -> bool {
    us.unsigned_abs() <= DISTANCE_US_MAX
}

/// `None` if that makes too many cells.
fn with_margins(cells: Range<i64>) -> Option<Range<i64>> {
    let margin = (cells.end - cells.start) / 4 + MARGIN_CELLS;
    Some(cells.start - margin..cells.end + margin).filter(|cells| cells.end - cells.start <= CELLS_MAX)
}

impl Table {
    /// Its values, and the place of each row among them. `None` if a time lies outside.
    fn look_up(&self, grid: Grid, times: &TimestampMicrosecondArray) -> Option<(ArrayRef, UInt32Array)> {
        let start_us = self.cells.start * grid.width_us + grid.origin_us;
        let (width, count) = (grid.width_us as u64, (self.cells.end - self.cells.start) as u64);
        let reciprocal = u128::from(u64::MAX / width);
        let place = move |us: &i64| {
            let distance = us.wrapping_sub(start_us) as u64;
            // Multiplying is quicker than dividing, and falls short by one at most.
            let estimate = ((u128::from(distance) * reciprocal) >> 64) as u64;
            (estimate + u64::from(distance.wrapping_sub(estimate.wrapping_mul(width)) >= width)).min(count) as u32
        };
        let mut places: Vec<u32> = times.values().iter().map(place).collect();
        if let Some(nulls) = times.nulls() {
            (!nulls.inner()).set_indices().for_each(|row| places[row] = count as u32);
        }
        let outside = places.iter().fold(0u32, |sum, place| sum.wrapping_add(u32::from(*place == count as u32)));
        (outside as usize == times.null_count()).then(|| (Arc::clone(&self.values), places.into()))
    }
}

impl PhysicalExpr for StepFunction {
    fn return_field(&self, _: &Schema) -> Result<FieldRef> {
        self.expr.return_field(&self.alone)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        self.values(batch, |values, places| Ok(take(&values, &places, None)?)).map(ColumnarValue::Array)
    }

    fn children(&self) -> Vec<&Expr> {
        vec![&self.column]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Expr>) -> Result<Expr> {
        Ok(Arc::new(StepFunction { column: children.swap_remove(0), ..StepFunction::clone(&self) }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.expr.fmt_sql(f)
    }
}

impl fmt::Display for StepFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.expr, f)
    }
}

functions::identified_by!(StepFunction, |it| (&it.column, &it.expr));
