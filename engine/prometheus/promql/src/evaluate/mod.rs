//! The stack machine that runs a program. It hands each instruction's operands to `functions`, `aggregate`, `binary` or
//! `histogram`, which reuse their memory for the result where they can.

mod aggregate;
mod binary;
mod context;
mod functions;
mod histogram;
mod mixed_operands;
mod vector;

use crate::annotations::{Annotations, Note};
use crate::budget::Budget;
use crate::histogram::{Histogram, Sample};
use crate::labels::{Labels, NAME};
use crate::leaf::{Grid, RangeFunction, STALE};
use crate::partial::Partial;
use crate::plan::{Instruction, Layout, Order, Output, Program, Side};
use crate::query::{Answer, Samples, Value};
use crate::window::{self, seconds};
use context::{Context, Size};
use proto::Result;
use vector::{Series, Vector, map};

pub(crate) fn run(program: &Program, partials: Vec<Partial>, budget: &dyn Budget) -> Result<Answer> {
    let mut machine = Machine::new(program, partials, budget);
    machine.update_account()?;
    for (instruction, grid) in &program.instructions {
        let mut vector = machine.execute(instruction, *grid)?;
        vector.retain(|series| series.present().next().is_some());
        machine.stack.push(Operand::new(vector));
        machine.update_account()?;
    }
    let value = machine.output()?;
    let Annotations { warnings, infos } = machine.context.annotations;
    Ok(Answer { value, warnings: warnings.into_iter().collect(), infos: infos.into_iter().collect() })
}

struct Machine<'a> {
    program: &'a Program,
    leaves: Vec<Operand>,
    /// For each leaf, how many instructions have yet to read it.
    readers_counts: Vec<usize>,
    stack: Vec<Operand>,
    context: Context<'a>,
}

#[derive(Default)]
struct Operand {
    size: Size,
    vector: Vector,
}

impl Operand {
    fn new(vector: Vector) -> Operand {
        Operand { size: Size::of(&vector), vector }
    }
}

