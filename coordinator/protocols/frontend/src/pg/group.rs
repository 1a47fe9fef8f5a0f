//! Writes that commit together with those of other connections. An interrupt withdraws the write from its group. If that comes too
//! late, the write has committed, and its client must get the outcome instead of the interrupt's error.

use super::connection::Connection;
use super::failure::Failure;
use super::interrupts::Interrupts;
use super::wire::Inlet;
use datafusion::scalar::ScalarValue;
use futures::FutureExt;
use proto::Result;
use service::{Outcome, Prepared};
use std::pin::pin;
use tokio_util::sync::CancellationToken;

impl Connection {
    /// The statement is alone in its transaction. `None`: it has had no effect, and is to be run.
    pub(super) async fn run_in_group(
        &mut self,
        prepared: &Prepared,
        params: &[ScalarValue],
        interrupts: &mut Interrupts,
    ) -> Result<Option<Outcome>, Failure> {
        let withdrawn = CancellationToken::new();
        let joined = self.sql_session.execute_in_group(prepared, params, &withdrawn);
        watch_member(&mut self.inlet, interrupts, &withdrawn, joined).await
    }

    /// The same for a COPY whose rows have all come. Returns whether it has committed.
    pub(super) async fn commit_copy_in_group(&mut self, interrupts: &mut Interrupts) -> Result<bool, Failure> {
        let withdrawn = CancellationToken::new();
        let joined = self.sql_session.commit_load(&withdrawn).map(|joined| joined.map(|has| has.then_some(())));
        Ok(watch_member(&mut self.inlet, interrupts, &withdrawn, joined).await?.is_some())
    }
}

async fn watch_member<T>(
    inlet: &mut Inlet,
    interrupts: &mut Interrupts,
    withdrawn: &CancellationToken,
    joined: impl Future<Output = Result<Option<T>>>,
) -> Result<Option<T>, Failure> {
    let mut joined = pin!(joined);
    let committed = match interrupts.watch(inlet, &mut joined).await {
        Ok(joined) => joined?,
        Err(interrupt) => {
            withdrawn.cancel();
            Some(joined.await?.ok_or(interrupt)?)
        }
    };
    if committed.is_some() {
        interrupts.heed_only_shutdown();
    }
    Ok(committed)
}
