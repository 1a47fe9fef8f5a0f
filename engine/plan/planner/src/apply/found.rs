//! Puts the inner rows that were found beside their outer rows.

use arrow::array::{RecordBatch, StringArray, StructArray, UInt32Array, new_null_array};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::common::{HashMap, Result};
use functions::error::from_datafusion;
use functions::raise;
use functions::scalar::copies::Copies;
use optimizer::rewrites::subqueries::node::Kind;
use resources::memo::Part;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

/// A batch of a LATERAL join ends with the outer row that brings it to this size.
const LATERAL_ROWS_MAX: usize = 8192;

#[derive(Default)]
pub struct Found {
    outer: VecDeque<RecordBatch>,
    /// The place in `parts` of each outer row, or `None` if the row needs no inner rows.
    of: VecDeque<Option<usize>>,
    /// Rows of one of the `results`.
    parts: Vec<(usize, Range<usize>)>,
    results: Vec<Arc<RecordBatch>>,
}

impl Found {
    pub fn new(outer: VecDeque<RecordBatch>, of: Vec<Option<usize>>, parts: impl Iterator<Item = Part>) -> Found {
        let (mut results, mut places) = (Vec::new(), HashMap::new());
        let parts = parts.map(|Part { rows, range, .. }| {
            let place = places.entry(Arc::as_ptr(&rows)).or_insert_with(|| {
                results.push(rows);
                results.len() - 1
            });
            (*place, range)
        });
        Found { outer, of: of.into(), parts: parts.collect(), results }
    }

    /// The next outer rows, each as often as it has inner rows. One that has none gets NULLs, unless the join is an inner one.
    pub fn next(&mut self, kind: Kind, schema: &SchemaRef) -> Result<Option<RecordBatch>> {
        let Some(outer) = self.outer.pop_front() else { return Ok(None) };
        let (mut repeated, mut places) = (Vec::new(), Vec::new());
        for row in 0..outer.num_rows() {
            if !kind.is_scalar() && places.len() >= LATERAL_ROWS_MAX {
                self.outer.push_front(outer.slice(row, outer.num_rows() - row));
                break;
            }
            match self.of.pop_front().flatten().map(|part| self.parts[part].clone()) {
                Some((result, range)) if !range.is_empty() => places.extend(range.map(|inner| (result, inner))),
                _ if kind == (Kind::Rows { left: false }) => {}
                _ => places.push((self.results.len(), 0)),
            }
            repeated.resize(places.len(), row as u32);
        }
        let (repeated, mut copies) = (UInt32Array::from(repeated), Copies::default());
        let mut columns = match kind.is_scalar() {
            true => outer.columns().to_vec(),
            false => outer.columns().iter().map(|column| copies.take(column, &repeated)).collect::<Result<Vec<_>>>()?,
        };
        for (at, field) in schema.fields()[outer.num_columns()..].iter().enumerate() {
            let null = new_null_array(field.data_type(), 1);
            let arrays = self.results.iter().map(|rows| rows.column(at).as_ref()).chain([null.as_ref()]);
            columns.push(copies.interleave(&arrays.collect::<Vec<_>>(), &places)?);
        }
        Ok(Some(proto::batch_of(Arc::clone(schema), columns, places.len())?))
    }
}

/// The last column of `schema` for one outer row. Only errors that values cause are held back: a lost node or a cancellation ends the plan.
pub fn outcome(ran: Result<Part>, schema: &Schema) -> Result<Part> {
    let schema = Arc::new(schema.project(&[schema.fields().len() - 1])?);
    let DataType::Struct(fields) = schema.field(0).data_type() else { unreachable!("an outcome is a struct") };
    let mut parts = fields.iter().map(|field| new_null_array(field.data_type(), 1)).collect::<Vec<_>>();
    match ran.map_err(from_datafusion) {
        Ok(found) if found.range.is_empty() => {}
        Ok(found) => parts[0] = found.rows.column(0).slice(found.range.start, 1),
        Err(error) if matches!(&error.code.as_str()[..2], "21" | "22" | "23" | "P0") => {
            parts[1] = Arc::new(StringArray::from(vec![error.code.as_str()]));
            parts[2] = Arc::new(StringArray::from(vec![error.message]));
        }
        Err(error) => return Err(raise(error)),
    }
    let outcome = StructArray::try_new(fields.clone(), parts, None)?;
    Ok(Part::whole(RecordBatch::try_new(schema, vec![Arc::new(outcome)])?))
}
