//! SECURITY LABEL, by which a dump says what is a hypertable or a continuous aggregate.

use crate::timescale::{apply_label, with_host};
use crate::{Context, done};
use catalog::Relation;
use pgcatalog::HypertableLabel;
use proto::{Error, Result, SqlState};
use service::Outcome;

/// # Errors
/// `22023` for the label of somebody else; those of `create_hypertable`.
pub async fn set(
    session: &mut dyn Context,
    provider: Option<&str>,
    table: &(Option<String>, String),
    label: &str,
) -> Result<Outcome> {
    if let Some(other) = provider.filter(|provider| *provider != HypertableLabel::PROVIDER) {
        let text = format!("security label provider \"{other}\" is not loaded");
        return Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, text));
    }
    if let Ok(pgcatalog::AggregateLabel { materialized_only, reading }) = serde_json::from_str(label) {
        Box::pin(super::continuous::adopt(session, table, materialized_only, reading)).await?;
        return done("SECURITY LABEL");
    }
    let (label, catalog) = (HypertableLabel::parse(label)?, session.catalog().await);
    let table = match session.find(&catalog, table).ok_or_else(|| super::no_relation(table))? {
        Relation::Table(table) => table,
        _ => return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", table.1))),
    };
    Box::pin(with_host(session, |host| apply_label(&label, host, table))).await?;
    done("SECURITY LABEL")
}
