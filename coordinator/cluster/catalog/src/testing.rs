//! Definitions for the tests of this crate and of those above it.

use definitions::{ColumnDef, Hypertable, SpaceDimension, TableDef};
use proto::{ColumnId, NodeName, TableId, TimeSlicing};
use types::PgType;

pub const WEEK_US: i64 = 7 * 24 * 3600 * 1_000_000;

/// The tutorial's table, split over `nodes`.
pub fn conditions(oid: u32, nodes: &[&str]) -> TableDef {
    let column = |id, name: &str, ty, nullable| ColumnDef { nullable, ..ColumnDef::new(ColumnId(id), name, ty) };
    TableDef {
        columns: vec![
            column(1, "time", PgType::Timestamptz, false),
            column(2, "device", PgType::Int4, true),
            column(3, "temp", PgType::Float8, true),
        ],
        next_column: ColumnId(4),
        hypertable: Some(Hypertable {
            space: Some(SpaceDimension::new(ColumnId(2), nodes.len() as u16)),
            ..Hypertable::new(
                1,
                ColumnId(1),
                TimeSlicing::new(WEEK_US).expect("a week is positive"),
                nodes.iter().map(|name| NodeName::from(*name)).collect(),
            )
        }),
        ..TableDef::new(TableId(oid), "postgres", "public", "conditions", "postgres")
    }
}
