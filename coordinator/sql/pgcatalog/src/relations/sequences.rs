//! Sequences, and the columns that take their values from one.

use super::cells::{int, relation_oid};
use super::{Maker, Viewer};
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use crate::{lookups, quote_ident};
use arrow::array::{BooleanArray, Int64Array, RecordBatch};
use arrow::datatypes::Schema;
use catalog::{SequenceDef, SequencePosition};
use definitions::{ColumnDef, ColumnSource};
use planner::Relation;
use proto::TableId;
use std::sync::Arc;
use types::PgType;

pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "pg_sequence" => {
            |fill, catalog| fill.selection.sequences(catalog).iter().map(|own| definition(fill, own)).collect()
        }
        "pg_sequences" => |fill, catalog| {
            let viewer = Viewer::of(catalog);
            let sequences = fill.selection.sequences(catalog);
            let positioned = sequences.iter().zip(catalog.positions(&sequences));
            positioned.map(|(own, position)| listed(fill, &viewer, own, position)).collect()
        },
        "sequences" => |fill, catalog| {
            let is_held = |oid: u32| Viewer::of(catalog).has_any("sequence", oid, &["SELECT", "UPDATE", "USAGE"]);
            let shown =
                fill.selection.sequences(catalog).into_iter().filter(|own| !own.is_identity && is_held(own.id.0));
            shown.map(|own| standard(fill, catalog, &own)).collect()
        },
        _ => return None,
    })
}

fn definition(fill: &Filler, sequence: &SequenceDef) -> Row {
    fill.row([
        ("seqrelid", int(sequence.id.0)),
        ("seqtypid", int(sequence.ty.oid())),
        ("seqstart", Value::Int(sequence.start)),
        ("seqincrement", Value::Int(sequence.increment)),
        ("seqmax", Value::Int(sequence.max)),
        ("seqmin", Value::Int(sequence.min)),
        ("seqcache", Value::Int(sequence.cache)),
        ("seqcycle", Value::Bool(sequence.cycle)),
    ])
}

fn listed(fill: &Filler, viewer: &Viewer, sequence: &SequenceDef, position: SequencePosition) -> Row {
    let is_shown = position.is_called && viewer.may_read_sequence(sequence.id.0);
    fill.row([
        ("schemaname", Value::text(&sequence.schema)),
        ("sequencename", Value::text(&sequence.name)),
        ("sequenceowner", Value::text(&sequence.owner)),
        ("data_type", int(sequence.ty.oid())),
        ("start_value", Value::Int(sequence.start)),
        ("min_value", Value::Int(sequence.min)),
        ("max_value", Value::Int(sequence.max)),
        ("increment_by", Value::Int(sequence.increment)),
        ("cycle", Value::Bool(sequence.cycle)),
        ("cache_size", Value::Int(sequence.cache)),
        ("last_value", if is_shown { Value::Int(position.last) } else { Value::Null }),
    ])
}

/// That they go with their columns.
pub(super) fn dependencies(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    fill.selection.sequences(catalog).iter().filter_map(|sequence| dependency(fill, catalog, sequence)).collect()
}

fn dependency(fill: &Filler, catalog: &dyn SystemCatalog, sequence: &SequenceDef) -> Option<Row> {
    let (table, column) = sequence.owned_by?;
    let table = catalog.table(table)?;
    let place = table.columns.iter().position(|other| other.id == column)?;
    let class = relation_oid("pg_class");
    Some(fill.row([
        ("classid", class.clone()),
        ("objid", int(sequence.id.0)),
        ("refclassid", class),
        ("refobjid", int(table.id.0)),
        ("refobjsubid", Value::Int(place as i64 + 1)),
        ("deptype", Value::text(if sequence.is_identity { "i" } else { "a" })),
    ]))
}

fn standard(fill: &Filler, catalog: &dyn SystemCatalog, sequence: &SequenceDef) -> Row {
    let precision = match sequence.ty {
        PgType::Int2 => 16,
        PgType::Int4 => 32,
        _ => 64,
    };
    fill.row([
        ("sequence_catalog", Value::text(catalog.current_database())),
        ("sequence_schema", Value::text(&sequence.schema)),
        ("sequence_name", Value::text(&sequence.name)),
        ("data_type", Value::text(sequence.ty.to_string())),
        ("numeric_precision", Value::Int(precision)),
        ("numeric_precision_radix", Value::Int(2)),
        ("numeric_scale", Value::Int(0)),
        ("start_value", Value::text(sequence.start.to_string())),
        ("minimum_value", Value::text(sequence.min.to_string())),
        ("maximum_value", Value::text(sequence.max.to_string())),
        ("increment", Value::text(sequence.increment.to_string())),
        ("cycle_option", Value::text(if sequence.cycle { "YES" } else { "NO" })),
    ])
}

/// `pg_attribute.attidentity`.
pub(super) fn identity(column: &ColumnDef) -> &'static str {
    match column.source {
        ColumnSource::Identity { always: true } => "a",
        ColumnSource::Identity { always: false } => "d",
        _ => "",
    }
}

/// `pg_get_serial_sequence`.
pub(crate) fn serial_sequence(catalog: &dyn SystemCatalog, table: TableId, column: &str) -> Option<String> {
    let table = catalog.table(table)?;
    let owner = (table.id, table.column(column)?.id);
    let sequences = catalog.owned_sequences(table.id);
    let sequence = sequences.iter().find(|sequence| sequence.owned_by == Some(owner))?;
    Some(format!("{}.{}", quote_ident(&sequence.schema), quote_ident(&sequence.name)))
}

/// What `SELECT * FROM sequence` reads.
pub fn sequence_rows(catalog: &dyn SystemCatalog, id: TableId) -> Relation {
    let fields = vec![
        PgType::Int8.field("last_value", false),
        PgType::Int8.field("log_cnt", false),
        PgType::Bool.field("is_called", false),
    ];
    let mut sequences = lookups::by_oid(catalog, id.0).sequences(catalog);
    sequences.retain(|sequence| sequence.id == id);
    let found = catalog.positions(&sequences);
    let last = Int64Array::from_iter_values(found.iter().map(|position| position.last));
    let rest = Int64Array::from_value(0, found.len());
    let called = found.iter().map(|position| Some(position.is_called)).collect::<BooleanArray>();
    let rows =
        RecordBatch::try_new(Arc::new(Schema::new(fields)), vec![Arc::new(last), Arc::new(rest), Arc::new(called)]);
    Relation::Rows(rows.expect("as many columns as fields, and of their types"))
}
