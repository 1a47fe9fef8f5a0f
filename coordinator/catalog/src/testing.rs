//! Definitions for the tests of this crate and of those above it.

use definitions::{ColumnDef, ColumnSource, Hypertable, SpaceDimension, TableDef};
use proto::{ColumnId, NodeName, TableId, TimeSlicing};
use types::PgType;

pub const WEEK_US: i64 = 7 * 24 * 3600 * 1_000_000;

/// The tutorial's table, split over `nodes`.
pub fn conditions(oid: u32, nodes: &[&str]) -> TableDef {
    let column = |id, name: &str, ty, nullable| ColumnDef {
        id: ColumnId(id),
        name: name.to_owned(),
        ty,
        nullable,
        default: None,
        missing: None,
        comment: None,
        source: ColumnSource::Given,
        domain: Default::default(),
    };
    TableDef {
        id: TableId(oid),
        database: "postgres".to_owned(),
        schema: "public".to_owned(),
        name: "conditions".to_owned(),
        owner: "postgres".to_owned(),
        columns: vec![
            column(1, "time", PgType::Timestamptz, false),
            column(2, "device", PgType::Int4, true),
            column(3, "temp", PgType::Float8, true),
        ],
        next_column: ColumnId(4),
        hypertable: Some(Hypertable {
            integer_now: None,
            hides_nodes: false,
            had_all_nodes: None,
            further: Vec::new(),
            id: 1,
            time_column: ColumnId(1),
            slicing: TimeSlicing::new(WEEK_US).expect("a week is positive"),
            space: Some(SpaceDimension { column: ColumnId(2), hash_slices: nodes.len() as u16 }),
            distributed: true,
            replication_factor: 1,
            data_nodes: nodes.iter().map(|name| NodeName::from(*name)).collect(),
            chunk_schema: "_timescaledb_internal".to_owned(),
            chunk_prefix: "_dist_hyper_1".to_owned(),
            default_indexes: true,
            compression: None,
        }),
        keys: Vec::new(),
        checks: Vec::new(),
        triggers: Vec::new(),
        indexes: Vec::new(),
        foreign_keys: Vec::new(),
        referenced_by: Default::default(),
        query: None,
        comment: None,
        security: Default::default(),
        partition: Default::default(),
        known_schema: Default::default(),
    }
}
