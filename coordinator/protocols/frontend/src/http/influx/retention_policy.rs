//! InfluxDB keeps the points of each retention policy apart, even those of one series and time. Here a policy is a schema.

use crate::http::client::Client;
use crate::http::points::{SCHEMA, WriteContext};
use proto::{Error, Result, SqlState};

/// InfluxDB's name for a database's first policy, which many agents send.
const DEFAULT_POLICY: &str = "autogen";

/// Directs the request's points to the schema that is named like its policy. The default policy needs none.
///
/// # Errors
/// `3F000` if there is no such schema, or the role does not trust its owner.
pub(super) async fn choose_schema(client: &mut Client, context: &WriteContext<'_>) -> Result<()> {
    let Some(policy) = context.request.retention_policy().filter(|policy| policy != SCHEMA) else { return Ok(()) };
    let is_trusted = client.worker.sql_session().points()?.is_trusted_schema(&policy).await;
    if client.end(is_trusted).await? {
        client.schema = policy.into();
    } else if policy != DEFAULT_POLICY {
        let text = format!("retention policy not found: {policy}");
        let hint = "Create a schema of that name with a trusted owner. To write to public, name no policy.";
        return Err(Error::new(SqlState::INVALID_SCHEMA_NAME, text).hint(hint));
    }
    Ok(())
}
