//! An expression over the slots of a frame.
//!
//! The evaluator takes and gives whole values. So that a loop does not pay for a large one at each turn, the `part`s that an
//! expression reads are taken out beforehand, and an `edit` is made in the slot itself.

use super::direct::{Direct, scalar};
use super::edit::{Edit, check_size};
use super::formula::{Formula, Prepared, operand};
use super::frame::Frame;
use super::part::Part;
use crate::evaluator::Surroundings;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::ColumnarValue;
use functions::options::{allowance_of, shortcuts};
use proto::{Error, Result, Shortcut, Shortcuts};
use std::convert::Infallible;
use std::sync::Arc;
use tree::program::{Step, Target};
use tree::signatures::Place;
use tree::{Expr, ExprKind, Function, Volatility};

/// Larger expressions are not taken apart, because that copies the inner ones once for each level.
const SPLIT_NODES_MAX: usize = 200;

/// It is compiled once, and serves any statement.
#[derive(Debug)]
pub struct Expression {
    whole: Formula,
    is_volatile: bool,
    mutable_calls: Vec<Function>,
    calls_session: bool,
    direct: Option<Direct>,
    by_parts: Option<ByParts>,
    by_edit: Option<ByEdit>,
}

#[derive(Debug)]
struct ByParts {
    /// Each has its keys.
    parts: Vec<(Part, Vec<Arc<Expression>>)>,
    /// Its operands are the parts.
    rest: Formula,
}

#[derive(Debug)]
struct ByEdit {
    edit: Edit,
    operands: Vec<Arc<Expression>>,
    /// The new value, for when the edit declines. The operands may have had effects, so they are not computed again.
    rest: Formula,
}

/// An expression in use: it keeps what it has set up for its surroundings.
pub struct Computation {
    expression: Arc<Expression>,
    whole: Prepared,
    /// For each part.
    keys: Vec<Vec<Computation>>,
    rest_of_parts: Prepared,
    operands: Vec<Computation>,
    rest_of_edit: Prepared,
}

impl Expression {
    /// `expr` has no sub-query, and reads slots as parameters.
    ///
    /// # Errors
    /// As [`crate::evaluator::Evaluator::new`].
    pub fn new(expr: &Expr, around: &Surroundings) -> Result<Expression> {
        let (allowed, mut nodes_count) = (shortcuts(&around.0), 0);
        expr.visit(&mut |_| nodes_count += 1);
        let may_split = allowed.allows(Shortcut::OwnExpressions) && nodes_count <= SPLIT_NODES_MAX;
        let mut expression = Expression::uncompiled(expr, allowed, may_split);
        expression.calls_session = expression.whole.evaluator(around)?.calls_session();
        if may_split && let Some((edit, operands, rest)) = Edit::of(expr) {
            let operands = operands.iter().map(|own| Arc::new(Expression::uncompiled(own, allowed, true))).collect();
            expression.by_edit = Some(ByEdit { edit, operands, rest: Formula::new(rest) });
        }
        Ok(expression)
    }

    fn uncompiled(expr: &Expr, allowed: Shortcuts, may_split: bool) -> Expression {
        let mut mutable_calls = Vec::new();
        expr.visit(&mut |part| {
            if let ExprKind::Call(call) = &part.kind
                && call.function.volatility != Volatility::Immutable
            {
                mutable_calls.push(call.function.clone());
            }
        });
        Expression {
            whole: Formula::new(expr.clone()),
            is_volatile: expr.volatility() == Volatility::Volatile,
            mutable_calls,
            calls_session: false,
            direct: allowed.attempt(Shortcut::OwnExpressions, || Direct::of(expr)),
            by_parts: if may_split { ByParts::of(expr, allowed) } else { None },
            by_edit: None,
        }
    }

    /// The slots that it reads.
    pub fn reads(&self) -> &[usize] {
        &self.whole.reads
    }

    /// The functions that it calls and that are not immutable.
    pub fn mutable_calls(&self) -> &[Function] {
        &self.mutable_calls
    }

    /// As [`crate::evaluator::Evaluator::calls_session`].
    pub fn calls_session(&self) -> bool {
        self.calls_session
    }

    /// Its value, if that can be had without surroundings.
    pub fn direct_value(&self, frame: &Frame) -> Option<ColumnarValue> {
        self.direct.as_ref()?.value(&frame.slots)
    }

    /// Changes the target of `step` in place, if that needs no surroundings. The step then takes no value.
    pub fn edit_directly(&self, step: &Step, frame: &mut Frame) -> bool {
        let Some(ByEdit { edit, operands, .. }) = self.edit_for(step) else { return false };
        let operands = operands.iter().map(|own| scalar(own.direct_value(frame)?)).collect::<Option<Vec<_>>>();
        operands.is_some_and(|operands| edit.apply(&mut frame.slots, &operands))
    }

    /// Whether `step` copies or searches large values for the rows of the frame, which it would not for each row by itself.
    pub(super) fn is_cheaper_by_row(&self, step: &Step, frame: &Frame) -> bool {
        // The evaluator finds an element in each row's own array, but repeats an array that the rows share.
        let is_costly = |part: &Part| {
            let slot = &frame.slots[part.slot];
            (part.is_of_document() || slot.of_each_row().is_none()) && slot.is_bulky()
        };
        self.differs(frame)
            && (self.edit_for(step).is_some_and(|own| frame.slots[own.edit.slot].is_bulky())
                || self.by_parts.iter().flat_map(|own| &own.parts).any(|(part, _)| is_costly(part)))
    }

