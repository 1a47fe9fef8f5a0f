//! An aggregate without partials cannot add rows to a bucket that has lost some. So the bucket that is filling now keeps its chunks,
//! and an aggregate keeps its partials while that bucket has history.

use crate::{Host, policies};
use catalog::Tag;
use definitions::ChunkDef;
use definitions::continuous::ContinuousDef;
use proto::{Error, Result, SqlState, TableId, TimeRanges, boxed};
use std::sync::Arc;

/// The present, and the bucket that has it.
struct OpenBucket {
    now: i64,
    times: TimeRanges,
}

impl OpenBucket {
    /// `None` for an integer time column that has no function to tell the present.
    async fn of(session: &mut dyn Host, aggregate: &ContinuousDef) -> Result<Option<OpenBucket>> {
        let catalog = session.catalog().await;
        let table = catalog.partials_of(aggregate);
        let is_integer = table.time_column().is_some_and(|(_, time)| time.ty.is_integer());
        if is_integer && table.hypertable.iter().all(|own| own.integer_now.is_none()) {
            return Ok(None);
        }
        let now = policies::now(session, aggregate).await?;
        let times = aggregate.bucket.buckets_around(&TimeRanges::between(now, now.saturating_add(1)));
        Ok(Some(OpenBucket { now, times }))
    }

    /// Whether this history would end the bucket early. History that has the present itself ends the counting of any aggregate.
    fn is_cut_short_by(&self, history: &TimeRanges) -> bool {
        !history.contains(self.now) && !history.intersection(&self.times).is_empty()
    }
}

/// Those of the chunks that may be dropped now. A job leaves the others for a later run.
///
/// # Errors
/// `55000` if a chunk must stay and the caller is no job.
#[boxed]
pub async fn droppable(
    session: &mut dyn Host,
    table: TableId,
    chunks: &[Arc<ChunkDef>],
    is_job: bool,
) -> Result<Vec<Arc<ChunkDef>>> {
    let (catalog, mut chunks) = (session.catalog().await, chunks.to_vec());
    let source = catalog.aggregate_in(table).map_or(table, |own| own.view);
    let mut aggregates = catalog.aggregates_with(Tag::Uses(source.0)).collect::<Vec<_>>();
    aggregates.retain(|aggregate| aggregate.source == source && !aggregate.has_states());
    for aggregate in aggregates {
        let Some(open) = OpenBucket::of(session, aggregate).await? else { continue };
        let is_final = !open.times.intersection(&aggregate.coverage.archived).is_empty();
        if is_final || !open.is_cut_short_by(&chunks.iter().map(|chunk| chunk.time).collect()) {
            continue;
        }
        if !is_job {
            let (name, start) = (catalog.shown_name(catalog.partials_of(aggregate)), open.times.iter().next());
            let start = aggregate.shown_time(start.map_or(open.now, |bucket| bucket.start()));
            let text = format!("the current bucket of continuous aggregate \"{name}\" still needs these chunks");
            return Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
                .detail("The aggregate stores only finished values, so the bucket would not count further rows.")
                .hint(format!("Drop only the chunks that are older than {start}.")));
        }
        chunks.retain(|chunk| open.times.intersection(&chunk.time.into()).is_empty());
    }
    Ok(chunks)
}

/// # Errors
/// `55000` if the bucket that is filling now could not go on without the aggregate's partials.
pub(crate) async fn check_states_droppable(session: &mut dyn Host, aggregate: &ContinuousDef) -> Result<()> {
    if aggregate.coverage.archived.is_empty() {
        return Ok(());
    }
    let open = OpenBucket::of(session, aggregate).await?;
    if !open.is_some_and(|open| open.is_cut_short_by(&aggregate.coverage.history)) {
        return Ok(());
    }
    let catalog = session.catalog().await;
    let name = catalog.shown_name(catalog.partials_of(aggregate));
    let text = format!("this change would end the current bucket of continuous aggregate \"{name}\"");
    Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text)
        .detail("Some of the bucket's rows have been dropped, and the aggregate would store only finished values.")
        .hint("Make the change when the next bucket has begun, before any of its rows are dropped."))
}
