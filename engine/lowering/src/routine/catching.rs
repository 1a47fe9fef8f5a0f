//! EXCEPTION over a batch. The block has changed nothing but slots, which keep their values, so there is nothing to roll back.
//!
//! An error does not tell which rows have caused it. The step is therefore tried again on ever smaller groups of rows. Those that
//! fail by themselves go on at their handlers, and the others with the values that their groups got.

use super::batch::Run;
use super::frame::Frame;
use super::handlers::handler;
use super::held_as;
use arrow::array::{Array, ArrayRef, BooleanArray, StringArray};
use arrow::compute::concat;
use functions::error::from_datafusion;
use proto::{Error, Result};
use resources::{abandon, interrupt};
use std::collections::BTreeSet;
use std::sync::Arc;
use tree::program::Step;

/// A group that fails is divided into this many, or into single rows if that gives at most twice as many.
const GROUPS_COUNT: usize = 16;

/// The step of a guard, and the first step of one of its handlers.
type Handler = (usize, usize);

/// What has become of the rows of a frame, in their order.
#[derive(Default)]
struct Tried {
    /// For each row; `None` if it has not failed.
    handlers: Vec<Option<Handler>>,
    /// Of the step's expression, for the rows that have not failed.
    values: Vec<ArrayRef>,
}

impl Run<'_> {
    /// Goes on after the frame's next step has failed.
    ///
    /// # Errors
    /// That of a row for which there is no handler.
    pub(super) fn catch(&mut self, frame: Frame, error: Error) -> Result<()> {
        if self.routine.guards[frame.at].is_none() {
            return Err(error);
        }
        match frame.rows[..] {
            [row] => {
                let found = self.handler_for(frame.at, row, error)?;
                self.enter(frame, found)
            }
            _ => self.step_in_groups(&frame, smaller(frame.rows.len())),
        }
    }

    /// Executes the frame's next step for so many rows at a time.
    pub(super) fn step_in_groups(&mut self, frame: &Frame, group_rows: usize) -> Result<()> {
        let mut tried = Tried::default();
        self.try_groups(frame, group_rows, &mut tried)?;
        for found in tried.handlers.iter().copied().collect::<BTreeSet<_>>() {
            let kept = tried.handlers.iter().map(|own| Some(*own == found)).collect::<BooleanArray>();
            let mut rows = frame.filtered(&kept)?;
            if let Some(found) = found {
                self.enter(rows, found)?;
                continue;
            }
            let values = tried.values.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>();
            let value = match values.is_empty() {
                true => None,
                false => Some(Frame::held(concat(&values).map_err(|error| from_datafusion(error.into()))?)?),
            };
            if let Some(others) = self.execute(&mut rows, value)? {
                self.wait(others)?;
            }
            self.wait(rows)?;
        }
        Ok(())
    }

    fn try_groups(&mut self, frame: &Frame, group_rows: usize, tried: &mut Tried) -> Result<()> {
        for start in (0..frame.rows.len()).step_by(group_rows) {
            let rows_count = group_rows.min(frame.rows.len() - start);
            match self.try_step(frame.slice(start, rows_count)?) {
                Ok(values) => {
                    tried.values.extend(values);
                    tried.handlers.extend(std::iter::repeat_n(None, rows_count));
                }
                Err(error) if rows_count == 1 => {
                    tried.handlers.push(Some(self.handler_for(frame.at, frame.rows[start], error)?));
                }
                Err(_) => self.try_groups(&frame.slice(start, rows_count)?, smaller(rows_count), tried)?,
            }
        }
        Ok(())
    }

    /// The values of the step's expression, if it has one.
    fn try_step(&mut self, mut group: Frame) -> Result<Option<ArrayRef>> {
        let (program, around) = (self.routine.program(), self.around);
        let Some(number) = program.steps[group.at].expression() else {
            return self.execute(&mut group, None).map(|_| None);
        };
        let value = self.computation(number)?.value(&group, around)?;
        let values = value.to_array(group.rows.len()).map_err(from_datafusion)?;
        self.execute(&mut group, Some(value))?;
        held_as(&values, &program.expressions[number].ty).map(Some)
    }

    /// The innermost handler for the error of a row at the step `at`. The error is kept for it.
    fn handler_for(&mut self, at: usize, row: u32, mut error: Error) -> Result<Handler> {
        // The error may only say that the statement is no longer wanted.
        interrupt::check().and_then(|()| abandon::check())?;
        let routine = self.routine;
        for guard in std::iter::successors(routine.guards[at], |guard| routine.guards[*guard]) {
            let Step::Guard(own) = &routine.program().steps[guard] else { break };
            match handler(own, &error) {
                Ok(Some(first)) => {
                    self.caught.insert((guard, row), error);
                    return Ok((guard, first));
                }
                Ok(None) => {}
                Err(other) => error = other,
            }
        }
        Err(error)
    }

    fn enter(&mut self, mut frame: Frame, (guard, first): Handler) -> Result<()> {
        let Step::Guard(own) = &self.routine.program().steps[guard] else {
            return Err(Error::internal("a handler has lost its block"));
        };
        let errors = || frame.rows.iter().map(|row| &self.caught[&(guard, *row)]);
        let codes = StringArray::from_iter_values(errors().map(|error| error.code.as_str()));
        let messages = StringArray::from_iter_values(errors().map(|error| error.message.as_str()));
        frame.slots[own.code] = Frame::held(Arc::new(codes))?.into();
        frame.slots[own.message] = Frame::held(Arc::new(messages))?.into();
        frame.at = first;
        self.wait(frame)
    }
}

/// The size of the groups into which one of this size is divided.
fn smaller(rows_count: usize) -> usize {
    if rows_count <= 2 * GROUPS_COUNT { 1 } else { rows_count.div_ceil(GROUPS_COUNT).max(GROUPS_COUNT) }
}
