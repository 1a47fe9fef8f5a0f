//! Runs a body that needs no session over a whole batch.
//!
//! A branch or a loop splits the rows into frames. The frame that is furthest behind runs first, so rows meet again where their
//! branches do, and go on together. Only a single value can be changed in place, so in a long loop over large values each row goes
//! on alone.

use super::expression::{Computation, Expression};
use super::frame::{Flow, Frame};
use super::handlers::diagnostic;
use crate::Surroundings;
use arrow::array::{ArrayRef, BooleanArray, StringArray, new_empty_array};
use datafusion::logical_expr::ColumnarValue;
use functions::options::{allowance_of, shortcuts};
use proto::budget::allowance;
use proto::footprint::array_bytes;
use proto::{Error, Result, Shortcut, SqlState};
use resources::{abandon, interrupt};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};
use tree::program::Step;
use tree::{Program, Volatility};

/// Between two looks at whether the statement is still wanted.
const STEPS_PER_CHECK: usize = 1024;
/// Rows stay together for this many turns of loops, however large their values are.
const SHORT_TURNS_MAX: usize = 16;

#[derive(Debug)]
pub struct Routine {
    program: Arc<Program>,
    /// Each is compiled when it is first reached, since that may fail. An error is not kept, because it may be a cancellation.
    expressions: Vec<OnceLock<Arc<Expression>>>,
    /// For each step, that of the innermost guard around it.
    pub(super) guards: Vec<Option<usize>>,
}

/// One run over a batch.
pub(super) struct Run<'a> {
    pub routine: &'a Routine,
    pub around: &'a Surroundings,
    computations: &'a mut [Option<Computation>],
    /// By the step at which they wait.
    waiting: BTreeMap<usize, Vec<Frame>>,
    /// These have only one slot left: the result.
    ended: Vec<Frame>,
    /// Frames whose rows go on alone, each with the next of these.
    apart: Vec<(Frame, usize)>,
    turns_count: usize,
    /// Of the first `counted_count` of `ended`.
    results_bytes: usize,
    counted_count: usize,
    /// The latest error that each guard has caught, by the guard's step and the row.
    pub caught: HashMap<(usize, u32), Error>,
}

impl Routine {
    pub fn new(program: Arc<Program>) -> Routine {
        let mut guards = vec![None; program.steps.len()];
        for (at, step) in program.steps.iter().enumerate() {
            if let Step::Guard(guard) = step
                && let Some((_, end)) = guard.handlers.first()
            {
                guards[at + 1..*end].fill(Some(at));
            }
        }
        Routine { expressions: program.expressions.iter().map(|_| OnceLock::new()).collect(), guards, program }
    }

    pub fn program(&self) -> &Program {
        &self.program
    }

