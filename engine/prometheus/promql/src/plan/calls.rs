//! Plans calls of functions. The parser has checked the number of their arguments.

use super::operators::{constant, fold_named};
use super::{
    Effect, Instruction, LabelSource, Order, Planner, Windows, bare, experimental, invalid, label_name, offset_ms,
    positive_ms, string, syntax_error,
};
use crate::histogram::Histogram;
use crate::labels::{Labels, NAME};
use crate::leaf::{Aggregation, Fold, Grid, Grouping, RangeFunction};
use crate::matcher::{Comparison, Matcher};
use crate::pattern;
use chrono::{Datelike, NaiveDateTime, Timelike};
use patterns::automaton::Refusal;
use promql_parser::parser::value::ValueType;
use promql_parser::parser::{Call, Expr};
use proto::Result;
use std::collections::BTreeMap;
use std::f64::consts::PI;

impl Planner<'_> {
    pub(super) fn call(&mut self, call: &Call, grid: Grid) -> Result<()> {
        let (name, arguments) =
            (call.func.name, call.args.args.iter().map(|argument| bare(argument)).collect::<Vec<_>>());
        // The parser lets a few numbers pass for vectors, as in `ln(0)`.
        if arguments.iter().zip(&call.func.arg_types).any(|(argument, wanted)| argument.value_type() != *wanted) {
            return Err(syntax_error(format!(
                "expected type instant vector in call to function \"{name}\", got scalar"
            )));
        }
        let (one, least, greatest) = (Expr::from(1.0_f64), Expr::from(f64::NEG_INFINITY), Expr::from(f64::INFINITY));
        match (name, arguments.as_slice()) {
            ("pi", _) => self.apply(Instruction::Number(PI), &[], grid),
            ("time", _) => self.apply(Instruction::Time, &[], grid),
            ("vector", &[scalar]) => self.expr(scalar, grid),
            ("scalar", _) => self.apply(Instruction::Scalar, &arguments, grid),
            ("timestamp", &[Expr::VectorSelector(selector)]) => {
                self.leaf(selector, self.lookback_ms, RangeFunction::Timestamp, grid)
            }
            ("timestamp", _) => self.apply(Instruction::Timestamp, &arguments, grid),
            ("round", &[vector]) => self.apply(Instruction::Round, &[&one, vector], grid),
            ("round", &[vector, unit]) => self.apply(Instruction::Round, &[unit, vector], grid),
            ("clamp", &[vector, min, max]) => self.apply(Instruction::Clamp, &[min, max, vector], grid),
            ("clamp_min", &[vector, min]) => self.apply(Instruction::Clamp, &[min, &greatest, vector], grid),
            ("clamp_max", &[vector, max]) => self.apply(Instruction::Clamp, &[&least, max, vector], grid),
            ("sort", _) => self.apply(Instruction::Sort(Order::Ascending), &arguments, grid),
            ("sort_desc", _) => self.apply(Instruction::Sort(Order::Descending), &arguments, grid),
            ("absent" | "absent_over_time", &[input]) => self.absent(input, grid),
            ("label_replace", &[vector, target, template, label, pattern]) => {
                let source = self.replacement(string(label)?, &string(pattern)?, string(template)?)?;
                self.apply(Instruction::Relabel { target: label_name(target)?, source }, &[vector], grid)
            }
            ("label_join", &[vector, target, separator, ..]) => {
                let labels = arguments[3..].iter().copied().map(label_name).collect::<Result<Vec<_>>>()?;
                self.reads_name |= labels.iter().any(|label| label == NAME);
                let source = LabelSource::Join { labels, separator: string(separator)? };
                self.apply(Instruction::Relabel { target: label_name(target)?, source }, &[vector], grid)
            }
            ("histogram_quantile", _) => self.apply(Instruction::HistogramQuantile, &arguments, grid),
            ("histogram_fraction", _) => self.apply(Instruction::HistogramFraction, &arguments, grid),
            ("histogram_count", &[input]) => self.of_totals(|it| it.count, input, grid),
            ("histogram_sum", &[input]) => self.of_totals(|it| it.sum, input, grid),
            ("histogram_avg", &[input]) => self.of_totals(|it| it.sum / it.count, input, grid),
            ("histogram_stdvar", _) => self.apply(Instruction::OfHistogram(Histogram::variance), &arguments, grid),
            ("histogram_stddev", _) => {
                self.apply(Instruction::OfHistogram(|it| it.variance().sqrt()), &arguments, grid)
            }
            ("quantile_over_time", &[rank, input]) => {
                self.range(RangeFunction::Quantile { rank_bits: 0 }, Some(rank), input, grid)
            }
            ("predict_linear", &[input, seconds]) => {
                self.range(RangeFunction::PredictLinear { seconds_bits: 0, offset_ms: 0 }, Some(seconds), input, grid)
            }
            _ => self.unary(name, &arguments, grid),
        }
    }

    fn unary(&mut self, name: &str, arguments: &[&Expr], grid: Grid) -> Result<()> {
        if let Some(function) = range_function(name) {
            self.range(function, None, arguments[0], grid)
        } else if let Some(function) = mathematical(name) {
            self.apply(Instruction::Map(function), arguments, grid)
        } else if let Some(field) = calendar_field(name) {
            if arguments.is_empty() {
                self.emit(Instruction::Time, grid);
            }
            self.apply(Instruction::Calendar(field), arguments, grid)
        } else {
            Err(experimental(format!("the experimental function \"{name}\"")))
        }
    }

    fn apply(&mut self, instruction: Instruction, operands: &[&Expr], grid: Grid) -> Result<()> {
        for operand in operands {
            self.expr(operand, grid)?;
        }
        self.emit(instruction, grid);
        Ok(())
    }

    /// A function of a selector becomes part of its leaf, unless it differs from step to step.
    fn range(&mut self, function: RangeFunction, parameter: Option<&Expr>, input: &Expr, grid: Grid) -> Result<()> {
        if let Expr::MatrixSelector(matrix) = input
            && let Some(value) = parameter.map_or(Some(0.0), constant)
            && (matrix.vs.at.is_none() || !matches!(function, RangeFunction::PredictLinear { .. }))
        {
            let function = function.with_parameter(value, offset_ms(&matrix.vs.offset)?);
            return self.leaf(&matrix.vs, positive_ms(matrix.range)?, function, grid);
        }
        if let Some(parameter) = parameter {
            self.expr(parameter, grid)?;
        }
        let Windows { input, ends, range_ms } = self.windows(input, grid)?;
        self.apply(Instruction::Range { function, input, ends, range_ms }, &[], grid)
    }

    /// A function of a histogram's count and sum. The leaves below it drop their buckets, unless something on the way may read them.
    fn of_totals(&mut self, function: fn(&Histogram) -> f64, input: &Expr, grid: Grid) -> Result<()> {
        let (instructions_count, leaves_count) = (self.instructions.len(), self.leaves.len());
        self.expr(input, grid)?;
        let ignores_buckets = |(instruction, _): &(Instruction, Grid)| match instruction {
            Instruction::Leaf(number) => self.leaves[*number].function != Some(RangeFunction::Changes),
            Instruction::WithScalar(operator, _) | Instruction::Join(operator, _) => {
                matches!(operator.effect, Effect::Arithmetic(_))
            }
            other => matches!(other, Instruction::Number(_) | Instruction::Fold(_)),
        };
        if self.instructions[instructions_count..].iter().all(ignores_buckets) {
            self.leaves[leaves_count..].iter_mut().for_each(|leaf| leaf.needs_buckets = false);
        }
        self.apply(Instruction::OfHistogram(function), &[], grid)
    }

    fn absent(&mut self, input: &Expr, grid: Grid) -> Result<()> {
        match input.value_type() {
            ValueType::Matrix => self.range(RangeFunction::OverTime(Fold::Group), None, input, grid)?,
            _ => self.expr(input, grid)?,
        }
        let labels = match (input, self.leaves.last()) {
            (Expr::VectorSelector(_) | Expr::MatrixSelector(_), Some(leaf)) => implied_labels(&leaf.matchers),
            _ => Labels::default(),
        };
        self.fold(Aggregation { fold: Fold::Group, grouping: Grouping::By(Vec::new()) }, grid);
        self.apply(Instruction::Absent(labels), &[], grid)
    }

    fn replacement(&mut self, label: String, text: &str, template: String) -> Result<LabelSource> {
        self.reads_name |= label == NAME;
        let pattern = pattern::capturing(text, &template).map_err(|refusal| match refusal {
            Refusal::Invalid(why) => {
                invalid(format!("invalid regular expression in label_replace(): {text}")).detail(why)
            }
            Refusal::Memory(error) => error,
        })?;
        Ok(LabelSource::Replace { label, pattern, template })
    }
}

