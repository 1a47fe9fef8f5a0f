//! Runs the functions of a user's aggregate. The rows of one group must take their steps in turn, so a round takes one row from
//! each group, and computes their steps together.

use super::batch::Routine;
use super::expression::Computation;
use super::udf::without_nulls;
use crate::Surroundings;
use arrow::array::{Array, ArrayRef, AsArray, UInt32Array, new_empty_array};
use arrow::compute::take;
use arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::ColumnarValue;
use functions::raise;
use functions::rows::reshaped;
use resources::{abandon, interrupt};
use std::collections::HashMap;
use std::sync::Arc;
use tree::derived::Fold;

/// Between two looks at whether the statement is still wanted.
const ROUNDS_PER_CHECK: usize = 256;
/// More rounds than these must not keep other queries from the thread.
const SHORT_ROUNDS_MAX: u32 = 16_384;

#[derive(Debug)]
pub(super) struct Compiled {
    pub fold: Arc<Fold>,
    pub state_type: DataType,
    start: Routine,
    step: Routine,
    combine: Option<Routine>,
    finish: Routine,
}

/// The functions in use, with what they have set up.
pub(super) struct Folder {
    compiled: Arc<Compiled>,
    around: Surroundings,
    pub initial: ScalarValue,
    of_step: Vec<Option<Computation>>,
    of_combine: Vec<Option<Computation>>,
}

/// One for each group. A group has none until a row has counted.
#[derive(Debug, Default)]
pub(super) struct States {
    pub all: Vec<Option<ScalarValue>>,
    pub bytes: usize,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Input {
    Arguments,
    WrappedStates,
}

struct Turn {
    round: u32,
    row: u32,
    group: usize,
}

impl Compiled {
    pub fn new(fold: &Arc<Fold>) -> Arc<Compiled> {
        Arc::new(Compiled {
            fold: Arc::clone(fold),
            state_type: fold.state.arrow(),
            start: Routine::new(Arc::clone(&fold.start)),
            step: Routine::new(Arc::clone(&fold.step)),
            combine: fold.combine.clone().map(Routine::new),
            finish: Routine::new(Arc::clone(&fold.finish)),
        })
    }

    pub fn array(&self, states: impl ExactSizeIterator<Item = ScalarValue>) -> Result<ArrayRef> {
        if states.len() == 0 {
            return Ok(new_empty_array(&self.state_type));
        }
        reshaped(&ScalarValue::iter_to_array(states)?, &self.state_type)
    }
}

impl States {
    pub fn of_groups(count: usize) -> States {
        States { all: vec![None; count], bytes: 0 }
    }

    pub fn set(&mut self, group: usize, values: &ArrayRef, row: usize) -> Result<()> {
        // A slice would keep the states of all other groups alive.
        let state = ScalarValue::try_from_array(values, row)?.compacted();
        self.bytes += state.size();
        self.bytes -= self.all[group].replace(state).map_or(0, |former| former.size());
        Ok(())
    }
}

impl Folder {
    pub fn new(compiled: &Arc<Compiled>, around: Surroundings) -> Result<Folder> {
        let initial = run(&compiled.start, &mut Vec::new(), Vec::new(), 1, &around)?;
        let initial = ScalarValue::try_from_array(&initial, 0)?;
        Ok(Folder { compiled: Arc::clone(compiled), around, initial, of_step: Vec::new(), of_combine: Vec::new() })
    }

    /// Takes the rows at these positions into the states of these groups, in this order. A row that is NULL does not count.
    pub fn advance(
        &mut self,
        states: &mut States,
        input: Input,
        rows: &ArrayRef,
        picks: impl Iterator<Item = (usize, usize)>,
    ) -> Result<()> {
        let Folder { compiled, around, initial, of_step, of_combine } = self;
        let rows = rows.as_struct();
        let adopts_first = input == Input::WrappedStates || compiled.fold.adopts_first;
        let adopted = adopts_first.then(|| reshaped(rows.column(0), &compiled.state_type)).transpose()?;
        let (mut turns, mut counts) = (Vec::new(), HashMap::<usize, u32>::new());
        for (row, group) in picks.filter(|(row, _)| rows.is_valid(*row)) {
            if let (Some(values), None) = (&adopted, &states.all[group]) {
                states.set(group, values, row)?;
                continue;
            }
            let count = counts.entry(group).or_default();
            turns.push(Turn { round: *count, row: row as u32, group });
            *count += 1;
        }
        turns.sort_by_key(|turn| turn.round);
        let (routine, computations) = match (input, &compiled.combine) {
            _ if turns.is_empty() => return Ok(()),
            (Input::Arguments, _) => (&compiled.step, of_step),
            (Input::WrappedStates, Some(combine)) => (combine, of_combine),
            (Input::WrappedStates, None) => {
                return Err(raise(proto::Error::internal("these states cannot be combined")));
            }
        };
        let columns = if input == Input::Arguments && !compiled.fold.has_arguments { &[] } else { rows.columns() };
        let mut rounds = || -> Result<()> {
            for (number, round) in turns.chunk_by(|a, b| a.round == b.round).enumerate() {
                if number.is_multiple_of(ROUNDS_PER_CHECK) {
                    interrupt::check().and_then(|()| abandon::check()).map_err(raise)?;
                }
                let state = |turn: &Turn| states.all[turn.group].as_ref().unwrap_or(initial).clone();
                let mut inputs = Vec::with_capacity(1 + columns.len());
                if let [only] = round {
                    inputs.push(ColumnarValue::Scalar(state(only)));
                    for column in columns {
                        inputs.push(ColumnarValue::Scalar(ScalarValue::try_from_array(column, only.row as usize)?));
                    }
                } else {
                    let positions = UInt32Array::from_iter_values(round.iter().map(|turn| turn.row));
                    inputs.push(ColumnarValue::Array(compiled.array(round.iter().map(state))?));
                    for column in columns {
                        inputs.push(ColumnarValue::Array(take(column, &positions, None)?));
                    }
                }
                let next = reshaped(&run(routine, computations, inputs, round.len(), around)?, &compiled.state_type)?;
                round.iter().enumerate().try_for_each(|(at, turn)| states.set(turn.group, &next, at))?;
            }
            Ok(())
        };
        if turns.last().is_some_and(|turn| turn.round > SHORT_ROUNDS_MAX) {
            interrupt::blocking(rounds)
        } else {
            rounds()
        }
    }

    pub fn finish(&self, states: ArrayRef, direct: &[ColumnarValue]) -> Result<ArrayRef> {
        let count = states.len();
        let inputs = [&[ColumnarValue::Array(states)][..], direct].concat();
        run(&self.compiled.finish, &mut Vec::new(), inputs, count, &self.around)
    }
}

impl std::fmt::Debug for Folder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.compiled.fold.name)
    }
}

fn run(
    routine: &Routine,
    computations: &mut Vec<Option<Computation>>,
    inputs: Vec<ColumnarValue>,
    rows_count: usize,
    around: &Surroundings,
) -> Result<ArrayRef> {
    let selected = routine.program().strict.then(|| without_nulls(&inputs, rows_count));
    routine.run_again(computations, inputs, rows_count, selected.as_ref(), around).map_err(raise)
}
