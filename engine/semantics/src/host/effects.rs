//! Whether calls can see each other's effects. If so, all calls of one row must come before those of the next. Otherwise each may
//! serve a whole column, as the `nextval` of a serial column does.

use super::HostFunction;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use functions::{ScalarKind, ScalarProperty};
use std::sync::Arc;

/// The calls of some expressions that read or change the state of the session.
#[derive(Default)]
pub struct Effects(Vec<Access>);

struct Access {
    state: State,
    writes: bool,
}

enum State {
    /// With its oid, if that is a constant.
    Sequence(Option<u32>),
    /// Settings, tables and the catalog.
    Other,
    All,
}

impl Effects {
    pub fn add(&mut self, expr: &Arc<dyn PhysicalExpr>) {
        self.0.extend(expr.downcast_ref::<ScalarFunctionExpr>().and_then(Access::of));
        expr.children().into_iter().for_each(|child| self.add(child));
    }

    pub fn calls_count(&self) -> usize {
        self.0.len()
    }

    pub fn have_write(&self) -> bool {
        self.0.iter().any(|call| call.writes)
    }

    pub fn need_row_order(&self) -> bool {
        self.0.iter().enumerate().any(|(at, call)| self.0[..at].iter().any(|earlier| call.conflicts_with(earlier)))
    }
}

impl Access {
    fn of(call: &ScalarFunctionExpr) -> Option<Access> {
        if let Some(function) = HostFunction::of(call.fun()) {
            let writes = function.needs_session() && function.has_effects() && !function.takes_batches();
            return Some(Access { state: if writes { State::All } else { State::Other }, writes });
        }
        let oid = || call.args().first()?.downcast_ref::<Literal>()?.value().to_string().parse::<u32>().ok();
        let kind = ScalarKind::of(call.fun());
        kind.has(ScalarProperty::UsesSequence)
            .then(|| Access { state: State::Sequence(oid()), writes: kind.has(ScalarProperty::ChangesSequence) })
    }

    fn conflicts_with(&self, other: &Access) -> bool {
        let overlaps = match (&self.state, &other.state) {
            (State::Sequence(Some(own)), State::Sequence(Some(other))) => own == other,
            (State::Sequence(_), State::Other) | (State::Other, State::Sequence(_)) => false,
            _ => true,
        };
        overlaps && (self.writes || other.writes)
    }
}
