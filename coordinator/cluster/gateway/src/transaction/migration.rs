//! Whether subscribers can follow a commit that changes both rows and definitions. There is no I/O here.
//!
//! A stream describes a whole commit by the catalog at its end, and sends no DDL. A subscriber has the definitions from before the
//! commit, or it is prepared for those under which the rows were written, as PostgreSQL would send them. So a write is safe if the
//! final description means the same as one of these two. Descriptions are compared, and not statements, so this covers all DDL.

use catalog::{CatalogChange, CatalogState, PublishedRows, PublishedTable, Tag};
use definitions::ReplicaIdentity;
use proto::{ColumnId, Error, Result, TableId};
use std::collections::BTreeSet;
use types::PgType;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    Insert,
    /// A delete or an update.
    Removal,
    /// The update that gives each row its value in a new column.
    Fill,
    /// The old rows get one value in this new column, such as `now()`. Nothing is sent, and a subscriber computes another value.
    UnsentValue(ColumnId),
    Truncate,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Write {
    /// How many of the transaction's changes of the catalog came before it.
    pub changes_count: usize,
    pub table: TableId,
    pub effect: Effect,
}

/// The values that the changes give to old rows without writing them, and that a subscriber cannot compute.
pub(super) fn unsent_values(changes: &[CatalogChange], after: &CatalogState) -> Vec<Write> {
    let mut writes = Vec::new();
    for (at, change) in changes.iter().enumerate() {
        if let CatalogChange::AddColumn { table, column } = change
            && column.missing.is_some()
            && column.default.as_ref().is_some_and(|default| !default.is_immutable())
        {
            let (changes_count, effect) = (at + 1, Effect::UnsentValue(column.id));
            writes.extend(after.tree(*table).into_iter().map(|part| Write { changes_count, table: part.id, effect }));
        }
    }
    writes
}

/// Why a subscriber could not apply a write.
#[derive(Clone, Copy)]
enum Mismatch {
    Name,
    Columns,
    Selection,
    Identity,
    UnknownValues,
}

pub(super) struct Migration<'a> {
    pub before: &'a CatalogState,
    pub changes: &'a [CatalogChange],
    pub after: &'a CatalogState,
}

