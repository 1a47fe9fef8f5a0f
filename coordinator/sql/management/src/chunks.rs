//! `show_chunks` and `drop_chunks`, and `restore_chunks` and `revert`, which bring rows back.

use crate::arguments::{Arguments, void};
use crate::host::Host;
use crate::value::{boundary, point_in_time};
use catalog::CatalogChange;
use ddl::errors::invalid_value;
use ddl::{UndoDrops, Upkeep};
use definitions::{ChunkDef, Hypertable, TableDef};
use pgcatalog::{Row, Value, chunk_oid};
use proto::{Error, Result, TimeRanges};
use service::{Notice, Severity};
use std::sync::Arc;
use types::{PgType, TimeContext};

struct Window {
    /// Chunks that end at or before it.
    older_than: Option<i64>,
    /// Chunks that start at or after it.
    newer_than: Option<i64>,
    created_before: Option<i64>,
    created_after: Option<i64>,
}

impl Window {
    fn of(host: &Host<'_>, args: &Arguments, ty: &PgType) -> Result<Window> {
        let context = host.session.times()?;
        let read = |name: &str, ty: &PgType| boundary(args.argument(name), ty, &context);
        let window = Window {
            older_than: read("older_than", ty)?,
            newer_than: read("newer_than", ty)?,
            created_before: read("created_before", &PgType::Timestamptz)?,
            created_after: read("created_after", &PgType::Timestamptz)?,
        };
        let is_empty = |start: Option<i64>, end: Option<i64>| start.zip(end).is_some_and(|(start, end)| end < start);
        if is_empty(window.newer_than, window.older_than) || is_empty(window.created_after, window.created_before) {
            return Err(invalid_value("invalid time range").hint("The start of the time range must be before the end."));
        }
        Ok(window)
    }

    fn is_open(&self) -> bool {
        self.older_than.is_none()
            && self.newer_than.is_none()
            && self.created_before.is_none()
            && self.created_after.is_none()
    }

    fn holds(&self, chunk: &ChunkDef) -> bool {
        self.older_than.is_none_or(|end| chunk.time.end() <= end)
            && self.newer_than.is_none_or(|start| chunk.time.start() >= start)
            && self.created_before.is_none_or(|before| chunk.created_us < before)
            && self.created_after.is_none_or(|after| chunk.created_us > after)
    }
}

type Selection = (Arc<TableDef>, Hypertable, Vec<Arc<ChunkDef>>, bool);

fn selected(host: &mut Host<'_>, args: &Arguments) -> Result<Selection> {
    let (table, hypertable) = host.hypertable(args.oid("relation"))?;
    let time = table.column_by_id(hypertable.time_column).expect("a hypertable keeps its time column");
    let window = Window::of(host, args, &time.ty)?;
    let catalog = host.catalog();
    let all = catalog.chunks(table.id);
    let near = match (window.created_after, window.created_before) {
        (None, None) => {
            all.between(window.newer_than.unwrap_or(i64::MIN), window.older_than.unwrap_or(i64::MAX)).collect()
        }
        (after, before) => all.created_between(after.unwrap_or(i64::MIN), before.unwrap_or(i64::MAX)),
    };
    let chunks = near.into_iter().filter(|chunk| window.holds(chunk)).cloned().collect();
    Ok((table, hypertable, chunks, window.is_open()))
}

/// The chunk as a `regclass`.
pub(crate) fn object(chunk: &ChunkDef) -> Value {
    Value::Int(chunk_oid(chunk.id).into())
}

fn qualified(hypertable: &Hypertable, chunk: &ChunkDef) -> String {
    format!("{}.{}", hypertable.chunk_schema, chunk.name(hypertable))
}

pub fn show(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (_, _, chunks, _) = selected(host, args)?;
    Ok(chunks.iter().map(|chunk| vec![object(chunk)]).collect())
}

pub fn drop(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, hypertable, chunks, no_bounds) = selected(host, args)?;
    host.check_owner(&table)?;
    // Even a bound that is given as a time was most likely computed from `now()`.
    host.session.cluster().check_clock(host.session.caller().now_us)?;
    if no_bounds {
        return Err(invalid_value("invalid time range for dropping chunks")
            .hint("At least one of older_than/newer_than or created_before/created_after must be provided."));
    }
    let catalog = host.catalog();
    let is_by_age = ["newer_than", "created_before", "created_after"].iter().all(|bound| args.value(bound).is_null());
    if catalog.aggregate_in(table.id).is_some() && !is_by_age {
        return Err(Error::unsupported("dropping chunks of a continuous aggregate by anything but older_than")
            .hint("Pass only older_than."));
    }
    let is_aggregated = catalog.is_aggregated(table.id);
    if is_aggregated {
        host.afterwards.upkeep.push(Upkeep::DropChunks(table.id, chunks.clone()));
    }
    let mut rows = Vec::with_capacity(chunks.len());
    for chunk in chunks {
        let name = qualified(&hypertable, &chunk);
        if args.bool("verbose", false) {
            host.notice(Notice { severity: Severity::Info, ..Notice::notice(format!("dropping chunk {name}")) });
        }
        if !is_aggregated {
            host.catalog().check_chunks_droppable(table.id)?;
            host.change(CatalogChange::DropChunk { table: table.id, chunk: chunk.id })?;
        }
        rows.push(vec![Value::text(name)]);
    }
    Ok(rows)
}

pub fn restore(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let (table, _) = host.own_hypertable(args.oid("relation"))?;
    let since_us = dropped_since(args, &host.session.times()?)?;
    let (_, time) = table.time_column().expect("a hypertable keeps its time column");
    let context = host.session.times()?;
    let read = |name: &str| boundary(args.argument(name), &time.ty, &context);
    let window = TimeRanges::between(read("newer_than")?.unwrap_or(i64::MIN), read("older_than")?.unwrap_or(i64::MAX));
    if window.is_empty() {
        return Err(invalid_value("invalid time range").hint("The start of the time range must be before the end."));
    }
    let publish = (!args.value("publish").is_null()).then(|| args.bool("publish", false));
    host.afterwards.upkeep.push(Upkeep::UndoDrops(UndoDrops { table: table.id, since_us, window, publish }));
    Ok(vec![void()])
}

pub fn revert(host: &mut Host<'_>, args: &Arguments) -> Result<Vec<Row>> {
    let table = host.table(args.oid("relation"))?;
    host.check_owner(&table)?;
    let position = args.text("lsn").ok_or_else(|| invalid_value("lsn cannot be NULL"))?.parse()?;
    host.afterwards.upkeep.push(Upkeep::Revert(table.id, position));
    Ok(vec![void()])
}

/// An interval counts back from now whatever its sign: `drop_chunks` takes a positive one, and `FOR SYSTEM_TIME` a negative one.
fn dropped_since(args: &Arguments, context: &TimeContext) -> Result<i64> {
    let time_us = point_in_time(args.argument("dropped_since"), &PgType::Timestamptz, context)?;
    let time_us = time_us.ok_or_else(|| invalid_value("dropped_since cannot be NULL"))?;
    let is_interval = match args.value("dropped_since") {
        Value::Text(text) => text.starts_with('-') || text.ends_with("ago"),
        value => matches!(value, Value::Interval(_)),
    };
    Ok(if is_interval { context.now_us.saturating_sub_unsigned(time_us.abs_diff(context.now_us)) } else { time_us })
}
