//! Creates the state table in each database that has rules, and deletes the rows of rules that are gone.

use crate::context::Context;
use crate::table;
use catalog::CatalogState;
use proto::{Error, Result, SqlState};
use std::collections::BTreeMap;
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// The owner of a database must not choose how a superuser's statements run.
const SETTINGS: [(&str, &str); 3] =
    [("application_name", "Upkeep of Rules"), ("role", "none"), ("default_transaction_read_only", "off")];

/// What has been done in a database.
#[derive(Default)]
struct Progress {
    /// The rules that it had when its table was last put in order.
    ids: Vec<i64>,
    retry_at: Duration,
    /// It is logged once.
    failure: Option<Error>,
}

/// Runs until it is dropped.
pub(crate) async fn run(context: &Context) {
    let mut databases = BTreeMap::<String, Progress>::new();
    loop {
        let catalog = context.cluster.catalog();
        let mut current = BTreeMap::<&str, Vec<i64>>::new();
        for (_, group) in catalog.rule_groups() {
            current.entry(&group.database).or_default().extend(group.rules.iter().map(|rule| rule.id));
        }
        databases.retain(|name, progress| {
            catalog.database(name).is_ok() && (current.contains_key(name.as_str()) || !progress.ids.is_empty())
        });
        for name in current.keys() {
            databases.entry((*name).to_owned()).or_default();
        }
        for (database, progress) in &mut databases {
            let (ids, exists) =
                (current.remove(database.as_str()).unwrap_or_default(), catalog.has_rule_states(database));
            let is_done = progress.ids == ids && (exists || ids.is_empty());
            if is_done || catalog.is_restoring() || context.elapsed() < progress.retry_at {
                continue;
            }
            let done = match (exists, ids.is_empty()) {
                (true, _) => as_superuser(context, &catalog, database, table::DELETE_UNUSED).await,
                (false, false) => as_superuser(context, &catalog, database, table::CREATE).await,
                (false, true) => Ok(()),
            };
            match done {
                Ok(()) => *progress = Progress { ids, ..Progress::default() },
                Err(error) => {
                    if progress.failure.as_ref() != Some(&error) {
                        tracing::warn!(database, %error, "the state table of rules could not be created or cleaned");
                    }
                    (progress.retry_at, progress.failure) = (context.elapsed() + RETRY_AFTER, Some(error));
                }
            }
        }
        drop(current);
        drop(catalog);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// In one transaction, as the oldest superuser that can log in.
async fn as_superuser(context: &Context, catalog: &CatalogState, database: &str, sql: &str) -> Result<()> {
    let oldest = catalog.roles().filter(|role| role.superuser && role.login).min_by_key(|role| role.oid);
    let role =
        oldest.ok_or_else(|| Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, "no superuser can log in"))?;
    context.open(&role.name, database, &SETTINGS)?.run(sql).await
}
