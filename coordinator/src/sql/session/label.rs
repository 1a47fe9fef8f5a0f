//! SECURITY LABEL, by which a dump says what is a hypertable or a continuous aggregate.

use super::dispatch::done;
use super::parse::{Command, parse};
use super::query::rows_of;
use super::write::quoted;
use super::{Session, ddl};
use crate::sql::timescale::HypertableLabel;
use futures::StreamExt;
use proto::{Error, Result, SqlState};
use service::Outcome;

/// # Errors
/// `22023` for the label of somebody else; those of `create_hypertable`.
pub(super) async fn set(
    session: &mut Session,
    provider: Option<&str>,
    table: &(Option<String>, String),
    label: &str,
) -> Result<Outcome> {
    if let Some(other) = provider.filter(|provider| *provider != HypertableLabel::PROVIDER) {
        let text = format!("security label provider \"{other}\" is not loaded");
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text));
    }
    if let Ok(crate::sql::timescale::AggregateLabel { materialized_only, reading }) = serde_json::from_str(label) {
        Box::pin(ddl::adopt_aggregate(session, table, materialized_only, reading)).await?;
        return done("SECURITY LABEL");
    }
    let table = table.0.iter().chain([&table.1]).map(|part| quoted(part)).collect::<Vec<_>>().join(".");
    for parsed in parse(&HypertableLabel::parse(label)?.statements(&table).join("; "))? {
        match &parsed.command {
            Command::Sql(statement) => {
                let (_, mut stream) = Box::pin(rows_of(session, statement)).await?;
                while let Some(rows) = stream.next().await {
                    rows?;
                }
            }
            Command::TableOptions { table, if_exists, options } => {
                Box::pin(ddl::set_table_options(session, table, *if_exists, options)).await?;
            }
            _ => return Err(Error::internal("a label stands for queries and options")),
        }
    }
    done("SECURITY LABEL")
}
