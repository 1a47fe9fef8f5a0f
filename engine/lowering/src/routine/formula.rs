//! An expression as the evaluator computes it, from slots and from operands that were computed before.

use super::frame::Frame;
use crate::evaluator::{Evaluator, Ready, Surroundings};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::ColumnarValue;
use functions::error::from_datafusion;
use proto::Result;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use tree::{Column, ColumnRef, Expr, ExprKind};
use types::PgType;

/// The number of the parameter that is the first operand. No body has that many slots.
const FIRST_OPERAND: usize = 1 << 30;

#[derive(Debug)]
pub(super) struct Formula {
    over_columns: Expr,
    inputs: Vec<Column>,
    /// The parameter that each input stands for.
    pub reads: Vec<usize>,
    /// It is compiled when it is first needed.
    evaluator: OnceLock<Evaluator>,
}

/// What a formula has set up for its surroundings.
#[derive(Default)]
pub(super) struct Prepared(Option<(Surroundings, Ready)>);

/// Reads the operand at this position.
pub(super) fn operand(position: usize, ty: &PgType) -> Expr {
    Expr::new(ty.clone(), ExprKind::Parameter(FIRST_OPERAND + position))
}

impl Formula {
    pub fn new(mut expr: Expr) -> Formula {
        let (mut inputs, mut reads, mut ids) = (Vec::new(), Vec::new(), HashMap::new());
        expr.visit_mut(&mut |part| {
            let ExprKind::Parameter(number) = part.kind else { return };
            let id = *ids.entry(number).or_insert_with(|| {
                let id = ColumnRef(inputs.len() as u32);
                inputs.push(Column { id, name: String::new(), ty: part.ty.clone() });
                reads.push(number);
                id
            });
            part.kind = ExprKind::Column(id);
        });
        Formula { over_columns: expr, inputs, reads, evaluator: OnceLock::new() }
    }

    /// An error is not kept, because it may be a cancellation.
    pub fn evaluator(&self, around: &Surroundings) -> Result<&Evaluator> {
        if let Some(evaluator) = self.evaluator.get() {
            return Ok(evaluator);
        }
        let evaluator = Evaluator::new_in(std::slice::from_ref(&self.over_columns), &self.inputs, around)?;
        Ok(self.evaluator.get_or_init(|| evaluator))
    }

    /// `rows_count` is that of the frame, or 1 if the value is the same for all its rows.
    pub fn value(
        &self,
        prepared: &mut Prepared,
        frame: &Frame,
        operands: &[ScalarValue],
        rows_count: usize,
        around: &Surroundings,
    ) -> Result<ColumnarValue> {
        let known = prepared.0.take().filter(|(known, _)| Arc::ptr_eq(&known.0, &around.0));
        let (_, ready) = prepared.0.insert(match known {
            Some(known) => known,
            None => (around.clone(), self.evaluator(around)?.ready(around)?),
        });
        let input = |position: usize| match self.reads[position].checked_sub(FIRST_OPERAND) {
            Some(operand) => operands[operand].to_array_of_size(rows_count).map_err(from_datafusion),
            None => frame.slots[self.reads[position]].whole()?.to_array(rows_count).map_err(from_datafusion),
        };
        Frame::held(ready.evaluate(input, rows_count)?.swap_remove(0))
    }
}
