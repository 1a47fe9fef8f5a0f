//! `merge_chunks` and `split_chunk`. Neighbouring chunks are usually on different nodes, so both write the rows again, into new chunks,
//! in the caller's transaction. The price: other writers of the hypertable wait.

use crate::arguments::{Arguments, void};
use crate::host::{Host, Rechunking};
use crate::tiers::check_untiered;
use crate::value::point_in_time;
use binder::BoundQuery;
use catalog::CatalogChange;
use cluster::locks::Mode;
use continuous::{Partials, finished};
use ddl::Context;
use ddl::errors::{invalid_value, not_allowed};
use definitions::continuous::times_of;
use definitions::{ChunkDef, TableDef};
use futures::StreamExt;
use pgcatalog::{Row, Value};
use proto::{Error, Result, TimeRange};
use std::sync::Arc;
use tree::{Builder, Column, FromItem, RelationName};

pub fn merge(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let named: Vec<&Value> = match &args.given[..] {
        [list] => list.value.elements().iter().collect(),
        _ => vec![args.value("chunk1"), args.value("chunk2")],
    };
    if named.len() < 2 {
        return Err(invalid_value("must specify at least two chunks to merge"));
    }
    let (table, first) = own_chunk(host, named[0], "merge")?;
    let mut old = vec![first];
    for name in &named[1..] {
        old.push(own_chunk(host, name, "merge")?.1);
    }
    if old.iter().any(|chunk| chunk.table != table.id) {
        return Err(refused(
            "cannot merge chunks of different hypertables",
            "Merge the chunks of each hypertable separately.",
        ));
    }
    old.sort_by_key(|chunk| chunk.time);
    if old.windows(2).any(|pair| pair[0].id == pair[1].id) {
        return Err(invalid_value("cannot merge a chunk with itself"));
    }
    if old.windows(2).any(|pair| pair[0].time.end() != pair[1].time.start()) {
        return Err(refused("cannot merge chunks that are not adjacent", "Include the chunks between them."));
    }
    let new = TimeRange::new(old[0].time.start(), old[old.len() - 1].time.end()).into_iter().collect();
    host.afterwards.rechunkings.push(Rechunking { table, old, new });
    Ok(vec![void()])
}

pub fn split(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, chunk) = own_chunk(host, args.value("chunk"), "split")?;
    let (_, time) = table.time_column().expect("a hypertable keeps its time column");
    let (start, end) = (chunk.time.start(), chunk.time.end());
    let at = point_in_time(args.argument("split_at"), &time.ty, &host.session.times()?)?.unwrap_or(start.midpoint(end));
    let (Some(before), Some(after)) = (TimeRange::new(start, at), TimeRange::new(at, end)) else {
        return Err(invalid_value("cannot split a chunk at a time that is not inside it"));
    };
    host.afterwards.rechunkings.push(Rechunking { table, old: vec![chunk], new: vec![before, after] });
    Ok(vec![void()])
}

fn own_chunk(host: &mut Host<'_>, name: &Value, verb: &str) -> Result<(Arc<TableDef>, Arc<ChunkDef>)> {
    let (table, hypertable, chunk) = host.chunk(name.as_int().and_then(|oid| u32::try_from(oid).ok()))?;
    host.check_owner(&table)?;
    if host.catalog().aggregate_in(table.id).is_some() {
        return Err(refused(
            &format!("cannot {verb} chunks of a continuous aggregate"),
            "Use set_chunk_time_interval to choose the length of new chunks.",
        ));
    }
    if hypertable.space.is_some() {
        return Err(refused(
            &format!("cannot {verb} chunks of a hypertable with a space dimension"),
            "Use set_chunk_time_interval to choose the length of new chunks.",
        ));
    }
    Ok((table, chunk))
}

impl Rechunking {
    /// A range that gets no row gets no chunk.
    pub(crate) async fn run(self, session: &mut dyn Context) -> Result<()> {
        let Rechunking { table, old, mut new } = self;
        session.exclude_writers(&table, Mode::AccessExclusive).await?;
        let views = finished::lock_over(session.host(), table.id).await?;
        let catalog = session.catalog().await;
        let are_there = old.iter().all(|chunk| catalog.chunks(table.id).contains(chunk));
        let lacks_space = |table: &&Arc<TableDef>| table.hypertable.iter().all(|own| own.space.is_none());
        let current = catalog.table_by_id(table.id).filter(|table| are_there && lacks_space(table));
        let table = current.ok_or_else(|| gateway::redefined(&table.name))?;
        let present = old.iter().filter_map(|chunk| catalog.chunk_by_id(chunk.id));
        check_untiered(&catalog, present, if old.len() > 1 { "merge the chunks" } else { "split the chunk" })?;
        let (time, _) = table.time_column().expect("a hypertable keeps its time column");
        // Retention by the time of creation must drop no row earlier than it would have.
        let youngest = old.iter().max_by_key(|chunk| chunk.created_us).expect("there is a chunk");
        let former = ChunkDef { compressed: old.iter().any(|chunk| chunk.compressed), ..ChunkDef::clone(youngest) };

        // Retiring a chunk makes its times stale, which would give finished rows today's values. They get their coverage back.
        let mut kept = Vec::new();
        for view in views {
            kept.push(Box::pin(Partials::open(session.host(), view)).await?);
        }
        let mut rows = session.rows(Arc::new(rows_of(table, &old))).await?;
        for chunk in &old {
            session.change(CatalogChange::RetireChunk { table: table.id, chunk: chunk.id }).await?;
        }
        let transaction = session.transaction();
        transaction.lock().await.begin_rewrite(table.id);
        while let Some(batch) = rows.next().await {
            let batch = batch?;
            let times = times_of(batch.column(time))?;
            while let Some(at) = new.iter().position(|range| times.values().iter().any(|time| range.contains(*time))) {
                transaction.lock().await.add_successor(table, new.remove(at), &former).await?;
            }
            session.insert(table, futures::stream::iter([Ok(batch)]).boxed()).await?;
        }
        transaction.lock().await.end_rewrite().await?;
        for partials in kept {
            partials.close_for_rewrite(session.host()).await?;
        }
        Ok(())
    }
}

fn rows_of(table: &TableDef, chunks: &[Arc<ChunkDef>]) -> BoundQuery {
    let mut builder = Builder::default();
    let row = table.columns.iter().map(|column| builder.column(&column.name, column.ty.clone())).collect::<Vec<_>>();
    let values = row.iter().map(Column::read).collect();
    let name = RelationName::ListedChunks(table.id, chunks.iter().map(|chunk| chunk.id).collect());
    BoundQuery::of(builder.select(values, Some(FromItem::relation(&table.name, name, row)), None))
}

fn refused(message: &str, hint: &str) -> Error {
    not_allowed(message).hint(hint)
}
