//! An expression over the slots of a frame.

use super::direct::Direct;
use super::frame::Frame;
use crate::evaluator::{Evaluator, Ready, Surroundings};
use datafusion::logical_expr::ColumnarValue;
use functions::error::from_datafusion;
use functions::options::shortcuts;
use proto::{Error, Result, Shortcut};
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::{Column, ColumnRef, Expr, ExprKind, Function, Volatility};

/// It is compiled once, and serves any statement.
#[derive(Debug)]
pub struct Expression {
    /// The slots that it reads, which are the evaluator's inputs.
    reads: Vec<usize>,
    is_volatile: bool,
    mutable_calls: Vec<Function>,
    direct: Option<Direct>,
    evaluator: Evaluator,
}

/// An expression in use: it keeps what it has set up for its surroundings.
pub struct Computation {
    expression: Arc<Expression>,
    ready: Option<(Surroundings, Ready)>,
}

impl Expression {
    /// `expr` has no sub-query, and reads slots as parameters.
    ///
    /// # Errors
    /// As [`Evaluator::new`].
    pub fn new(expr: &Expr, around: &Surroundings) -> Result<Expression> {
        let (mut over_columns, mut inputs) = (expr.clone(), BTreeMap::new());
        over_columns.rewrite(&mut |part| {
            if let ExprKind::Parameter(slot) = part.kind {
                let id = ColumnRef(slot as u32);
                inputs.insert(slot, Column { id, name: String::new(), ty: part.ty.clone() });
                part.kind = ExprKind::Column(id);
            }
            Ok::<_, Error>(true)
        })?;
        let (reads, inputs): (Vec<_>, Vec<_>) = inputs.into_iter().unzip();
        let mut mutable_calls = Vec::new();
        expr.visit(&mut |part| {
            if let ExprKind::Call(call) = &part.kind
                && call.function.volatility != Volatility::Immutable
            {
                mutable_calls.push(call.function.clone());
            }
        });
        Ok(Expression {
            reads,
            mutable_calls,
            is_volatile: expr.volatility() == Volatility::Volatile,
            direct: shortcuts(&around.0).attempt(Shortcut::OwnExpressions, || Direct::of(expr)),
            evaluator: Evaluator::new_in(&[over_columns], &inputs, around)?,
        })
    }

    pub fn reads(&self) -> &[usize] {
        &self.reads
    }

    /// The functions that it calls and that are not immutable.
    pub fn mutable_calls(&self) -> &[Function] {
        &self.mutable_calls
    }

    /// As [`Evaluator::calls_session`].
    pub fn calls_session(&self) -> bool {
        self.evaluator.calls_session()
    }

    /// Its value, if that can be had without surroundings.
    pub fn direct_value(&self, frame: &Frame) -> Option<ColumnarValue> {
        self.direct.as_ref()?.value(&frame.values)
    }
}

impl Computation {
    pub fn new(expression: Arc<Expression>) -> Computation {
        Computation { expression, ready: None }
    }

    pub fn expression(&self) -> &Arc<Expression> {
        &self.expression
    }

    /// # Errors
    /// Those of the expression.
    pub fn value(&mut self, frame: &Frame, around: &Surroundings) -> Result<ColumnarValue> {
        match self.expression.direct_value(frame) {
            Some(value) => Ok(value),
            None => self.evaluated(frame, around),
        }
    }

    /// Its value by the evaluator, even where [`Expression::direct_value`] has one.
    ///
    /// # Errors
    /// Those of the expression.
    pub fn evaluated(&mut self, frame: &Frame, around: &Surroundings) -> Result<ColumnarValue> {
        let Expression { reads, is_volatile, evaluator, .. } = &*self.expression;
        let known = self.ready.take().filter(|(known, _)| Arc::ptr_eq(&known.0, &around.0));
        let (_, ready) = self.ready.insert(match known {
            Some(known) => known,
            None => (around.clone(), evaluator.ready(around)?),
        });
        let differs = *is_volatile || reads.iter().any(|slot| matches!(frame.values[*slot], ColumnarValue::Array(_)));
        let rows_count = if differs { frame.rows.len() } else { 1 };
        let input = |position: usize| frame.values[reads[position]].to_array(rows_count).map_err(from_datafusion);
        Frame::held(ready.evaluate(input, rows_count)?.swap_remove(0))
    }
}
