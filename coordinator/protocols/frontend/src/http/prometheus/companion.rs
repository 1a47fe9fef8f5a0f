//! What the plain tables beside that of the samples have in common: they are used only while they belong to an owner of the samples.

use crate::http::client::Client;
use crate::http::points::{literal, qualified};
use arrow::array::{ArrayRef, StringArray};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::scalar::ScalarValue;
use proto::Result;
use std::sync::Arc;

/// The oid of a table, in SQL.
pub(super) fn regclass(table: &str) -> String {
    format!("pg_catalog.to_regclass({})", literal(&qualified(table)))
}

/// `None` unless the table belongs to an owner of the samples, or would if this role created it. A stranger's triggers and
/// policies must not run as the roles that use the samples. `samples` is the [`regclass`] of their table.
pub(super) async fn exists(client: &mut Client, table: &str, samples: &str) -> Result<Option<bool>> {
    let sql = format!(
        "SELECT (m.oid IS NOT NULL)::text FROM pg_catalog.pg_class s \
         LEFT JOIN pg_catalog.pg_class m ON m.relnamespace = s.relnamespace AND m.relname = '{table}' \
         WHERE s.oid = {samples} AND (m.oid IS NULL OR m.relkind = 'r') \
         AND pg_catalog.pg_has_role(coalesce(pg_catalog.pg_get_userbyid(m.relowner), current_user), s.relowner, 'MEMBER')"
    );
    Ok(client.texts(&sql).await?.first().map(|exists| exists == "true"))
}

/// A parameter of the type `text[]`.
pub(super) fn text_array<'a>(texts: impl Iterator<Item = &'a str>) -> ScalarValue {
    SingleRowListArrayBuilder::new(Arc::new(StringArray::from_iter_values(texts)) as ArrayRef).build_list_scalar()
}
