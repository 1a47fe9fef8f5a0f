//! The scan of a pipeline: what the store is told, and when it has given too many rows.

use super::step::{Kind, Progress, may_skip_rows, through};
use super::top_rows::TopRows;
use super::{BYTES_MAX, ROWS_MAX, Run, united};
use crate::cursor::may_wait;
use crate::fragment::comparisons::of_subquery;
use crate::fragment::scan::ChunkScan;
use crate::indexes::{Indexes, Inputs};
use crate::operators::{filter_ranges, hinted_values, scan_predicates};
use crate::scan_start::{candidate_chunks, indexes_of, scan_columns};
use crate::store::{ChunkRequest, ScanColumn};
use arrow::array::RecordBatch;
use datafusion::physical_expr::split_conjunction;
use proto::{ColumnPredicate, PredicateKind, ReplicaId, ScanChunks, ScanTally, SharedScan, Shortcut, in_place};
use resources::bytes_of;
use std::sync::Arc;

/// As for operators: the store filters so many rows at a time.
const BATCH_ROWS: usize = 8 << 10;
/// If a sort or an aggregate needs more rows of segments, its operator may save pages by their statistics.
const ROWS_READ_MAX: u64 = 8 << 10;
/// So many rows of a series take less time here than making operators does. They are more than a page.
const SCANNED_ROWS_MAX: usize = 12 << 10;

pub(super) struct Scan {
    scan: ChunkScan,
    columns: Vec<ScanColumn>,
}

impl Scan {
    pub fn of(scan: &ChunkScan) -> Option<Scan> {
        let columns = scan_columns(scan).ok()?;
        scan.first_buckets.is_none().then(|| Scan { scan: scan.clone(), columns })
    }

    /// What the `steps` make of its rows. The first is its own. `None`: the run is given up.
    pub fn rows(&self, steps: &mut [Progress<'_>], run: &mut Run<'_>) -> Option<RecordBatch> {
        let streaming_count = steps.iter().take_while(|it| !it.step.holds_rows()).count();
        let (streaming, holding) = steps.split_at_mut(streaming_count);
        let chunks = run.request.scans.iter().find(|chunks| chunks.scan == self.scan.scan);
        let (chunks, tally) = (chunks.filter(|_| !may_wait(run.store, &self.columns))?, Arc::<ScanTally>::default());
        let last_point = self.scan.last_point.as_ref();
        let candidates = candidate_chunks(chunks, &self.columns, last_point, run.request, run.store, &tally);
        // A query thread must not wait for the bucket. An attempt in place is given up before it would.
        (in_place::is_active() || !candidates.iter().any(|chunk| run.store.reads_bucket(*chunk))).then_some(())?;
        let indexes = indexes_of(&self.scan, &candidates, run.store);
        let mut wanted = self.chunk_request(chunks, streaming, &indexes, tally, run);
        let top = || TopRows::of(streaming, holding.first()?, &candidates, &wanted, &indexes, run.store);
        let top = run.request.shortcuts.attempt(Shortcut::TimeLimits, top);
        wanted.bound = top.as_ref().map(|top| top.queue.bound.rows.clone());
        let may_skip_rows = top.is_none() && may_skip_rows(holding);
        (!may_skip_rows || (candidates.len() <= 1 && last_point.is_none())).then_some(())?;
        let rows_max = if may_skip_rows { ROWS_MAX } else { SCANNED_ROWS_MAX };

        let (mut answer, mut room, mut unread) = (Vec::new(), BYTES_MAX, candidates.into_iter());
        'parts: loop {
            let part = match &top {
                Some(top) => top.queue.take(run.store, &wanted, 1).ok()?,
                None if let Some(chunk) = unread.next() => run.store.scan(wanted.of_chunk(chunk).ok()?, 1).ok()?.pop(),
                None => None,
            };
            let Some(part) = part else { break };
            run.is_in_time().then_some(())?;
            for batch in part {
                let batch = through(&mut streaming[..1], batch.ok()?)?;
                (streaming[0].rows_count <= rows_max && run.is_in_time()).then_some(())?;
                let mut batch = through(&mut streaming[1..], batch)?;
                if batch.num_rows() > 0 {
                    if let Some(top) = &top {
                        (batch, room) = (top.merged(answer.pop(), &batch).ok()?, BYTES_MAX);
                    }
                    room = room.checked_sub(bytes_of(&batch))?;
                    answer.push(batch);
                }
                if streaming.iter().any(|it| it.step.fetch == Some(it.rows_count)) {
                    break 'parts;
                }
            }
        }

        let totals = wanted.tally.totals();
        (!may_skip_rows || totals.rows_read <= ROWS_READ_MAX).then_some(())?;
        run.operators[streaming[0].step.number].scan = Some(totals);
        through(holding, united(&streaming.last()?.step.schema, answer)?)
    }

