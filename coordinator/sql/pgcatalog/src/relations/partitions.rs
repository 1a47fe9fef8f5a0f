//! Declarative partitioning in the catalogs: `pg_partitioned_table`, and the rows and columns that it adds to others.

use super::cells::{char, int, relation_oid};
use super::model::{Class, What, indexes};
use super::{index_rows, oids};
use crate::functions::partitions::bound_text;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use definitions::TableDef;
use definitions::partition::{KeyItem, Strategy};
use types::PgType;

pub(super) fn partitioned_tables(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in fill.selection.tables(catalog) {
        let Some(scheme) = &table.partition.scheme else { continue };
        let (mut numbers, mut classes, mut collations, mut expressions) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for item in &scheme.key {
            let position = table.columns.iter().position(|column| *item == KeyItem::Column(column.id));
            numbers.push(Value::Int(position.map_or(0, |at| at as i64 + 1)));
            let ty = item.ty(&table);
            classes.push(int(index_rows::default_class("btree", &ty)));
            let is_text = matches!(ty, PgType::Text | PgType::Varchar(_) | PgType::Bpchar(_));
            collations.push(int(if is_text { oids::DEFAULT_COLLATION } else { 0 }));
            if let KeyItem::Expression(stored) = item {
                expressions.push(catalog.expression_text(stored, Some(&table), false));
            }
        }
        let strategy = match scheme.strategy {
            Strategy::Range => 'r',
            Strategy::List => 'l',
            Strategy::Hash => 'h',
        };
        rows.push(fill.row([
            ("partrelid", int(table.id.0)),
            ("partstrat", char(strategy)),
            ("partnatts", Value::Int(scheme.key.len() as i64)),
            ("partdefid", int(scheme.default_partition().map_or(0, |default| default.table.0))),
            ("partattrs", Value::array(numbers)),
            ("partclass", Value::array(classes)),
            ("partcollation", Value::array(collations)),
            ("partexprs", Value::opt_text((!expressions.is_empty()).then(|| expressions.join(", ")))),
        ]));
    }
    rows
}

/// The oid of the table or index that it is a partition of.
pub(super) fn parent_of(class: &Class) -> Option<u32> {
    match &class.what {
        What::Table(table) => table.partition.parent().map(|parent| parent.0),
        What::Index(table, index) => table.partition.inherited.get(&index.oid).copied(),
        _ => None,
    }
}

/// Completes a row of `pg_class`.
pub(super) fn describe_class(fill: &Filler, catalog: &dyn SystemCatalog, class: &Class, row: &mut Row) {
    let (What::Table(table) | What::Index(table, _)) = &class.what else { return };
    if table.partition.is_empty() {
        return;
    }
    fill.set(row, "relispartition", Value::Bool(parent_of(class).is_some()));
    fill.set(row, "relhassubclass", Value::Bool(table.partition.scheme.iter().any(|it| it.partitions().count() > 0)));
    if let What::Table(_) = class.what {
        fill.set(row, "relpartbound", Value::opt_text(bound_text(catalog, table)));
    }
}

/// The columns of `pg_constraint` that say where a constraint comes from. `parent` turns the oid of the original into `conparentid`.
pub(super) fn inheritance(table: &TableDef, oid: u32, parent: fn(u32) -> u32) -> [(&'static str, Value); 3] {
    let original = table.partition.inherited.get(&oid).copied();
    [
        ("conislocal", Value::Bool(original.is_none())),
        ("coninhcount", int(original.is_some())),
        ("conparentid", int(original.map_or(0, parent))),
    ]
}

/// The rows of `pg_depend`.
pub(super) fn dependencies(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let needs = |own: u32, parent: u32, kind: char| {
        fill.row([
            ("classid", relation_oid("pg_class")),
            ("objid", int(own)),
            ("refclassid", relation_oid("pg_class")),
            ("refobjid", int(parent)),
            ("deptype", char(kind)),
        ])
    };
    let mut rows = Vec::new();
    for table in fill.selection.tables(catalog) {
        let Some(parent) = table.partition.parent() else { continue };
        rows.push(needs(table.id.0, parent.0, 'a'));
        for index in indexes(&table) {
            rows.extend(table.partition.inherited.get(&index.oid).map(|original| needs(index.oid, *original, 'P')));
        }
    }
    rows
}
