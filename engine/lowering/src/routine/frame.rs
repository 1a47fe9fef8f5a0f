//! The slots of rows that are at the same step, and what each step does to them.

use super::{held_as, null};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array, StructArray};
use arrow::compute::{FilterBuilder, interleave};
use arrow::datatypes::Int32Type;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::ColumnarValue;
use functions::error::from_datafusion;
use functions::rows::reshaped;
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use tree::program::{Raise, Range, Step, Target};
use types::PgType;

/// A slot holds one value for all rows, or one for each. A frame of one row holds no arrays.
#[derive(Debug, Clone)]
pub struct Frame {
    /// The step that comes next.
    pub at: usize,
    /// The positions of the rows in their batch, ascending. There is at least one.
    pub(super) rows: Vec<u32>,
    pub(super) values: Vec<ColumnarValue>,
}

/// What the driver is to do after a step.
pub enum Flow {
    Next,
    /// These rows have taken another branch than the others.
    Split(Frame),
    Session(usize),
    End,
}

impl Frame {
    /// The first slots get the inputs, and the others NULL.
    ///
    /// # Errors
    /// For an input that is not of its slot's type.
    pub fn new(inputs: Vec<ColumnarValue>, types: &[PgType], rows_count: usize) -> Result<Frame> {
        let mut frame = Frame { at: 0, rows: (0..rows_count as u32).collect(), values: Vec::new() };
        for (input, ty) in inputs.into_iter().zip(types) {
            frame.values.push(match input {
                ColumnarValue::Scalar(value) if value.data_type() == ty.arrow() => ColumnarValue::Scalar(value),
                ColumnarValue::Scalar(value) => only(&held_as(&value.to_array().map_err(from_datafusion)?, ty)?)?,
                ColumnarValue::Array(values) => Frame::held(held_as(&values, ty)?)?,
            });
        }
        let rest = types[frame.values.len()..].iter().map(|ty| ColumnarValue::Scalar(null(ty)));
        frame.values.extend(rest);
        Ok(frame)
    }

    /// The slot's value in the first row.
    ///
    /// # Errors
    /// None for the types that slots have.
    pub fn value(&self, slot: usize) -> Result<ScalarValue> {
        match &self.values[slot] {
            ColumnarValue::Scalar(value) => Ok(value.clone()),
            ColumnarValue::Array(values) => ScalarValue::try_from_array(values, 0).map_err(from_datafusion),
        }
    }

    pub fn set(&mut self, slot: usize, value: ScalarValue) {
        self.values[slot] = ColumnarValue::Scalar(value);
    }

    /// Executes the next step. `value` is that of its expression, if it has one.
    ///
    /// # Errors
    /// What the step raises.
    pub fn step(&mut self, step: &Step, value: Option<ColumnarValue>) -> Result<Flow> {
        self.at += 1;
        match (step, value) {
            (Step::Assign { target, .. }, Some(value)) => self.assign(target, value)?,
            (Step::JumpUnless { to, .. }, Some(ColumnarValue::Scalar(truth))) => {
                if !matches!(truth, ScalarValue::Boolean(Some(true))) {
                    self.at = *to;
                }
            }
            (Step::JumpUnless { to, .. }, Some(ColumnarValue::Array(truths))) => {
                return self.jump_unless(truths.as_boolean(), *to);
            }
            (Step::Assign { .. } | Step::JumpUnless { .. }, None) => {
                return Err(Error::internal("a step lacks its value"));
            }
            (Step::Jump(to), _) => self.at = *to,
            (Step::Count { range, variable, end }, _) => return self.count(range, *variable, *end),
            (Step::Raise(raise), _) => return Err(self.report(raise)?),
            (Step::Fail { code, message, hint }, _) => {
                return Err(hint.iter().fold(Error::new(SqlState::parse(code), message), Error::hint));
            }
            (Step::Session(operation), _) => return Ok(Flow::Session(*operation)),
            (Step::End, _) => return Ok(Flow::End),
        }
        Ok(Flow::Next)
    }

