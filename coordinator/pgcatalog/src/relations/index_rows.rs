//! `pg_index`.

use super::cells::int;
use super::model::indexes;
use crate::schema::{self, Filler};
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use definitions::{IndexItem, KeyKind};
use std::sync::LazyLock;
use types::PgType;

pub(super) fn rows(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in fill.selection.tables(catalog) {
        for index in indexes(&table) {
            let count = index.columns.len() as i64;
            let type_at =
                |position: usize| position.checked_sub(1).map_or(PgType::Text.oid(), |at| table.columns[at].ty.oid());
            let types = || index.columns.iter().map(|(position, _)| i64::from(type_at(*position)));
            let text = |expression| catalog.expression_text(expression, Some(&table), false);
            let items = index.named.iter().flat_map(|named| &named.items);
            let expressions = items.filter_map(IndexItem::expression).map(text).collect::<Vec<_>>().join(", ");
            let condition = index.named.as_ref().and_then(|named| named.condition.as_ref());
            rows.push(fill.row([
                ("indexprs", if expressions.is_empty() { Value::Null } else { Value::text(&expressions) }),
                ("indpred", Value::opt_text(condition.map(text))),
                ("indexrelid", int(index.oid)),
                ("indrelid", int(table.id.0)),
                ("indnatts", Value::Int(count)),
                ("indnkeyatts", Value::Int(count)),
                ("indisunique", Value::Bool(index.key.is_some())),
                ("indisprimary", Value::Bool(index.key == Some(KeyKind::Primary))),
                ("indisexclusion", Value::Bool(index.is_exclusion())),
                ("indimmediate", Value::Bool(index.named.as_ref().is_none_or(|own| own.deferral.is_none()))),
                ("indisvalid", Value::Bool(!table.partition.invalid.contains(&index.oid))),
                ("indisready", Value::Bool(true)),
                ("indislive", Value::Bool(true)),
                ("indkey", Value::array(index.columns.iter().map(|(position, _)| Value::Int(*position as i64)))),
                ("indcollation", Value::array(index.columns.iter().map(|_| Value::Int(0)))),
                ("indclass", Value::array(types().map(operator_class).map(Value::Int))),
                (
                    "indoption",
                    Value::array(index.columns.iter().map(|(_, down)| Value::Int(if *down { 3 } else { 0 }))),
                ),
            ]));
        }
    }
    rows
}

pub(super) fn operator_class(ty: i64) -> i64 {
    OPERATOR_CLASSES.iter().find(|(input, _)| *input == ty).map_or(0, |(_, oid)| *oid)
}

/// `(input type, operator class)` of the B-tree defaults.
static OPERATOR_CLASSES: LazyLock<Vec<(i64, i64)>> = LazyLock::new(|| {
    let rows = schema::static_rows("pg_opclass").filter(|row| row[1] == "403");
    rows.filter_map(|row| Some((row[6].parse().ok()?, row[0].parse().ok()?))).collect()
});
