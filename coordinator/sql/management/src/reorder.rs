//! `reorder_chunk`, `compact_chunk` and their policies. Storage sorts every segment by the hypertable's own order, and compacts by
//! itself. So no index chooses an order, and no job has to restore it.

use crate::arguments::{Arguments, void};
use crate::host::{Host, wait};
use definitions::TableDef;
use pgcatalog::{Row, Value};
use proto::Result;
use service::Notice;

const COMPACTED: &str = "chunks are compacted in the background, skipping";

/// Sorts the rows that are not sealed yet, and segments of an earlier order.
pub fn chunk(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, _, chunk) = host.chunk(args.oid("chunk"))?;
    host.check_owner(&table)?;
    wait(host.session.cluster().nodes().seal(&chunk, &table.layout()))?;
    host.notice(about_order(&table, "the chunk was sorted in the order of its hypertable, not by an index"));
    Ok(vec![void()])
}

pub fn compact(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, _, _) = host.chunk(args.oid("chunk"))?;
    host.check_owner(&table)?;
    host.notice(Notice::notice(COMPACTED));
    Ok(vec![vec![args.value("chunk").clone()]])
}

/// Adds or removes a compaction policy. The result is that of [`add_policy`].
pub fn compaction_policy(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.own_hypertable(args.oid("hypertable"))?;
    host.notice(Notice::notice(COMPACTED));
    Ok(vec![vec![Value::Int(-1)]])
}

/// Returns -1, as every function does that has skipped adding a policy.
pub fn add_policy(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    skip_policy(host, args)?;
    Ok(vec![vec![Value::Int(-1)]])
}

pub fn remove_policy(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    skip_policy(host, args)?;
    Ok(vec![void()])
}

fn skip_policy(host: &mut Host<'_>, args: &Arguments) -> Result<()> {
    let (table, _) = host.own_hypertable(args.oid("hypertable"))?;
    let message = format!("reorder policies have no effect on hypertable \"{}\", skipping", host.name_of(&table));
    host.notice(about_order(&table, &message));
    Ok(())
}

fn about_order(table: &TableDef, message: &str) -> Notice {
    let columns = table.layout().sort.into_iter().filter_map(|id| table.column_by_id(id));
    let order = columns.map(|column| column.name.as_str()).collect::<Vec<_>>().join(", ");
    Notice::notice(message)
        .detail(format!("Rows are sorted when they are sealed: by ({order}), or by time first if series are short."))
        .hint("The options timescaledb.segmentby and timescaledb.orderby choose another order.")
}
