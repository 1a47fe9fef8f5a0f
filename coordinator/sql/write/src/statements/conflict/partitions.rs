//! DO NOTHING through a partitioned table: the keys and exclusion constraints that only a partition has. Their queries are planned
//! in each run, and only for the partitions that rows reach.

use super::repeats::Repeats;
use super::{Conflict, Upsert, filtered};
use crate::assign::{internal, taken};
use crate::constraints::exclusions::Arbiter;
use crate::context::Session;
use crate::target::{Target, system_target, system_write};
use arrow::array::{RecordBatch, UInt32Array};
use definitions::{KeyDef, TableDef};
use gateway::ingest;
use gateway::ingest::{RowSet, reordered};
use proto::{Result, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::{Action, Builder, Insert};

/// A partition, and the numbers of the incoming rows that belong there.
pub(super) struct Leaf {
    table: Arc<TableDef>,
    rows: RowSet,
}

pub(super) async fn reached(session: &mut Session, upsert: &Upsert<'_>) -> Result<Vec<Leaf>> {
    let (catalog, mut found) = (session.catalog().await, BTreeMap::<TableId, RowSet>::new());
    let (mut portions, mut number) = (upsert.incoming.portions(), 0);
    while let Some(portion) = portions.next().await? {
        for leaf in session.cluster().router(&catalog, &upsert.target.table)?.leaves(&upsert.table_rows(&portion)?)? {
            found.entry(leaf).or_default().insert(number);
            number += 1;
        }
    }
    Ok(found
        .into_iter()
        .filter_map(|(id, rows)| Some(Leaf { table: Arc::clone(catalog.table_by_id(id)?), rows }))
        .collect())
}

impl Leaf {
    /// As [`Upsert::look_for_keys`], for the keys that the `parent` lacks. The rows keep their numbers.
    pub async fn look_for_keys(
        &self,
        session: &mut Session,
        parent: &Upsert<'_>,
        met: &mut RowSet,
        keys: &mut Vec<Repeats>,
    ) -> Result<()> {
        let is_own = |own: &&KeyDef| parent.conflict.arbiters.iter().all(|(key, _)| key.columns != own.columns);
        let arbiters = self.table.keys.iter().filter(is_own).map(|key| key.oid).collect::<Vec<_>>();
        if arbiters.is_empty() {
            return Ok(());
        }
        let clause = tree::Conflict { arbiters, means_all: false, update: None };
        let insert = Insert { rows: Builder::default().select(Vec::new(), None, None), conflict: None };
        let bound = system_write(system_target(&self.table), Action::Insert(Box::new(insert)));
        let target = Target::of_system(Arc::clone(&self.table), &self.table.name);
        let conflict = Conflict::prepare(session, &bound, &clause, &target, &[]).await?;

        let (mut portions, mut incoming) =
            (filtered(&parent.incoming, &self.rows, true).await?.portions(), session.spool());
        while let Some(portion) = portions.next().await? {
            let rows = reordered(&parent.table_rows(&portion)?, &parent.target.table, &self.table)?;
            let keyed = session.cluster().with_computed_keys(&self.table, ingest::check(&self.table, rows)?).await?;
            let columns = keyed.columns().iter().chain(portion.columns().last()).cloned().collect();
            incoming.push(&RecordBatch::try_new(Arc::clone(&conflict.schema), columns).map_err(internal)?)?;
        }
        let upsert = Upsert { conflict: &conflict, target: &target, incoming, params: &[] };
        upsert.look_for_keys(session, met, keys).await
    }

    /// `rows` have the columns of `parent`, and the numbers from `first` on.
    pub async fn exclusion_arbiters(
        &self,
        session: &mut Session,
        parent: &TableDef,
        rows: &RecordBatch,
        first: i64,
    ) -> Result<Vec<Arbiter>> {
        let indexes = self.table.exclusions().cloned().collect::<Vec<_>>();
        let places =
            (0..rows.num_rows() as u32).filter(|row| self.rows.contains(first + i64::from(*row))).collect::<Vec<_>>();
        if indexes.is_empty() || places.is_empty() {
            return Ok(Vec::new());
        }
        let own = reordered(&taken(rows, &UInt32Array::from(places.clone()))?, parent, &self.table)?;
        let mut arbiters = Vec::new();
        for index in &indexes {
            arbiters.push(Arbiter::new(session, &self.table, index, &own).await?.only_for(places.clone()));
        }
        Ok(arbiters)
    }
}