impl<'a> Machine<'a> {
    fn new(program: &'a Program, partials: Vec<Partial>, budget: &'a dyn Budget) -> Machine<'a> {
        let (mut leaves, mut context) = (Vec::with_capacity(partials.len()), Context::new(budget));
        for (partial, leaf) in partials.into_iter().zip(&program.leaves) {
            match leaf.function.filter(|_| partial.has_floats()) {
                Some(RangeFunction::Quantile { rank_bits }) => {
                    context.annotations.warn_of_ranks(&[f64::from_bits(rank_bits)]);
                }
                Some(RangeFunction::Rate | RangeFunction::Increase) => {
                    functions::expect_counter(leaf.metric(), &mut context);
                }
                _ => {}
            }
            let loses_name = leaf.function.is_some_and(|function| !function.keeps_name());
            let rows = partial.finish(&mut context.annotations).into_iter();
            let series = rows.map(|(labels, values, histograms)| Series { labels, values, histograms, loses_name });
            leaves.push(Operand::new(series.collect()));
        }
        let mut readers_counts = vec![0; program.leaves.len()];
        for (instruction, _) in &program.instructions {
            if let Instruction::Leaf(number) = instruction {
                readers_counts[*number] += 1;
            }
        }
        Machine { program, leaves, readers_counts, stack: Vec::new(), context }
    }

    /// Sets the account to what is held between two instructions.
    fn update_account(&mut self) -> Result<()> {
        let held = self.leaves.iter().chain(&self.stack).map(|operand| operand.size).fold(Size::default(), Size::plus);
        self.context.resize(held)
    }

    /// Arguments are evaluated from left to right, so each function takes its operands from the top of the stack down.
    fn execute(&mut self, instruction: &Instruction, grid: Grid) -> Result<Vector> {
        match instruction {
            Instruction::Empty => Ok(Vec::new()),
            Instruction::Number(value) => self.generate(Labels::default(), grid, |_| *value),
            Instruction::Time => self.generate(Labels::default(), grid, |step| seconds(grid.time_ms(step))),
            Instruction::Leaf(number) => self.leaf(*number, grid),
            Instruction::Range { function, input, ends, range_ms } => {
                self.range(*function, *input, *ends, *range_ms, grid)
            }
            Instruction::Map(compute) => map(self.floats(), &self.context, |_, value| compute(value)),
            Instruction::Calendar(field) => functions::calendar(self.floats(), *field, &self.context),
            Instruction::Round => functions::round(self.floats(), &self.scalar(), &self.context),
            Instruction::Clamp => functions::clamp(self.floats(), &self.bounds(), &self.context),
            Instruction::Timestamp => map(self.pop(), &self.context, |step, _| seconds(grid.time_ms(step))),
            Instruction::Scalar => functions::scalar(&self.floats(), grid.count, &mut self.context),
            Instruction::Absent(labels) => {
                let presence = vector::presence(&self.pop(), grid.count);
                self.generate(labels.clone(), grid, |step| if presence[step] { STALE } else { 1.0 })
            }
            Instruction::Sort(order) => Ok(functions::sort(self.floats(), *order, grid.count, &mut self.context)),
            Instruction::Relabel { target, source } => {
                functions::relabel(self.pop(), target, source, &mut self.context)
            }
            Instruction::HistogramQuantile => histogram::quantile(self.pop(), &self.scalar(), &mut self.context),
            Instruction::HistogramFraction => histogram::fraction(self.pop(), &self.bounds(), &mut self.context),
            Instruction::OfHistogram(compute) => histogram::of_native(self.pop(), *compute, &self.context),
            Instruction::Fold(aggregation) => aggregate::fold(self.pop(), aggregation, grid.count, &mut self.context),
            Instruction::Quantile(by) => {
                aggregate::quantile(self.floats_for("quantile"), &self.scalar(), by, &mut self.context)
            }
            Instruction::First(order, by) => {
                let vector = self.floats_for(if *order == Order::Descending { "topk" } else { "bottomk" });
                aggregate::first(vector, &self.scalar(), *order, by, &mut self.context)
            }
            Instruction::CountValues(label, by) => aggregate::count_values(self.pop(), label, by, &mut self.context),
            Instruction::WithScalar(operator, side) => {
                let (left, right) = self.pair();
                let (scalar, vector) = if *side == Side::Left { (left, right) } else { (right, left) };
                binary::with_scalar(vector, *operator, &scalar[0].values, *side, &mut self.context)
            }
            Instruction::Join(operator, matching) => binary::join(self.pair(), *operator, matching, &mut self.context),
            Instruction::And(on) => binary::and(self.pair(), on, &mut self.context),
            Instruction::Or(on) => binary::or(self.pair(), on, &mut self.context),
            Instruction::Unless(on) => binary::unless(self.pair(), on, &mut self.context),
        }
    }

    fn pop(&mut self) -> Vector {
        self.stack.pop().expect("operands are planned before their instruction").vector
    }

    /// The operand of a function that ignores native histograms.
    fn floats(&mut self) -> Vector {
        let mut vector = self.pop();
        vector.retain_mut(|series| series.take_histograms().is_empty() || series.present().next().is_some());
        vector
    }

    /// The same for an aggregation, which says what it ignores.
    fn floats_for(&mut self, aggregation: &'static str) -> Vector {
        if self.stack.last().is_some_and(|top| top.vector.iter().any(|series| !series.histograms.is_empty())) {
            self.context.annotations.note([Note::IgnoredInAggregation(aggregation)], "");
        }
        self.floats()
    }

    fn scalar(&mut self) -> Vec<f64> {
        self.pop().pop().expect("a scalar is one series").values
    }

    /// The left and the right operand.
    fn pair(&mut self) -> (Vector, Vector) {
        let right = self.pop();
        (self.pop(), right)
    }

    /// Two scalars, as the lower and upper bound at each step.
    fn bounds(&mut self) -> Vec<(f64, f64)> {
        let upper = self.scalar();
        self.scalar().into_iter().zip(upper).collect()
    }

    fn generate(&mut self, labels: Labels, grid: Grid, value_at: impl Fn(usize) -> f64) -> Result<Vector> {
        self.context.grow(Size::of_series(&labels, grid.count))?;
        Ok(vec![Series::of_floats(labels, (0..grid.count).map(value_at).collect(), false)])
    }

    fn leaf(&mut self, number: usize, grid: Grid) -> Result<Vector> {
        let leaf = &self.program.leaves[number];
        self.readers_counts[number] -= 1;
        let mut vector = if self.readers_counts[number] == 0 {
            std::mem::take(&mut self.leaves[number]).vector
        } else {
            self.context.grow(self.leaves[number].size)?;
            self.leaves[number].vector.clone()
        };
        if leaf.grid.count < grid.count {
            for series in &mut vector {
                self.context.grow(Size::of_series(&series.labels, grid.count))?;
                series.values = vec![series.values[0]; grid.count];
                if let Some(only) = series.histograms.remove(&0) {
                    self.context.grow_bytes(only.bytes() * grid.count)?;
                    series.histograms = (0..grid.count).map(|step| (step, only.clone())).collect();
                }
            }
        }
        Ok(vector)
    }

    fn range(
        &mut self,
        function: RangeFunction,
        input: Layout,
        ends: Grid,
        range_ms: i64,
        grid: Grid,
    ) -> Result<Vector> {
        let mut vector = self.pop();
        // Series that differ only in a lost name, as in `rate(old[5m]) or rate(new[5m])`, belong in the same windows.
        if !self.program.reads_name {
            vector = vector::drop_names(vector, &self.context)?;
        }
        let has_parameter = matches!(function, RangeFunction::Quantile { .. } | RangeFunction::PredictLinear { .. });
        let parameters = if has_parameter { self.scalar() } else { Vec::new() };
        if matches!(function, RangeFunction::Quantile { .. }) && !vector.is_empty() {
            self.context.annotations.warn_of_ranks(&parameters);
        }
        let step = |at: usize| {
            let end_ms = ends.time_ms(at.min(ends.count - 1));
            (
                end_ms,
                parameters.get(at).map_or(function, |value| function.with_parameter(*value, grid.time_ms(at) - end_ms)),
            )
        };
        for series in &mut vector {
            self.context.grow(Size::of_series(&series.labels, grid.count.saturating_sub(series.values.len())))?;
            let (values, budget) =
                (std::mem::replace(&mut series.values, vec![STALE; grid.count]), self.context.budget);
            if series.histograms.is_empty() {
                let (times_ms, values) = vector::samples(values, input);
                window::slide((times_ms.as_slice(), values.as_slice()), range_ms, step, &mut series.values, budget)?;
            } else {
                let (samples, mut results) =
                    (vector::mixed_samples(&values, std::mem::take(&mut series.histograms), input), Vec::new());
                let emit = |at: usize, result: Histogram| -> Result<()> {
                    self.context.grow_bytes(result.bytes())?;
                    results.push((at, Sample::Histogram(result)));
                    Ok(())
                };
                let notes = window::mixed::slide(samples, range_ms, step, &mut series.values, emit, budget)?;
                self.context.annotations.note(notes, series.labels.get(NAME));
                series.replace(results);
            }
            series.loses_name |= !function.keeps_name();
        }
        Ok(vector)
    }

    fn output(&mut self) -> Result<Value> {
        let program = self.program;
        Ok(match &program.output {
            Output::Text(time_ms, text) => Value::Text(*time_ms, text.clone()),
            Output::Scalar(time_ms) => Value::Scalar(*time_ms, self.scalar()[0]),
            Output::Vector(time_ms) => Value::Vector(self.samples(Layout::Steps(Grid::single(*time_ms)))?),
            Output::Matrix(layout) => {
                let mut matrix = self.samples(*layout)?;
                matrix.sort_by(|a, b| a.labels.cmp(&b.labels));
                Value::Matrix(matrix)
            }
        })
    }

    fn samples(&mut self, layout: Layout) -> Result<Vec<Samples>> {
        let vector = vector::drop_names(self.pop(), &self.context)?;
        let mut all = Vec::with_capacity(vector.len());
        for Series { labels, values, histograms, .. } in vector {
            if let Layout::Steps(grid) = layout {
                self.context.grow_bytes(grid.count * size_of::<i64>())?;
            }
            let mut series = Samples { labels, times_ms: Vec::new(), values: Vec::new(), histograms: Vec::new() };
            if histograms.is_empty() {
                (series.times_ms, series.values) = vector::samples(values, layout);
            } else {
                for (time_ms, sample) in vector::mixed_samples(&values, histograms, layout) {
                    match sample {
                        Sample::Float(value) => {
                            series.times_ms.push(time_ms);
                            series.values.push(value);
                        }
                        Sample::Histogram(native) => series.histograms.push((time_ms, native)),
                    }
                }
            }
            all.push(series);
        }
        Ok(all)
    }
}
