//! A *load* is a transaction that only adds rows which its session has checked, such as an agent's request or a small `COPY`. While
//! other loads are under way, it holds its rows back, to commit them in a group.
//!
//! Invariants
//! - Held rows are either committed by [`Transaction::commit_load`] or staged by [`Transaction::send_load`]. No commit ignores them.
//! - A group is a transaction of its own. It locks its tables too, because the members' locks would end with the lease.

use super::state::Transaction;
use super::writes::{TableRows, redefined};
use crate::groups::{Group, HeldRows, Load, Reach};
use crate::{Cluster, ingest};
use arrow::compute::concat_batches;
use catalog::Gate;
use cluster::locks::{Mode, Object, Term, Wanted};
use definitions::TableDef;
use proto::budget::Buffered;
use proto::failpoint::Bug;
use proto::footprint::bytes_of;
use proto::upsert::{ColumnRule, Overwrite};
use proto::{CommitSeq, Error, Result, Shortcut, Shortcuts, SqlState, TableId, boxed};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

impl HeldRows {
    fn borrowed(&self) -> TableRows<'_> {
        TableRows { table: &self.table, rows: self.rows.clone(), overwrite: self.overwrite.as_ref() }
    }
}

impl Cluster {
    /// For a write that calls at most so many nodes. `None` while the cluster cannot commit groups.
    pub fn reach(&self, nodes_max: usize, members_min: usize) -> Option<Reach> {
        let catalog = self.catalog();
        let members_min = if proto::test_mode::groups_every_write() { 1 } else { members_min };
        catalog
            .allows(Gate::Groups)
            .then(|| Reach { nodes_count: catalog.nodes().take(nodes_max).count(), members_min })
    }
}

impl Transaction {
    /// Says that the next writes add rows to these tables, which the transaction has locked, and that nothing reads or checks those
    /// rows after they are staged. Until `commit_load` or `send_load`, it may then hold them back, unchecked against any key.
    pub fn begin_load(&mut self, role: &str, tables: &[&TableDef]) {
        let shortcuts = self.staging.shortcuts;
        let is_spread = tables.iter().any(|table| table.space_column().is_some());
        let reach = self.cluster.reach(if is_spread { usize::MAX } else { Reach::FEW_NODES }, 2);
        let (Some(first), Some(reach)) = (tables.first(), reach) else {
            return;
        };
        if self.load.is_some() || self.has_changes() || !shortcuts.allows(Shortcut::GroupedWrites) {
            return;
        }
        let key = (first.database.clone(), role.to_owned(), shortcuts);
        let ticket = self.cluster.loads.enter(key, reach, &self.cluster.clock);
        let held = shortcuts.takes(Shortcut::GroupedWrites, ticket.has_company()).then(Vec::new);
        let bytes_max = reach.member_bytes_max();
        self.load = Some(Box::new(Load { ticket, held, bytes: 0, bytes_max, memory: Vec::new() }));
    }

    pub fn holds_load(&self) -> bool {
        self.load.as_ref().and_then(|load| load.held.as_ref()).is_some_and(|held| !held.is_empty())
    }

