//! A write of a routine that can run in a batch, with what decides whether it may change places with other work.

use crate::session::Session;
use binder::{Environment, Variables, bind_write};
use catalog::CatalogState;
use datafusion::scalar::ScalarValue;
use functions::sequences::is_of_sequences;
use lowering::routine::null;
use proto::Result;
use service::Prepared;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::Parsed;
use tree::signatures::Place;
use tree::{Constant, Expr, ExprKind, Function, Volatility};
use write::{Action, WritePlan};

/// Volatile functions whose results say nothing about the order of their calls.
const RANDOM_FUNCTIONS: [&str; 6] =
    ["random", "int4_random", "random_between", "numeric_random", "float8_random_normal", "uuid"];
/// Functions of the coordinator whose results no write changes. Others tell of sizes, chunks or the transaction.
const SESSION_FACTS: [&str; 4] = ["current_user", "session_user", "current_database", "current_setting"];

pub struct Batchable {
    pub prepared: Prepared,
    pub plan: Arc<WritePlan>,
    pub parsed: Arc<Parsed>,
    pub variables: Arc<Variables>,
    /// The variables that it reads. A batch keeps no others, which may be large.
    pub reads: Vec<usize>,
    /// A NULL for each variable.
    pub nulls: Vec<ScalarValue>,
    draws: Vec<Draw>,
}

/// A source of values that show in which order they were taken.
enum Draw {
    /// `None` may be any.
    Sequence(Option<Constant>),
    Clock,
}

impl Draw {
    fn of(function: &Function, arguments: &[Expr]) -> Option<Draw> {
        if is_of_sequences(function.implementation) {
            return Some(Draw::Sequence(arguments.first().and_then(Expr::as_constant).cloned()));
        }
        let is_random = RANDOM_FUNCTIONS.contains(&function.implementation);
        (function.volatility == Volatility::Volatile && !is_random).then_some(Draw::Clock)
    }

    fn overlaps(&self, other: &Draw) -> bool {
        match (self, other) {
            (Draw::Sequence(Some(own)), Draw::Sequence(Some(other))) => own == other,
            (Draw::Sequence(_), Draw::Sequence(_)) | (Draw::Clock, Draw::Clock) => true,
            _ => false,
        }
    }
}

impl Batchable {
    /// `plan` is that of `parsed`, and was made with the `variables`.
    ///
    /// # Errors
    /// Of rows that are still on their way to the nodes.
    pub async fn of(
        session: &mut Session,
        prepared: Prepared,
        plan: &Arc<WritePlan>,
        parsed: &Arc<Parsed>,
        variables: &Arc<Variables>,
    ) -> Result<Batchable> {
        let declared = plan.params().into_iter().map(Some).collect::<Vec<_>>();
        let bind = |it: &Environment| bind_write(&parsed.statement, &declared, &Environment { variables, ..*it });
        let (bound, _) = write::bound(session, bind).await?;
        let (mut reads, mut draws) = (BTreeSet::new(), Vec::new());
        for expr in bound.write.expressions() {
            expr.visit(&mut |part| match &part.kind {
                ExprKind::Parameter(slot) => reads.extend([*slot]),
                ExprKind::Call(call) => draws.extend(Draw::of(&call.function, &call.args)),
                _ => {}
            });
        }
        Ok(Batchable {
            prepared,
            plan: Arc::clone(plan),
            parsed: Arc::clone(parsed),
            variables: Arc::clone(variables),
            reads: reads.into_iter().collect(),
            nulls: variables.all.iter().map(|variable| null(&variable.ty)).collect(),
            draws,
        })
    }

    /// Whether one batch can have executions of both, in any order.
    pub fn shares_batch_with(&self, other: &Batchable) -> bool {
        let (own, other) = (&self.plan, &other.plan);
        Arc::ptr_eq(own, other)
            || (own.table().id == other.table().id && own.only_inserts_values() && other.only_inserts_values())
    }

    /// Whether both have the same effects, whichever runs first.
    pub fn commutes_with(&self, other: &Batchable, catalog: &CatalogState) -> bool {
        // No other write of a batch changes which keys of a referenced table exist.
        let adds_keys_for = |writer: &WritePlan, referrer: &WritePlan| {
            let mut keys = referrer.table().foreign_keys.iter();
            matches!(writer.action, Action::Insert(_))
                && keys.any(|key| catalog.share_rows(key.references, writer.table().id))
        };
        let depend = catalog.share_rows(self.plan.table().id, other.plan.table().id)
            || adds_keys_for(&self.plan, &other.plan)
            || adds_keys_for(&other.plan, &self.plan)
            || self.draws.iter().any(|draw| other.draws_like(draw));
        !depend
    }

    /// Whether a function that is not immutable may be called before this write, though it stands after it.
    pub fn may_follow(&self, function: &Function) -> bool {
        match function.place {
            // No rollback takes `setval` back, so it must not run if the write fails.
            _ if function.routine().is_some() || function.name == "setval" => false,
            Place::Anywhere => Draw::of(function, &[]).is_none_or(|draw| !self.draws_like(&draw)),
            Place::Coordinator => SESSION_FACTS.contains(&function.implementation),
            Place::Session => false,
        }
    }

    fn draws_like(&self, draw: &Draw) -> bool {
        self.draws.iter().any(|own| own.overlaps(draw))
    }
}
