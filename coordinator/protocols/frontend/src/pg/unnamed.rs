//! Statements that the client has not prepared under a name, and whose columns change before they run.
//!
//! PostgreSQL locks a statement's tables while it parses it. Here a statement is described first, and may then wait for the lock of
//! an `ALTER TABLE`. Its client has prepared nothing that could be outdated, so the statement is prepared again.

use super::connection::Connection;
use super::failure::Failure;
use super::interrupts::Interrupts;
use datafusion::scalar::ScalarValue;
use futures::StreamExt;
use proto::Error;
use service::{Outcome, OutputColumn, Prepared};

impl Connection {
    /// As `run`. The outcome may have other columns than `prepared`.
    pub(super) async fn run_unnamed(
        &mut self,
        prepared: &Prepared,
        params: Vec<ScalarValue>,
        interrupts: &mut Interrupts,
        alone: bool,
    ) -> Result<Outcome, Failure> {
        let kept = prepared.columns.as_ref().map(|described| (described, params.clone()));
        match (self.run(prepared, params, interrupts, alone).await, kept) {
            // A statement finds that out before it has any effect. The error of a routine's statement has a context.
            (Err(Failure::Statement(error)), Some((described, params)))
                if error.is_result_changed() && error.context.is_none() =>
            {
                let types = prepared.params.iter().map(|ty| ty.oid()).collect::<Vec<_>>();
                let renewed =
                    interrupts.watch(&mut self.inlet, self.sql_session.prepare(&prepared.statement, &types)).await??;
                if OutputColumn::are_alike(described, renewed.columns.as_deref().unwrap_or_default()) {
                    return Err(Failure::Statement(error));
                }
                Box::pin(self.run(&renewed, params, interrupts, false)).await
            }
            (outcome, _) => outcome,
        }
    }
}

/// Leaves out the columns that were added after the statement was described to the client.
pub(super) fn as_described(outcome: Outcome, prepared: &Prepared) -> Outcome {
    let Outcome::Rows { columns, stream, tag } = outcome else { return outcome };
    let position = |wanted: &OutputColumn| {
        let mut all = (0..columns.len()).filter(|at| columns[*at].name == wanted.name);
        all.next().filter(|_| all.next().is_none())
    };
    let described = prepared.columns.as_ref().filter(|described| described.len() < columns.len());
    let Some(positions) = described.and_then(|described| described.iter().map(position).collect::<Option<Vec<_>>>())
    else {
        return Outcome::Rows { columns, stream, tag };
    };
    let columns = positions.iter().map(|at| columns[*at].clone()).collect();
    let stream =
        stream.map(move |batch| batch?.project(&positions).map_err(|error| Error::internal(error.to_string())));
    Outcome::Rows { columns, stream: stream.boxed(), tag }
}
