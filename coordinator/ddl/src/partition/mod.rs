//! The DDL of declarative partitioning; `definitions::partition` explains the design.
//!
//! `bounds` binds keys and bounds, and `attach` creates, attaches and detaches partitions. Other statements do not know of
//! partitions: they change the table that they name, and `spread` then repeats the difference below it. `piece` gives one form to
//! all that is inherited.
//!
//! Whoever changes a tree keeps its writers out until the transaction ends.

mod attach;
mod bounds;
mod piece;
mod spread;

pub(crate) use attach::create;
pub(crate) use bounds::divide;
pub(crate) use spread::{Altered, spread};

use crate::Context;
use crate::table::owned;
use catalog::{CatalogChange, PartitionChange, errors};
use cluster::txn::locks::Mode;
use definitions::TableDef;
use proto::{Result, TableId};
use std::sync::Arc;
use syntax::ast::{PartitionCmd, QualifiedName};

/// # Errors
/// As PostgreSQL.
pub async fn run(
    session: &mut dyn Context,
    parent: &QualifiedName,
    if_exists: bool,
    partition: &QualifiedName,
    command: &PartitionCmd,
) -> Result<&'static str> {
    let tag = if *command == PartitionCmd::AttachIndex { "ALTER INDEX" } else { "ALTER TABLE" };
    session.check_writable(tag)?;
    let (parent, partition) = (&parent.schema_and_name(), &partition.schema_and_name());
    match command {
        PartitionCmd::Attach(bound) => {
            if let Some(parent) = owned(session, parent, if_exists).await? {
                attach::attach(session, &parent, partition, bound).await?;
            }
        }
        PartitionCmd::Detach(mode) => {
            if let Some(parent) = owned(session, parent, if_exists).await? {
                attach::detach(session, &parent, partition, *mode).await?;
            }
        }
        PartitionCmd::AttachIndex => spread::attach_index(session, parent, partition).await?,
    }
    Ok(tag)
}

/// Keeps the writers of the table's tree out, and returns the table as it is then.
pub(crate) async fn locked(session: &mut dyn Context, table: &TableDef) -> Result<Arc<TableDef>> {
    session.exclude_writers(table, Mode::ShareRowExclusive).await?;
    current(session, table.id).await
}

pub(crate) async fn current(session: &mut dyn Context, table: TableId) -> Result<Arc<TableDef>> {
    session.catalog().await.table_by_id(table).cloned().ok_or_else(|| errors::changed_meanwhile("the table"))
}

/// The table and all partitions below it.
pub(crate) async fn with_partitions(session: &mut dyn Context, table: TableId) -> Vec<Arc<TableDef>> {
    session.catalog().await.tree(table).into_iter().cloned().collect()
}

async fn change(session: &mut dyn Context, table: TableId, change: PartitionChange) -> Result<()> {
    session.change(CatalogChange::Partition(table, change)).await
}
