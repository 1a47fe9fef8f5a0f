//! Cuts the commits of a stream into windows, and finds the chunks of each. There is no I/O here.
//!
//! A commit that alters a followed table, or drops one of its chunks, begins a window. So one catalog serves a whole window and has
//! all of its chunks, and what a commit writes to a chunk that it drops is never sent. A rewrite also ends its window, which leaves
//! the table out. So does a change of unique constraints, because a subscriber may still have the former ones for that commit.

use crate::Transaction;
use catalog::{CatalogChange, CatalogState, Reading};
use cluster::slots::ChangedChunks;
use definitions::ChunkDef;
use proto::failpoint::Bug;
use proto::{ChunkId, CommitSeq, CommitTimes, Error, Lsn, NodeName, Positions, Result, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The commits that the snapshot `until` shows and `after` does not. Only the slot's hold keeps their rows.
#[derive(Clone)]
pub struct Window {
    pub after: CommitSeq,
    pub until: CommitSeq,
    /// As of `until`. Its replicas may be gone.
    pub catalog: Arc<CatalogState>,
    /// As of `after`.
    pub former: Arc<CatalogState>,
    /// The chunks that may have changed, with the replicas that they have now. Some may have been dropped since.
    pub chunks: BTreeMap<TableId, Vec<Arc<ChunkDef>>>,
    /// The followed tables, and the tables above them, that its first commit has truncated.
    pub truncated: Vec<(CommitSeq, TableId)>,
    /// The commits whose changes of a table must not be judged by their keys.
    pub readings: BTreeMap<(TableId, CommitSeq), Reading>,
    pub positions: Arc<Positions>,
    pub times: CommitTimes,
    /// The newest catalog when it was made.
    today: Arc<CatalogState>,
}

/// A window whose chunks are not known yet.
pub(super) struct Span {
    after: CommitSeq,
    pub(super) until: CommitSeq,
    catalog: Arc<CatalogState>,
    former: Arc<CatalogState>,
    tables: BTreeSet<TableId>,
    truncated: Vec<(CommitSeq, TableId)>,
    readings: BTreeMap<(TableId, CommitSeq), Reading>,
}

impl Span {
    /// The first one between two snapshots. `catalog` is that of `after`, and `commits` has all its changes up to `until`.
    pub(super) fn first<T: PartialEq>(
        catalog: Arc<CatalogState>,
        commits: &[(CommitSeq, Arc<[CatalogChange]>)],
        after: CommitSeq,
        until: CommitSeq,
        followed: impl Fn(&CatalogState) -> BTreeMap<TableId, T>,
    ) -> Result<Span> {
        let mut current = followed(&catalog);
        let (former, tables) = (Arc::clone(&catalog), current.keys().copied().collect());
        let mut span = Span { after, until, catalog, former, tables, truncated: Vec::new(), readings: BTreeMap::new() };
        for (seq, changes) in commits {
            let mut next = CatalogState::clone(&span.catalog);
            next.replay(*seq, changes)?;
            let may_alter = changes.iter().any(CatalogChange::may_alter_published);
            let altered = may_alter.then(|| followed(&next)).filter(|later| *later != current);
            if seq.0 == after.0 + 1 {
                current = altered.unwrap_or(current);
                span.tables = current.keys().copied().collect();
                span.begin_with(*seq, changes, &next)?;
            } else if altered.is_some()
                || (may_alter && span.names_objects())
                || span.is_cut_by(*seq, changes, &next)?
            {
                span.until = CommitSeq(seq.0 - 1);
                break;
            }
            span.catalog = Arc::new(next);
            for change in changes.iter() {
                if let CatalogChange::MarkActions { table, reading } = change {
                    span.readings.insert((*table, *seq), *reading);
                }
            }
            if span.until == *seq {
                break;
            }
        }
        Ok(span)
    }

    fn begin_with(&mut self, seq: CommitSeq, changes: &[CatalogChange], next: &CatalogState) -> Result<()> {
        let (emptied, mut named) = (truncated(seq, changes, &self.catalog)?, BTreeSet::new());
        for id in next.changed_tables(&self.catalog).into_iter().filter(|id| self.tables.contains(id)) {
            let Some((old, new)) = self.catalog.table_by_id(id).zip(next.table_by_id(id)) else { continue };
            if old.keys != new.keys || old.exclusions().next().is_some() {
                self.until = seq;
            }
        }
        for change in changes {
            let CatalogChange::MarkRewrite { table, has_writes } = change else { continue };
            let Some(table) = next.table_by_id(*table) else { continue };
            if !has_writes && self.tables.remove(&table.id) {
                self.until = seq;
            }
            // Only a table without a publication can have writes too. If all its rows are new, it goes as a truncate and inserts.
            if self.tables.contains(&table.id) && !emptied.contains(&table.id) {
                let feature =
                    format!("decoding a commit that wrote to \"{}\" and also merged or split its chunks", table.name);
                return Err(Error::unsupported(feature).hint("Skip it with pg_replication_slot_advance()."));
            }
        }
        // A table that this commit creates had no rows to lose.
        for table in emptied.intersection(&self.tables).filter(|table| self.catalog.table_by_id(**table).is_some()) {
            named.extend(next.ancestors(*table).map(|above| above.id).filter(|above| emptied.contains(above)));
        }
        self.truncated = named.into_iter().map(|table| (seq, table)).collect();
        Ok(())
    }

    /// Whether a table has a column such as `regclass`. Its values are sent as names, which any DDL may change.
    fn names_objects(&self) -> bool {
        let tables = self.tables.iter().filter_map(|id| self.catalog.table_by_id(*id));
        tables.flat_map(|table| table.columns.iter()).any(|column| column.ty.innermost().0.is_object())
    }

    fn is_cut_by(&self, seq: CommitSeq, changes: &[CatalogChange], next: &CatalogState) -> Result<bool> {
        let chunks = next.changed_chunks(&self.catalog).into_iter();
        let shortened = chunks.filter_map(|(old, new)| Some(old.filter(|_| new.is_none())?.table));
        let mut tables =
            shortened.chain(next.changed_tables(&self.catalog)).chain(truncated(seq, changes, &self.catalog)?);
        let is_rewrite = |change: &CatalogChange| match change {
            CatalogChange::MarkRewrite { table, .. } => self.tables.contains(table),
            _ => false,
        };
        Ok(changes.iter().any(is_rewrite) || tables.any(|table| self.tables.contains(&table)))
    }

    /// Its chunks that a later catalog lacks.
    pub(super) fn dropped_in(&self, today: &CatalogState) -> BTreeSet<ChunkId> {
        let chunks = self.tables.iter().flat_map(|table| self.catalog.chunks(*table).missing_in(today.chunks(*table)));
        chunks.map(|chunk| chunk.id).collect()
    }

    /// `None` if no replica is left of a chunk that it needs.
    pub(super) fn into_window(
        self,
        today: Arc<CatalogState>,
        changed: ChangedChunks,
        positions: Arc<Positions>,
    ) -> Option<Window> {
        let Span { after, until, catalog, former, tables, truncated, readings } = self;
        let candidates: Vec<&Arc<ChunkDef>> = match &changed.written {
            _ if after == until => Vec::new(),
            Some(written) => written.iter().filter_map(|id| catalog.chunk_by_id(*id)).collect(),
            None => tables.iter().flat_map(|table| catalog.chunks(*table).iter()).collect(),
        };
        let mut chunks = BTreeMap::<TableId, Vec<Arc<ChunkDef>>>::new();
        for chunk in candidates.into_iter().filter(|chunk| tables.contains(&chunk.table)) {
            let placed = match today.chunk_by_id(chunk.id) {
                Some(listed) => Arc::clone(listed),
                None => remains(changed.moved.get(&chunk.id).unwrap_or(chunk), &today)?,
            };
            chunks.entry(chunk.table).or_default().push(placed);
        }
        let times = changed.times;
        Some(Window { after, until, catalog, former, chunks, truncated, readings, positions, times, today })
    }
}

impl Window {
    /// Whether it is certain to have nothing to send.
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty() && self.truncated.is_empty()
    }

    /// The end of its first half, unless it has a single commit.
    pub fn middle(&self) -> Option<CommitSeq> {
        let [first, last] = [self.after, self.until].map(|seq| self.positions.end(seq).0);
        Some(self.positions.snapshot_at(Lsn(first.midpoint(last)))).filter(|middle| *middle > self.after)
    }

    /// The position of a commit's change with this index.
    pub fn change_lsn(&self, seq: CommitSeq, index: u64) -> Lsn {
        let index = match Bug::FewPositions.is_on() {
            false => index,
            true if Bug::SharedPosition.is_on() => 0,
            true if Bug::OrdinalStopsAtLimit.is_on() => index.min(1),
            true => index % 2,
        };
        self.positions.change(seq, index)
    }

    /// Whether its nodes still have what they had. One that has begun afresh would show a chunk as empty.
    pub(super) fn is_intact_in(&self, newest: &CatalogState) -> bool {
        let directory = |catalog: &CatalogState, name: &NodeName| {
            catalog.node(name).ok().map(|node| (node.incarnation, node.renewed))
        };
        let is_renewed =
            |name: &NodeName| directory(newest, name).is_some_and(|now| Some(now) != directory(&self.today, name));
        let is_read = |name: &NodeName| self.chunks.values().flatten().any(|chunk| chunk.replica_on(name).is_some());
        newest.rewound() <= self.after && !self.today.nodes().any(|node| is_renewed(&node.name) && is_read(&node.name))
    }
}

