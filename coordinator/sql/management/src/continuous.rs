//! `refresh_continuous_aggregate`, `cagg_watermark`, `import_buckets`, and `set_integer_now_func`, without which policies on integer
//! time do not know what is old.

use crate::arguments::{Arguments, void};
use crate::host::{Host, wait};
use crate::value::boundary;
use catalog::{CatalogChange, Privilege, Securable, Tag};
use continuous::{Cause, ImportBuckets, Partials, Refresh};
use ddl::Upkeep;
use ddl::errors::{duplicate_object, invalid_value, not_allowed, wrong_object};
use definitions::continuous::{ContinuousDef, Coverage};
use pgcatalog::{Row, Value};
use proto::{Result, TimeRanges};
use service::Notice;
use std::sync::Arc;
use types::PgType;
use types::calendar::TIMESTAMP_MIN;

/// The aggregate that the first argument names, which is the session's.
pub(crate) fn owned(host: &mut Host<'_>, args: &Arguments) -> Result<Arc<ContinuousDef>> {
    let oid = args.oid("continuous_aggregate").ok_or_else(|| invalid_value("invalid continuous aggregate"))?;
    let (catalog, table) = (host.catalog(), host.table(Some(oid)));
    let aggregate = table.ok().and_then(|table| catalog.aggregate_in(table.id).cloned()).ok_or_else(|| {
        invalid_value(format!("relation \"{}\" is not a continuous aggregate", host.relation_name(oid)))
    })?;
    host.check_owner(catalog.partials_of(&aggregate))?;
    Ok(aggregate)
}

pub fn refresh(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (aggregate, catalog, context) = (owned(host, args)?, host.catalog(), host.session.times()?);
    let (_, time) = catalog.partials_of(&aggregate).time_column().expect("partials are a hypertable");
    let read = |name| boundary(args.argument(name), &time.ty, &context);
    let window =
        TimeRanges::between(read("window_start")?.unwrap_or(i64::MIN), read("window_end")?.unwrap_or(i64::MAX));
    if window.is_empty() {
        return Err(invalid_value("invalid refresh window").hint("The start of the window must be before the end."));
    }
    let window = aggregate.bucket.buckets_within(&window);
    if window.is_empty() {
        return Err(invalid_value("refresh window too small")
            .detail("The refresh window must cover at least one bucket of data.")
            .hint("Align the refresh window with the bucket time zone or use at least two buckets."));
    }
    let force = args.bool("force", false);
    let Coverage { history, dropped, imported, .. } = &aggregate.coverage;
    let unchanged = if force { imported.buckets.clone() } else { imported.buckets.union(history) };
    let unchanged = unchanged.intersection(dropped).intersection(&window);
    let uncounted =
        catalog.uncounted(&aggregate, &unchanged.intersection(catalog.chunks(aggregate.hypertable).times()));
    for uncounted in uncounted.iter().filter(|_| !force || window.contains(i64::MIN)) {
        let (name, start, end) = (host.relation_name(aggregate.view.0), &uncounted.start, &uncounted.end);
        let text = format!(
            "the history of \"{name}\" from {start} to {end} is not refreshed, because its chunks were dropped"
        );
        host.notice(Notice::notice(text).hint(uncounted.remedy()));
    }
    let cause = if force { Cause::Force } else { Cause::Call };
    host.afterwards.upkeep.push(Upkeep::Refresh(Refresh::new(aggregate.view, window, cause)));
    Ok(vec![void()])
}

/// While nothing is stored, it is the least value of the bucket's type, as in TimescaleDB.
pub fn watermark(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (catalog, id) = (host.catalog(), args.int("hypertable_id")?.unwrap_or_default());
    let mut tables = catalog.tables_with(Tag::Hypertable(u32::try_from(id).unwrap_or_default()));
    let table = tables.find(|table| table.database == host.session.database());
    let Some(aggregate) = table.and_then(|table| catalog.aggregate_in(table.id)) else {
        return Err(invalid_value(format!("invalid materialized hypertable ID: {id}")));
    };
    if !catalog.may(host.session.current_user(), aggregate.view, Privilege::Select) {
        return Err(catalog.denied(Securable::Relation(aggregate.view)));
    }
    let least = match catalog.partials_of(aggregate).time_column().map(|(_, time)| &time.ty) {
        Some(PgType::Int2) => i64::from(i16::MIN),
        Some(PgType::Int4) => i64::from(i32::MIN),
        Some(PgType::Int8) => i64::MIN,
        _ => TIMESTAMP_MIN,
    };
    let end = wait(Partials::watermark(host.session.host(), aggregate.view))?;
    Ok(vec![vec![Value::Int(end.unwrap_or(least))]])
}

pub fn import_buckets(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (aggregate, catalog, context) = (owned(host, args)?, host.catalog(), host.session.times()?);
    let rows = host.table(args.oid("from_table"))?;
    if catalog.aggregate_in(rows.id).is_some() {
        return Err(wrong_object(format!("\"{}\" is not a table", host.name_of(&rows))));
    }
    let (_, time) = catalog.partials_of(&aggregate).time_column().expect("partials are a hypertable");
    let read = |name| boundary(args.argument(name), &time.ty, &context);
    let bounds = read("first_bucket")?.zip(read("last_bucket")?);
    let Some((first, last)) = bounds.filter(|(first, last)| i64::MIN < *first && first <= last && *last < i64::MAX)
    else {
        return Err(invalid_value("invalid range of buckets").hint("Give two finite times, the earlier one first."));
    };
    host.afterwards.upkeep.push(Upkeep::ImportBuckets(ImportBuckets {
        view: aggregate.view,
        rows: rows.id,
        buckets: aggregate.bucket.buckets_labeled(&TimeRanges::between(first, last + 1)),
        replaces: args.bool("replace_if_exists", false),
        are_dropped: args.bool("rows_dropped", true),
        are_outdated: args.bool("outdated", false),
    }));
    Ok(vec![void()])
}

pub fn set_integer_now(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, hypertable) = host.own_hypertable(args.oid("hypertable"))?;
    let (_, time) = table.time_column().expect("a hypertable keeps its time column");
    if !time.ty.arrow().is_integer() {
        let error = not_allowed("custom time function not supported");
        return Err(
            error.hint("A custom time function can only be set for hypertables that have integer time dimensions.")
        );
    }
    if hypertable.integer_now.is_some() && !args.bool("replace_if_exists", false) {
        return Err(duplicate_object(format!("custom time function already set for hypertable \"{}\"", table.name)));
    }
    let unfit = || {
        invalid_value("invalid custom time function")
            .hint("It must take no arguments and return the type of the time column.")
    };
    let found = host.routine(args.oid("integer_now_func").ok_or_else(unfit)?, &[]);
    let found = found
        .filter(|def| !def.returns_set && matches!(&def.columns[..], [(_, ty)] if *ty == time.ty))
        .ok_or_else(unfit)?;
    host.change(CatalogChange::SetIntegerNow {
        table: table.id,
        function: (found.schema.clone(), found.name.clone()),
    })?;
    Ok(vec![void()])
}
