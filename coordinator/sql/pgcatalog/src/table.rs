//! A relation of the catalogs as the engine scans it.

use super::catalogs::{Catalogs, Part};
use super::schema::{self, PG_CATALOG, RelationDef, SYSTEM_COLUMNS};
use super::value::Value;
use super::{lookups, relations};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::SchemaRef;
use planner::{CatalogTable, Effort, Key, Relation};
use proto::{Error, Result, SqlState, TableId};
use std::sync::Arc;
use types::PgType;

/// `None` when the system has no such relation. A bare name is looked for in `pg_catalog`. `owner` is that of the view which
/// reads it.
pub fn relation(schema: Option<&str>, name: &str, owner: Option<&str>, catalogs: &Arc<Catalogs>) -> Option<Relation> {
    let def = schema::find(schema, name).or_else(|| crate::extensions::view_in(schema?, name, catalogs.system()))?;
    if let Some(query) = crate::rules::query(def, catalogs.system()).or_else(|| crate::watermarks::query(def)) {
        return Some(Relation::Query(query));
    }
    let is_readable = def.schema != PG_CATALOG || catalogs.system().may_read(owner, &def.name);
    Some(Relation::Catalog(Arc::new(Table { def, is_readable, catalogs: Arc::clone(catalogs) })))
}

struct Table {
    def: &'static RelationDef,
    is_readable: bool,
    catalogs: Arc<Catalogs>,
}

impl CatalogTable for Table {
    fn schema(&self) -> SchemaRef {
        self.def.arrow_schema()
    }

    fn system_columns_count(&self) -> usize {
        self.def.system_columns().len()
    }

    /// The scan of one that the reader may not read must stay, because it is the scan that fails.
    fn is_always_empty(&self) -> bool {
        relations::maker(self.def).is_none() && relations::constant_maker(self.def).is_none() && self.is_readable
    }

    fn effort(&self, key: Option<&Key>) -> Effort {
        lookups::effort(self.def, key)
    }

    fn possible_names(&self, column: usize) -> Option<Vec<String>> {
        lookups::names_schemas(self.def, column).then(|| relations::schema_names(self.catalogs.system()))
    }

    fn is_never_null(&self, column: usize) -> bool {
        lookups::is_never_null(self.def, column)
    }

    fn oids_printed_as(&self, ty: u32, text: &str) -> Option<Vec<i64>> {
        self.catalogs.oids_printed_as(&PgType::from_oid(ty)?, text)
    }

    fn rows(&self, columns: &[usize], key: Option<&Key>) -> Result<Vec<RecordBatch>> {
        if !self.is_readable {
            let kind = if self.def.kind == 'v' { "view" } else { "table" };
            let message = format!("permission denied for {kind} {}", self.def.name);
            return Err(Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        let misfit = |error| Error::internal(format!("the rows of {} do not fit its columns: {error}", self.def.name));
        let schema = Arc::new(self.schema().project(columns).map_err(misfit)?);
        let batch = |part: Arc<Part>| {
            let arrays = columns.iter().map(|column| self.array(&part, *column)).collect::<Result<_>>()?;
            proto::batch_of(Arc::clone(&schema), arrays, part.rows.len()).map_err(misfit)
        };
        let parts = self.catalogs.parts(self.def, key);
        self.catalogs.system().check_complete()?;
        parts.into_iter().filter(|part| !part.rows.is_empty()).map(batch).collect()
    }
}

impl Table {
    /// `pg_class.reltuples` or `n_live_tup`. The nodes are asked only by a statement that reads the column.
    fn row_counts(&self, part: &Part, ty: &PgType) -> Result<ArrayRef> {
        let oids = part.rows.iter().map(|row| row[0].as_int().unwrap_or(0) as u32).collect::<Vec<_>>();
        let counts = self.catalogs.system().row_counts(&oids);
        let values = oids.iter().map(|oid| match ty {
            PgType::Int8 => counts.get(oid).map_or(Value::Null, |rows| Value::Int(*rows as i64)),
            _ => Value::Float(counts.get(oid).map_or(-1.0, |rows| *rows as f64)),
        });
        super::column(&values.collect::<Vec<_>>(), ty)
    }

    /// `idx_scan`, for which the nodes are asked in the same way. It is not kept for each transaction.
    fn index_scans(&self, part: &Part, ty: &PgType) -> Result<ArrayRef> {
        let name_at = self.def.columns.iter().position(|column| column.name == "indexrelname");
        let values = part.rows.iter().map(|row| {
            let table = TableId(row[0].as_int().unwrap_or(0) as u32);
            let scans = self.catalogs.system().index_scans(table, name_at.map(|at| row[at].as_str()));
            scans.map_or(Value::Null, |scans| Value::Int(scans as i64))
        });
        super::column(&values.collect::<Vec<_>>(), ty)
    }

    fn array(&self, part: &Part, column: usize) -> Result<ArrayRef> {
        let Some(position) = column.checked_sub(self.def.columns.len()) else {
            let own = &self.def.columns[column];
            return if matches!(own.name.as_str(), "reltuples" | "n_live_tup") {
                self.row_counts(part, &own.ty)
            } else if own.name == "idx_scan" && !self.def.name.starts_with("pg_stat_xact") {
                self.index_scans(part, &own.ty)
            } else {
                part.array(self.def, column)
            };
        };
        let (name, ty) = &SYSTEM_COLUMNS[position];
        let value = match *name {
            "tableoid" => Value::Int(self.def.oid.into()),
            "xmin" => Value::Int(1),
            "xmax" => Value::Int(0),
            _ => Value::text("(0,1)"),
        };
        super::column(std::iter::repeat_n(&value, part.rows.len()), ty)
    }
}
