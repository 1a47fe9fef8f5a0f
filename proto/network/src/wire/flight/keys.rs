//! Flight SQL's questions about primary and foreign keys.

use super::status::to_status;
use arrow::array::{ArrayRef, Int32Array, RecordBatch, StringArray, UInt8Array};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use proto::flight::{Caller, FlightServer, ForeignKeyEntry, KeyEntry};
use std::sync::Arc;
use tonic::Status;

/// The table that a client asks about. A part that it leaves out matches every name.
pub(super) struct Named {
    pub catalog: Option<String>,
    pub schema: Option<String>,
    pub table: String,
}

impl Named {
    fn has(&self, database: &str, column: &KeyEntry) -> bool {
        self.catalog.as_deref().is_none_or(|catalog| catalog == database)
            && self.schema.as_deref().is_none_or(|schema| schema == column.schema)
            && self.table == column.table
    }
}

/// Catalog, schema, table and column, as [`names`] fills them.
fn name_fields(prefix: &str) -> Vec<Field> {
    let fields = [("catalog_name", true), ("db_schema_name", true), ("table_name", false), ("column_name", false)];
    fields.map(|(name, nullable)| Field::new(format!("{prefix}{name}"), DataType::Utf8, nullable)).to_vec()
}

pub(super) fn primary_schema() -> SchemaRef {
    let rest = vec![Field::new("key_name", DataType::Utf8, true), Field::new("key_sequence", DataType::Int32, false)];
    Arc::new(Schema::new([name_fields(""), rest].concat()))
}

pub(super) fn foreign_schema() -> SchemaRef {
    let rest = vec![
        Field::new("key_sequence", DataType::Int32, false),
        Field::new("fk_key_name", DataType::Utf8, true),
        Field::new("pk_key_name", DataType::Utf8, true),
        Field::new("update_rule", DataType::UInt8, false),
        Field::new("delete_rule", DataType::UInt8, false),
    ];
    Arc::new(Schema::new([name_fields("pk_"), name_fields("fk_"), rest].concat()))
}

pub(super) async fn primary(server: &dyn FlightServer, caller: &Caller, table: Named) -> Result<RecordBatch, Status> {
    let (_, database) = server.databases(caller).await.map_err(to_status)?;
    let keys = server.primary_key(caller, table.schema.as_deref(), &table.table).await.map_err(to_status)?;
    let keys = keys.iter().filter(|key| table.has(&database, key)).collect::<Vec<_>>();
    let columns = [names(&database, &keys), vec![texts(&keys, |key| &key.key), places(&keys)]].concat();
    RecordBatch::try_new(primary_schema(), columns).map_err(|error| Status::internal(error.to_string()))
}

/// The foreign keys from one table to another. `None` stands for all tables.
pub(super) async fn foreign(
    server: &dyn FlightServer,
    caller: &Caller,
    from: Option<Named>,
    to: Option<Named>,
) -> Result<RecordBatch, Status> {
    let (_, database) = server.databases(caller).await.map_err(to_status)?;
    let mut keys = server.foreign_keys(caller).await.map_err(to_status)?;
    keys.retain(|key| {
        from.as_ref().is_none_or(|table| table.has(&database, &key.referencing))
            && to.as_ref().is_none_or(|table| table.has(&database, &key.referenced))
    });
    // By the other end, as Flight SQL asks; the columns of one foreign key stay together.
    keys.sort_by_cached_key(|ForeignKeyEntry { referencing, referenced, .. }| {
        let other = if from.is_some() { referenced } else { referencing };
        (other.schema.clone(), other.table.clone(), other.key.clone(), referencing.key.clone(), referencing.place)
    });
    let referencing = keys.iter().map(|key| &key.referencing).collect::<Vec<_>>();
    let referenced = keys.iter().map(|key| &key.referenced).collect::<Vec<_>>();
    let rest: Vec<ArrayRef> = vec![
        places(&referencing),
        texts(&referencing, |key| &key.key),
        texts(&referenced, |key| &key.key),
        Arc::new(UInt8Array::from_iter_values(keys.iter().map(|key| key.on_update as u8))),
        Arc::new(UInt8Array::from_iter_values(keys.iter().map(|key| key.on_delete as u8))),
    ];
    let columns = [names(&database, &referenced), names(&database, &referencing), rest].concat();
    RecordBatch::try_new(foreign_schema(), columns).map_err(|error| Status::internal(error.to_string()))
}

fn names(database: &str, keys: &[&KeyEntry]) -> Vec<ArrayRef> {
    let catalogs: ArrayRef = Arc::new(StringArray::from_iter_values(keys.iter().map(|_| database)));
    vec![catalogs, texts(keys, |key| &key.schema), texts(keys, |key| &key.table), texts(keys, |key| &key.column)]
}

fn texts(keys: &[&KeyEntry], of: fn(&KeyEntry) -> &str) -> ArrayRef {
    Arc::new(StringArray::from_iter_values(keys.iter().copied().map(of)))
}

fn places(keys: &[&KeyEntry]) -> ArrayRef {
    Arc::new(Int32Array::from_iter_values(keys.iter().map(|key| key.place)))
}
