//! From the text of a query to its `program`. `scan` prepares the text for the parser, which also checks types. This file plans
//! selectors and subqueries, and leaves the rest to `operators` and `calls`.

mod calls;
mod duration;
mod operators;
mod program;
mod scan;

pub(crate) use program::{Effect, Instruction, LabelSource, Layout, Matching, Operator, Order, Output, Program, Side};

use crate::labels::{Labels, NAME};
use crate::leaf::{Grid, Leaf, RangeFunction, checked_time};
use crate::matcher::{Comparison, Filter, Matcher};
use crate::query::When;
use promql_parser::label::MatchOp;
use promql_parser::parser::value::ValueType;
use promql_parser::parser::{AtModifier, Expr, Offset, SubqueryExpr, VectorSelector};
use proto::{Error, Result, SqlState};
use scan::Scanned;
use std::fmt::Display;
use std::time::{Duration, UNIX_EPOCH};

/// The step of a subquery that names none. It is Prometheus' default evaluation interval.
const SUBQUERY_STEP_MS: i64 = 60_000;
/// It bounds what a single series allocates before memory is accounted for.
const SUBQUERY_STEPS_MAX: i64 = 1_000_000;
/// The stack that parsing and planning may take for each level of the tree, in a debug build.
const LEVEL_STACK_BYTES: usize = 32 << 10;

pub(crate) fn program(text: &str, when: When, lookback_ms: i64) -> Result<Program> {
    let whole = match when {
        When::Instant(time_ms) => Grid::single(checked_time(time_ms)?),
        When::Range(grid) => grid,
    };
    let lookback_ms = checked_time(lookback_ms)?.max(1);
    with_tree(text, when, |expr, scanned| {
        let mut planner =
            Planner { scanned, whole, lookback_ms, leaves: Vec::new(), instructions: Vec::new(), reads_name: false };
        let output = planner.root(expr, when)?;
        Ok(planner.finish(output))
    })
}

/// Reads a selector such as `up{job="node"}`.
///
/// # Errors
/// The text is anything else, or has no matcher that needs a label to be there.
pub fn parse_selector(text: &str) -> Result<Vec<Matcher>> {
    with_tree(text, When::Instant(0), |expr, scanned| match expr {
        Expr::VectorSelector(selector) if selector.at.is_none() && selector.offset.is_none() => {
            matchers(selector, scanned)
        }
        _ => Err(syntax_error("expected a series selector")),
    })
}

/// The tree is built, read and dropped on a stack that is deep enough for it.
fn with_tree<T>(text: &str, when: When, read: impl FnOnce(&Expr, &Scanned) -> Result<T>) -> Result<T> {
    let scanned = scan::scan(text, when)?;
    let stack_bytes = (scanned.depth + 16) * LEVEL_STACK_BYTES;
    stacker::maybe_grow(stack_bytes, 2 * stack_bytes, || {
        let mut expr = promql_parser::parser::parse(&scanned.text).map_err(syntax_error)?;
        operators::restore_trims(&mut expr, &mut scanned.are_trims.iter());
        read(&expr, &scanned)
    })
}

struct Planner<'a> {
    scanned: &'a Scanned,
    /// The steps of the whole query, to which `@ start()` and `@ end()` refer.
    whole: Grid,
    lookback_ms: i64,
    /// One for each selector, until [`Planner::finish`] merges those that are equal.
    leaves: Vec<Leaf>,
    instructions: Vec<(Instruction, Grid)>,
    reads_name: bool,
}

/// A planned range vector.
struct Windows {
    input: Layout,
    ends: Grid,
    range_ms: i64,
}

