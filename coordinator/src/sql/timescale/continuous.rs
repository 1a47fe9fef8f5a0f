//! `refresh_continuous_aggregate`, and `set_integer_now_func`, without which policies on integer time do not know what is old.

use super::Host;
use super::signature::{Bound, Function, may, need, scalar, void};
use super::value::boundary;
use crate::sql::pgcatalog::Row;
use crate::sql::session::{Refresh, Upkeep};
use catalog::CatalogChange;
use engine::PgType;
use engine::continuous::ContinuousDef;
use proto::{Error, Result, SqlState, TimeRanges};
use std::sync::Arc;

pub(super) const FUNCTIONS: &[Function] = &[
    scalar(
        "refresh_continuous_aggregate",
        &[
            need("continuous_aggregate", "regclass"),
            need("window_start", "\"any\""),
            need("window_end", "\"any\""),
            may("force", "boolean", "false"),
            // No effect: it would set the size and order of a refresh's steps.
            may("options", "jsonb", "NULL::jsonb"),
        ],
        &[("refresh_continuous_aggregate", PgType::Void)],
    ),
    scalar(
        "set_integer_now_func",
        &[
            need("hypertable", "regclass"),
            need("integer_now_func", "regproc"),
            may("replace_if_exists", "boolean", "false"),
        ],
        &[("set_integer_now_func", PgType::Void)],
    ),
];

fn invalid(text: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, text)
}

/// The aggregate that the first argument names, which is the session's.
pub(super) fn owned(host: &mut Host<'_>, args: &Bound<'_>) -> Result<Arc<ContinuousDef>> {
    let (catalog, name) =
        (host.catalog(), args.text("continuous_aggregate").ok_or_else(|| invalid("invalid continuous aggregate"))?);
    let aggregate = host.session.aggregate_named(&catalog, name)?;
    let aggregate = aggregate.ok_or_else(|| invalid(format!("relation \"{name}\" is not a continuous aggregate")))?;
    host.check_owner(catalog.partials_of(&aggregate))?;
    Ok(aggregate)
}

pub fn refresh(host: &mut Host<'_>, args: &Bound<'_>) -> Result<Vec<Row>> {
    let (aggregate, catalog, context) = (owned(host, args)?, host.catalog(), host.session.times()?);
    let (_, time) = catalog.partials_of(&aggregate).time_column().expect("partials are a hypertable");
    let read = |name| boundary(args.argument(name), &time.ty, &context);
    let window =
        TimeRanges::between(read("window_start")?.unwrap_or(i64::MIN), read("window_end")?.unwrap_or(i64::MAX));
    if window.is_empty() {
        return Err(invalid("invalid refresh window").hint("The start of the window must be before the end."));
    }
    let window = aggregate.bucket.buckets_within(&window);
    if window.is_empty() {
        return Err(invalid("refresh window too small")
            .detail("The refresh window must cover at least one bucket of data.")
            .hint("Align the refresh window with the bucket time zone or use at least two buckets."));
    }
    host.upkeep.push(Upkeep::Refresh(Refresh { view: aggregate.view, window, force: args.bool("force", false) }));
    Ok(vec![void()])
}

pub fn set_integer_now(host: &mut Host<'_>, args: &Bound<'_>) -> Result<Vec<Row>> {
    let (table, hypertable) = host.hypertable(args.text("hypertable"))?;
    host.check_owner(&table)?;
    let (_, time) = table.time_column().expect("a hypertable keeps its time column");
    if !time.ty.arrow().is_integer() {
        let error = Error::new(SqlState::FEATURE_NOT_SUPPORTED, "custom time function not supported");
        return Err(
            error.hint("A custom time function can only be set for hypertables that have integer time dimensions.")
        );
    }
    if hypertable.integer_now.is_some() && !args.bool("replace_if_exists", false) {
        return Err(Error::new(
            SqlState::DUPLICATE_OBJECT,
            format!("custom time function already set for hypertable \"{}\"", table.name),
        ));
    }
    let unfit = || {
        invalid("invalid custom time function")
            .hint("It must take no arguments and return the type of the time column.")
    };
    let found = host.routine(args.text("integer_now_func").ok_or_else(unfit)?, &[])?;
    let found = found
        .filter(|def| !def.returns_set && matches!(&def.columns[..], [(_, ty)] if *ty == time.ty))
        .ok_or_else(unfit)?;
    host.change(CatalogChange::SetIntegerNow {
        table: table.id,
        function: (found.schema.clone(), found.name.clone()),
    })?;
    Ok(vec![void()])
}
