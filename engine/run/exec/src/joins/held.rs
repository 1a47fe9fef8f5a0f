//! The side of a join that is in memory, and how pairs of rows become columns.
//!
//! Where a text column is wanted dictionary-encoded, the input column is its dictionary. So no text is copied.

use crate::columns::case::Operands;
use crate::columns::dictionary::{is_coded, texts};
use crate::columns::formula::Formula;
use crate::joins::NONE;
use crate::joins::definition::{Expr, JoinDef, LEFT, RIGHT};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, DictionaryArray, RecordBatch, UInt32Array, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::concat_batches;
use arrow::datatypes::{DataType, FieldRef, SchemaRef};
use datafusion::common::{JoinSide, Result, resources_err};
use datafusion::physical_plan::joins::utils::{ColumnIndex, JoinFilter, build_join_schema};
use functions::scalar::copies::Copies;
use futures::{StreamExt, stream};
use resources::blocks::{Batches, deferred, listed};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Positions of left and of right rows. `NONE` stands for a row of NULLs.
pub(crate) type Pairs = [Vec<u32>; 2];

pub(crate) struct Held {
    pub join: JoinDef,
    pub side: usize,
    pub rows: RecordBatch,
    /// Which rows have a match. It is empty unless the result depends on that.
    pub matched: Arc<[AtomicBool]>,
    /// Of the result.
    pub schema: SchemaRef,
    columns: Vec<ColumnIndex>,
    streams_left: AtomicUsize,
}

impl Held {
    /// The other side will come in `streams_count` streams.
    pub fn new(join: JoinDef, side: usize, rows: Vec<RecordBatch>, streams_count: usize) -> Result<Held> {
        let rows = united(&join.inputs[side], rows)?;
        let (mut schema, mut columns) = build_join_schema(&join.inputs[LEFT], &join.inputs[RIGHT], &join.kind);
        if let Some(projection) = &join.projection {
            schema = schema.project(projection)?;
            columns = projection.iter().map(|at| columns[*at].clone()).collect();
        }
        let (matched, schema) = (flags(if join.tracks(side) { rows.num_rows() } else { 0 }), Arc::new(schema));
        Ok(Held { join, side, rows, matched, schema, columns, streams_left: AtomicUsize::new(streams_count) })
    }

    /// Whether the result is empty, whatever the other side has.
    pub fn gives_nothing(&self) -> bool {
        self.rows.num_rows() == 0 && !self.join.gives_alone(1 - self.side, false)
    }

    pub fn result(&self, sides: [&RecordBatch; 2], pairs: Pairs) -> Result<RecordBatch> {
        gathered(&self.schema, &self.columns, sides, pairs)
    }

    /// The end of each stream. The last one gives the held rows that are in the result by themselves.
    pub fn ending(self: Arc<Self>, batch_rows: usize) -> Batches {
        deferred(async move {
            Ok(match !self.matched.is_empty() && self.streams_left.fetch_sub(1, Ordering::AcqRel) == 1 {
                true => self.alone(self.side, self.rows.clone(), Arc::clone(&self.matched), batch_rows),
                false => listed(Vec::new()),
            })
        })
    }

    /// Those of `rows` that are in the result by themselves. `matched` is read only when they are asked for.
    pub fn alone(
        self: &Arc<Self>,
        side: usize,
        rows: RecordBatch,
        matched: Arc<[AtomicBool]>,
        batch_rows: usize,
    ) -> Batches {
        let of = Arc::clone(self);
        let batches = (0..rows.num_rows()).step_by(batch_rows).map(move |start| {
            let (none, mut pairs) = (RecordBatch::new_empty(Arc::clone(&of.join.inputs[1 - side])), Pairs::default());
            let is_given = [false, true].map(|has_match| of.join.gives_alone(side, has_match));
            for row in (start..rows.num_rows()).take(batch_rows) {
                let has_match = matched[row].load(Ordering::Relaxed);
                if is_given[usize::from(has_match)] {
                    pairs[side].push(row as u32);
                    pairs[1 - side].push(if has_match { 0 } else { NONE });
                }
            }
            of.result(if side == LEFT { [&rows, &none] } else { [&none, &rows] }, pairs)
        });
        stream::iter(batches).boxed()
    }
}

/// Which pairs satisfy `condition`, which reads the columns of `filter`.
pub(crate) fn passing(
    filter: &JoinFilter,
    condition: &Expr,
    sides: [&RecordBatch; 2],
    pairs: Pairs,
) -> Result<BooleanBuffer> {
    let batch = gathered(filter.schema(), filter.column_indices(), sides, pairs)?;
    let formula = Formula::of(condition, filter.schema(), &Operands { prepared: &Arc::clone, is_cheap: |_| false });
    let answers = formula.and_then(|formula| formula.evaluate(&batch));
    let answers = answers.map_or_else(|| condition.evaluate(&batch)?.into_array(batch.num_rows()), Ok)?;
    let answers = answers.as_boolean();
    Ok(answers.nulls().map_or_else(|| answers.values().clone(), |nulls| answers.values() & nulls.inner()))
}