impl Planner<'_> {
    fn root(&mut self, expr: &Expr, when: When) -> Result<Output> {
        let whole = self.whole;
        let not_in_range = |kind: &str| {
            invalid(format!("invalid expression type \"{kind}\" for range query, must be Scalar or instant Vector"))
        };
        match (expr.value_type(), when) {
            (ValueType::String, When::Instant(time_ms)) => Ok(Output::Text(time_ms, string(expr)?)),
            (ValueType::Matrix, When::Instant(_)) => Ok(Output::Matrix(self.windows(expr, whole)?.input)),
            (ValueType::Scalar, When::Instant(time_ms)) => self.expr(expr, whole).map(|()| Output::Scalar(time_ms)),
            (ValueType::Vector, When::Instant(time_ms)) => self.expr(expr, whole).map(|()| Output::Vector(time_ms)),
            (ValueType::String, When::Range(_)) => Err(not_in_range("string")),
            (ValueType::Matrix, When::Range(_)) => Err(not_in_range("range vector")),
            (_, When::Range(_)) => self.expr(expr, whole).map(|()| Output::Matrix(Layout::Steps(whole))),
        }
    }

    fn finish(mut self, output: Output) -> Program {
        let mut leaves = Vec::<Leaf>::new();
        for (instruction, _) in &mut self.instructions {
            if let Instruction::Leaf(number) = instruction {
                let leaf = &self.leaves[*number];
                *number = leaves.iter().position(|known| known == leaf).unwrap_or(leaves.len());
                if *number == leaves.len() {
                    leaves.push(leaf.clone());
                }
            }
        }
        Program { leaves, instructions: self.instructions, output, reads_name: self.reads_name }
    }

    /// Plans a scalar or an instant vector.
    fn expr(&mut self, expr: &Expr, grid: Grid) -> Result<()> {
        match bare(expr) {
            Expr::NumberLiteral(number) => self.emit(Instruction::Number(number.val), grid),
            Expr::VectorSelector(selector) => self.leaf(selector, self.lookback_ms, RangeFunction::Instant, grid)?,
            Expr::Unary(negation) => {
                self.expr(&negation.expr, grid)?;
                self.emit(Instruction::Number(-1.0), grid);
                self.emit(Instruction::WithScalar(operators::MULTIPLICATION, Side::Right), grid);
            }
            Expr::Binary(binary) => self.binary(binary, grid)?,
            Expr::Aggregate(aggregate) => self.aggregate(aggregate, grid)?,
            Expr::Call(call) => self.call(call, grid)?,
            _ => return Err(syntax_error("expected a scalar or an instant vector")),
        }
        Ok(())
    }

    fn emit(&mut self, instruction: Instruction, grid: Grid) {
        self.instructions.push((instruction, grid));
    }

    fn emit_leaf(&mut self, leaf: Leaf, grid: Grid) {
        self.emit(Instruction::Leaf(self.leaves.len()), grid);
        self.leaves.push(leaf);
    }

    fn leaf(&mut self, selector: &VectorSelector, range_ms: i64, function: RangeFunction, grid: Grid) -> Result<()> {
        let (matchers, ends) = (matchers(selector, self.scanned)?, self.shifted(grid, &selector.at, &selector.offset)?);
        let function = Some(function);
        self.emit_leaf(Leaf { matchers, grid: ends, range_ms, function, aggregation: None, needs_buckets: true }, grid);
        Ok(())
    }

    /// Plans all samples of a range vector, for the windows of all steps.
    fn windows(&mut self, expr: &Expr, grid: Grid) -> Result<Windows> {
        match bare(expr) {
            Expr::MatrixSelector(matrix) => {
                let (ends, range_ms) =
                    (self.shifted(grid, &matrix.vs.at, &matrix.vs.offset)?, positive_ms(matrix.range)?);
                let leaf = Leaf {
                    matchers: matchers(&matrix.vs, self.scanned)?,
                    grid: Grid::single(ends.last_ms()),
                    range_ms: ends.last_ms() - ends.start_ms + range_ms,
                    function: None,
                    aggregation: None,
                    needs_buckets: true,
                };
                self.emit_leaf(leaf, Grid::single(grid.start_ms));
                Ok(Windows { input: Layout::Pairs, ends, range_ms })
            }
            Expr::Subquery(subquery) => self.subquery(subquery, grid),
            _ => Err(syntax_error("expected a range vector")),
        }
    }

    /// The steps of a subquery are multiples of its step, wherever the query starts.
    fn subquery(&mut self, subquery: &SubqueryExpr, grid: Grid) -> Result<Windows> {
        let (ends, range_ms) = (self.shifted(grid, &subquery.at, &subquery.offset)?, positive_ms(subquery.range)?);
        let step_ms = subquery.step.map_or(Ok(SUBQUERY_STEP_MS), positive_ms)?;
        let before = (ends.start_ms - range_ms).div_euclid(step_ms);
        let count = ends.last_ms().div_euclid(step_ms) - before;
        if count > SUBQUERY_STEPS_MAX {
            let message = format!("a subquery has more than {SUBQUERY_STEPS_MAX} steps");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).hint("Give it a longer step."));
        }
        let inner =
            Grid { start_ms: checked_time((before + 1) * step_ms)?, step_ms, count: count.max(1) as usize, rest_ms: 0 };
        let planned_count = self.instructions.len();
        self.expr(&subquery.expr, inner)?;
        if count == 0 {
            self.instructions.truncate(planned_count);
            self.emit(Instruction::Empty, inner);
        }
        Ok(Windows { input: Layout::Steps(inner), ends, range_ms })
    }

    fn shifted(&self, grid: Grid, at: &Option<AtModifier>, offset: &Option<Offset>) -> Result<Grid> {
        let grid = match at {
            None => grid,
            Some(AtModifier::Start) => Grid::single(self.whole.start_ms),
            Some(AtModifier::End) => Grid::single(self.whole.end_ms()),
            Some(AtModifier::At(time)) => Grid::single(match time.duration_since(UNIX_EPOCH) {
                Ok(after) => duration_ms(after)?,
                Err(before) => -duration_ms(before.duration())?,
            }),
        };
        Ok(Grid { start_ms: checked_time(grid.start_ms - offset_ms(offset)?)?, ..grid })
    }
}