/// The labels of the series that `absent` reports: those with an `=` matcher that no other matcher of the label follows.
fn implied_labels(matchers: &[Matcher]) -> Labels {
    let mut values = BTreeMap::<&str, &str>::new();
    for matcher in matchers.iter().filter(|matcher| matcher.name != NAME) {
        if let Some(value) = values.get_mut(matcher.name.as_str()) {
            *value = "";
        } else if matcher.comparison == Comparison::Equal {
            values.insert(&matcher.name, &matcher.value);
        }
    }
    Labels::new(values)
}

fn range_function(name: &str) -> Option<RangeFunction> {
    Some(match name {
        "rate" => RangeFunction::Rate,
        "increase" => RangeFunction::Increase,
        "delta" => RangeFunction::Delta,
        "irate" => RangeFunction::Irate,
        "idelta" => RangeFunction::Idelta,
        "deriv" => RangeFunction::Deriv,
        "changes" => RangeFunction::Changes,
        "resets" => RangeFunction::Resets,
        "first_over_time" => RangeFunction::First,
        "last_over_time" => RangeFunction::Last,
        "present_over_time" => RangeFunction::OverTime(Fold::Group),
        _ => RangeFunction::OverTime(fold_named(name.strip_suffix("_over_time")?)?),
    })
}

