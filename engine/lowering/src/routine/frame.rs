//! The slots of rows that are at the same step, and what each step does to them.

use super::slot::Slot;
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
    pub(super) slots: Vec<Slot>,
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
        let mut frame = Frame { at: 0, rows: (0..rows_count as u32).collect(), slots: Vec::with_capacity(types.len()) };
        for (input, ty) in inputs.into_iter().zip(types) {
            frame.slots.push(Slot::from(match input {
                ColumnarValue::Scalar(value) if value.data_type() == ty.arrow() => ColumnarValue::Scalar(value),
                ColumnarValue::Scalar(value) => only(&held_as(&value.to_array().map_err(from_datafusion)?, ty)?)?,
                ColumnarValue::Array(values) => Frame::held(held_as(&values, ty)?)?,
            }));
        }
        let rest = types[frame.slots.len()..].iter().map(|ty| Slot::from(null(ty)));
        frame.slots.extend(rest);
        Ok(frame)
    }

    /// The slot's value in the first row.
    ///
    /// # Errors
    /// None for the types that slots have.
    pub fn value(&self, slot: usize) -> Result<ScalarValue> {
        match self.slots[slot].whole()? {
            ColumnarValue::Scalar(value) => Ok(value.clone()),
            ColumnarValue::Array(values) => ScalarValue::try_from_array(values, 0).map_err(from_datafusion),
        }
    }

    /// Whether the slot holds a large array or text, whose [`Frame::value`] may be a copy.
    pub fn is_bulky(&self, slot: usize) -> bool {
        self.slots[slot].is_bulky()
    }

    pub fn set(&mut self, slot: usize, value: ScalarValue) {
        self.slots[slot] = value.into();
    }

    /// Executes the next step. `value` is that of its expression, unless it has none or has changed its target in place.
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
            (Step::Assign { .. }, None) | (Step::Guard(_), _) => {}
            (Step::JumpUnless { .. }, None) => return Err(Error::internal("a step lacks its value")),
            (Step::RaiseAgain { .. } | Step::Diagnose { .. }, _) => {
                return Err(Error::internal("a frame does not know the errors that were caught"));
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
        let former = &self.slots[target.slot];
        let value = match &target.field {
            // For a field of a named composite type, the value is the whole new row.
            Some(name) if former.whole()?.data_type().is_nested() => {
                Frame::held(with_field(former.whole()?, name, &value, self.rows.len())?)?
            }
            _ => value,
        };
        self.slots[target.slot] = value.into();
        Ok(())
    }

    fn count(&mut self, range: &Range, variable: usize, end: usize) -> Result<Flow> {
        let slots = [range.next, range.last, range.by];
        let integer = |slot: usize| match self.slots[slot].scalar() {
            Some(ScalarValue::Int32(value)) => Some(*value),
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
        let [next, last, by] = slots.map(|slot| self.array(slot, &PgType::Int4));
        let (next, last, by) = (next?, last?, by?);
        let [nexts, lasts, bys] = [&next, &last, &by].map(|values| values.as_primitive::<Int32Type>().iter());
        let rows = nexts.zip(lasts).zip(bys).map(|((next, last), by)| advanced(next, last, by, range.reverse));
        let rows = rows.collect::<Result<Vec<_>>>()?;
        self.slots[variable] = ColumnarValue::Array(next).into();
        self.slots[range.next] =
            ColumnarValue::Array(Arc::new(rows.iter().map(|row| row.flatten()).collect::<Int32Array>())).into();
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

    pub(super) fn filtered(&self, kept: &BooleanArray) -> Result<Frame> {
        let rows = kept.values().set_indices().map(|row| self.rows[row]).collect();
        let filter = FilterBuilder::new(kept).optimize().build();
        self.with_rows(rows, |values| filter.filter(values).map_err(|error| from_datafusion(error.into())))
    }

    /// The frame of `count` of its rows, from the position `start` on.
    pub(super) fn slice(&self, start: usize, count: usize) -> Result<Frame> {
        self.with_rows(self.rows[start..start + count].to_vec(), |values| Ok(values.slice(start, count)))
    }

    /// `pick` gives the values of these rows.
    fn with_rows(&self, rows: Vec<u32>, pick: impl Fn(&ArrayRef) -> Result<ArrayRef>) -> Result<Frame> {
        let mut slots = Vec::with_capacity(self.slots.len());
        for slot in &self.slots {
            slots.push(match slot.of_each_row() {
                Some(values) => Slot::from(Frame::held(pick(values)?)?),
                None => slot.clone(),
            });
        }
        Ok(Frame { at: self.at, rows, slots })
    }

    /// Joins frames that are at the same step. The rows are in the order of their batch again, so sequences number them in that.
    pub(super) fn merged(mut frames: Vec<Frame>, types: &[PgType]) -> Result<Frame> {
        if frames.len() == 1 {
            return Ok(frames.swap_remove(0));
        }
        let places = frames.iter().enumerate().flat_map(|(at, frame)| (0..frame.rows.len()).map(move |row| (at, row)));
        let mut places = places.collect::<Vec<_>>();
        places.sort_by_key(|(at, row)| frames[*at].rows[*row]);
        let merged = |(slot, ty): (usize, &PgType)| -> Result<Slot> {
            if let ColumnarValue::Scalar(first) = frames[0].slots[slot].whole()?
                && frames
                    .iter()
                    .all(|frame| matches!(frame.slots[slot].whole(), Ok(ColumnarValue::Scalar(own)) if own == first))
            {
                return Ok(frames[0].slots[slot].clone());
            }
            let parts = frames.iter().map(|frame| frame.array(slot, ty)).collect::<Result<Vec<_>>>()?;
            let parts = parts.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>();
            let values = interleave(&parts, &places).map_err(|error| from_datafusion(error.into()))?;
            Ok(ColumnarValue::Array(values).into())
        };
        let slots = types.iter().enumerate().map(merged).collect::<Result<_>>()?;
        Ok(Frame { at: frames[0].at, rows: places.iter().map(|(at, row)| frames[*at].rows[*row]).collect(), slots })
    }

    pub(super) fn array(&self, slot: usize, ty: &PgType) -> Result<ArrayRef> {
        held_as(&self.slots[slot].whole()?.to_array(self.rows.len()).map_err(from_datafusion)?, ty)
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
