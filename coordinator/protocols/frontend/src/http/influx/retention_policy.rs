//! InfluxDB keeps the points of each retention policy apart, even those of one series and time. Here a policy is a schema.

use crate::http::client::Client;
use crate::http::points::{SCHEMA, WriteContext};
use proto::Result;

/// A server warns about this many policies, and shows this much of each name.
const WARNINGS_MAX: usize = 1000;
const NAME_CHARS_MAX: usize = 63;

/// Directs the request's points to the schema that is named like its policy. Without such a schema they go to the usual one,
/// because many agents name the default policy.
pub(super) async fn choose_schema(client: &mut Client, context: &WriteContext<'_>) -> Result<()> {
    let Some(policy) = context.request.retention_policy().filter(|policy| policy != SCHEMA) else { return Ok(()) };
    let is_trusted = client.worker.sql_session().points()?.is_trusted_schema(&policy).await;
    if client.end(is_trusted).await? {
        client.schema = policy.into();
        return Ok(());
    }
    let (database, policy) = (context.database, policy.chars().take(NAME_CHARS_MAX).collect::<String>());
    let mut warned = context.state.unknown_policies.lock();
    if warned.len() < WARNINGS_MAX && warned.insert((database.to_owned(), policy.clone())) {
        tracing::warn!(
            ?database,
            ?policy,
            "a retention policy has no schema with a trusted owner, so its points go to the schema public; \
             unless it is the default policy, create a schema of its name to keep them from overwriting others"
        );
    }
    Ok(())
}
