//! Where and when a planned query runs: on which threads, and after what wait in the queue (`resources::queue`).

use super::planning::{Planned, Work};
use super::{Engine, Prepared};
use crate::apply::ApplyExec;
use crate::context::QueryContext;
use crate::exchange::direct::{Direct, TextForm};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use functions::{ScalarKind, ScalarProperty};
use futures::{StreamExt, stream};
use proto::{Error, Result};
use resources::queue::{Profile, Query};
use resources::workers::Rows;
use semantics::host;
use semantics::plans::class::{Classified, Property};
use semantics::plans::{Plan, TreeWalk, any_expr, any_node};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use tree::stack::with_large_stack;

/// A statement with the values of one run.
pub(super) type Bound<'a> = (&'a Prepared, &'a [ScalarValue], TextForm);

impl Engine {
    /// The engine for one query, with its role's quota and a meter of its own.
    pub(super) fn for_query(&self, context: &QueryContext) -> Engine {
        Engine { meter: Some(self.queue.meter()), ..self.limited(context.settings.quota.as_ref()) }
    }

    /// The rows of a plan, which begins when they are asked for and its turn has come. Without a `statement` it runs only once.
    pub(super) fn queued(
        self,
        planned: Planned,
        calls_session: bool,
        statement: Option<Bound<'_>>,
        context: &QueryContext,
    ) -> Result<Rows> {
        let is_small = planned.small;
        let meter = self.meter.clone().filter(|_| self.workers.is_some() && may_read_much(&planned.plan));
        let rows = self.carried(planned, calls_session)?;
        let Some(meter) = meter else { return Ok(rows) };
        let statement = statement.map(|(prepared, params, texts)| (prepared.clone(), params.to_vec(), texts));
        let queue = Arc::clone(&self.queue);
        let query = Queued { engine: self, statement, calls_session, context: context.clone() };
        Ok(queue.admit(query, rows, &meter, is_small))
    }

    /// The rows as they are computed on the workers. A small plan moves there only if it takes long.
    fn carried(&self, planned: Planned, calls_session: bool) -> Result<Rows> {
        let is_small = match planned.work {
            Work::Operators(_) => planned.small,
            Work::Request(_) => true,
            Work::Relay(_) | Work::Row(_) => return Ok(planned.rows()),
        };
        let (rows, memory) = (planned.rows(), Arc::clone(&self.runtime.memory_pool));
        Ok(match self.workers.clone() {
            _ if calls_session => host::workers()?.carry(rows, &memory),
            Some(workers) if is_small => workers.carry_if_long(rows, &memory, Arc::clone(&self.clock)),
            Some(workers) => stream::once(async move { workers.carry(rows, &memory) }).flatten().boxed(),
            None => rows,
        })
    }
}

/// Other plans never wait, so that an operator can always look at the system views and cancel a query.
fn may_read_much(plan: &Plan) -> bool {
    plan.has(Property::ReadsMuch)
        || plan.downcast_ref::<ApplyExec>().is_some_and(|apply| may_read_much(&apply.inner()))
        || plan.children().into_iter().any(may_read_much)
}

struct Queued {
    engine: Engine,
    statement: Option<(Prepared, Vec<ScalarValue>, TextForm)>,
    calls_session: bool,
    context: QueryContext,
}

impl Query for Queued {
    fn profile(&self) -> Profile {
        let Some((prepared, params, _)) = &self.statement else {
            return Profile { shape: self.context.query.0, values: 0, is_repeatable: false };
        };
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        with_large_stack(|| Profile {
            shape: hasher.hash_one(&prepared.plan),
            values: hasher.hash_one(params),
            is_repeatable: !self.calls_session
                && prepared.is_current(&self.context)
                && !any_node(&prepared.plan, |node| any_expr(node, may_have_effects)),
        })
    }

    /// At the same snapshot, as after the failure of a node.
    async fn restart(&mut self) -> Result<Rows> {
        let Queued { engine, statement, context, .. } = self;
        let (prepared, params, texts) = statement.as_ref().ok_or_else(|| Error::internal("a query runs twice"))?;
        context.query = context.nodes.next_query().unwrap_or(context.query);
        let planned = engine.planned(prepared, params, context).await?;
        if let Some(direct) = Direct::of(&planned.plan, &planned.scope) {
            direct.deliver(*texts);
        }
        engine.carried(planned.interruptible()?, false)
    }

    fn may_pause(&self) -> bool {
        self.calls_session
    }

    fn note_waiting(&self, is_waiting: bool) {
        self.context.nodes.note_queued(is_waiting);
    }
}

fn may_have_effects(expr: &Expr) -> bool {
    let is_harmless = |expr: &Expr| ScalarKind::called_by(expr).has(ScalarProperty::ChangesNothing);
    expr.exists(|expr| Ok(expr.is_volatile_node() && !is_harmless(expr))).unwrap_or(true)
}