    fn is_volatile(&self, step: usize) -> bool {
        let Program { steps, expressions, .. } = &*self.program;
        steps[step].expression().is_some_and(|number| expressions[number].volatility() == Volatility::Volatile)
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
        let mut run = Run {
            routine: self,
            around,
            computations,
            waiting: BTreeMap::new(),
            ended: Vec::new(),
            apart: Vec::new(),
            turns_count: 0,
            results_bytes: 0,
            counted_count: 0,
            caught: HashMap::new(),
        };
        let mut frame = Frame::new(inputs, slots, rows_count)?;
        if let Some(Flow::Split(skipped)) = selected.map(|rows| frame.jump_unless(rows, steps.len())).transpose()? {
            run.wait(skipped)?;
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
        self.wait(frame)?;
        self.advance()?;
        if self.is_done() {
            return Ok(());
        }
        // A long loop must not keep other queries from this thread.
        interrupt::blocking(|| {
            while !self.is_done() {
                interrupt::check().and_then(|()| abandon::check())?;
                self.advance()?;
            }
            Ok(())
        })
    }

    fn is_done(&self) -> bool {
        self.waiting.is_empty() && self.apart.is_empty()
    }

    /// Runs the rows one after the other, as PostgreSQL does, to see which of them would have failed first.
    fn first_error(&mut self, frame: &Frame, error: Error) -> Error {
        if frame.rows.len() == 1 || error.code == SqlState::QUERY_CANCELED {
            return error;
        }
        self.waiting.clear();
        self.apart.clear();
        let fails = |row: usize| {
            self.ended.clear();
            frame.slice(row, 1).and_then(|row| self.finish(row)).err()
        };
        (0..frame.rows.len()).find_map(fails).unwrap_or(error)
    }

    pub(super) fn wait(&mut self, mut frame: Frame) -> Result<()> {
        let Program { steps, result, .. } = &*self.routine.program;
        if frame.at < steps.len() {
            self.waiting.entry(frame.at).or_default().push(frame);
            return Ok(());
        }
        frame.slots = vec![frame.slots.swap_remove(*result).settled()?];
        self.ended.push(frame);
        Ok(())
    }

    /// Executes a limited number of steps.
    fn advance(&mut self) -> Result<()> {
        let (routine, mut steps_count) = (self.routine, 0);
        let steps = &routine.program.steps;
        'frames: while steps_count < STEPS_PER_CHECK
            && let Some(mut frame) = self.next_frame()?
        {
            let mut others_at = self.waiting.keys().next().copied().unwrap_or(steps.len());
            while frame.at < others_at && steps_count < STEPS_PER_CHECK {
                steps_count += 1;
                let (at, rows_count) = (frame.at, frame.rows.len());
                let may_part = rows_count > 1 && self.is_in_long_loop();
                if may_part && self.is_cheaper_by_row(&frame) {
                    self.apart.push((frame, 0));
                    continue 'frames;
                }
                // After an error, a volatile expression could not be computed again for the other rows.
                if rows_count > 1 && routine.guards[at].is_some() && routine.is_volatile(at) {
                    steps_count += rows_count;
                    self.step_in_groups(&frame, 1)?;
                    continue 'frames;
                }
                match self.step(&mut frame) {
                    Ok(None) => self.turns_count += usize::from(frame.at <= at),
                    // Each branch copies all values of its rows.
                    Ok(Some(others)) if may_part && (has_bulky_rows(&frame) || has_bulky_rows(&others)) => {
                        self.apart.extend([(others, 0), (frame, 0)]);
                        continue 'frames;
                    }
                    Ok(Some(others)) => {
                        others_at = others_at.min(others.at);
                        self.wait(others)?;
                    }
                    Err(error) => {
                        steps_count += rows_count;
                        frame.at = at;
                        self.catch(frame, error)?;
                        continue 'frames;
                    }
                }
            }
            self.wait(frame)?;
        }
        Ok(())
    }

    /// A row that goes on alone begins only when no other is under way, so it meets none.
    fn next_frame(&mut self) -> Result<Option<Frame>> {
        let Program { slots, result, .. } = &*self.routine.program;
        if let Some((_, frames)) = self.waiting.pop_first() {
            return Frame::merged(frames, slots).map(Some);
        }
        let Some((frame, row)) = self.apart.pop() else { return Ok(None) };
        // No function sees the results of these rows together, so they are counted here.
        for ended in &self.ended[self.counted_count..] {
            self.results_bytes += array_bytes(ended.array(0, &slots[*result])?.as_ref());
        }
        self.counted_count = self.ended.len();
        allowance_of(&self.around.0).run(|| allowance::require(2 * self.results_bytes))?;
        let alone = frame.slice(row, 1)?;
        if row + 1 < frame.rows.len() {
            self.apart.push((frame, row + 1));
        }
        Ok(Some(alone))
    }

    fn is_in_long_loop(&self) -> bool {
        self.turns_count > SHORT_TURNS_MAX && shortcuts(&self.around.0).allows(Shortcut::OwnExpressions)
    }

    fn is_cheaper_by_row(&self, frame: &Frame) -> bool {
        let step = &self.routine.program.steps[frame.at];
        let expression = step.expression().and_then(|number| self.routine.expressions[number].get());
        expression.is_some_and(|expression| expression.is_cheaper_by_row(step, frame))
    }

    /// Executes the frame's next step. It gives the rows that have taken another branch than the others.
    fn step(&mut self, frame: &mut Frame) -> Result<Option<Frame>> {
        let (step, around) = (&self.routine.program.steps[frame.at], self.around);
        let value = match step.expression() {
            Some(number) => self.computation(number)?.value_for(step, frame, around)?,
            None => None,
        };
        self.execute(frame, value)
    }

    /// As [`Run::step`], with the value of the step's expression.
    pub(super) fn execute(&self, frame: &mut Frame, value: Option<ColumnarValue>) -> Result<Option<Frame>> {
        let steps = &self.routine.program.steps;
        let step = &steps[frame.at];
        match step {
            Step::RaiseAgain { guard } => return Err(self.caught[&(*guard, frame.rows[0])].clone()),
            Step::Diagnose { guard, item, slot } => {
                let texts = frame.rows.iter().map(|row| diagnostic(&self.caught[&(*guard, *row)], item));
                let texts = StringArray::from(texts.collect::<Result<Vec<_>>>()?);
                frame.slots[*slot] = Frame::held(Arc::new(texts))?.into();
                frame.at += 1;
            }
            _ => match frame.step(step, value)? {
                Flow::Next => {}
                Flow::Split(others) => return Ok(Some(others)),
                Flow::End => frame.at = steps.len(),
                Flow::Session(_) => return Err(Error::internal("a compiled function needs its session")),
            },
        }
        Ok(None)
    }

    pub(super) fn computation(&mut self, number: usize) -> Result<&mut Computation> {
        if self.computations[number].is_none() {
            let known = &self.routine.expressions[number];
            let expression = match known.get() {
                Some(expression) => expression,
                None => {
                    let compiled = Expression::new(&self.routine.program.expressions[number], self.around)?;
                    known.get_or_init(|| Arc::new(compiled))
                }
            };
            self.computations[number] = Some(Computation::new(Arc::clone(expression)));
        }
        Ok(self.computations[number].as_mut().expect("it was just made"))
    }
}

fn has_bulky_rows(frame: &Frame) -> bool {
    frame.slots.iter().any(|slot| slot.of_each_row().is_some() && slot.is_bulky())
}
