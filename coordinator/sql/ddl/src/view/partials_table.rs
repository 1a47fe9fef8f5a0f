//! The definition of the table in which a continuous aggregate stores its partials.

use crate::Context;
use crate::new_relation::{id_at, new_table};
use definitions::{ColumnDef, Compression, Hypertable, Ordering, SpaceDimension, TableDef};
use planner::Layout;
use proto::{ColumnId, TimeSlicing};

/// Partials are few: their time slices are so many times as wide as the hypertable's.
const SLICES_FACTOR: i64 = 10;
const START_COLUMN: ColumnId = ColumnId(Layout::START as u32 + 1);

/// Placed as the hypertable is, so that the partials of a series lie on the node of its rows.
pub(super) fn partials_table(
    session: &dyn Context,
    layout: &Layout,
    source: &TableDef,
    former: Option<&TableDef>,
) -> TableDef {
    let columns = layout.columns.iter().enumerate().map(|(at, (name, ty))| ColumnDef {
        nullable: at >= Layout::FIRST_KEY,
        ..ColumnDef::new(id_at(at), name, ty.clone())
    });
    let columns = columns.collect::<Vec<_>>();
    let placed = source.hypertable.clone().expect("it is a hypertable");
    let space = placed.space.as_ref().and_then(|space| {
        let own = source.column_by_id(space.column)?;
        let key = columns[Layout::FIRST_KEY..layout.first_state()]
            .iter()
            .find(|key| (&key.name, &key.ty) == (&own.name, &own.ty))?;
        Some(SpaceDimension::new(key.id, space.hash_slices))
    });
    let mut table = former.cloned().unwrap_or_else(|| {
        let id = session.cluster().new_hypertable_id();
        let width = placed.slicing.width().max(layout.bucket.length()).saturating_mul(SLICES_FACTOR);
        let slicing = TimeSlicing::new(width).expect("it is positive");
        let chunk_prefix = format!("_hyper_{id}");
        let hypertable = Hypertable {
            id,
            time_column: START_COLUMN,
            further: Vec::new(),
            slicing,
            chunk_prefix,
            default_indexes: false,
            compression: None,
            ..placed
        };
        let name = format!("_materialized_hypertable_{id}");
        TableDef { hypertable: Some(hypertable), ..new_table(session, "_timescaledb_internal".to_owned(), name) }
    });
    table.hypertable.iter_mut().for_each(|own| own.space.clone_from(&space));
    TableDef { next_column: ColumnId(columns.len() as u32 + 1), columns, ..table }
}

/// `None`: as it was.
pub(super) fn set_compression(table: &mut TableDef, layout: &Layout, is_on: Option<bool>) {
    let keys = table.columns[Layout::FIRST_KEY..layout.first_state()].iter().filter(|key| !key.ty.arrow().is_nested());
    let order_by = vec![Ordering { column: START_COLUMN, descending: false, nulls_first: false }];
    let compression = Compression { segment_by: keys.map(|key| key.id).collect(), order_by };
    let own = table.hypertable.as_mut().expect("partials are a hypertable");
    own.compression = is_on.unwrap_or(own.compression.is_some()).then_some(compression);
}