impl Transaction {
    /// From now on it reads rows and definitions as they were at the window's end, which the slot must still hold. It must have no
    /// changes, and must not `refresh` afterwards.
    pub fn read_at(&mut self, window: &Window) {
        self.snapshot = self.cluster.sequence.inherit(window.until, self.snapshot.database);
        (self.view, self.base) = (Arc::clone(&window.catalog), Arc::clone(&window.catalog));
        self.cluster.report();
    }
}

/// The tables that the changes truncate, with the partitions that they have at that point.
fn truncated(seq: CommitSeq, changes: &[CatalogChange], before: &CatalogState) -> Result<BTreeSet<TableId>> {
    let mut tables = BTreeSet::new();
    let Some(last) = changes.iter().rposition(|change| matches!(change, CatalogChange::Truncate(_))) else {
        return Ok(tables);
    };
    let mut catalog = before.clone();
    // Some changes read the number of their commit.
    catalog.replay(seq, &[])?;
    for change in &changes[..=last] {
        catalog.apply(change)?;
        if let CatalogChange::Truncate(table) = change {
            tables.extend(catalog.tree(*table).into_iter().map(|table| table.id));
        }
    }
    Ok(tables)
}

/// A dropped chunk with the replicas that are still on their nodes, if there are any.
fn remains(dropped: &ChunkDef, today: &CatalogState) -> Option<Arc<ChunkDef>> {
    let kept = dropped.in_sync().filter(|replica| today.is_garbage(replica) && !today.is_lost_garbage(replica));
    let kept = kept.cloned().collect::<Vec<_>>();
    (!kept.is_empty()).then(|| Arc::new(dropped.with(kept)))
}
