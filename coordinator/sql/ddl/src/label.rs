//! SECURITY LABEL, by which a dump says what is a hypertable or a continuous aggregate.

use crate::Context;
use crate::caller::Name;
use crate::context::done;
use crate::errors::{invalid_value, wrong_object};
use crate::hypertable::new_hypertable::NewHypertable;
use crate::view::continuous;
use catalog::Relation;
use pgcatalog::{AggregateLabel, HypertableLabel};
use proto::Result;
use service::Outcome;

/// # Errors
/// `22023` for the label of somebody else; those of `create_hypertable`.
pub async fn set(session: &mut dyn Context, provider: Option<&str>, table: &Name, label: &str) -> Result<Outcome> {
    if let Some(other) = provider.filter(|provider| *provider != HypertableLabel::PROVIDER) {
        return Err(invalid_value(format!("security label provider \"{other}\" is not loaded")));
    }
    if let Ok(label) = serde_json::from_str::<AggregateLabel>(label) {
        Box::pin(continuous::adopt(session, table, label)).await?;
        return done("SECURITY LABEL");
    }
    let (label, catalog) = (HypertableLabel::parse(label)?, session.catalog().await);
    let table = match session.find(&catalog, table).ok_or_else(|| session.caller().no_relation(&catalog, table))? {
        Relation::Table(table) => table,
        _ => return Err(wrong_object(format!("\"{}\" is not a table", table.1))),
    };
    session.make_hypertable(table, &NewHypertable::Label(Box::new(label))).await?;
    done("SECURITY LABEL")
}
