//! Runs a body that needs no session over a whole batch.
//!
//! A branch or a loop splits the rows into frames. The frame that is furthest behind runs first, so rows meet again where their
//! branches do, and go on together.

use super::expression::{Computation, Expression};
use super::frame::{Flow, Frame};
use crate::Surroundings;
use arrow::array::{ArrayRef, BooleanArray, new_empty_array};
use datafusion::logical_expr::ColumnarValue;
use proto::budget::allowance;
use proto::{Error, Result, SqlState};
use resources::{abandon, interrupt};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tree::Program;

/// Between two looks at whether the statement is still wanted.
const STEPS_PER_CHECK: usize = 1024;

#[derive(Debug)]
pub struct Routine {
    program: Arc<Program>,
    /// Each is compiled when it is first reached, since that may fail. An error is not kept, because it may be a cancellation.
    expressions: Vec<OnceLock<Arc<Expression>>>,
}

/// One run over a batch.
struct Run<'a> {
    routine: &'a Routine,
    around: &'a Surroundings,
    computations: &'a mut [Option<Computation>],
    /// By the step at which they wait.
    waiting: BTreeMap<usize, Vec<Frame>>,
    /// These have only one slot left: the result.
    ended: Vec<Frame>,
}

impl Routine {
    pub fn new(program: Arc<Program>) -> Routine {
        Routine { expressions: program.expressions.iter().map(|_| OnceLock::new()).collect(), program }
    }

    pub fn program(&self) -> &Program {
        &self.program
    }

    /// The result for each row. It is NULL for those that are not `selected`.
    ///
    /// # Errors
    /// That of the first row that fails.
    pub fn run(
        &self,
        inputs: Vec<ColumnarValue>,
        rows_count: usize,
        selected: Option<&BooleanArray>,
        around: &Surroundings,
    ) -> Result<ArrayRef> {
        self.run_again(&mut Vec::new(), inputs, rows_count, selected, around)
    }

    /// As [`Routine::run`], for many short runs. `computations` keeps what they have set up.
    pub(super) fn run_again(
        &self,
        computations: &mut Vec<Option<Computation>>,
        inputs: Vec<ColumnarValue>,
        rows_count: usize,
        selected: Option<&BooleanArray>,
        around: &Surroundings,
    ) -> Result<ArrayRef> {
        let Program { slots, result, steps, signature, .. } = &*self.program;
        if rows_count == 0 {
            return Ok(new_empty_array(&slots[*result].arrow()));
        }
        computations.resize_with(self.expressions.len(), || None);
        let mut run = Run { routine: self, around, computations, waiting: BTreeMap::new(), ended: Vec::new() };
        let mut frame = Frame::new(inputs, slots, rows_count)?;
        if let Some(Flow::Split(skipped)) = selected.map(|rows| frame.jump_unless(rows, steps.len())).transpose()? {
            run.wait(skipped);
        }
        // While a call is folded, the values of its steps do not become part of the plan.
        if let Err(error) = allowance::nested(|| run.finish(frame.clone())) {
            let context = signature.iter().map(|signature| format!("PL/pgSQL function {signature}"));
            return Err(context.fold(run.first_error(&frame, error), Error::context));
        }
        Frame::merged(run.ended, &slots[*result..=*result])?.array(0, &slots[*result])
    }
}

impl Run<'_> {
    fn finish(&mut self, frame: Frame) -> Result<()> {
        self.wait(frame);
        self.advance()?;
        if self.waiting.is_empty() {
            return Ok(());
        }
        // A long loop must not keep other queries from this thread.
        interrupt::blocking(|| {
            while !self.waiting.is_empty() {
                interrupt::check().and_then(|()| abandon::check())?;
                self.advance()?;
            }
            Ok(())
        })
    }

    /// Runs the rows one after the other, as PostgreSQL does, to see which of them would have failed first.
    fn first_error(&mut self, frame: &Frame, error: Error) -> Error {
        if frame.rows.len() == 1 || error.code == SqlState::QUERY_CANCELED {
            return error;
        }
        self.waiting.clear();
        (0..frame.rows.len()).find_map(|row| frame.row(row).and_then(|row| self.finish(row)).err()).unwrap_or(error)
    }

    fn wait(&mut self, mut frame: Frame) {
        let Program { steps, result, .. } = &*self.routine.program;
        if frame.at < steps.len() {
            return self.waiting.entry(frame.at).or_default().push(frame);
        }
        frame.values = vec![frame.values.swap_remove(*result)];
        self.ended.push(frame);
    }

    /// Executes a limited number of steps.
    fn advance(&mut self) -> Result<()> {
        let (Program { steps, slots, .. }, mut steps_count) = (&*self.routine.program, 0);
        while steps_count < STEPS_PER_CHECK
            && let Some((_, frames)) = self.waiting.pop_first()
        {
            let mut frame = Frame::merged(frames, slots)?;
            let mut others_at = self.waiting.keys().next().copied().unwrap_or(steps.len());
            while frame.at < others_at && steps_count < STEPS_PER_CHECK {
                steps_count += 1;
                let step = &steps[frame.at];
                let value = step.expression().map(|expression| self.value(expression, &frame)).transpose()?;
                match frame.step(step, value)? {
                    Flow::Next => {}
                    Flow::Split(others) => {
                        others_at = others_at.min(others.at);
                        self.wait(others);
                    }
                    Flow::End => frame.at = steps.len(),
                    Flow::Session(_) => return Err(Error::internal("a compiled function needs its session")),
                }
            }
            self.wait(frame);
        }
        Ok(())
    }

    fn value(&mut self, number: usize, frame: &Frame) -> Result<ColumnarValue> {
        if let Some(computation) = &mut self.computations[number] {
            return computation.value(frame, self.around);
        }
        let known = &self.routine.expressions[number];
        let expression = Arc::clone(match known.get() {
            Some(expression) => expression,
            None => {
                let compiled = Expression::new(&self.routine.program.expressions[number], self.around)?;
                known.get_or_init(|| Arc::new(compiled))
            }
        });
        self.computations[number].insert(Computation::new(expression)).value(frame, self.around)
    }
}
