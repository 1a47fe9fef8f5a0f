//! Makes a table the hypertable that its label in a dump describes.

use super::dimensions::{add_dimension, column};
use super::hypertable;
use crate::arguments::Arguments;
use crate::host::Host;
use catalog::CatalogChange;
use ddl::CompressionOptions;
use definitions::{DimensionKind, Ordering, TableDef};
use pgcatalog::{CompressionLabel, HypertableLabel, Value};
use proto::Result;

/// # Errors
/// As `create_hypertable`, `add_dimension` and the options of compression.
pub fn apply(label: &HypertableLabel, host: &mut Host<'_>, table: &TableDef) -> Result<()> {
    let relation = ("hypertable", Value::Int(table.id.0.into()));
    let arguments = [
        relation.clone(),
        ("time_column_name", Value::text(&label.time)),
        ("chunk_time_interval", Value::Int(label.interval)),
        ("create_default_indexes", Value::Bool(false)),
    ];
    hypertable::create(host, &Arguments::named("create_hypertable", &arguments))?;
    let space = label.space.iter().map(|(column, hash_slices)| (column, DimensionKind::Hash(*hash_slices)));
    for (column, partitioning) in space.chain(label.further.iter().map(|(column, by)| (column, *by))) {
        let size = match partitioning {
            DimensionKind::Range(width) => ("chunk_time_interval", Value::Int(width)),
            DimensionKind::Hash(count) => ("number_partitions", Value::Int(count.into())),
        };
        let arguments = [relation.clone(), ("column_name", Value::text(column)), size];
        add_dimension(host, &Arguments::named("add_dimension", &arguments))?;
    }
    let Some(CompressionLabel { segment_by, order_by }) = &label.compression else { return Ok(()) };
    let table = host.table(Some(table.id.0))?;
    let id = |name: &String| column(&table, name).map(|column| column.id);
    let ordering = |(name, descending, nulls_first): &(String, bool, bool)| {
        id(name).map(|column| Ordering { column, descending: *descending, nulls_first: *nulls_first })
    };
    let options = CompressionOptions {
        enabled: Some(true),
        segment_by: Some(segment_by.iter().map(id).collect::<Result<_>>()?),
        order_by: Some(order_by.iter().map(ordering).collect::<Result<_>>()?),
    };
    host.change(CatalogChange::SetCompression { table: table.id, compression: options.resolve(&table)? })
}
