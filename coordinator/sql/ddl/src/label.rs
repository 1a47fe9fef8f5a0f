//! SECURITY LABEL, by which a dump says what is a hypertable or a continuous aggregate, and hands over stored buckets and jobs.

use crate::caller::Name;
use crate::context::done;
use crate::errors::{invalid_value, wrong_object};
use crate::hypertable::new_hypertable::NewHypertable;
use crate::view::continuous::adopt;
use crate::{Context, dumped_jobs};
use catalog::{CatalogChange, CatalogState, Relation};
use pgcatalog::{AggregateLabel, HypertableLabel, JobsLabel, RowsLabel};
use proto::{Result, SqlState};
use service::{Notice, Outcome};

/// `name` is that of a schema if the label has jobs that belong to no table.
///
/// # Errors
/// `22023` for the label of somebody else; those of `create_hypertable`.
pub async fn set(session: &mut dyn Context, provider: Option<&str>, name: &Name, label: &str) -> Result<Outcome> {
    if let Some(other) = provider.filter(|provider| *provider != HypertableLabel::PROVIDER) {
        return Err(invalid_value(format!("security label provider \"{other}\" is not loaded")));
    }
    session.check_writable("SECURITY LABEL")?;
    let catalog = session.catalog().await;
    let found = session.find(&catalog, name).ok_or_else(|| session.caller().no_relation(&catalog, name));
    if let Ok(label) = serde_json::from_str::<AggregateLabel>(label) {
        Box::pin(adopt(session, name, label)).await?;
    } else if let Ok(label) = serde_json::from_str::<RowsLabel>(label) {
        Box::pin(load_rows(session, &catalog, found?, &label.rows_in)).await?;
    } else if let Ok(label) = serde_json::from_str::<JobsLabel>(label) {
        match label.jobs.first().is_some_and(|job| job.own_place().is_some()) {
            true => Box::pin(dumped_jobs::load_others(session, &name.1, label)).await?,
            false => Box::pin(dumped_jobs::load_policies(session, found?, label)).await?,
        }
    } else {
        let label = HypertableLabel::parse(label)?;
        let Relation::Table(table) = found? else { return Err(wrong_object(format!("\"{}\" is not a table", name.1))) };
        session.make_hypertable(table, &NewHypertable::Label(Box::new(label))).await?;
    }
    done("SECURITY LABEL")
}

/// Moves the rows of a dump's table into their aggregate. The table goes in the same transaction, which lets readers in.
async fn load_rows(session: &mut dyn Context, catalog: &CatalogState, view: Relation<'_>, rows_in: &str) -> Result<()> {
    let Some(aggregate) = catalog.aggregates().get(&view.id()) else {
        return Err(wrong_object(format!("\"{}\" is not a continuous aggregate", view.name())));
    };
    session.check_owner_of("continuous aggregate", view.name(), view.owner()).await?;
    let mut is_loaded = false;
    if let Some(table) = pgcatalog::dump::loading_table(catalog, view.id()) {
        session.check_owner(table).await?;
        is_loaded = continuous::dump::load(session.host(), view.id(), table).await?;
        session.change(CatalogChange::DropTable(table.id)).await?;
    }
    // Nothing is amiss in a dump that has no rows at all.
    if !is_loaded && catalog.has_chunks(aggregate.hypertable) {
        let text = format!("the dump lacks what continuous aggregate \"{}\" had stored", view.name());
        let notice = Notice::warning(SqlState::WARNING, text)
            .detail("Its buckets will be computed from today's rows.")
            .hint(format!("To keep its history, dump the rows of table \"{rows_in}\" too."));
        session.notice(notice);
    }
    Ok(())
}
