//! TimescaleDB's table of watermarks. It is a query, because only the stored rows of an aggregate tell its watermark.

use crate::schema::RelationDef;

/// It runs with the reader's search path, so each operator has exactly the types of a built-in one.
const WATERMARKS: &str = "
    SELECT a.mat_hypertable_id, _timescaledb_functions.cagg_watermark(a.mat_hypertable_id) AS watermark
    FROM _timescaledb_catalog.continuous_agg a
        JOIN pg_catalog.pg_namespace n ON n.nspname = a.user_view_schema
        JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = a.user_view_name
    WHERE pg_catalog.has_table_privilege(c.oid, 'SELECT'::text)";

/// `None` for other relations.
pub(crate) fn query(def: &RelationDef) -> Option<&'static str> {
    (def.name == "continuous_aggs_watermark").then_some(WATERMARKS)
}
