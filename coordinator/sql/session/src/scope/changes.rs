//! `FROM t FOR SYSTEM_TIME CHANGES SINCE '…'`: the rows that commits have added to today's table or removed from it, up to the
//! statement's snapshot.
//!
//! Invariants
//! - The table as of that time, with these changes, is the table of the snapshot. So the drop of a chunk removes its rows, and a
//!   rewrite adds them again. Whatever else alters rows without writing them is refused.
//! - A role sees no more than it could read `AS OF` each moment in between.

use super::commits::Since;
use super::past::{Present, check_rows_unchanged, former_conditions, same_inputs, update_type, visible_part};
use super::relations::StatementRelations;
use catalog::temporary::is_temporary;
use catalog::{CatalogChange, CatalogState, ChunkKey, PartitionChange, Period, Relation as Found};
use definitions::{ChunkDef, ColumnDef, TableDef};
use planner::{Relation, Restricted};
use proto::{CommitSeq, Error, Result, ScanWindow, SqlState};
use resources::interrupt;
use std::collections::BTreeSet;
use std::sync::Arc;
use tree::{Reader, RelationName};

/// What the commits of a period have done to the chunks of a table and its partitions.
struct Replay<'a> {
    table: &'a TableDef,
    /// The snapshot with which it began.
    after: CommitSeq,
    /// After the commits so far.
    catalog: CatalogState,
    dropped: Vec<(Arc<ChunkDef>, CommitSeq)>,
}

impl Present {
    pub fn changes(
        &self,
        relations: &StatementRelations,
        name: &RelationName,
        since: &str,
    ) -> Result<Option<Relation>> {
        let (times, today) = (relations.host.system.session_times()?, &relations.catalog);
        today.check_not_restoring()?;
        let table = match relations.find(name) {
            None => return Ok(None),
            Some(Found::Table(table)) if !is_temporary(&table.schema) => table,
            Some(other) => {
                let text = format!("\"{}\" is not a permanent table", other.name());
                return Err(Error::new(SqlState::WRONG_OBJECT_TYPE, text));
            }
        };
        let source =
            RelationName::Changes { table: Box::new(RelationName::unchecked(table.id)), since: since.to_owned() };
        let (mut part, mut hidden) = (None, BTreeSet::new());
        let mut check_access = |then: &CatalogState| -> Result<()> {
            if let Some(def) = then.table_by_id(table.id).filter(|_| name.reader() != Reader::System)
                && let Some(visible) = visible_part(relations, then, def, &source)?
            {
                hidden
                    .extend(visible.hidden_columns.iter().filter_map(|name| def.column(name)).map(|column| column.id));
                part = Some(visible);
            }
            Ok(())
        };
        check_access(today)?;
        let (reader, since) = (self.reader()?, Since::parse(since, &times)?);
        let period_since = |since| relations.host.commits.since(since, &self.cluster, &reader);
        // A table that is younger than the history has lost none of its changes.
        let is_whole = |all: &Arc<Period>| all.catalog_at(all.after).is_ok_and(|it| it.table_by_id(table.id).is_none());
        let period = match period_since(since) {
            Err(error) if error.code == SqlState::SNAPSHOT_TOO_OLD => {
                period_since(Since::Start).ok().filter(is_whole).ok_or(error)?
            }
            period => period?,
        };
        // The chunks that policies read, with the first snapshot at which they applied to any rows.
        let mut inputs = None;
        let replay = Replay::of(table, &period, since, |then| {
            check_access(then)?;
            let Some(def) = then.table_by_id(table.id).filter(|_| name.reader() != Reader::System) else {
                return Ok(());
            };
            let conditions = former_conditions(relations, then, def)?;
            if !conditions.is_empty() {
                let chunks = same_inputs(relations, then, &conditions)?;
                inputs.get_or_insert((chunks, then.seq().max(period.after)));
            }
            Ok(())
        })?;
        if let Some((chunks, since)) = inputs {
            check_rows_unchanged(relations, &chunks, since)?;
        }
        replay.check_columns(today)?;

        let mut window = ScanWindow::after(replay.after);
        let kept = replay.catalog.chunks_in(table.id).map(|chunk| today.chunk(ChunkKey::of(chunk)).unwrap_or(chunk));
        let (mut chunks, newest) = (kept.cloned().collect::<Vec<_>>(), self.cluster.catalog());
        for (chunk, seq) in &replay.dropped {
            window.dropped.extend(chunk.replicas.iter().map(|replica| (replica.id, *seq)));
            chunks.push(Arc::new(chunk.with(newest.remaining_replicas(chunk)?)));
        }
        relations.reads.iter().for_each(|reads| reads.note_whole(table.id));
        let chunks = relations.replicas.of_table(table.id, &chunks.into_iter().collect(), None);
        let whole = Relation::window(table, chunks, window, reader.seq());
        let Some(part) = part else { return Ok(Some(whole)) };
        let hidden = table.columns.iter().filter(|column| hidden.contains(&column.id));
        let hidden_columns = hidden.map(|column| column.name.clone()).collect();
        Ok(Some(Relation::Restricted(Arc::new(Restricted { table: whole.table().cloned(), hidden_columns, ..part }))))
    }
}

