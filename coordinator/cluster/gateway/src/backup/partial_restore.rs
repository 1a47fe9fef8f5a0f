//! The restore of one table or one database into a running cluster. It is one transaction, which adds the definitions and the
//! chunks and then writes the rows. Nobody else sees any of it before the commit.

use super::object_ids::renumbered_rows;
use crate::{Cluster, Transaction};
use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::compute::cast;
use arrow::error::ArrowError;
use catalog::{CatalogChange, CatalogState, ChunkMove, Numbers, Restored, Selection, errors};
use definitions::{ChunkDef, TableDef};
use proto::{Error, Result, SlotSet, SqlState, TableId, TimeRanges, boxed};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::Arc;

/// What a client sends to begin one.
#[derive(Serialize, Deserialize)]
pub struct PartialRestore {
    pub selection: Selection,
    /// An encoded `CatalogBackup`.
    pub catalog: String,
    /// The chunks that were tiered move to this cluster's tier after the commit.
    #[serde(default)]
    pub keeps_tiers: bool,
}

impl PartialRestore {
    /// # Errors
    /// 22023 for other bytes.
    pub fn decode(bytes: &[u8]) -> Result<PartialRestore> {
        serde_json::from_slice(bytes).map_err(unreadable)
    }
}

/// What a client sends to put chunks back into a table that exists.
#[derive(Serialize, Deserialize)]
pub struct ChunksFromBackup {
    /// An encoded `CatalogBackup`.
    pub catalog: String,
    /// For a continuous aggregate, its partials.
    pub table: TableId,
    pub window: TimeRanges,
    /// Whether slots send the rows, if the user has said so.
    pub publish: Option<bool>,
}

impl ChunksFromBackup {
    /// # Errors
    /// 22023 for other bytes.
    pub fn decode(bytes: &[u8]) -> Result<ChunksFromBackup> {
        serde_json::from_slice(bytes).map_err(unreadable)
    }
}

fn unreadable(error: serde_json::Error) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("cannot read what is to be restored: {error}"))
}

impl Numbers for Cluster {
    fn oid(&self) -> u32 {
        self.new_oid()
    }

    fn hypertable(&self) -> u32 {
        self.new_hypertable_id()
    }

    fn job(&self) -> u32 {
        self.new_job_id()
    }
}

impl Transaction {
    /// Makes it see a backup's catalog, so that definitions can be bound there. It must read no rows, and be aborted.
    pub fn look_at(&mut self, backup: Arc<CatalogState>) {
        self.view = backup;
    }

    /// Adds the selected definitions, and an empty chunk for each one of their tables.
    ///
    /// # Errors
    /// As `Selection::changes`. After one, abort.
    pub fn begin_partial_restore(
        &mut self,
        backup: &CatalogState,
        selection: &Selection,
        keeps_tiers: bool,
    ) -> Result<()> {
        if self.has_changes() {
            return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, "a restore needs a transaction of its own"));
        }
        for change in selection.changes(backup, &self.view, &*self.cluster)? {
            self.change(change)?;
        }
        for former in selection.tables(backup)? {
            let table = self.restored_table(former.id)?;
            backup.chunks(former.id).iter().try_for_each(|chunk| self.add_chunk_like(&table, chunk, keeps_tiers))?;
        }
        Ok(())
    }

    fn add_chunk_like(&mut self, table: &TableDef, former: &ChunkDef, keeps_tier: bool) -> Result<()> {
        let (time, slot) = (former.time.start(), former.slots.iter().next().unwrap_or_default());
        // Chunks that are older than the space column go round the nodes, as they did without it.
        let mut placed_as = Cow::Borrowed(table);
        if former.slots == SlotSet::ALL && table.hypertable.as_ref().is_some_and(|own| own.space.is_some()) {
            placed_as.to_mut().hypertable.iter_mut().for_each(|own| own.space = None);
        }
        let placed = self.private_chunk(&placed_as, (time, slot), former.created_us)?;
        let chunk = ChunkDef { id: placed.id, table: table.id, tier: None, ..former.with(placed.replicas.clone()) };
        let queued = (keeps_tier && former.wants_tier()).then(|| ChunkMove::Queue.of(&chunk));
        self.change(CatalogChange::AddChunk(Arc::new(chunk)))?;
        queued.map_or(Ok(()), |change| self.change(change))
    }

    /// `None` unless it restores a table or a database.
    pub fn restored(&self) -> Option<&Restored> {
        self.changes.iter().find_map(|change| match change {
            CatalogChange::AddRestored(restored) => Some(&**restored),
            _ => None,
        })
    }

    /// The table that has this id in the backup. A restore of the whole cluster keeps the ids.
    fn restored_table(&self, former: TableId) -> Result<Arc<TableDef>> {
        let id = self.restored().map_or(Some(former), |restored| restored.new_ids.get(&former).copied());
        id.and_then(|id| self.view.table_by_id(id)).cloned().ok_or_else(|| errors::changed_meanwhile("the table"))
    }

    /// Makes spans stale in the aggregate whose table of partials has this id in the backup. They are `TimeRanges` in JSON, or a pair
    /// of them whose second has the doubtful ones.
    ///
    /// # Errors
    /// 22023 for other bytes.
    pub fn note_stale(&mut self, former: TableId, spans: &[u8]) -> Result<()> {
        let alone = |_| serde_json::from_slice(spans).map(|stale| (stale, TimeRanges::default()));
        let (stale, doubtful) =
            serde_json::from_slice::<(TimeRanges, TimeRanges)>(spans).or_else(alone).map_err(unreadable)?;
        let doubtful = if self.view.keeps_history() { doubtful } else { TimeRanges::default() };
        let aggregate = self.view.aggregate_in(self.restored_table(former)?.id);
        let view = aggregate.ok_or_else(|| errors::changed_meanwhile("the continuous aggregate"))?.view;
        self.change(CatalogChange::RenewRefreshPoint { view, stale, doubtful })
    }

    /// Writes rows of the table that has this id in the backup, with all its columns as they are stored.
    ///
    /// # Errors
    /// As `write`.
    #[boxed]
    pub async fn write_restored(&mut self, former: TableId, rows: RecordBatch) -> Result<u64> {
        let (table, unchecked) = (self.restored_table(former)?, self.unchecked_count());
        let mut rows = with_types_of(&table, &rows).map_err(|error| {
            Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("the rows do not fit the table: {error}"))
        })?;
        if let Some(restored) = self.restored() {
            rows = renumbered_rows(&table, rows, &|oid| restored.new_oids.oid(oid));
        }
        let count = self.write(&table, rows).await?;
        // They met the exclusion constraints when they were backed up, and the table has no other rows.
        self.set_checked(unchecked);
        Ok(count)
    }
}

/// The Arrow type of an array of enums has the enum's oid and labels, which may be others now.
fn with_types_of(table: &TableDef, rows: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    let schema = table.schema();
    let columns = rows.columns().iter().zip(schema.fields()).map(|(column, field)| cast(column, field.data_type()));
    let columns = columns.collect::<Result<Vec<_>, ArrowError>>()?;
    RecordBatch::try_new_with_options(schema, columns, &RecordBatchOptions::new().with_row_count(Some(rows.num_rows())))
}
