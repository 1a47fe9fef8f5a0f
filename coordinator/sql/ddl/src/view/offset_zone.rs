//! The zone in which a continuous aggregate counts the days and months of the offsets of `time_bucket`.

use catalog::{CatalogState, Gate, ViewDef};
use definitions::continuous::{Bucket, WallClock};
use proto::Result;
use tree::{Constant, Expr, ExprKind};
use types::{PgType, TimeZone};

const FEATURE: &str = "a continuous aggregate with an offset of days or months";

/// `ContinuousDef::time_zone` for a view that a session in this zone defines. An aggregate keeps its zone when its query is replaced.
///
/// # Errors
/// `55000` before the upgrade is finalized, `22023` for an unknown zone.
pub(super) fn of(catalog: &CatalogState, view: &ViewDef, session_zone: &str) -> Result<Option<String>> {
    let former = catalog.aggregates().get(&view.id);
    let (known, mut is_needed) = (former.and_then(|former| former.time_zone.clone()), false);
    view.query.bound()?.query.visit(&mut |part| is_needed |= follows_session(part));
    if known.is_some() || !is_needed {
        return Ok(known);
    }
    catalog.require(Gate::CalendarOffsets, FEATURE)?;
    TimeZone::of_session(session_zone)?;
    // Earlier releases gave each day 24 hours, and the buckets that they have stored must stay.
    let is_in_utc = former.is_some_and(|it| it.bucket.offset != 0 && matches!(it.bucket.clock, WallClock::Zone(_)));
    Ok(Some(if is_in_utc { "UTC" } else { session_zone }.to_owned()))
}

/// # Errors
/// `55000` for a bucket that the previous release would misread, before the upgrade is finalized.
pub(super) fn check_storable(catalog: &CatalogState, bucket: &Bucket) -> Result<()> {
    if bucket.calendar.is_some() { catalog.require(Gate::CalendarOffsets, FEATURE) } else { Ok(()) }
}

fn follows_session(expr: &Expr) -> bool {
    let ExprKind::Call(call) = &expr.kind else { return false };
    // The text of an interval has letters only for its days, months and years.
    let may_have_days = |offset: &Expr| match offset.as_constant() {
        Some(Constant::Text(text)) => text.contains(char::is_alphabetic),
        constant => constant.is_none(),
    };
    call.function.name == "time_bucket"
        && *expr.ty.unlimited() == PgType::Timestamptz
        && call.args.iter().skip(2).any(|it| *it.ty.unlimited() == PgType::Interval && may_have_days(it))
}