/// Why `'-infinity'` does not reach back to the beginning of this period, if it does not.
pub fn obstacle(table: &TableDef, period: &Period) -> Option<Error> {
    Replay::of(table, period, Since::Time(i64::MIN), |_| Ok(())).err()
}

impl<'a> Replay<'a> {
    /// `check_access` is given each catalog in which the table may have rows. [`Since::Start`] begins after the last commit that
    /// would be refused.
    fn of(
        table: &'a TableDef,
        period: &Period,
        since: Since,
        mut check_access: impl FnMut(&CatalogState) -> Result<()>,
    ) -> Result<Replay<'a>> {
        let begin =
            |after| period.catalog_at(after).map(|catalog| Replay { table, after, catalog, dropped: Vec::new() });
        let mut replay = begin(period.after)?;
        let mut commits = period.commits();
        loop {
            interrupt::check()?;
            if replay.catalog.has_chunks(table.id) {
                check_access(&replay.catalog)?;
            }
            let Some((seq, changes)) = commits.next() else { return Ok(replay) };
            match replay.apply(*seq, changes) {
                Err(error) if since == Since::Start && error.code == SqlState::FEATURE_NOT_SUPPORTED => {
                    replay = begin(*seq)?
                }
                applied => applied?,
            }
        }
    }

    fn apply(&mut self, seq: CommitSeq, changes: &[CatalogChange]) -> Result<()> {
        let (id, before, mut after) = (self.table.id, &self.catalog, self.catalog.clone());
        after.replay(seq, changes)?;
        self.check_columns(&after)?;
        for change in changes {
            match change {
                CatalogChange::Partition(other, PartitionChange::Renumber { .. })
                    if self.has_had_rows() && before.share_rows(id, *other) =>
                {
                    return Err(self.refusal("its columns were reordered for a new parent"));
                }
                CatalogChange::Partition(other, PartitionChange::Attach { .. } | PartitionChange::Detach) => {
                    let mut kept = before.chunks_in(*other).filter(|chunk| after.chunk(ChunkKey::of(chunk)).is_some());
                    if kept.any(|chunk| before.is_within(chunk.table, id) != after.is_within(chunk.table, id)) {
                        return Err(self.refusal("a partition with rows was attached or detached"));
                    }
                }
                _ => {}
            }
        }
        let dropped = after.changed_chunks(before).into_iter().filter_map(|(old, new)| old.filter(|_| new.is_none()));
        self.dropped.extend(dropped.filter(|chunk| before.is_within(chunk.table, id)).map(|chunk| (chunk, seq)));
        self.catalog = after;
        Ok(())
    }

    fn has_had_rows(&self) -> bool {
        !self.dropped.is_empty() || self.catalog.has_chunks(self.table.id)
    }

    /// The rows so far must mean the same with the columns of the `later` catalog.
    fn check_columns(&self, later: &CatalogState) -> Result<()> {
        let versions = self.catalog.table_by_id(self.table.id).zip(later.table_by_id(self.table.id));
        let Some((old, new)) = versions.filter(|(old, new)| old.columns != new.columns && self.has_had_rows()) else {
            return Ok(());
        };
        let is_redefined = |column: &&ColumnDef| {
            let mut ty = column.ty.clone();
            update_type(&mut ty, later);
            let now = new.column_by_id(column.id).or_else(|| new.column(&column.name));
            now.is_some_and(|now| now.id != column.id || now.ty != ty || now.missing != column.missing)
        };
        match old.columns.iter().find(is_redefined) {
            Some(column) => Err(self.refusal(&format!("column \"{}\" was redefined", column.name))),
            None => Ok(()),
        }
    }

    fn refusal(&self, cause: &str) -> Error {
        Error::unsupported(format!("reading the changes of table \"{}\" from before {cause}", self.table.name))
            .hint("Give a later time, or read the table FOR SYSTEM_TIME AS OF that time.")
    }
}
