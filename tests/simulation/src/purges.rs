//! `VACUUM FULL` runs beside the leader's own purges, while columns come and go. In the end, no file has a deleted value.
//!
//! The added columns hold *marks*, which name their column and the value of their row. Logs have them as they are, and so do the
//! statistics of segments. Most segments here have few rows, so their bounds stand for their pages.

use crate::executor::{Host, one_of};
use crate::session::Session;
use crate::tables::{self, Row, Rows};
use crate::world::World;
use catalog::CatalogState;
use definitions::{ColumnDef, TableDef};
use gateway::Cluster;
use proto::{ColumnId, Result};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use storage::Vfs;

/// The upper half of a mark. The lower one has 8 bits of the column and 24 of the value.
const PATTERN: i64 = 0x5ec2_e7a1;
const NAME_PREFIX: &str = "marked";
const DIRS: [&str; 4] = ["/node", "/node/log", "/node/segments", "/node/indexes"];

pub fn next_column(table: &TableDef) -> ColumnDef {
    ColumnDef { name: format!("{NAME_PREFIX}{}", table.next_column), ..tables::next_column(table) }
}

/// The value of an added column in this row.
pub fn mark(column: &ColumnDef, row: Row) -> Option<i64> {
    let ColumnId(id) = column.id;
    column
        .name
        .starts_with(NAME_PREFIX)
        .then(|| (PATTERN << 32) | (i64::from(id as u8) << 24) | (row.value & 0xff_ffff))
}

pub async fn vacuum_full(session: &Session, cluster: &Arc<Cluster>) -> Result<()> {
    let txn = session.begin(cluster).await?;
    let ids = txn.catalog().tables().map(|table| table.id).filter(|id| tables::is_updated(*id)).collect::<Vec<_>>();
    let (table, until) = (one_of(&ids), txn.snapshot().seq());
    session.world.note_critical_step(Host::Server(session.server));
    let left = cluster.purge(vec![table], until).await?;
    session.world.count(if left.is_empty() { "vacuum" } else { "vacuum that leaves something" });
    drop(txn);
    Ok(())
}

/// Every mark on the nodes' disks belongs to one of these rows, and to a column that its table still has.
pub fn check_files(world: &World, catalog: &CatalogState, rows: &Rows) -> std::result::Result<(), String> {
    let mut live = BTreeSet::new();
    for (key, row) in rows {
        live.extend(catalog.table_by_id(key.table).unwrap().columns.iter().filter_map(|column| mark(column, *row)));
    }
    for index in world.machines() {
        let disk = world.disk(Host::Node(index));
        for dir in DIRS.map(Path::new) {
            for path in disk.list(dir).unwrap_or_default().iter().map(|name| dir.join(name)) {
                let bytes = disk.contents(&path).unwrap_or_default();
                let mut numbers = bytes.windows(8).map(|eight| i64::from_le_bytes(eight.try_into().unwrap()));
                if let Some(found) = numbers.find(|number| number >> 32 == PATTERN && !live.contains(number)) {
                    world.count("deleted value found before its purge");
                    let (column, value) = ((found >> 24) & 0xff, found & 0xff_ffff);
                    return Err(format!(
                        "{} of node {index} keeps the value {value} of column {column}",
                        path.display()
                    ));
                }
            }
        }
    }
    Ok(())
}