    fn edit_for(&self, step: &Step) -> Option<&ByEdit> {
        let Step::Assign { target: Target { slot, field: None, .. }, .. } = step else { return None };
        self.by_edit.as_ref().filter(|own| own.edit.slot == *slot)
    }

    /// Whether the rows of the frame may get different values.
    fn differs(&self, frame: &Frame) -> bool {
        frame.rows.len() > 1
            && (self.is_volatile || self.reads().iter().any(|slot| frame.slots[*slot].of_each_row().is_some()))
    }
}

impl ByParts {
    fn of(expr: &Expr, allowed: Shortcuts) -> Option<ByParts> {
        let (mut rest, mut parts) = (expr.clone(), Vec::new());
        let Ok(()) = rest.rewrite::<Infallible>(&mut |inner| {
            let Some((part, keys)) = Part::of(inner).filter(|(_, keys)| keys.iter().copied().all(is_harmless)) else {
                return Ok(true);
            };
            let keys = keys.into_iter().map(|key| Arc::new(Expression::uncompiled(key, allowed, true)));
            parts.push((part, keys.collect::<Vec<_>>()));
            *inner = operand(parts.len() - 1, &inner.ty);
            Ok(false)
        });
        (!parts.is_empty()).then(|| ByParts { parts, rest: Formula::new(rest) })
    }
}

/// Whether it may be computed twice, or where a condition would have spared it.
fn is_harmless(expr: &Expr) -> bool {
    let mut is_plain = expr.volatility() != Volatility::Volatile;
    expr.visit(&mut |part| {
        if let ExprKind::Call(call) = &part.kind {
            is_plain &= call.function.routine().is_none() && call.function.place == Place::Anywhere;
        }
    });
    is_plain
}

impl Computation {
    pub fn new(expression: Arc<Expression>) -> Computation {
        let in_use = |all: &[Arc<Expression>]| all.iter().cloned().map(Computation::new).collect::<Vec<_>>();
        Computation {
            whole: Prepared::default(),
            keys: expression.by_parts.iter().flat_map(|own| &own.parts).map(|(_, keys)| in_use(keys)).collect(),
            rest_of_parts: Prepared::default(),
            operands: expression.by_edit.as_ref().map_or_else(Vec::new, |own| in_use(&own.operands)),
            rest_of_edit: Prepared::default(),
            expression,
        }
    }

    pub fn expression(&self) -> &Arc<Expression> {
        &self.expression
    }

    /// The value for `step`, or `None` if it has changed the step's target in place.
    ///
    /// # Errors
    /// Those of the expression. The frame is then as it was.
    pub fn value_for(
        &mut self,
        step: &Step,
        frame: &mut Frame,
        around: &Surroundings,
    ) -> Result<Option<ColumnarValue>> {
        let by_edit = self.expression.edit_for(step).filter(|_| !self.expression.differs(frame));
        let Some(ByEdit { edit, rest, .. }) = by_edit else { return self.value(frame, around).map(Some) };
        let mut operands = Vec::with_capacity(self.operands.len());
        for own in &mut self.operands {
            let value = scalar(own.value(frame, around)?);
            operands.push(value.ok_or_else(|| Error::internal("an operand differs from row to row"))?);
        }
        if edit.apply(&mut frame.slots, &operands) {
            return Ok(None);
        }
        let value = rest.value(&mut self.rest_of_edit, frame, &operands, 1, around)?;
        check_size(&value, allowance_of(&around.0))?;
        Ok(Some(value))
    }

    /// # Errors
    /// Those of the expression.
    pub fn value(&mut self, frame: &Frame, around: &Surroundings) -> Result<ColumnarValue> {
        if let Some(value) = self.expression.direct_value(frame) {
            return Ok(value);
        }
        match (self.parts(frame, around), &self.expression.by_parts) {
            (Some(parts), Some(ByParts { rest, .. })) => rest.value(&mut self.rest_of_parts, frame, &parts, 1, around),
            _ => self.evaluated(frame, around),
        }
    }

    /// Its value by the evaluator alone, even where there is a quicker way.
    ///
    /// # Errors
    /// Those of the expression.
    pub fn evaluated(&mut self, frame: &Frame, around: &Surroundings) -> Result<ColumnarValue> {
        let rows_count = if self.expression.differs(frame) { frame.rows.len() } else { 1 };
        self.expression.whole.value(&mut self.whole, frame, &[], rows_count, around)
    }

    /// The values of its parts, if taking them out is worth it. The evaluator decides whether the error of a key counts.
    fn parts(&mut self, frame: &Frame, around: &Surroundings) -> Option<Vec<ScalarValue>> {
        let ByParts { parts, .. } = self.expression.by_parts.as_ref()?;
        if !parts.iter().any(|(part, _)| frame.slots[part.slot].is_costly()) || self.expression.differs(frame) {
            return None;
        }
        let mut values = Vec::with_capacity(parts.len());
        for ((part, _), keys) in parts.iter().zip(&mut self.keys) {
            values.push(part.read(&frame.slots, keys.iter_mut().map(|key| scalar(key.value(frame, around).ok()?)))?);
        }
        Some(values)
    }
}
