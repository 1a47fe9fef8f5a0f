//! What the statements of a transaction have done to each table, for publications that send only some kinds of changes.
//!
//! A stream sees only the rows that a commit has added and removed, and takes two with the same key for an update. That misleads it
//! if an update has changed a key, if there is no key, or if a key was deleted and inserted again. Where a publication treats these
//! kinds differently, the commit gets a mark that says how to read it. If no mark can say that, the commit is refused.

use super::migration::{Effect, Write};
use super::state::Transaction;
use catalog::{CatalogChange, CatalogState, Gate, Publication, PublishedAction, PublishedTable, Reading, Tag};
use definitions::{ChunkDef, TableDef};
use proto::{Error, Result, SubTxn, TableId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const ROW_ACTIONS: [PublishedAction; 3] = [PublishedAction::Insert, PublishedAction::Update, PublishedAction::Delete];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    Insert,
    Update,
    Delete,
    /// An update may have changed a unique key.
    UpdateOfKey,
    /// Several statements have updated rows. Of a row's versions in between, the order is then unknown.
    RepeatedUpdate,
    InsertAfterDelete,
    /// A delete has followed an insert or an update, so it may have removed a row of the same transaction.
    DeleteAfterWrite,
    /// As in an outbox, a row that the commit leaves no trace of may be an event for subscribers.
    DeleteAfterInsert,
}

/// By the root of each table's partitions, with the first sub-transaction that has done it.
#[derive(Default)]
pub(super) struct Actions(BTreeMap<(TableId, Action), SubTxn>);

impl Actions {
    pub(super) fn rollback_to(&mut self, sub: SubTxn) {
        self.0.retain(|_, first| *first < sub);
    }

    fn has(&self, root: TableId, action: Action) -> bool {
        self.0.contains_key(&(root, action))
    }

    /// The mark that these publications of a table need.
    fn reading(&self, root: TableId, sending: &[(&Publication, PublishedTable)]) -> Result<Option<Reading>> {
        let kinds = [Action::Insert, Action::Update, Action::Delete].into_iter().zip(ROW_ACTIONS);
        let done = kinds.filter(|(own, _)| self.has(root, *own)).map(|(_, kind)| kind).collect::<Vec<_>>();
        let has_key = sending.iter().all(|(_, sent)| sent.pairing_key().is_some());
        if !self.has(root, Action::Update) {
            return Ok((has_key && self.has(root, Action::InsertAfterDelete)).then_some(Reading::NoUpdates));
        }
        let keeps_keys = has_key && !self.has(root, Action::UpdateOfKey);
        match sending.iter().find(|(publication, _)| sends_some(publication, &done)) {
            None => Ok((!keeps_keys).then_some(Reading::AllUpdates)),
            Some(_) if keeps_keys && done.len() < ROW_ACTIONS.len() && !self.has(root, Action::RepeatedUpdate) => {
                Ok(None)
            }
            Some((publication, sent)) => Err(refusal("updating, and also inserting or deleting,", publication, sent)),
        }
    }
}

impl Transaction {
    /// `write` and `write_all` note their inserts. Whoever calls `remove`, `replace` or `write_successors` must note the reason.
    pub fn note_action(&mut self, table: TableId, action: Action) {
        if self.is_rewriting(table) || self.is_filling(table) {
            return;
        }
        let (root, sub, actions) = (self.view.root_of(table), self.staging.sub(), &mut self.rewrites.actions);
        if action == Action::UpdateOfKey {
            actions.0.entry((root, action)).or_insert(sub);
        }
        let action = if action == Action::UpdateOfKey { Action::Update } else { action };
        let implied = match action {
            // A statement that reads the transaction's own rows begins a new sub-transaction.
            Action::Update if actions.0.get(&(root, action)).is_some_and(|first| *first < sub) => {
                Some(Action::RepeatedUpdate)
            }
            Action::Insert if actions.has(root, Action::Delete) => Some(Action::InsertAfterDelete),
            Action::Delete if actions.has(root, Action::Insert) || actions.has(root, Action::Update) => {
                Some(Action::DeleteAfterWrite)
            }
            _ => None,
        };
        let is_outbox = action == Action::Delete && actions.has(root, Action::Insert);
        for action in implied.into_iter().chain(is_outbox.then_some(Action::DeleteAfterInsert)).chain([action]) {
            actions.0.entry((root, action)).or_insert(sub);
        }
    }

    /// Whether a publication needs to know if a row was inserted or updated. Shortcuts that leave this to the nodes then decline.
    pub(super) fn needs_actions(&self, table: &TableDef) -> bool {
        let selective = |own: &&Arc<Publication>| sends_some(own, &ROW_ACTIONS);
        let mut publications = self.view.publications_with(Tag::Database(&table.database)).filter(selective);
        publications
            .any(|own| self.view.tree(table.id).iter().any(|part| self.view.published_by(&own.name, part.id).is_some()))
    }

