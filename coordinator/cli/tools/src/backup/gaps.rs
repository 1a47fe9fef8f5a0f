//! Says which rows are missing when a chunk is left out.

use arrow::temporal_conversions::timestamp_us_to_datetime;
use catalog::CatalogState;
use definitions::ChunkDef;
use proto::SLOTS_COUNT;

/// The chunk, its table, and the rows that it has.
pub fn described(catalog: &CatalogState, chunk: &ChunkDef) -> String {
    let Some(table) = catalog.table_by_id(chunk.table) else { return format!("chunk {}", chunk.id) };
    let view = catalog.aggregate_in(table.id).and_then(|aggregate| catalog.relation_by_id(aggregate.view));
    let relation = match view.map(|view| view.place()) {
        Some((database, schema, name)) => format!("continuous aggregate {schema}.{name} in database {database}"),
        None => format!("table {}.{} in database {}", table.schema, table.name, table.database),
    };
    let Some((hypertable, (_, time))) = table.hypertable.as_ref().zip(table.time_column()) else {
        return format!("chunk {} of {relation} (all its rows)", chunk.id);
    };
    let [start, end] = [chunk.time.start(), chunk.time.end()].map(|bound| match timestamp_us_to_datetime(bound) {
        Some(instant) if !time.ty.arrow().is_integer() => format!("'{instant}+00'"),
        _ => bound.to_string(),
    });
    let slots_count = chunk.slots.iter().count();
    let space = hypertable.space.as_ref().and_then(|space| table.column_by_id(space.column));
    let share = match space.filter(|_| slots_count < SLOTS_COUNT) {
        Some(column) => format!(", for {slots_count} of the {SLOTS_COUNT} hash slots of {}", column.name),
        None => String::new(),
    };
    let (name, column) = (chunk.name(hypertable), &time.name);
    format!("chunk {name} of {relation} (the rows with {column} >= {start} AND {column} < {end}{share})")
}
