//! Output rows being made: each column's values by where they come from, then all of them at once as arrays.

use super::filler::Work;
use super::filling::{Filling, How};
use arrow::array::{ArrayRef, AsArray, BooleanArray, Int64Array, RecordBatch, UInt32Array, new_null_array};
use arrow::compute::{cast, take};
use arrow::datatypes::{DataType, Int64Type, SchemaRef};
use datafusion::common::Result;
use functions::scalar::copies::Copies;
use functions::time::interpolation::{Samples, on_line};
use std::sync::Arc;

/// Rows are named by their place in the `Work` they were made from.
pub struct Made {
    times: Vec<Option<i64>>,
    /// The input row; none in a gap.
    rows: Vec<Option<u32>>,
    /// A row of the same series.
    members: Vec<Option<u32>>,
    fills: Vec<Filled>,
}

/// The values of a filled column, one a row.
#[derive(Default)]
struct Filled {
    carried: Vec<Option<u32>>,
    marks: Vec<bool>,
    /// An interpolated value lies between the row in `carried` and this one.
    following: Vec<Option<u32>>,
}

impl Made {
    pub fn new(fills: usize) -> Made {
        let fills = (0..fills).map(|_| Filled::default()).collect();
        Made { times: Vec::new(), rows: Vec::new(), members: Vec::new(), fills }
    }

    pub fn len(&self) -> usize {
        self.times.len()
    }

    pub fn row(&mut self, row: u32, time: Option<i64>) {
        self.times.push(time);
        self.rows.push(Some(row));
        self.members.push(Some(row));
    }

    pub fn gap(&mut self, bucket: i64, member: Option<u32>) {
        self.times.push(Some(bucket));
        self.rows.push(None);
        self.members.push(member);
    }

    pub fn carry(&mut self, fill: usize, from: Option<u32>, mark: bool) {
        self.fills[fill].carried.push(from);
        self.fills[fill].marks.push(mark);
    }

    pub fn between(&mut self, fill: usize, before: Option<u32>, after: Option<u32>) {
        self.fills[fill].carried.push(before);
        self.fills[fill].following.push(after);
    }

    /// `work` may be missing when there are no rows at all.
    pub fn batch(self, filling: &Filling, work: Option<&Work>, schema: &SchemaRef) -> Result<RecordBatch> {
        let marks = filling.fills.iter().filter(|fill| fill.mark("").is_some()).count();
        let inputs = schema.fields().len() - marks;
        let (rows, members) = (UInt32Array::from(self.rows), UInt32Array::from(self.members));
        let times = Int64Array::from(self.times);
        let mut columns = Vec::with_capacity(schema.fields().len());
        for index in 0..inputs {
            let ty = schema.field(index).data_type();
            let picked = |indices: &UInt32Array| -> Result<ArrayRef> {
                Ok(match work {
                    Some(work) => Copies::default().take(work.batch.column(index), indices)?,
                    None => new_null_array(ty, indices.len()),
                })
            };
            let fill = filling.fills.iter().zip(&self.fills).find(|(fill, _)| fill.column == index);
            columns.push(match fill {
                _ if index == filling.time => as_times(&times, ty)?,
                Some((fill, filled)) => match (fill.how, work) {
                    (How::Carry { .. } | How::Ahead, _) => picked(&UInt32Array::from(filled.carried.clone()))?,
                    (How::Interpolate, Some(work)) => on_line(
                        &times,
                        &samples(work, index, &filled.carried)?,
                        &samples(work, index, &filled.following)?,
                    )?,
                    (How::Interpolate, None) => new_null_array(ty, times.len()),
                },
                None if filling.groups.contains(&index) || filling.labels.contains(&index) => picked(&members)?,
                None => picked(&rows)?,
            });
        }
        for (fill, filled) in filling.fills.iter().zip(&self.fills) {
            if fill.mark("").is_some() {
                columns.push(Arc::new(BooleanArray::from(filled.marks.clone())));
            }
        }
        Ok(RecordBatch::try_new(Arc::clone(schema), columns)?)
    }
}

fn as_times(numbers: &Int64Array, ty: &DataType) -> Result<ArrayRef> {
    Ok(match ty {
        DataType::Date32 => cast(&cast(numbers, &DataType::Int32)?, ty)?,
        _ => cast(numbers, ty)?,
    })
}

fn samples(work: &Work, column: usize, rows: &[Option<u32>]) -> Result<Samples> {
    let rows = UInt32Array::from(rows.to_vec());
    let times = take(&work.times, &rows, None)?.as_primitive::<Int64Type>().clone();
    Ok(Samples { times, values: take(work.batch.column(column), &rows, None)? })
}
