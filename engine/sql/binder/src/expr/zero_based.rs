//! `TG_ARGV`, whose subscripts begin at 0. No array holds its lower bound, so subscripts are shifted where the variable is read.
//! The same holds for a variable that only gets copies of it. An array that is computed from it begins at 1.

use super::calls::{BoundCall, Called};
use crate::Binder;
use proto::Result;
use tree::{Call, Case, Expr, ExprKind};
use types::PgType;

fn integer(value: i64) -> Expr {
    Expr::integer(PgType::Int4, value)
}

impl Binder<'_> {
    fn is_zero_based(&self, array: &Expr) -> bool {
        matches!(&array.kind, ExprKind::Parameter(at) if self.environment.variables.zero_based.contains(at))
    }

    /// A subscript of `array` as one that counts from 1.
    pub(super) fn counted_from_one(&mut self, array: &Expr, subscript: Expr) -> Result<Expr> {
        if self.is_zero_based(array) { self.operator("+", vec![subscript, integer(1)]) } else { Ok(subscript) }
    }

    /// The call of a built-in function, with any subscripts that it takes or returns counted as its array counts them.
    pub(super) fn with_own_subscripts(&mut self, mut bound: BoundCall) -> Result<Called> {
        let Some(array) = bound.call.args.first().filter(|array| self.is_zero_based(array)).cloned() else {
            return Ok(Called::Function(bound));
        };
        let name = bound.call.function.name;
        match name {
            "array_lower" | "array_upper" | "array_position" => {
                if let Some(start) = bound.call.args.get_mut(2) {
                    *start = self.counted_from_one(&array, start.clone())?;
                }
                let position = Expr::new(bound.ty, ExprKind::Call(bound.call));
                self.operator("-", vec![position, integer(1)]).map(Called::Value)
            }
            "array_dims" => {
                let last = self.call_by_name("array_upper", vec![array, integer(1)])?;
                let last = self.cast(last, &PgType::Text)?;
                let opened = self.operator("||", vec![Expr::constant(PgType::Text, "[0:"), last])?;
                self.operator("||", vec![opened, Expr::constant(PgType::Text, "]")]).map(Called::Value)
            }
            "generate_subscripts" => self.subscripts_series(&bound.call).map(Called::Function),
            _ => Ok(Called::Function(bound)),
        }
    }

    /// `generate_subscripts(array, dimension, reverse)` as a series between the array's bounds.
    fn subscripts_series(&mut self, call: &Call) -> Result<BoundCall> {
        let first = self.call_by_name("array_lower", call.args[..2].to_vec())?;
        let last = self.call_by_name("array_upper", call.args[..2].to_vec())?;
        let args = [(first.clone(), last.clone()), (last, first), (integer(1), integer(-1))];
        let args = args.map(|(forward, reverse)| {
            let case =
                Case { operand: None, branches: vec![(call.args[2].clone(), reverse)], otherwise: Some(forward) };
            Expr::new(PgType::Int4, ExprKind::Case(Box::new(case)))
        });
        self.builtin_call("generate_series", args.into())
    }
}