    /// Returns whether the rows are held. Otherwise they are to be staged, after those that were held before.
    pub(super) fn hold(&mut self, tables: &[TableRows<'_>]) -> Result<bool> {
        let Some(Load { held: Some(held), bytes, bytes_max, memory, .. }) = self.load.as_deref_mut() else {
            return Ok(false);
        };
        let new_bytes = tables.iter().map(|one| bytes_of(&one.rows)).sum::<usize>();
        let listed = tables.iter().map(|one| self.view.table_by_id(one.table.id).filter(|it| is_same(it, one.table)));
        let Some(listed) = listed.collect::<Option<Vec<_>>>() else { return Ok(false) };
        if *bytes + new_bytes > *bytes_max || !Buffered::has_room() {
            return Ok(false);
        }
        for (table, one) in listed.into_iter().zip(tables).filter(|(_, one)| one.rows.num_rows() > 0) {
            let rows = ingest::check(table, one.rows.clone())?;
            held.push(HeldRows { table: Arc::clone(table), rows, overwrite: one.overwrite.cloned() });
        }
        *bytes += new_bytes;
        memory.push(Buffered::new(new_bytes));
        Ok(true)
    }

    /// Stages the rows that are held, and holds no later ones. On return their keys are checked.
    ///
    /// # Errors
    /// As [`Transaction::write_all`].
    pub async fn send_load(&mut self) -> Result<()> {
        let Some(held) = self.take_held().filter(|held| !held.is_empty()) else { return Ok(()) };
        self.send_all(&held.iter().map(HeldRows::borrowed).collect::<Vec<_>>()).await
    }

    fn take_held(&mut self) -> Option<Vec<HeldRows>> {
        let load = self.load.as_mut()?;
        load.memory.clear();
        load.held.take()
    }

    /// Commits the rows that are held, in a group. The transaction then has nothing left to commit. `None`: they are still held.
    ///
    /// # Errors
    /// `08007`: the outcome is unknown.
    #[boxed]
    pub async fn commit_load(&mut self, withdrawn: &CancellationToken) -> Result<Option<CommitSeq>> {
        let has_more = !self.changes.is_empty() || self.staging.holds_changes();
        let (cluster, shortcuts) = (Arc::clone(&self.cluster), self.staging.shortcuts);
        let Some(load) = self.load.as_mut().filter(|_| !has_more) else { return Ok(None) };
        let Some(held) = load.held.clone().filter(|held| !held.is_empty()) else { return Ok(None) };
        let committed = load.ticket.join(held, load.bytes, withdrawn, |group| carry(cluster, shortcuts, group)).await;
        if !matches!(committed, Ok(None)) {
            self.take_held();
        }
        committed
    }

    /// Stages the rows of a group's members. It waits for no lock and no key, and its commit judges what travels with the votes.
    async fn stage_loads(&mut self, members: &[Vec<HeldRows>]) -> Result<()> {
        let mut tables = BTreeMap::<(TableId, Option<&[ColumnRule]>), Vec<&HeldRows>>::new();
        for held in members.iter().flatten() {
            let rules = held.overwrite.as_ref().map(|overwrite| &overwrite.rules[..]);
            tables.entry((held.table.id, rules)).or_default().push(held);
        }
        let (owner, term) = (self.owner, Term::Transaction(self.id.number));
        let lock = |root| Wanted { owner, object: Object::Table(root), mode: Mode::RowExclusive, term };
        let locks = tables.keys().map(|(table, _)| lock(self.view.root_of(*table))).collect::<Vec<_>>();
        if self.cluster.locks.try_all(&locks).await? < locks.len() {
            return Err(Error::new(SqlState::LOCK_NOT_AVAILABLE, "a table of a group is locked"));
        }
        self.refresh()?;
        self.align_snapshot().await?;
        let joined = tables.into_values().map(|parts| self.joined(&parts)).collect::<Result<Vec<_>>>()?;
        let joined = joined.iter().map(HeldRows::borrowed).collect::<Vec<_>>();
        joined.iter().for_each(|one| self.note_inserts(one.table, &one.rows, one.overwrite));
        self.send_rows(&joined).await?;
        self.flush().await
    }

    /// The parts have one table, and the same rules.
    fn joined(&self, parts: &[&HeldRows]) -> Result<HeldRows> {
        let HeldRows { table, overwrite, .. } = parts[0];
        let listed = self.view.table_by_id(table.id);
        if !parts.iter().all(|part| listed.is_some_and(|listed| is_same(listed, &part.table)))
            || (overwrite.is_some() && !self.can_upsert(table))
        {
            return Err(redefined(&table.name));
        }
        let rows = concat_batches(&table.schema(), parts.iter().map(|part| &part.rows));
        Ok(HeldRows {
            table: Arc::clone(table),
            rows: rows.map_err(|error| Error::internal(error.to_string()))?,
            overwrite: overwrite.clone().map(|own| Overwrite { snapshot: self.snapshot.seq(), ..own }),
        })
    }
}

async fn carry(cluster: Arc<Cluster>, shortcuts: Shortcuts, group: Group<Vec<HeldRows>, CommitSeq>) {
    let members_count = group.works.len();
    let mut transaction = cluster.begin().confined_to(&group.works[0][0].table.database);
    transaction.set_shortcuts(shortcuts);
    transaction.set_client_write();
    transaction.set_lock_timeout(Some(Duration::ZERO));
    transaction.set_group(members_count);
    transaction.set_last_statement();
    let staging = async {
        transaction.stage_loads(&group.works).await?;
        // Only a member's own transaction can tell its client that an aggregate will not count its rows.
        match transaction.take_uncounted().is_empty() {
            true => Ok(()),
            false => {
                Err(Error::new(SqlState::SERIALIZATION_FAILURE, "a group writes into the history of an aggregate"))
            }
        }
    };
    if group.stage(staging).await.is_none() {
        return transaction.abort().await;
    }
    if Bug::MembersAnsweredBeforeCommit.is_on() {
        group.answer(Ok(vec![cluster.snapshot(); members_count]));
        return drop(transaction.commit().await);
    }
    let committed = transaction.commit().await;
    group.answer(committed.map(|seq| vec![seq; members_count]));
}

fn is_same(listed: &TableDef, table: &TableDef) -> bool {
    std::ptr::eq(listed, table) || listed == table
}