fn mathematical(name: &str) -> Option<fn(f64) -> f64> {
    let function: fn(f64) -> f64 = match name {
        "abs" => f64::abs,
        "ceil" => f64::ceil,
        "floor" => f64::floor,
        "sgn" => |value| if value == 0.0 { value } else { value.signum() },
        "sqrt" => f64::sqrt,
        "exp" => f64::exp,
        "ln" => f64::ln,
        "log2" => f64::log2,
        "log10" => f64::log10,
        "sin" => f64::sin,
        "cos" => f64::cos,
        "tan" => f64::tan,
        "asin" => f64::asin,
        "acos" => f64::acos,
        "atan" => f64::atan,
        "sinh" => f64::sinh,
        "cosh" => f64::cosh,
        "tanh" => f64::tanh,
        "asinh" => f64::asinh,
        "acosh" => f64::acosh,
        "atanh" => f64::atanh,
        "deg" => |radians| radians * 180.0 / PI,
        "rad" => |degrees| degrees * PI / 180.0,
        _ => return None,
    };
    Some(function)
}

fn calendar_field(name: &str) -> Option<fn(NaiveDateTime) -> f64> {
    let field: fn(NaiveDateTime) -> f64 = match name {
        "year" => |time| f64::from(time.year()),
        "month" => |time| f64::from(time.month()),
        "days_in_month" => |time| f64::from(time.num_days_in_month()),
        "day_of_year" => |time| f64::from(time.ordinal()),
        "day_of_month" => |time| f64::from(time.day()),
        "day_of_week" => |time| f64::from(time.weekday().num_days_from_sunday()),
        "hour" => |time| f64::from(time.hour()),
        "minute" => |time| f64::from(time.minute()),
        _ => return None,
    };
    Some(field)
}