/// The `columns` of each pair. A mark is true if neither row is `NONE`.
fn gathered(
    schema: &SchemaRef,
    columns: &[ColumnIndex],
    sides: [&RecordBatch; 2],
    pairs: Pairs,
) -> Result<RecordBatch> {
    let rows_count = pairs[LEFT].len();
    let is_whole = [LEFT, RIGHT].map(|side| {
        rows_count == sides[side].num_rows()
            && pairs[side].iter().zip(0..rows_count as u32).fold(true, |all, (row, at)| all & (*row == at))
    });
    let (rows, mut copies) = (pairs.map(indices), Copies::default());
    let column = |(column, field): (&ColumnIndex, &FieldRef)| -> Result<ArrayRef> {
        if column.side == JoinSide::None {
            let marks = BooleanBuffer::collect_bool(rows_count, |at| rows.iter().all(|rows| rows.is_valid(at)));
            return Ok(Arc::new(BooleanArray::new(marks, None)));
        }
        let (side, ty) = (usize::from(column.side == JoinSide::Right), field.data_type());
        match sides[side].column(column.index) {
            values if values.is_empty() => Ok(new_null_array(ty, rows_count)),
            values if is_coded(ty) && !is_coded(values.data_type()) => encoded(values, &rows[side]),
            values if is_whole[side] => in_type(values, ty),
            values => in_type(&copies.take(values, &rows[side])?, ty),
        }
    };
    batch_of(schema, columns.iter().zip(schema.fields()).map(column), rows_count)
}

fn indices(mut rows: Vec<u32>) -> UInt32Array {
    if !rows.contains(&NONE) {
        return rows.into();
    }
    let is_there = BooleanBuffer::collect_bool(rows.len(), |at| rows[at] != NONE);
    rows.iter_mut().for_each(|row| *row = if *row == NONE { 0 } else { *row });
    UInt32Array::new(rows.into(), Some(is_there.into()))
}

/// As in a scan, a NULL has no code.
fn encoded(texts: &ArrayRef, rows: &UInt32Array) -> Result<ArrayRef> {
    let nulls = texts.nulls().filter(|nulls| nulls.null_count() > 0).map(|nulls| {
        NullBuffer::new(BooleanBuffer::collect_bool(rows.len(), |at| nulls.is_valid(rows.value(at) as usize)))
    });
    let codes = UInt32Array::new(rows.values().clone(), NullBuffer::union(rows.nulls(), nulls.as_ref()));
    Ok(Arc::new(DictionaryArray::try_new(codes, Arc::clone(texts))?))
}

pub(crate) fn in_type(column: &ArrayRef, ty: &DataType) -> Result<ArrayRef> {
    match (is_coded(column.data_type()), is_coded(ty)) {
        (true, false) => texts(column),
        (false, true) => encoded(column, &UInt32Array::from_iter_values(0..column.len() as u32)),
        _ => Ok(Arc::clone(column)),
    }
}

/// The same rows, with their texts encoded or decoded as `schema` says.
pub fn in_types_of(schema: &SchemaRef, batch: RecordBatch) -> Result<RecordBatch> {
    let columns = batch.columns().iter().zip(schema.fields());
    if columns.clone().all(|(column, field)| is_coded(column.data_type()) == is_coded(field.data_type())) {
        return Ok(batch);
    }
    batch_of(schema, columns.map(|(column, field)| in_type(column, field.data_type())), batch.num_rows())
}

pub(crate) fn batch_of(
    schema: &SchemaRef,
    columns: impl Iterator<Item = Result<ArrayRef>>,
    rows_count: usize,
) -> Result<RecordBatch> {
    Ok(proto::batch_of(Arc::clone(schema), columns.collect::<Result<_>>()?, rows_count)?)
}

/// For a moment there are two copies of the rows, of which one is not counted.
pub(crate) fn united(schema: &SchemaRef, batches: Vec<RecordBatch>) -> Result<RecordBatch> {
    if batches.iter().map(RecordBatch::num_rows).sum::<usize>() >= NONE as usize {
        return resources_err!("One side of a join has too many rows.");
    }
    Ok(concat_batches(schema, &batches)?)
}

pub(crate) fn flags(count: usize) -> Arc<[AtomicBool]> {
    (0..count).map(|_| AtomicBool::new(false)).collect()
}
