//! EXPLAIN of a statement that writes. With ANALYZE it runs as usual, with its locks, triggers and checks, and only its result is discarded.

use super::current_of;
use crate::query;
use crate::renewal::Renewal;
use crate::session::Session;
use datafusion::scalar::ScalarValue;
use futures::TryStreamExt;
use planner::{ExplainOptions, Explained, Value};
use proto::{Error, Result};
use service::Outcome;
use std::sync::Arc;
use syntax::ast::Statement;
use types::PgType;
use write::{Action, AnalysisSlot, Way, WritePlan};

/// # Errors
/// As of preparing the statement itself.
pub async fn prepare(session: &mut Session, statement: &Statement, declared: &[Option<PgType>]) -> Result<WritePlan> {
    if binder::writes_in_with(statement) {
        return Err(Error::unsupported("EXPLAIN of a statement with a write in its WITH clause")
            .hint("Explain each of its parts alone."));
    }
    write::prepare(session, statement, declared, &Arc::default(), Way::Query).await
}

/// What is read, and what is then staged where. The `params` have these `types`.
///
/// # Errors
/// As of preparing the statement; with ANALYZE also of running it.
pub async fn run(
    session: &mut Session,
    statement: &Statement,
    types: &[PgType],
    params: &[ScalarValue],
    options: &ExplainOptions,
) -> Result<Explained> {
    let plan = prepare(session, statement, &types.iter().cloned().map(Some).collect::<Vec<_>>()).await?;
    if options.analyze {
        return Box::pin(analyze(session, statement, plan, params, options)).await;
    }
    let own = match &plan.action {
        Action::Insert(_) => Vec::new(),
        Action::Change(plan) => plan.target.own(session).await?,
        Action::Merge(plan) => plan.target.own(session).await?,
    };
    let params = current_of::parameters(&mut session.cursors, &plan, params)?;
    let query = plan.main_query().expect("it was planned with a query");
    let read = query::explain(session, query, &params, &own, options).await?;
    Ok(Explained { root: plan.node().over(read.root), ..read })
}

async fn analyze(
    session: &mut Session,
    statement: &Statement,
    mut plan: WritePlan,
    params: &[ScalarValue],
    options: &ExplainOptions,
) -> Result<Explained> {
    let (slot, started) = (AnalysisSlot::default(), session.server.clock.elapsed());
    plan.analyze_into(&slot);
    // The client gets the plan before the commit, so the commit must not find a reason to run the statement again.
    session.autocommit.forget();
    let (mut returned_count, outcome) = (0, super::run(session, statement, &plan, &Renewal::default(), params).await?);
    let tag = match outcome {
        Outcome::Done { tag } => tag,
        Outcome::Rows { mut stream, tag, .. } => {
            while let Some(batch) = stream.try_next().await? {
                returned_count += batch.num_rows() as u64;
            }
            tag.with_count(returned_count)
        }
        Outcome::CopyIn(_) | Outcome::CopyOut { .. } => unreachable!("the statement is no COPY"),
    };
    let analysis = slot.lock().take().ok_or_else(|| Error::internal("a write has run without its query"))?;
    let read = analysis.explained(options);
    let execution = session.server.clock.elapsed().saturating_sub(started + read.planning);
    let mut node = plan.node();
    node.ran(returned_count, options.timing.then_some(execution));
    node.tell("Rows written", Value::Count(tag.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0)));
    Ok(Explained { root: node.over(read.root), planning: read.planning, execution: Some(execution) })
}
