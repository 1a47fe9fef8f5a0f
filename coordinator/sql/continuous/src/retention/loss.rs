//! Dropping chunks whose rows an aggregate still needs, and cannot get.
//!
//! A chunk is *lost* if the bucket says that one of its objects is missing or wrong, or if all its replicas are up and damaged. A node or a
//! bucket that does not answer may come back, so that fails the drop unless the user has turned `REFRESH_BEFORE_DROP` off. Jobs and routines
//! never give up a lost chunk by themselves: nobody reads their warnings, and a wrong `--tier-to` looks like a loss too.
//!
//! The partials of the last refresh become the history. Those that also count rows that stay cannot be divided, so their spans are computed
//! from the rows that can be read, as are spans that were never refreshed.

use super::{Dropping, Rows, Spans};
use crate::{Host, Partials};
use catalog::{CatalogState, Tag};
use cluster::errors::{FAILOVERS_MAX, is_node_failure, may_fail_over};
use definitions::continuous::ContinuousDef;
use definitions::{ChunkDef, ReplicaState};
use planner::Maintenance;
use proto::bucket::is_bucket_failure;
use proto::{ChunkId, Error, Result, SqlState, TimeRanges};
use service::Notice;
use settings::REFRESH_BEFORE_DROP;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The chunks that a drop does without.
pub(super) enum Unread {
    Lost(BTreeSet<ChunkId>),
    All,
}

impl Dropping<'_> {
    /// Reads what a drop of these chunks needs, one chunk at a time. That includes chunks that stay and share a span with them.
    pub(super) async fn find_lost(&self, session: &mut dyn Host) -> Result<BTreeSet<ChunkId>> {
        let (table, catalog, mut lost) = (self.table, session.catalog().await, BTreeSet::new());
        let mut aggregates = catalog.aggregates_with(Tag::Uses(table.0)).collect::<Vec<_>>();
        aggregates.retain(|aggregate| aggregate.source == table);
        let ids = self.ids();
        let rows = Rows::of(catalog.chunks(table), &ids);
        for aggregate in aggregates {
            let partials = Partials::open_coverage(session, aggregate.view).await?;
            let times = Spans::of(&partials, &rows, &TimeRanges::default(), &catalog).anew;
            let needed = catalog.chunks(table).during(&times).cloned().collect::<Vec<_>>();
            for chunk in needed {
                if !lost.contains(&chunk.id) && is_lost(session, &partials, &chunk, &times).await? {
                    lost.insert(chunk.id);
                }
            }
        }
        Ok(lost)
    }
}

/// # Errors
/// Why it cannot be read, if that may pass.
async fn is_lost(session: &mut dyn Host, partials: &Partials, chunk: &ChunkDef, times: &TimeRanges) -> Result<bool> {
    let mut failovers_count = 0;
    loop {
        let chunks = Some(BTreeSet::from([chunk.id]));
        let compute = Maintenance::Compute { times: times.clone(), chunks, late: TimeRanges::default() };
        let Err(error) = partials.spans_in(session, compute).await else { return Ok(false) };
        let cluster = Arc::clone(session.cluster());
        let nodes = cluster.nodes();
        nodes.probe().await;
        let is_final = match is_bucket_failure(&error) {
            // A node of the previous release takes any 404 for a missing object.
            true => !nodes.have_other_release(),
            false => chunk.replicas.iter().all(|it| it.state == ReplicaState::EMPTY || nodes.is_damaged(it)),
        };
        if error.code == SqlState::DATA_CORRUPTED && is_final {
            return Ok(true);
        }
        if !may_fail_over(&error) || failovers_count == FAILOVERS_MAX {
            return Err(error);
        }
        failovers_count += 1;
    }
}

/// Tells the log if the aggregate has `unknown` spans, and returns the same for the client.
pub(super) fn warnings(
    catalog: &CatalogState,
    aggregate: &ContinuousDef,
    unknown: &TimeRanges,
    split: &TimeRanges,
) -> Vec<Notice> {
    let Some(view) = catalog.relation_by_id(aggregate.view) else { return Vec::new() };
    let (shown, mut warnings) = (|time| aggregate.shown_time(time), Vec::new());
    for (spans, effect) in [
        (unknown.without(split), "It keeps what its last refresh has stored there."),
        (unknown.intersection(split), "They shared these buckets with other rows, and only those count from now on."),
    ] {
        let Some((first, last)) = spans.iter().next().zip(spans.iter().next_back()) else { continue };
        let (name, start, end) = (view.name(), shown(first.start()), shown(last.end()));
        let text = format!("continuous aggregate \"{name}\" may have lost rows between {start} and {end}");
        tracing::warn!(warning = ?text, "chunks are dropped without being read");
        let warning = Notice::warning(SqlState::WARNING, text)
            .detail(format!("Chunks were dropped without being read. {effect}"))
            .hint("If a backup has them, put them back with `seriatim restore --table NAME --chunks`.");
        warnings.push(warning);
    }
    warnings
}

/// Gives a drop's error the hint that fits a drop.
pub(super) fn with_remedy(error: Error) -> Error {
    let first = match error.code {
        SqlState::DISK_FULL => "Drop fewer chunks at a time.",
        SqlState::DATA_CORRUPTED => {
            "Repair the chunk, or call drop_chunks outside of jobs and routines with all its nodes up."
        }
        _ if is_node_failure(&error) || is_bucket_failure(&error) => {
            "Try again when their nodes and the bucket answer."
        }
        _ => return error,
    };
    error.hint(format!(
        "Continuous aggregates are refreshed before their chunks are dropped. {first} To give up what they have not stored yet, \
         SET {REFRESH_BEFORE_DROP} = off."
    ))
}
