//! Moving chunks to the tier and back. The functions say in the catalog where a chunk is wanted, and the leader moves it.

use crate::arguments::{Arguments, void};
use crate::host::{Host, wait};
use crate::placement::replicas;
use crate::scheduling::policies::{self, Kind};
use catalog::temporary::is_temporary;
use catalog::{CatalogState, ChunkKey, ChunkMove, Relation};
use cluster::admin::ReplicaGoal;
use ddl::errors::{duplicate_object, invalid_value, undefined_object, wrong_object, wrong_state};
use ddl::skip_or;
use definitions::{ChunkDef, TableDef};
use pgcatalog::{Row, Value};
use proto::{ChunkId, Error, Result, SqlState};
use service::Notice;
use std::sync::Arc;

/// Queues a chunk or a plain table. One that has changed in the tier is written again.
pub fn tier(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, chunk, name) = replicas::chunk(host, args.oid("chunk"))?;
    host.check_owner(&table)?;
    if is_temporary(&table.schema) || table.query.is_some() {
        return Err(wrong_object("cannot tier a temporary table or a materialized view"));
    }
    let cluster = Arc::clone(host.session.cluster());
    wait(cluster.tier())?;
    let is_unchanged = || {
        let stats = wait(cluster.nodes().tier_stats(std::slice::from_ref(&chunk), false));
        stats.map(|all| all.values().all(|stats| stats.late_rows + stats.removed_rows == 0))
    };
    if chunk.wants_tier() && (chunk.is_moving() || is_unchanged()?) {
        let state = if chunk.is_moving() { "queued for tiering" } else { "tiered" };
        let error = duplicate_object(format!("chunk \"{name}\" is already {state}"));
        skip_or(host.session, args.bool("if_not_tiered", false), error)?;
    } else {
        host.change(ChunkMove::Queue.of(&chunk))?;
    }
    Ok(vec![void()])
}

/// Commits by itself. The statement then waits until all replicas have the rows back.
pub fn untier(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    host.session.caller().check_no_block("untier_chunk()")?;
    let name = args.text("chunk").ok_or_else(|| invalid_value("chunk cannot be NULL"))?;
    let (table, chunk) = named(host, name)?;
    host.check_owner(&table)?;
    if !chunk.uses_tier() {
        host.notice(Notice::notice(format!("chunk \"{name}\" is not tiered, skipping")));
        return Ok(vec![void()]);
    }
    // The move would wait for this transaction's rows, and would not see its definitions.
    let transaction = host.session.transaction();
    if wait(transaction.lock()).has_changes() {
        let message = "untier_chunk() cannot run in a transaction that has made changes";
        return Err(Error::new(SqlState::ACTIVE_SQL_TRANSACTION, message).hint("Commit first."));
    }
    wait(host.session.cluster().change(vec![ChunkMove::Untier.of(&chunk)]))?;
    host.afterwards.goals.push(ReplicaGoal::Settled(ChunkKey::of(&chunk)));
    Ok(vec![void()])
}

/// A plain table, or a chunk. As in TimescaleDB, a chunk's schema need not be given or be in the search path.
fn named(host: &mut Host<'_>, text: &str) -> Result<(Arc<TableDef>, Arc<ChunkDef>)> {
    let (catalog, qualified) = (host.catalog(), syntax::qualified_name(text)?);
    if let Some(Relation::Table(table)) = host.session.caller().find(&catalog, &qualified) {
        return replicas::chunk(host, Some(table.id.0)).map(|(table, chunk, _)| (table, chunk));
    }
    let (schema, name) = qualified;
    let number = name.strip_suffix("_chunk").and_then(|rest| rest.rsplit_once('_')?.1.parse().ok());
    let found = number.and_then(|number| {
        let chunk = catalog.chunk_by_id(ChunkId(number))?;
        let table = catalog.table_by_id(chunk.table).filter(|table| table.database == host.session.database())?;
        let hypertable = table.hypertable.as_ref()?;
        let is_meant = chunk.name(hypertable) == name && schema.is_none_or(|schema| schema == hypertable.chunk_schema);
        is_meant.then(|| (Arc::clone(table), Arc::clone(chunk)))
    });
    found.ok_or_else(|| undefined_object("chunk not found").detail(format!("\"{text}\" is not a chunk.")))
}

/// The chunks that have not reached the tier yet leave the queue.
pub fn remove_policy(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    if policies::remove(host, args, "hypertable", Kind::Tiering)? {
        let (table, catalog) = (host.table(args.oid("hypertable"))?, host.catalog());
        for chunk in catalog.chunks_in(table.id).filter(|chunk| chunk.wants_tier() && !chunk.is_tiered()) {
            host.change(ChunkMove::Untier.of(chunk))?;
        }
    }
    Ok(vec![void()])
}

/// A table keeps nothing about the tier but its policy and its chunks, so this only checks that they are gone.
pub fn disable(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let ((table, _), catalog) = (host.own_hypertable(args.oid("hypertable"))?, host.catalog());
    if policies::existing(host, &table, |job| Kind::Tiering.is_of(job)).is_some() {
        let message = format!("cannot disable tiering because \"{}\" has a tiering policy", host.name_of(&table));
        return Err(wrong_state(message).hint("Call remove_tiering_policy first."));
    }
    check_untiered(&catalog, catalog.chunks_in(table.id), "disable tiering")?;
    Ok(vec![void()])
}

/// Gives the number of claims that other clusters had.
pub fn claim(host: &mut Host<'_>, _: &Arguments) -> Result<Vec<Row>> {
    host.session.caller().check_no_block("claim_tier()")?;
    host.session.check_writable("claim_tier()")?;
    host.check_superuser("claim the tier")?;
    Ok(vec![vec![Value::Int(wait(host.session.cluster().claim_tier())? as i64)]])
}

/// Guards an `action` that would bring all rows of the chunks back to the nodes' disks, which may be too small for them.
///
/// # Errors
/// `55000` if one of them is in the tier, or on its way there or back.
pub fn check_untiered<'a>(
    catalog: &CatalogState,
    mut chunks: impl Iterator<Item = &'a Arc<ChunkDef>>,
    action: &str,
) -> Result<()> {
    let Some(chunk) = chunks.find(|chunk| chunk.uses_tier()) else { return Ok(()) };
    let table = catalog.table_by_id(chunk.table).expect("a chunk has a table");
    let name = table.hypertable.as_ref().map_or_else(|| table.name.clone(), |hypertable| chunk.name(hypertable));
    Err(wrong_state(format!("cannot {action} because \"{name}\" is tiered"))
        .hint("Bring the tiered and queued chunks back with untier_chunk first."))
}