    /// Whether subscribers may be owed rows that it has added and removed again. A hand-over would not pass those on.
    pub(super) fn may_have_transient_rows(&self, table: TableId) -> bool {
        self.rewrites.actions.has(self.view.root_of(table), Action::DeleteAfterWrite)
            && self.view.table_by_id(table).is_some_and(|table| self.view.is_published(table))
    }

    /// # Errors
    /// `0A000` if a publication could not tell which changes to send, or would miss some. `55000` for a mark before the upgrade is
    /// finalized.
    pub(super) fn mark_actions(&mut self, actions: &Actions, writes: &BTreeMap<Write, SubTxn>) -> Result<()> {
        let emptied = truncated_after_writes(writes);
        if emptied.is_empty() && actions.0.keys().all(|(_, action)| *action == Action::Insert) {
            return Ok(());
        }
        let catalog = self.newest_catalog()?;
        for table in writes.keys().map(|write| write.table).collect::<BTreeSet<_>>() {
            let mut sending = sending(&catalog, table);
            if emptied.contains(&table)
                && let Some((publication, sent)) = sending.iter().find(|(_, sent)| !sent.truncate)
            {
                return Err(refusal("writing and then truncating", publication, sent));
            }
            if let Some((publication, sent)) = sending.first()
                && actions.has(catalog.root_of(table), Action::DeleteAfterInsert)
            {
                // A stream leaves such rows out of a commit that changes their table, because they may not fit its new definition.
                let is_altered = self.changes.iter().any(CatalogChange::may_alter_published)
                    && self.cluster.catalog().table_by_id(table).is_some_and(|old| *old != sent.table);
                if is_altered || emptied.contains(&table) {
                    return Err(lost_events(if is_altered { "altering" } else { "truncating" }, publication, sent));
                }
                if self.has_lone_holder(table) && catalog.allows(Gate::PublishedActions) {
                    self.change(CatalogChange::MarkTransientRows(table))?;
                }
            }
            sending.retain(|(publication, _)| sends_some(publication, &ROW_ACTIONS));
            if !sending.is_empty()
                && let Some(reading) = actions.reading(catalog.root_of(table), &sending)?
            {
                catalog.require(
                    Gate::PublishedActions,
                    "this write to a table of which only some changes are published",
                )?;
                self.change(CatalogChange::MarkActions { table, reading })?;
            }
        }
        Ok(())
    }

    /// Whether it has written to a chunk of the table whose other replicas may have to catch up from hints.
    fn has_lone_holder(&self, table: TableId) -> bool {
        let is_replicated = self.view.table_by_id(table).is_some_and(|table| self.view.placement(table).factor > 1);
        let holders_count = |held: &ChunkDef| held.replicas.iter().filter(|own| self.takes_part(&own.node)).count();
        is_replicated && self.touched.values().any(|held| held.table == table && holders_count(held) < 2)
    }
}

/// The publications that send rows of the table.
fn sending(catalog: &CatalogState, id: TableId) -> Vec<(&Publication, PublishedTable)> {
    let Some(table) = catalog.table_by_id(id).filter(|table| !table.is_partitioned()) else { return Vec::new() };
    let all = catalog.publications_with(Tag::Database(&table.database));
    let of_rows = all.filter(|own| ROW_ACTIONS.iter().any(|kind| own.actions.contains(kind)));
    of_rows.filter_map(|own| Some((&**own, catalog.published_by(&own.name, id)?))).collect()
}

/// Whether it sends some of these kinds, but not all.
fn sends_some(publication: &Publication, kinds: &[PublishedAction]) -> bool {
    (1..kinds.len()).contains(&kinds.iter().filter(|kind| publication.actions.contains(*kind)).count())
}

/// Rows that were written before a truncate are gone, so no stream can send them.
fn truncated_after_writes(writes: &BTreeMap<Write, SubTxn>) -> BTreeSet<TableId> {
    let mut truncates = BTreeMap::new();
    for write in writes.keys().filter(|write| write.effect == Effect::Truncate) {
        truncates.insert(write.table, write.changes_count);
    }
    let is_lost = |write: &&Write| {
        matches!(write.effect, Effect::Insert | Effect::Removal)
            && truncates.get(&write.table).is_some_and(|last| write.changes_count <= *last)
    };
    writes.keys().filter(is_lost).map(|write| write.table).collect()
}

fn refusal(what: &str, publication: &Publication, sent: &PublishedTable) -> Error {
    Error::unsupported(format!("{what} rows of published table \"{}\" in one transaction", sent.table.name))
        .detail(format!(
            "Publication \"{}\" sends only some of these changes, and cannot tell them apart.",
            publication.name
        ))
        .hint("Use a transaction for each kind of change, or publish all kinds.")
}

fn lost_events(what: &str, publication: &Publication, sent: &PublishedTable) -> Error {
    let table = &sent.table.name;
    Error::unsupported(format!(
        "inserting and deleting rows of published table \"{table}\", and {what} it, in one transaction"
    ))
    .detail(format!("Publication \"{}\" could not send the rows that are both inserted and deleted.", publication.name))
    .hint("Change the table and its rows in separate transactions.")
}