fn matchers(selector: &VectorSelector, scanned: &Scanned) -> Result<Vec<Matcher>> {
    if !selector.matchers.or_matchers.is_empty() {
        return Err(syntax_error("unexpected \"or\" in label matching, expected \",\" or \"}\""));
    }
    let named = |name: &String| Matcher { name: NAME.to_owned(), comparison: Comparison::Equal, value: name.clone() };
    let mut matchers = selector.name.iter().map(named).collect::<Vec<_>>();
    // The scan has added the first matcher.
    for matcher in selector.matchers.matchers.iter().skip(1) {
        let pattern = || {
            let pattern = matcher.value.parse::<usize>().ok().and_then(|number| scanned.patterns.get(number));
            pattern.cloned().ok_or_else(|| Error::internal("the scan of a PromQL query missed a pattern"))
        };
        let (comparison, value) = match matcher.op {
            MatchOp::Equal => (Comparison::Equal, matcher.value.clone()),
            MatchOp::NotEqual => (Comparison::Unequal, matcher.value.clone()),
            MatchOp::Re(_) => (Comparison::Matching, pattern()?),
            MatchOp::NotRe(_) => (Comparison::NotMatching, pattern()?),
        };
        matchers.push(Matcher { name: matcher.name.clone(), comparison, value });
    }
    if Filter::new(&matchers)?.matches(&Labels::default()) {
        return Err(syntax_error("vector selector must contain at least one non-empty matcher"));
    }
    Ok(matchers)
}

/// The expression without the parentheses around it.
fn bare(mut expr: &Expr) -> &Expr {
    while let Expr::Paren(parentheses) = expr {
        expr = &parentheses.expr;
    }
    expr
}

fn string(expr: &Expr) -> Result<String> {
    match bare(expr) {
        Expr::StringLiteral(literal) => Ok(literal.val.clone()),
        _ => Err(syntax_error("expected a string")),
    }
}

fn label_name(expr: &Expr) -> Result<String> {
    Some(string(expr)?).filter(|name| !name.is_empty()).ok_or_else(|| invalid("invalid label name \"\""))
}

fn duration_ms(duration: Duration) -> Result<i64> {
    checked_time((duration.as_secs_f64() * 1000.0).round() as i64)
}

fn positive_ms(duration: Duration) -> Result<i64> {
    Some(duration_ms(duration)?).filter(|ms| *ms > 0).ok_or_else(|| syntax_error("duration must be greater than 0"))
}

fn offset_ms(offset: &Option<Offset>) -> Result<i64> {
    match offset {
        None => Ok(0),
        Some(Offset::Pos(back)) => duration_ms(*back),
        Some(Offset::Neg(ahead)) => Ok(-duration_ms(*ahead)?),
    }
}

fn syntax_error(message: impl Display) -> Error {
    Error::new(SqlState::SYNTAX_ERROR, format!("parse error: {message}"))
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn experimental(what: impl Display) -> Error {
    Error::unsupported(format!("{what} of PromQL"))
        .hint("Use the stable part of the language, or compute the result in SQL.")
}