    /// The store learns only of a filter right above the scan. Another might lie above a row-level policy.
    fn chunk_request(
        &self,
        chunks: &ScanChunks,
        steps: &[Progress<'_>],
        indexes: &Indexes,
        tally: Arc<ScanTally>,
        run: &Run<'_>,
    ) -> ChunkRequest {
        let (request, own) = (run.request, steps[0].step);
        let allows = |shortcut: Shortcut| self.scan.limit.is_none() && request.shortcuts.allows(shortcut);
        let predicate = |at: usize, kind: PredicateKind| ColumnPredicate { column: self.columns[at].id, kind };
        let (mut predicates, last_point) = (chunks.predicates.clone(), self.scan.last_point.clone());
        let mut shared =
            SharedScan { bypasses_page_cache: !request.shortcuts.allows(Shortcut::PageCache), ..SharedScan::default() };
        if let Some(above) = steps.get(1).filter(|_| allows(Shortcut::ScanPredicates))
            && let Kind::Filter(output) = &above.step.kind
        {
            let condition = &above.exprs[0];
            let inputs = Inputs { columns: &self.columns, schema: &own.schema };
            predicates.extend(scan_predicates(condition, inputs, &chunks.predicates, indexes));
            if last_point.is_none() {
                shared.ranges = filter_ranges(condition, &self.columns, output.as_deref()).into();
            }
            if last_point.is_none() && run.results.is_some() && allows(Shortcut::RuntimeFilters) {
                let found = split_conjunction(condition).into_iter().filter_map(|term| of_subquery(term, &own.schema));
                predicates.extend(found.map(|(at, kind)| predicate(at, kind)));
            }
        }
        for (key, build) in run.learnt.iter().filter(|(key, _)| Arc::ptr_eq(&key.scan, &own.plan)) {
            let column = self.columns[key.at].id;
            let has_keys = predicates.iter().any(|known| known.column == column && known.kind.keys().is_some());
            if allows(Shortcut::RuntimeFilters)
                && !has_keys
                && last_point.as_ref().is_none_or(|last_point| last_point.of.contains(&column))
                && let Some(keys) = hinted_values(&key.expr, std::slice::from_ref(build))
            {
                predicates.extend(PredicateKind::covering(&keys, usize::MAX).map(|kind| predicate(key.at, kind)));
            }
        }
        ChunkRequest {
            chunk: ReplicaId(0),
            query: request.query,
            snapshot: chunks.as_of.unwrap_or(request.snapshot),
            window: chunks.window.clone().map(Arc::new),
            txn: request.txn.filter(|_| chunks.as_of.is_none()),
            columns: self.columns.clone(),
            table_oids: Arc::clone(&self.scan.table_oids),
            node_number: request.node_number,
            predicates,
            last_point,
            bound: None,
            shared: Some(Arc::new(shared)),
            batch_rows: BATCH_ROWS,
            tally,
        }
    }
}
