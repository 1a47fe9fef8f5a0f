//! `pg_index`, and the access methods and operator classes of indexes.

use super::cells::int;
use super::model::{Index, indexes};
use super::oids;
use crate::members::{self, What};
use crate::schema::{self, Filler};
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use definitions::{IndexItem, KeyKind, ReplicaIdentity, TableDef};
use std::collections::HashMap;
use std::sync::LazyLock;
use types::{Category, Collation, PgType};

/// The oids of pseudo-types.
const ANY_ARRAY: u32 = 2277;
const ANY_ENUM: u32 = 3500;
const ANY_RANGE: u32 = 3831;
const ANY_MULTIRANGE: u32 = 4537;

static METHODS: LazyLock<HashMap<&str, u32>> =
    LazyLock::new(|| schema::static_rows("pg_am").filter_map(|row| Some((row[1], row[0].parse().ok()?))).collect());

/// The operator classes by their method, their type, and whether they are its default.
static CLASSES: LazyLock<HashMap<(u32, u32, bool), u32>> = LazyLock::new(|| {
    let recorded = schema::static_rows("pg_opclass")
        .filter_map(|row| Some(((row[1].parse().ok()?, row[6].parse().ok()?, row[7] == "t"), row[0].parse().ok()?)));
    let of_extensions = members::all().iter().filter_map(|member| match member.what {
        What::Class { method, input, is_default } => Some(((method_oid(method), input, is_default), member.oid)),
        _ => None,
    });
    of_extensions.chain(recorded).collect()
});

pub(super) fn rows(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in fill.selection.tables(catalog) {
        for index in indexes(&table) {
            let count = index.columns.len() as i64;
            let places = 0..index.columns.len();
            let options = |at: usize| {
                let sorting = index.sorting(at);
                u32::from(sorting.descending) | (u32::from(sorting.nulls_first) << 1)
            };
            let collation = |at: usize| index.collation(&table, at).map_or(0, Collation::oid);
            let text = |expression| catalog.expression_text(expression, Some(&table), false);
            let items = index.named.iter().flat_map(|named| &named.items);
            let expressions = items.filter_map(IndexItem::expression).map(text).collect::<Vec<_>>().join(", ");
            let condition = index.named.as_ref().and_then(|named| named.condition.as_ref());
            let is_identity = table.publishing.identity == ReplicaIdentity::Index(index.oid);
            rows.push(fill.row([
                ("indexprs", if expressions.is_empty() { Value::Null } else { Value::text(&expressions) }),
                ("indpred", Value::opt_text(condition.map(text))),
                ("indexrelid", int(index.oid)),
                ("indrelid", int(table.id.0)),
                ("indnatts", Value::Int(count)),
                ("indnkeyatts", Value::Int(count)),
                ("indisunique", Value::Bool(index.key.is_some())),
                ("indnullsnotdistinct", Value::Bool(index.has_equal_nulls(&table))),
                ("indisprimary", Value::Bool(index.key == Some(KeyKind::Primary))),
                ("indisexclusion", Value::Bool(index.is_exclusion())),
                ("indimmediate", Value::Bool(index.named.as_ref().is_none_or(|own| own.deferral.is_none()))),
                ("indisvalid", Value::Bool(!table.partition.invalid.contains(&index.oid))),
                ("indisreplident", Value::Bool(is_identity && table.identity_key().is_some())),
                ("indisready", Value::Bool(true)),
                ("indislive", Value::Bool(true)),
                ("indkey", Value::array(index.columns.iter().map(|(position, _)| Value::Int(*position as i64)))),
                ("indcollation", Value::array(places.clone().map(collation).map(int))),
                ("indclass", Value::array(places.clone().map(|at| int(item_class(&table, &index, at))))),
                ("indoption", Value::array(places.map(options).map(int))),
            ]));
        }
    }
    rows
}

/// `CREATE INDEX` takes any method. One that `pg_am` lacks is shown as a B-tree.
pub(super) fn method_oid(name: &str) -> u32 {
    METHODS.get(name).copied().unwrap_or(oids::BTREE)
}

/// Only the classes of `pg_trgm` are listed. Any other item is shown with its type's default.
fn item_class(table: &TableDef, index: &Index, at: usize) -> u32 {
    let (named, method) = (index.named.as_ref(), index.method());
    if named.is_some_and(|named| named.trigram_items.contains(&at)) {
        return CLASSES.get(&(method_oid(method), PgType::Text.oid(), false)).copied().unwrap_or(0);
    }
    let column = index.columns[at].0.checked_sub(1).map(|position| &table.columns[position].ty);
    let computed = named.and_then(|named| named.items.get(at)?.expression()?.expr().ok()).map(|expr| &expr.ty);
    default_class(method, column.or(computed).unwrap_or(&PgType::Text))
}

/// Where the method has none for the type, it is that of B-trees.
pub(super) fn default_class(method: &str, ty: &PgType) -> u32 {
    let input = match ty.unlimited() {
        PgType::Varchar(_) => PgType::Text.oid(),
        PgType::Cidr => PgType::Inet.oid(),
        PgType::Earth => PgType::Cube.oid(),
        PgType::Row(_) => PgType::Record.oid(),
        PgType::Array(_) => ANY_ARRAY,
        PgType::Enum(_) => ANY_ENUM,
        ty if ty.as_range().is_some() => ANY_RANGE,
        ty if ty.category() == Category::Range => ANY_MULTIRANGE,
        ty if ty.is_object() => PgType::Oid.oid(),
        ty => ty.oid(),
    };
    let of_method = |method: u32| CLASSES.get(&(method, input, true)).copied();
    of_method(method_oid(method)).or_else(|| of_method(oids::BTREE)).unwrap_or(0)
}
