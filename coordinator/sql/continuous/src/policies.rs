//! Which buckets the refresh policies of an aggregate reach.

use crate::Host;
use catalog::{Action, Age, CatalogState, Tag};
use definitions::continuous::ContinuousDef;
use proto::{Result, TimeRanges, boxed};

/// The start and the end of a policy. `None` is no bound.
type Offsets = (Option<Age>, Option<Age>);

/// The buckets that a policy with these offsets refreshes now.
///
/// # Errors
/// Of the function that tells the present of an integer time column.
#[boxed]
pub async fn window_of(session: &mut dyn Host, aggregate: &ContinuousDef, (start, end): Offsets) -> Result<TimeRanges> {
    let mut times = TimeRanges::all();
    if start.or(end).is_some() {
        let now = now(session, aggregate).await?;
        times = TimeRanges::between(
            start.map_or(i64::MIN, |age| age.before(now)),
            end.map_or(i64::MAX, |age| age.before(now)),
        );
    }
    Ok(aggregate.bucket.buckets_within(&times))
}

/// The buckets that any of its policies refreshes now.
pub(crate) async fn windows(session: &mut dyn Host, aggregate: &ContinuousDef) -> Result<TimeRanges> {
    let (catalog, mut all) = (session.catalog().await, TimeRanges::default());
    for policy in offsets(&catalog, aggregate) {
        all = all.union(&window_of(session, aggregate, policy).await?);
    }
    Ok(all)
}

/// The earliest start of its policies. `None` if it has no policy, or one without a start.
pub(crate) async fn earliest_start(
    session: &mut dyn Host,
    catalog: &CatalogState,
    aggregate: &ContinuousDef,
) -> Result<Option<i64>> {
    let starts = offsets(catalog, aggregate).into_iter().map(|(start, _)| start).collect::<Option<Vec<_>>>();
    let Some(starts) = starts.filter(|starts| !starts.is_empty()) else { return Ok(None) };
    let now = session.now_of(catalog.partials_of(aggregate)).await?;
    Ok(starts.iter().map(|age| age.before(now)).min())
}

/// A paused policy counts too, because it says which buckets its owner wants refreshed.
fn offsets(catalog: &CatalogState, aggregate: &ContinuousDef) -> Vec<Offsets> {
    let policies = catalog.jobs_with(Tag::Uses(aggregate.partials.0)).filter_map(|job| match job.action {
        Action::Refresh { start, end, .. } => Some((start, end)),
        _ => None,
    });
    policies.collect()
}

pub(crate) async fn now(session: &mut dyn Host, aggregate: &ContinuousDef) -> Result<i64> {
    let catalog = session.catalog().await;
    session.now_of(catalog.partials_of(aggregate)).await
}
