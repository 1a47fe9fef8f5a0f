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
pub(crate) use piece::mark_validated;
pub(crate) use spread::{Altered, spread};

use crate::Context;
use crate::lookup::owned;
use catalog::{CatalogChange, PartitionChange};
use proto::{Result, TableId};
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

async fn change(session: &mut dyn Context, table: TableId, change: PartitionChange) -> Result<()> {
    session.change(CatalogChange::Partition(table, change)).await
}