    /// What RAISE says of the first row.
    ///
    /// # Errors
    /// `42704` for an unknown condition.
    pub fn report(&self, raise: &Raise) -> Result<Error> {
        let text = |slot: Option<usize>| -> Result<Option<String>> {
            let value = slot.map(|slot| self.value(slot)).transpose()?;
            Ok(value.and_then(|value| Some(value.try_as_str()??.to_owned())))
        };
        let mut message = String::new();
        for (position, part) in raise.parts.iter().enumerate() {
            message.push_str(part);
            if let Some(slot) = raise.arguments.get(position) {
                message.push_str(text(Some(*slot))?.as_deref().unwrap_or("<NULL>"));
            }
        }
        let name = text(raise.code)?.unwrap_or_else(|| SqlState::RAISE_EXCEPTION.to_string());
        let unknown = || Error::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\""));
        let mut error = Error::new(SqlState::from_condition(&name).ok_or_else(unknown)?, message);
        let (schema, table, column) = (text(raise.schema)?, text(raise.table)?, text(raise.column)?);
        if schema.is_some() || table.is_some() || column.is_some() {
            error = error.of_table(&schema.unwrap_or_default(), &table.unwrap_or_default(), column.as_deref());
        }
        if let Some(constraint) = text(raise.constraint)? {
            error = error.constraint(&constraint);
        }
        Ok(Error { detail: text(raise.detail)?, hint: text(raise.hint)?, ..error })
    }

    fn assign(&mut self, target: &Target, value: ColumnarValue) -> Result<()> {
        let has_null = || match &value {
            ColumnarValue::Scalar(value) => value.is_null(),
            ColumnarValue::Array(values) => values.null_count() > 0,
        };
        if let Some(message) = target.if_null.as_ref().filter(|_| has_null()) {
            return Err(Error::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        self.values[target.slot] = match &target.field {
            // For a field of a named composite type, the value is the whole new row.
            Some(name) if self.values[target.slot].data_type().is_nested() => {
                Frame::held(with_field(&self.values[target.slot], name, &value, self.rows.len())?)?
            }
            _ => value,
        };
        Ok(())
    }

    fn count(&mut self, range: &Range, variable: usize, end: usize) -> Result<Flow> {
        let slots = [range.next, range.last, range.by];
        let integer = |slot: usize| match self.values[slot] {
            ColumnarValue::Scalar(ScalarValue::Int32(value)) => Some(value),
            _ => None,
        };
        if let [Some(next), Some(last), Some(by)] = slots.map(integer) {
            match advanced(next, last, by, range.reverse)? {
                None => self.at = end,
                Some(following) => {
                    self.set(variable, ScalarValue::Int32(next));
                    self.set(range.next, ScalarValue::Int32(following));
                    self.set(range.has_run, ScalarValue::Boolean(Some(true)));
                }
            }
            return Ok(Flow::Next);
        }
        let [next, last, by] = slots.map(|slot| self.values[slot].to_array(self.rows.len()).map_err(from_datafusion));
        let (next, last, by) = (next?, last?, by?);
        let [nexts, lasts, bys] = [&next, &last, &by].map(|values| values.as_primitive::<Int32Type>().iter());
        let rows = nexts.zip(lasts).zip(bys).map(|((next, last), by)| advanced(next, last, by, range.reverse));
        let rows = rows.collect::<Result<Vec<_>>>()?;
        self.values[variable] = ColumnarValue::Array(next);
        self.values[range.next] =
            ColumnarValue::Array(Arc::new(rows.iter().map(|row| row.flatten()).collect::<Int32Array>()));
        let flow = self.jump_unless(&rows.iter().map(|row| Some(row.is_some())).collect(), end)?;
        if self.at != end {
            self.set(range.has_run, ScalarValue::Boolean(Some(true)));
        }
        Ok(flow)
    }

    /// The rows for which the condition is true stay at their step.
    pub(super) fn jump_unless(&mut self, truths: &BooleanArray, to: usize) -> Result<Flow> {
        let stay = truths.nulls().map_or_else(|| truths.values().clone(), |nulls| truths.values() & nulls.inner());
        match stay.count_set_bits() {
            0 => self.at = to,
            count if count == stay.len() => {}
            _ => {
                let others = Frame { at: to, ..self.filtered(&BooleanArray::new(!&stay, None))? };
                *self = self.filtered(&BooleanArray::new(stay, None))?;
                return Ok(Flow::Split(others));
            }
        }
        Ok(Flow::Next)
    }

    fn filtered(&self, kept: &BooleanArray) -> Result<Frame> {
        let rows = kept.values().set_indices().map(|row| self.rows[row]).collect();
        let (mut frame, filter) =
            (Frame { at: self.at, rows, values: Vec::new() }, FilterBuilder::new(kept).optimize().build());
        for value in &self.values {
            frame.values.push(match value {
                ColumnarValue::Scalar(_) => value.clone(),
                ColumnarValue::Array(values) => {
                    Frame::held(filter.filter(values).map_err(|error| from_datafusion(error.into()))?)?
                }
            });
        }
        Ok(frame)
    }

    /// The frame of one of its rows.
    pub(super) fn row(&self, row: usize) -> Result<Frame> {
        let values = self.values.iter().map(|value| match value {
            ColumnarValue::Scalar(_) => Ok(value.clone()),
            ColumnarValue::Array(values) => only(&values.slice(row, 1)),
        });
        Ok(Frame { at: self.at, rows: vec![self.rows[row]], values: values.collect::<Result<_>>()? })
    }

    /// Joins frames that are at the same step. The rows are in the order of their batch again, so sequences number them in that.
    pub(super) fn merged(mut frames: Vec<Frame>, types: &[PgType]) -> Result<Frame> {
        if frames.len() == 1 {
            return Ok(frames.swap_remove(0));
        }
        let places = frames.iter().enumerate().flat_map(|(at, frame)| (0..frame.rows.len()).map(move |row| (at, row)));
        let mut places = places.collect::<Vec<_>>();
        places.sort_by_key(|(at, row)| frames[*at].rows[*row]);
        let merged = |(slot, ty): (usize, &PgType)| {
            if let ColumnarValue::Scalar(first) = &frames[0].values[slot]
                && frames.iter().all(|frame| matches!(&frame.values[slot], ColumnarValue::Scalar(own) if own == first))
            {
                return Ok(ColumnarValue::Scalar(first.clone()));
            }
            let parts = frames.iter().map(|frame| frame.array(slot, ty)).collect::<Result<Vec<_>>>()?;
            let parts = parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>();
            interleave(&parts, &places).map(ColumnarValue::Array).map_err(|error| from_datafusion(error.into()))
        };
        let values = types.iter().enumerate().map(merged).collect::<Result<_>>()?;
        Ok(Frame { at: frames[0].at, rows: places.iter().map(|(at, row)| frames[*at].rows[*row]).collect(), values })
    }

    pub(super) fn array(&self, slot: usize, ty: &PgType) -> Result<ArrayRef> {
        held_as(&self.values[slot].to_array(self.rows.len()).map_err(from_datafusion)?, ty)
    }

    /// `values` has one for each row, or one for all.
    pub(super) fn held(values: ArrayRef) -> Result<ColumnarValue> {
        if values.len() == 1 { only(&values) } else { Ok(ColumnarValue::Array(values)) }
    }
}

fn only(values: &ArrayRef) -> Result<ColumnarValue> {
    ScalarValue::try_from_array(values, 0).map(ColumnarValue::Scalar).map_err(from_datafusion)
}

/// The value after `next`, which is NULL if it would overflow; `None` if the loop is over.
fn advanced(next: Option<i32>, last: Option<i32>, by: Option<i32>, reverse: bool) -> Result<Option<Option<i32>>> {
    let Some(by) = by.filter(|by| *by > 0) else {
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, "BY value of FOR loop must be greater than zero"));
    };
    Ok(next.zip(last).and_then(|(next, last)| match reverse {
        true => (next >= last).then(|| next.checked_sub(by)),
        false => (next <= last).then(|| next.checked_add(by)),
    }))
}

/// A record that was NULL gets NULL in its other fields.
fn with_field(record: &ColumnarValue, name: &str, value: &ColumnarValue, rows_count: usize) -> Result<ArrayRef> {
    let is_constant = matches!((record, value), (ColumnarValue::Scalar(_), ColumnarValue::Scalar(_)));
    let rows_count = if is_constant { 1 } else { rows_count };
    let record = record.to_array(rows_count).map_err(from_datafusion)?;
    let found = record.as_struct_opt().and_then(|record| Some((record, record.fields().find(name)?)));
    let (record, (position, field)) = found.ok_or_else(|| Error::internal("a record has lost a field"))?;
    let mut columns = record.flatten().1;
    columns[position] =
        value.to_array(rows_count).and_then(|value| reshaped(&value, field.data_type())).map_err(from_datafusion)?;
    Ok(Arc::new(
        StructArray::try_new(record.fields().clone(), columns, None).map_err(|error| from_datafusion(error.into()))?,
    ))
}
