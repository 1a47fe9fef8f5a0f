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

use crate::table::owned;
use crate::{Context, done, index};
use catalog::{CatalogChange, PartitionChange, errors};
use cluster::txn::locks::Mode;
use definitions::TableDef;
use proto::{Result, TableId};
use service::Outcome;
use std::sync::Arc;
use syntax::parse::{PartitionCommand, object_name};

/// # Errors
/// As PostgreSQL.
pub async fn run(session: &mut dyn Context, command: &PartitionCommand) -> Result<Outcome> {
    let tag = match command {
        PartitionCommand::Attach { .. } | PartitionCommand::Detach { .. } => "ALTER TABLE",
        PartitionCommand::AttachIndex { .. } => "ALTER INDEX",
        PartitionCommand::IndexOnly(_) => "CREATE INDEX",
    };
    session.check_writable(tag)?;
    match command {
        PartitionCommand::Attach { parent, if_exists, partition, bound } => {
            if let Some(parent) = owned(session, parent, *if_exists).await? {
                attach::attach(session, &parent, partition, bound).await?;
            }
        }
        PartitionCommand::Detach { parent, if_exists, partition, mode } => {
            if let Some(parent) = owned(session, parent, *if_exists).await? {
                attach::detach(session, &parent, partition, *mode).await?;
            }
        }
        PartitionCommand::AttachIndex { parent, index } => spread::attach_index(session, parent, index).await?,
        PartitionCommand::IndexOnly(create) => {
            let altered = Altered::table(session, &object_name(&create.table_name), true).await?;
            index::create(session, create).await?;
            altered.spread(session).await?;
        }
    }
    done(tag)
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
