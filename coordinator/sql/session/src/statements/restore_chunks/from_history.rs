//! `restore_chunks` undoes drops, the latest first. Each chunk is read as it was just before its drop, which is what aggregates
//! have counted and what subscribers have.

use super::run::{Report, Run, lock};
use crate::query;
use crate::scope::commits::Since;
use crate::session::Session;
use binder::BoundQuery;
use catalog::{CatalogChange, CatalogState, ChunkRestore, Period};
use ddl::UndoDrops;
use definitions::{ChunkDef, TableChunks, TableDef};
use futures::TryStreamExt;
use planner::Relation;
use proto::{CommitSeq, Lsn, Result, SqlState, TableId, TimeRanges};
use resources::interrupt;
use service::{Notice, RowStream};
use std::sync::Arc;
use tree::{Builder, Column, FromItem, RelationName};

/// The chunks that one commit has dropped, with the snapshot and the catalog before it.
struct Dropped {
    snapshot: CommitSeq,
    then: Arc<CatalogState>,
    chunks: Vec<Arc<ChunkDef>>,
}

/// # Errors
/// `72000` for a time before the history; those of `ChunkRestore`, and of an INSERT.
pub async fn undo_drops(session: &mut Session, undo: UndoDrops) -> Result<()> {
    let today = lock(session, undo.table).await?;
    let plan = ChunkRestore::new(Arc::clone(&today), undo.table, undo.window)?;
    restore(session, &today, plan, Since::Time(undo.since_us), undo.publish).await.map(drop)
}

/// As [`undo_drops`], for the commit at this position alone. Returns the number of rows.
pub async fn undo_drops_of(session: &mut Session, table: TableId, position: Lsn) -> Result<u64> {
    let today = lock(session, table).await?;
    let plan = ChunkRestore::new(Arc::clone(&today), table, TimeRanges::between(i64::MIN, i64::MAX))?;
    restore(session, &today, plan, Since::Position(position), None).await
}

async fn restore(
    session: &mut Session,
    today: &CatalogState,
    mut plan: ChunkRestore,
    since: Since,
    publish: Option<bool>,
) -> Result<u64> {
    // It keeps the past readable until the function returns.
    let reader = Arc::clone(session.txn.handle().lock().await.snapshot());
    let period = since.period(&session.txn.cluster, &reader)?;
    let mut all = drops(&period, &mut plan)?;
    if let Since::Position(position) = since {
        all.retain(|dropped| period.positions.commit(CommitSeq(dropped.snapshot.0 + 1)) == position);
    }
    let mut snapshots = Vec::new();
    for dropped in all.into_iter().rev() {
        if plan.add_step(dropped.then, &dropped.chunks)? {
            snapshots.push(dropped.snapshot);
        }
    }

    let mut run = Run::new(today, plan, publish)?;
    for (step, snapshot) in snapshots.into_iter().enumerate() {
        Box::pin(run.begin_step(session, step)).await?;
        for (table, chunks) in run.plan.steps[step].sources() {
            let mut rows = Box::pin(read(session, &table, &chunks, snapshot)).await?;
            while let Some(batch) = rows.try_next().await? {
                run.store(session, table.id, &batch).await?;
            }
        }
    }
    let rows_count = run.rows_count;
    let Report { notes, summary } = Box::pin(run.finish(session)).await?;
    for note in notes {
        session.client.notice(&session.txn, Notice::warning(SqlState::WARNING, note));
    }
    session.client.notice(&session.txn, Notice::notice(format!("restored {summary}")));
    Ok(rows_count)
}

/// The oldest first. A chunk that has been put back since is only counted in the plan, because its successor has its rows.
fn drops(period: &Period, plan: &mut ChunkRestore) -> Result<Vec<Dropped>> {
    let (id, mut all): (TableId, Vec<Dropped>) = (plan.table.id, Vec::new());
    let mut catalog = period.catalog_at(period.after)?;
    for (seq, changes) in period.commits() {
        interrupt::check()?;
        let mut chunks = Vec::new();
        for change in changes.iter() {
            match change {
                CatalogChange::DropChunk { table, chunk } if *table == id => {
                    chunks.extend(catalog.chunks(id).get(*chunk).cloned());
                }
                CatalogChange::CloseGap { table, chunk, time, slots } if *table == id => {
                    let is_late = catalog.lacks_late_chunk(id, *chunk);
                    for earlier in &mut all {
                        let count = earlier.chunks.len();
                        earlier.chunks.retain(|it| {
                            if is_late {
                                return it.id != *chunk;
                            }
                            it.time.end() <= time.start() || time.end() <= it.time.start() || !it.slots.overlaps(slots)
                        });
                        plan.superseded_count += count - earlier.chunks.len();
                    }
                }
                _ => {}
            }
        }
        if !chunks.is_empty() {
            all.push(Dropped { snapshot: CommitSeq(seq.0 - 1), then: Arc::new(catalog.clone()), chunks });
        }
        catalog.replay(*seq, changes)?;
    }
    all.retain(|dropped| !dropped.chunks.is_empty());
    Ok(all)
}

async fn read(
    session: &mut Session,
    table: &Arc<TableDef>,
    chunks: &[Arc<ChunkDef>],
    snapshot: CommitSeq,
) -> Result<RowStream> {
    let (newest, mut placed) = (session.txn.cluster.catalog(), Vec::new());
    for chunk in chunks {
        placed.push(match newest.chunk_by_id(chunk.id) {
            Some(listed) => Arc::clone(listed),
            None => Arc::new(chunk.with(newest.remaining_replicas(chunk)?)),
        });
    }
    let choice = Arc::new(session.txn.handle().lock().await.replica_choice().await?);
    let chunks = choice.of_table(table.id, &placed.into_iter().collect::<TableChunks>(), None);
    let name = RelationName::Chunks(table.id);
    let own = vec![(name.clone(), Relation::Past { def: Arc::clone(table), chunks, snapshot })];

    let mut builder = Builder::default();
    let row = table.columns.iter().map(|column| builder.column(&column.name, column.ty.clone())).collect::<Vec<_>>();
    let values = row.iter().map(Column::read).collect();
    let all = BoundQuery::of(builder.select(values, Some(FromItem::relation(&table.name, name, row)), None));
    let plan = query::prepare_bindable(session, Arc::new(all), &own).await?;
    Ok(query::rows_with(session, &plan, &[], &own).await?.1)
}
