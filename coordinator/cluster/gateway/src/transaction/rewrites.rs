//! What a transaction notes of its writes for streams of changes, and for aggregates with finished rows.
//!
//! A commit that writes a table's rows anew gets a mark, by which streams leave those rows out. They cannot tell the transaction's
//! other writes from them, so the mark says whether there are any, and a published table then refuses it. `migration` judges the
//! writes that share a commit with other DDL.

use super::actions::Actions;
use super::migration::{Effect, Migration, Write, unsent_values};
use super::state::Transaction;
use catalog::{CatalogChange, CatalogState, Tag};
use definitions::continuous::RANGES_MAX;
use proto::{ChunkId, Lsn, Result, SubTxn, TableId, TimeRanges, boxed};
use std::collections::{BTreeMap, BTreeSet};

/// Each rewrite and write comes with the first sub-transaction that has made it.
#[derive(Default)]
pub(crate) struct Rewrites {
    /// The tables that are being rewritten now.
    running: BTreeSet<TableId>,
    /// The table whose new column is being filled now.
    filling: Option<TableId>,
    /// The chunks that are taking over the rows of merged or split ones now.
    pub(super) successors: BTreeSet<ChunkId>,
    rewritten: BTreeMap<TableId, SubTxn>,
    /// The views of the aggregates whose refresh point the commit becomes.
    renewed: BTreeMap<TableId, SubTxn>,
    /// Those of them that a dump has loaded, each with the number of changes of the catalog up to then.
    loaded: BTreeMap<TableId, (SubTxn, usize)>,
    writes: BTreeMap<Write, SubTxn>,
    pub(super) actions: Actions,
}

impl Rewrites {
    pub(super) fn rollback_to(&mut self, sub: SubTxn) {
        self.running.clear();
        self.successors.clear();
        self.filling = None;
        self.rewritten.retain(|_, first| *first < sub);
        self.renewed.retain(|_, first| *first < sub);
        self.loaded.retain(|_, (first, _)| *first < sub);
        self.writes.retain(|_, first| *first < sub);
        self.actions.rollback_to(sub);
    }
}

impl Transaction {
    pub(super) fn note_effect(&mut self, table: TableId, effect: Effect) {
        if self.is_rewriting(table) {
            return;
        }
        let effect = if self.is_filling(table) { Effect::Fill } else { effect };
        let write = Write { changes_count: self.changes.len(), table, effect };
        self.rewrites.writes.entry(write).or_insert(self.staging.sub());
    }

    pub(super) fn is_rewriting(&self, table: TableId) -> bool {
        self.rewrites.running.contains(&table)
    }

    pub(super) fn is_filling(&self, table: TableId) -> bool {
        self.rewrites.filling.is_some_and(|filled| self.view.is_within(table, filled))
    }

    /// The tables in which it has reverted the commit at this position.
    pub fn reverted_tables(&self, position: Lsn) -> BTreeSet<TableId> {
        let table_of = |change: &CatalogChange| match change {
            CatalogChange::MarkRevert { table, position: own } if *own == position => Some(*table),
            _ => None,
        };
        self.changes.iter().filter_map(table_of).collect()
    }

    /// Until this is set to `None`, what it writes to the table changes only columns that no aggregate reads.
    pub fn set_filling(&mut self, table: Option<TableId>) {
        self.rewrites.filling = table;
    }

    /// What it truncates and writes until `end_rewrite` only gives the table's rows another form or place.
    pub fn begin_rewrite(&mut self, table: TableId) {
        // All rows of a new table are inserts, unless it is a partition of an old one.
        let is_old = |id: TableId| self.base.table_by_id(id).is_some();
        let parts = self.view.tree(table).into_iter().filter(|part| !part.is_partitioned());
        for part in parts.filter(|part| is_old(table) || is_old(part.id)) {
            self.rewrites.running.insert(part.id);
            self.rewrites.rewritten.entry(part.id).or_insert(self.staging.sub());
        }
    }

    /// # Errors
    /// As `flush`, which it includes.
    #[boxed]
    pub async fn end_rewrite(&mut self) -> Result<()> {
        self.rewrites.running.clear();
        self.rewrites.successors.clear();
        self.flush().await
    }

    /// Makes the commit the refresh point of an aggregate with finished rows. Only the leader knows that rewritten rows are no change,
    /// and only until it fails. The caller has locked the aggregate, has excluded other writers of its hypertable, and has then
    /// recorded all of its dirty spans as stale.
    pub fn renew_refresh_point(&mut self, view: TableId) {
        self.rewrites.renewed.entry(view).or_insert(self.staging.sub());
    }

    /// As `renew_refresh_point`, for an aggregate whose rows come from the same dump as those of its hypertable. What the transaction
    /// has written so far is no change either, unless it writes to the hypertable again.
    pub fn renew_after_load(&mut self, view: TableId) {
        self.renew_refresh_point(view);
        self.rewrites.loaded.insert(view, (self.staging.sub(), self.changes.len()));
    }

    /// # Errors
    /// 0A000 if a subscriber could not follow the commit.
    pub(super) fn mark_rewrites(&mut self) -> Result<()> {
        let Rewrites { rewritten, renewed, loaded, writes, actions, .. } = std::mem::take(&mut self.rewrites);
        self.mark_actions(&actions, &writes)?;
        for view in renewed.into_keys() {
            let Some(aggregate) = self.view.aggregates().get(&view) else { continue };
            let is_changed = loaded.get(&view).is_none_or(|(_, count)| {
                writes.keys().any(|write| write.table == aggregate.hypertable && write.changes_count >= *count)
            });
            let own =
                if is_changed { self.change_view().own_times(&self.view, aggregate) } else { TimeRanges::default() };
            let stale = aggregate.spans_of(&own).coarsened(RANGES_MAX);
            self.change(CatalogChange::RenewRefreshPoint { view, stale, doubtful: TimeRanges::default() })?;
        }
        if rewritten.is_empty() && !self.changes.iter().any(CatalogChange::may_alter_published) {
            return Ok(());
        }
        let newest = self.cluster.catalog();
        let written = writes.keys().map(|write| write.table).collect::<BTreeSet<_>>();
        for table in rewritten.into_keys() {
            self.change(CatalogChange::MarkRewrite { table, has_writes: written.contains(&table) })?;
        }
        let judged = writes.keys().copied().chain(unsent_values(&self.changes, &self.view)).collect::<BTreeSet<_>>();
        let mut tables =
            judged.iter().filter_map(|it| newest.table_by_id(it.table).or(self.view.table_by_id(it.table)));
        if !tables.any(|table| newest.publications_with(Tag::Database(&table.database)).next().is_some()) {
            return Ok(());
        }
        self.check_assumptions(&self.changes, &newest)?;
        let mut after = CatalogState::clone(&newest);
        after.replay(newest.seq(), &self.changes)?;
        let migration = Migration { before: &newest, changes: &self.changes, after: &after };
        let unsent = migration.check(judged.iter().copied())?;
        unsent.into_iter().try_for_each(|table| {
            let has_writes = writes.keys().any(|write| write.table == table && write.effect != Effect::Fill);
            self.change(CatalogChange::MarkRewrite { table, has_writes })
        })
    }
}