impl Migration<'_> {
    /// `writes` are in their order. Returns the tables whose fill must not be sent, because it would arrive as new rows.
    ///
    /// # Errors
    /// `0A000` for a write that is not safe in some publication.
    pub(super) fn check(&self, writes: impl Iterator<Item = Write>) -> Result<BTreeSet<TableId>> {
        let (mut during, mut applied_count, mut unsent) = (self.before.clone(), 0, BTreeSet::new());
        for write in writes {
            self.changes[applied_count..write.changes_count].iter().try_for_each(|change| during.apply(change))?;
            applied_count = write.changes_count;
            let Some(table) = during.table_by_id(write.table).filter(|table| !table.is_partitioned()) else { continue };
            // The net effect leaves out what the transaction has done to its own rows.
            if matches!(write.effect, Effect::Removal | Effect::Fill | Effect::UnsentValue(_))
                && !self.before.has_chunks(table.id)
            {
                continue;
            }
            for publication in self.after.publications_with(Tag::Database(&table.database)) {
                let name = publication.name.as_str();
                let (written, sent) = (during.published_by(name, table.id), self.after.published_by(name, table.id));
                let verdict = match (&written, &sent) {
                    (_, Some(sent)) => self.check_sent(name, written.as_ref(), sent, write.effect),
                    (Some(written), None) => require(self.may_omit(written, write.effect), Mismatch::Selection),
                    (None, None) => Ok(()),
                };
                let Err(mismatch) = verdict else { continue };
                if write.effect != Effect::Fill || sent.as_ref().is_some_and(sends_old_rows) {
                    return Err(mismatch.refusal(&table.name, name));
                }
                unsent.insert(table.id);
            }
        }
        Ok(unsent)
    }

    fn check_sent(
        &self,
        publication: &str,
        written: Option<&PublishedTable>,
        sent: &PublishedTable,
        effect: Effect,
    ) -> Result<(), Mismatch> {
        let (top, former) = (&sent.published_as, |table: TableId| self.before.published_by(publication, table));
        if let Effect::UnsentValue(column) = effect {
            let compared = if sent.key.is_empty() { &sent.columns } else { &sent.key };
            let identifies = sends_old_rows(sent) && compared.contains(&column);
            return require(!identifies || former(sent.table.id).is_none(), Mismatch::UnknownValues);
        }
        // A subscriber knows a new partition by its root.
        let mut tables = [sent.table.id, top.id].into_iter().chain(written.map(|written| written.published_as.id));
        let verdict = match tables.find_map(former) {
            Some(known) => self.compare(&known, sent, effect),
            // A subscriber copies a table that is new to it, unless it takes it for another one.
            None => {
                let namesake = self.before.table(&top.database, &top.schema, &top.name);
                require(namesake.and_then(|table| former(table.id)).is_none(), Mismatch::Name)
            }
        };
        verdict.or_else(|mismatch| written.map_or(Err(mismatch), |written| self.compare(written, sent, effect)))
    }

    /// Whether a subscriber misses nothing if a write is not sent, because its table is no longer published at the end.
    fn may_omit(&self, written: &PublishedTable, effect: Effect) -> bool {
        let (table, top) = (written.table.id, written.published_as.id);
        let is_dropped = |id: TableId| self.after.table_by_id(id).is_none();
        match effect {
            _ if is_dropped(table) && is_dropped(top) => true,
            Effect::Insert => is_dropped(table) || written.insert == PublishedRows::None,
            Effect::Removal => !sends_old_rows(written),
            Effect::Fill | Effect::UnsentValue(_) => true,
            // Any partition that stays carries the truncate of its root.
            Effect::Truncate => {
                let mut others = self.after.tree(top).into_iter().filter(|other| !other.is_partitioned());
                let is_detached = !self.after.is_within(table, top);
                !written.truncate || (is_detached && others.any(|other| self.before.is_within(other.id, top)))
            }
        }
    }

    /// Whether a subscriber that expects `known` does the right thing with `sent`.
    fn compare(&self, known: &PublishedTable, sent: &PublishedTable, effect: Effect) -> Result<(), Mismatch> {
        let (old, new) = (&known.published_as, &sent.published_as);
        require(old.schema == new.schema && old.name == new.name, Mismatch::Name)?;
        if effect == Effect::Truncate {
            return require(known.truncate == sent.truncate, Mismatch::Selection);
        }
        require(keeps_columns(known, sent), Mismatch::Columns)?;
        require(known.insert == sent.insert, Mismatch::Selection)?;
        if effect == Effect::Insert {
            return Ok(());
        }
        require(known.update == sent.update && known.delete == sent.delete, Mismatch::Selection)?;
        // A delete and an insert can stand for an update only if the same rows are published for all three.
        let is_uniform = sent.insert == sent.update && sent.update == sent.delete;
        let keeps_updates = known.pairing_key().map_or(effect != Effect::Fill, |key| Some(key) == sent.pairing_key());
        require(is_uniform || keeps_updates, Mismatch::Identity)?;
        if sends_old_rows(sent) { self.compare_identities(known, sent) } else { Ok(()) }
    }

    /// A subscriber finds an old row by its own key, and without one by all columns.
    fn compare_identities(&self, known: &PublishedTable, sent: &PublishedTable) -> Result<(), Mismatch> {
        let is_full = sent.identity == ReplicaIdentity::Full;
        let given = if is_full { &sent.columns } else { &sent.key };
        let has_all = |needed: &[ColumnId]| needed.iter().all(|id| given.contains(id));
        let compared = if known.key.is_empty() {
            let was_withheld = |id: &ColumnId| known.table.column_by_id(*id).is_some() && !known.columns.contains(id);
            require(is_full && has_all(&known.columns) && !given.iter().any(was_withheld), Mismatch::Identity)?;
            given
        } else {
            require(has_all(&known.key), Mismatch::Identity)?;
            &known.key
        };
        // The subscriber has added the new columns beforehand, and has computed their defaults for its old rows.
        for change in self.changes {
            if let CatalogChange::AddColumn { table, column } = change
                && let Some(default) = &column.default
                && self.after.is_within(sent.table.id, *table)
            {
                require(default.is_immutable() || !compared.contains(&column.id), Mismatch::UnknownValues)?;
                require(!known.key.is_empty() || sent.table.column_by_id(column.id).is_some(), Mismatch::Identity)?;
            }
        }
        Ok(())
    }
}

impl Mismatch {
    fn refusal(self, table: &str, publication: &str) -> Error {
        let separate = "Change the definitions and the rows in separate transactions.";
        let (what, hint) = match self {
            Mismatch::Name => ("the name under which they are sent", separate),
            Mismatch::Columns => ("its published columns", separate),
            Mismatch::Selection => ("the choice of rows that are sent", separate),
            Mismatch::Identity => ("the columns that identify them", separate),
            Mismatch::UnknownValues => (
                "the values that identify them",
                "Add the column without a default, here and at the subscriber. Then fill it with UPDATE, and set the default.",
            ),
        };
        Error::unsupported(format!(
            "changing both the rows of published table \"{table}\" and {what} in one transaction"
        ))
        .detail(format!("A subscriber of publication \"{publication}\" could end up with other rows."))
        .hint(hint)
    }
}

fn require(holds: bool, mismatch: Mismatch) -> Result<(), Mismatch> {
    if holds { Ok(()) } else { Err(mismatch) }
}

fn sends_old_rows(table: &PublishedTable) -> bool {
    table.delete != PublishedRows::None || (table.update != PublishedRows::None && table.pairing_key().is_some())
}

/// A column may be dropped, or be added under a new name. All others must be sent as they were.
fn keeps_columns(known: &PublishedTable, sent: &PublishedTable) -> bool {
    let is_text = |ty: &PgType| matches!(ty, PgType::Text | PgType::Varchar(_));
    let mut expected = known.published_as.columns.iter().filter(|old| known.columns.contains(&old.id));
    expected.all(|old| match sent.published_as.column_by_id(old.id) {
        Some(new) => {
            let has_type = old.ty.oid() == new.ty.oid() || (is_text(&old.ty) && is_text(&new.ty));
            has_type && old.name == new.name && sent.columns.contains(&new.id)
        }
        None => sent.published_as.column(&old.name).is_none(),
    })
}
