//! What a stream of changes sends of each table, when it follows one or several publications.

use crate::{CatalogChange, CatalogState, Publication, PublishedAction, Tag};
use definitions::{ColumnSource, Membership, ReplicaIdentity, TableDef};
use proto::{ColumnId, Error, Result, SqlState, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::Stored;

#[derive(Debug, Clone, PartialEq)]
pub struct PublishedTable {
    /// It holds the rows, so it is not partitioned.
    pub table: Arc<TableDef>,
    /// The messages name this one: the table itself or an ancestor, whose columns have the same ids.
    pub published_as: Arc<TableDef>,
    /// In the order of `published_as`.
    pub columns: Vec<ColumnId>,
    /// A removed and an added row that agree in these columns are an update. It is empty if `columns` contain no such key.
    pub key: Vec<ColumnId>,
    /// It is `Full` unless the declared identity is the `key`.
    pub identity: ReplicaIdentity,
    pub insert: PublishedRows,
    pub update: PublishedRows,
    pub delete: PublishedRows,
    pub truncate: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum PublishedRows {
    None,
    All,
    /// Those for which at least one of the row filters is true.
    Matching(Vec<Stored>),
}

impl PublishedTable {
    /// The columns that tell an update from a delete and an insert. Unlike `key`, they need not be sent.
    pub fn pairing_key(&self) -> Option<Vec<ColumnId>> {
        if self.key.is_empty() { self.table.primary_columns() } else { Some(self.key.clone()) }
    }
}

impl CatalogState {
    /// In the order of the tables' ids.
    ///
    /// # Errors
    /// `42704` for an unknown publication, `0A000` if two have different columns of one table.
    pub fn published(&self, database: &str, publications: &[String]) -> Result<Vec<PublishedTable>> {
        let mut all = BTreeMap::<_, Vec<&Publication>>::new();
        for name in publications {
            let publication: &Publication = self.publication(database, name)?;
            for table in self.covered(publication).into_values().filter(|table| !table.is_partitioned()) {
                all.entry(table.id).or_default().push(publication);
            }
        }
        all.into_iter().map(|(id, covering)| self.published_table(self.existing_table(id)?, &covering)).collect()
    }

    /// What one publication sends of a table. `None` if either does not exist, or the publication does not cover the table.
    pub fn published_by(&self, publication: &str, table: TableId) -> Option<PublishedTable> {
        let table = self.table_by_id(table)?;
        let publication: &Publication = self.publication(&table.database, publication).ok()?;
        self.published_as(publication, table.id)?;
        self.published_table(table, &[publication]).ok()
    }

    /// For a stream without publications. Unlike [`CatalogState::published`], it includes generated columns.
    pub fn all_published(&self, database: &str) -> Vec<PublishedTable> {
        let tables = self.tables_with(Tag::Database(database));
        let tables = tables.filter(|table| self.is_publishable(table) && !table.is_partitioned());
        tables.map(|table| unfiltered(table, table, table.columns.iter().map(|own| own.id).collect())).collect()
    }

    /// All the publications contribute actions. Only those that name the highest ancestor decide the columns and the filters.
    fn published_table(&self, table: &Arc<TableDef>, covering: &[&Publication]) -> Result<PublishedTable> {
        let names =
            |own: &Publication, above: &TableDef| self.published_as(own, table.id).is_some_and(|it| it.id == above.id);
        let top = self
            .ancestors(table.id)
            .filter(|above| covering.iter().any(|own| names(own, above)))
            .last()
            .unwrap_or(table);
        let deciding = covering.iter().copied().filter(|own| names(own, top)).collect::<Vec<_>>();

        let mut lists = deciding.iter().map(|own| sent_columns(top, self.restriction(own, top)));
        let columns = lists.next().unwrap_or_default();
        if lists.any(|other| other != columns) {
            let name = format!("{}.{}", top.schema, top.name);
            let text = format!("cannot use different column lists for table \"{name}\" in different publications");
            return Err(
                Error::new(SqlState::FEATURE_NOT_SUPPORTED, text).hint("Give it the same columns in all of them.")
            );
        }

        let is_sent = |action: PublishedAction| covering.iter().any(|own| own.actions.contains(&action));
        let rows = |action: PublishedAction| {
            let sending = deciding.iter().filter(|own| own.actions.contains(&action));
            match sending.map(|own| self.restriction(own, top)?.filter.clone()).collect::<Option<Vec<_>>>() {
                Some(filters) if !filters.is_empty() => PublishedRows::Matching(filters),
                _ if is_sent(action) => PublishedRows::All,
                _ => PublishedRows::None,
            }
        };
        Ok(PublishedTable {
            insert: rows(PublishedAction::Insert),
            update: rows(PublishedAction::Update),
            delete: rows(PublishedAction::Delete),
            truncate: is_sent(PublishedAction::Truncate),
            ..unfiltered(table, top, columns)
        })
    }
}

impl CatalogChange {
    /// Whether it may truncate a table, or alter what is published, the types of columns or who may read them.
    pub fn may_alter_published(&self) -> bool {
        use CatalogChange as C;
        let is_of_chunks = matches!(
            self,
            C::AddChunk(_)
                | C::DropChunk { .. }
                | C::MarkChunk { .. }
                | C::ChangeReplica { .. }
                | C::ForgetGarbage { .. }
                | C::Tier(_)
        );
        let is_of_jobs = matches!(
            self,
            C::RecordRuns { .. } | C::EndRun { .. } | C::SetCoverage { .. } | C::RenewRefreshPoint { .. }
        );
        let is_mark = matches!(self, C::MarkActions { .. } | C::MarkRevert { .. } | C::MarkTransientRows(_));
        !(is_of_chunks || is_of_jobs || is_mark || matches!(self, C::MoveSequence { .. } | C::Assume(_)))
    }
}

fn sent_columns(table: &TableDef, membership: Option<&Membership>) -> Vec<ColumnId> {
    let is_listed = |id: &ColumnId| membership.is_none_or(|own| own.allows(*id));
    let given = table.columns.iter().filter(|column| !matches!(column.source, ColumnSource::Computed(_)));
    given.map(|column| column.id).filter(is_listed).collect()
}

fn unfiltered(table: &Arc<TableDef>, top: &Arc<TableDef>, columns: Vec<ColumnId>) -> PublishedTable {
    let declared = top.identity_key();
    // The key of a partitioned table is not valid until all its partitions have it.
    let mut keys =
        declared.into_iter().chain(top.primary_key()).filter(|key| !top.partition.invalid.contains(&key.oid));
    let key = keys.find(|key| key.columns.iter().all(|id| columns.contains(id)));
    PublishedTable {
        table: Arc::clone(table),
        published_as: Arc::clone(top),
        key: key.map(|key| key.columns.clone()).unwrap_or_default(),
        identity: if key.is_some() && key == declared { top.publishing.identity } else { ReplicaIdentity::Full },
        columns,
        insert: PublishedRows::All,
        update: PublishedRows::All,
        delete: PublishedRows::All,
        truncate: true,
    }
}
