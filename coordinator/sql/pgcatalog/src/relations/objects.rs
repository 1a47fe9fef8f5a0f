//! `pg_class` and what hangs on it.

use super::cells::{char, default_oid, int};
use super::model::{Class, What, classes, indexes, role_oid, schema_oid, schemas, system_schema_oid};
use super::sequences::identity;
use super::{Maker, attached, domains, functions, index_rows, installed, oids, partitions, user_types};
use crate::dump::Step;
use crate::schema::{self, Filler, RelationDef};
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use definitions::{ColumnDef, ColumnSource, TableDef};
use proto::TableId;
use std::collections::HashMap;
use types::PgType;

pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "pg_namespace" => namespaces,
        "pg_class" => class_rows,
        "pg_attribute" => attributes,
        "pg_attrdef" => defaults,
        "pg_index" => index_rows::rows,
        "pg_constraint" => super::constraints::pg_constraint,
        "pg_inherits" => inherits,
        "pg_partitioned_table" => partitions::partitioned_tables,
        "pg_trigger" => |fill, catalog| joined(fill, catalog, [attached::triggers, super::dump::triggers]),
        "pg_description" => attached::descriptions,
        "pg_foreign_table" => foreign_tables,
        "pg_rewrite" => attached::rewrites,
        "pg_type" => types,
        "pg_proc" => |fill, catalog| joined(fill, catalog, [functions::procedures, installed::rows]),
        "pg_aggregate" => |fill, catalog| joined(fill, catalog, [functions::aggregates, installed::aggregates]),
        "pg_operator" => |fill, catalog| joined(fill, catalog, [functions::operators, installed::rows]),
        "pg_cast" => |fill, catalog| joined(fill, catalog, [functions::casts, installed::rows]),
        "pg_opclass" | "pg_opfamily" => installed::rows,
        "pg_range" => user_types::ranges,
        "pg_enum" => user_types::labels,
        _ => return None,
    })
}

fn joined(fill: &Filler, catalog: &dyn SystemCatalog, makers: [Maker; 2]) -> Vec<Row> {
    makers.iter().flat_map(|rows| rows(fill, catalog)).collect()
}

fn types(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = user_types::types(fill, catalog);
    rows.extend(user_types::of_relations(fill, catalog));
    rows.extend(user_types::of_extensions(fill, catalog));
    rows.extend(domains::types(fill, catalog, &rows));
    let oid = schema::column_of("pg_type", "oid");
    for row in &mut rows {
        if let Some(acl) = row[oid].as_int().and_then(|oid| catalog.type_acl(u32::try_from(oid).ok()?)) {
            fill.set(row, "typacl", Value::texts(acl));
        }
    }
    rows
}

fn namespaces(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = schemas(&fill.selection, catalog).into_iter().map(|schema| {
        let acl = schema.acl.map_or(Value::Null, Value::texts);
        let owner = Value::Int(role_oid(catalog, &schema.owner));
        fill.row([
            ("oid", int(schema.oid)),
            ("nspname", Value::text(schema.name)),
            ("nspowner", owner),
            ("nspacl", acl),
        ])
    });
    rows.collect()
}

fn system_relations(timescaledb: bool) -> impl Iterator<Item = &'static RelationDef> {
    schema::relations().iter().filter(move |def| timescaledb || !schema::comes_with_timescaledb(&def.schema))
}

pub(super) fn system_classes(fill: &Filler, timescaledb: bool) -> Vec<Row> {
    let rows = system_relations(timescaledb).map(|def| {
        let mut row = class_row(fill, def.oid, &def.name, def.kind, def.columns.len());
        fill.set(&mut row, "relnamespace", int(system_schema_oid(&def.schema)));
        fill.set(&mut row, "relowner", int(10));
        row
    });
    rows.collect()
}

fn class_rows(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let view_options = fill
        .selection
        .views(catalog)
        .into_iter()
        .filter(|view| !view.options.is_empty())
        .map(|view| (view.oid, view.options));
    let view_options = view_options.collect::<HashMap<u32, Vec<String>>>();
    let dumped = super::dump::state(catalog);
    let rows = classes(&fill.selection, catalog).into_iter().map(|class| {
        let has_steps = dumped.is_some_and(|state| !Step::all_of(state, TableId(class.oid)).is_empty());
        let columns = match &class.what {
            What::Table(table) | What::Chunk(table, _) => table.columns.len(),
            What::View(columns) => columns.len(),
            What::Index(_, index) => index.columns.len(),
            What::Sequence => SEQUENCE_COLUMNS.len(),
        };
        let mut row = class_row(fill, class.oid, &class.name, class.kind, columns);
        let (has_index, has_trigger) = match &class.what {
            What::Table(table) => (!indexes(table).is_empty(), super::model::has_triggers(table)),
            What::View(_) => (false, catalog.triggered_view(class.oid).is_some()),
            _ => (false, false),
        };
        let has_children = matches!(&class.what, What::Table(table) if table.hypertable.is_some() && catalog.chunks_count(table.id) > 0);
        let set = [
            ("relnamespace", Value::Int(schema_oid(catalog, &class.schema))),
            ("relowner", Value::Int(role_oid(catalog, &class.owner))),
            ("reltype", int(if matches!(class.what, What::Table(_) | What::View(_)) { class.oid } else { 0 })),
            ("relhasindex", Value::Bool(has_index)),
            ("relhastriggers", Value::Bool(has_trigger || has_steps)),
            ("relhassubclass", Value::Bool(has_children)),
            ("relchecks", int(if let What::Table(table) = &class.what { table.checks.len() as i32 } else { 0 })),
            ("relpersistence", char(if class.schema.starts_with("pg_temp_") { 't' } else { 'p' })),
        ];
        set.into_iter().for_each(|(name, value)| fill.set(&mut row, name, value));
        if let What::Table(table) = &class.what {
            fill.set(&mut row, "relreplident", char(table.publishing.identity.letter()));
            fill.set(&mut row, "relrowsecurity", Value::Bool(table.security.is_enabled));
            fill.set(&mut row, "relforcerowsecurity", Value::Bool(table.security.is_forced));
        }
        if let What::Index(_, index) = &class.what {
            fill.set(&mut row, "relam", int(index_rows::method_oid(index.method())));
        }
        partitions::describe_class(fill, catalog, &class, &mut row);
        if let Some(options) = view_options.get(&class.oid) {
            fill.set(&mut row, "reloptions", Value::texts(options.clone()));
        }
        if let Some(acl) = catalog.acl(class.oid, None) {
            fill.set(&mut row, "relacl", Value::texts(acl));
        }
        row
    });
    rows.collect()
}

fn class_row(fill: &Filler, oid: u32, name: &str, kind: char, columns: usize) -> Row {
    let access = match kind {
        'r' | 'm' => oids::HEAP,
        'i' | 'I' => oids::BTREE,
        _ => 0,
    };
    fill.row([
        ("oid", int(oid)),
        ("relname", Value::text(name)),
        ("relam", int(access)),
        ("relfilenode", int(if access == 0 { 0 } else { oid })),
        ("relpersistence", char('p')),
        ("relkind", char(kind)),
        ("relnatts", Value::Int(columns as i64)),
        ("relhasrules", Value::Bool(matches!(kind, 'v' | 'm'))),
        ("relispopulated", Value::Bool(true)),
        ("relreplident", char(if access == oids::HEAP { 'd' } else { 'n' })),
        ("relfrozenxid", int(if access == oids::HEAP { 1 } else { 0 })),
        ("relminmxid", int(if access == oids::HEAP { 1 } else { 0 })),
    ])
}

/// One column, as `pg_attribute` needs it.
struct Attribute<'a> {
    name: &'a str,
    ty: &'a PgType,
    domain: Option<types::DomainRef>,
    collation: Option<types::Collation>,
    not_null: bool,
    has_default: bool,
    inherited: bool,
    identity: &'a str,
    computed: bool,
}

/// Of each sequence.
const SEQUENCE_COLUMNS: [(&str, PgType); 3] =
    [("last_value", PgType::Int8), ("log_cnt", PgType::Int8), ("is_called", PgType::Bool)];

pub(super) fn system_attributes(fill: &Filler, timescaledb: bool) -> Vec<Row> {
    let mut rows = Vec::new();
    for def in system_relations(timescaledb) {
        for (at, column) in def.columns.iter().enumerate() {
            let attribute = Attribute {
                name: &column.name,
                ty: &column.ty,
                collation: None,
                not_null: column.not_null,
                has_default: false,
                domain: None,
                inherited: false,
                identity: "",
                computed: false,
            };
            rows.push(attribute_row(fill, def.oid, at, &attribute));
        }
    }
    rows
}

fn attributes(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for class in classes(&fill.selection, catalog) {
        let plain = |name, ty, not_null| Attribute {
            name,
            ty,
            not_null,
            has_default: false,
            domain: None,
            collation: None,
            inherited: false,
            identity: "",
            computed: false,
        };
        let stored = |column, inherited| of_column(column, inherited);
        let columns = match &class.what {
            What::Table(table) => {
                table.columns.iter().map(|column| stored(column, table.partition.of.is_some())).collect::<Vec<_>>()
            }
            What::Chunk(table, _) => table.columns.iter().map(|column| stored(column, true)).collect(),
            What::View(columns) => columns.iter().map(|column| stored(column, false)).collect(),
            What::Sequence => SEQUENCE_COLUMNS.iter().map(|(name, ty)| plain(name, ty, true)).collect(),
            What::Index(table, index) => {
                let column = |(position, _): &(usize, bool)| match position.checked_sub(1) {
                    Some(at) => plain(&*table.columns[at].name, &table.columns[at].ty, false),
                    None => plain("expr", &PgType::Text, false),
                };
                index.columns.iter().map(column).collect()
            }
        };
        for (at, attribute) in columns.iter().enumerate() {
            let mut row = attribute_row(fill, class.oid, at, attribute);
            fill.set(&mut row, "attacl", catalog.acl(class.oid, Some(at)).map_or(Value::Null, Value::texts));
            rows.push(row);
        }
    }
    rows
}

fn of_column(column: &ColumnDef, inherited: bool) -> Attribute<'_> {
    let computed = matches!(column.source, ColumnSource::Computed(_));
    let identity = identity(column);
    Attribute {
        name: &column.name,
        ty: &column.ty,
        domain: column.domain.get(),
        collation: column.collation,
        not_null: !column.nullable,
        has_default: column.default.is_some() && identity.is_empty() && !column.inherits_default() || computed,
        inherited,
        identity,
        computed,
    }
}

fn attribute_row(fill: &Filler, relation: u32, at: usize, attribute: &Attribute) -> Row {
    let ty = attribute.ty;
    let (type_oid, modifier) = super::cells::oid_and_modifier(ty, attribute.domain);
    let by_value = matches!(ty.len(), 1 | 2 | 4 | 8);
    let alignment = match ty.len() {
        1 => 'c',
        2 => 's',
        8 | 16 => 'd',
        _ if *ty == PgType::Name || *ty == PgType::Uuid => 'c',
        _ => 'i',
    };
    let storage = match ty {
        PgType::Numeric(_) | PgType::Inet | PgType::Cidr => 'm',
        ty if ty.len() == -1 && !matches!(ty, PgType::Int2Vector | PgType::OidVector | PgType::TsQuery) => 'x',
        _ => 'p',
    };
    let collation = match ty {
        PgType::Text | PgType::Varchar(_) | PgType::Bpchar(_) | PgType::Citext => oids::DEFAULT_COLLATION,
        PgType::Name => oids::C_COLLATION,
        PgType::Array(inner)
            if matches!(**inner, PgType::Text | PgType::Citext | PgType::Varchar(_) | PgType::Bpchar(_)) =>
        {
            oids::DEFAULT_COLLATION
        }
        _ => 0,
    };
    fill.row([
        ("attrelid", int(relation)),
        ("attname", Value::text(attribute.name)),
        ("atttypid", int(type_oid)),
        ("attstattarget", int(-1)),
        ("attlen", int(ty.len())),
        ("attnum", Value::Int(at as i64 + 1)),
        ("attndims", int(matches!(ty, PgType::Array(_)) as i32)),
        ("attcacheoff", int(-1)),
        ("atttypmod", int(modifier)),
        ("attbyval", Value::Bool(by_value)),
        ("attalign", char(alignment)),
        ("attstorage", char(storage)),
        ("attnotnull", Value::Bool(attribute.not_null)),
        ("atthasdef", Value::Bool(attribute.has_default)),
        ("attidentity", Value::text(attribute.identity)),
        ("attgenerated", Value::text(if attribute.computed { "s" } else { "" })),
        ("attislocal", Value::Bool(!attribute.inherited)),
        ("attinhcount", int(attribute.inherited as i32)),
        ("attcollation", int(attribute.collation.map_or(collation, types::Collation::oid))),
    ])
}

/// The tables and chunks that have a column default.
fn with_columns(fill: &Filler, catalog: &dyn SystemCatalog) -> impl Iterator<Item = (Class, std::sync::Arc<TableDef>)> {
    classes(&fill.selection, catalog).into_iter().filter_map(|class| {
        let table = match &class.what {
            What::Table(table) | What::Chunk(table, _) => table.clone(),
            _ => return None,
        };
        Some((class, table))
    })
}

/// A column's default, or what generates it. That of an identity column is not shown.
pub(super) fn shown_expression(catalog: &dyn SystemCatalog, table: &TableDef, column: &ColumnDef) -> Option<String> {
    let expression = column.expression().filter(|_| identity(column).is_empty() && !column.inherits_default())?;
    Some(catalog.expression_text(expression, Some(table), false))
}

fn defaults(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (class, table) in with_columns(fill, catalog) {
        for (at, column) in table.columns.iter().enumerate() {
            if let Some(default) = shown_expression(catalog, &table, column) {
                let number = at as i64 + 1;
                rows.push(fill.row([
                    ("oid", default_oid(class.oid, number)),
                    ("adrelid", int(class.oid)),
                    ("adnum", Value::Int(number)),
                    ("adbin", Value::text(default)),
                ]));
            }
        }
    }
    rows
}

fn inherits(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = classes(&fill.selection, catalog).into_iter().filter_map(|class| {
        let parent = if let What::Chunk(table, _) = &class.what { table.id.0 } else { partitions::parent_of(&class)? };
        Some(fill.row([("inhrelid", int(class.oid)), ("inhparent", int(parent)), ("inhseqno", int(1))]))
    });
    rows.collect()
}

/// A chunk's first replica is its server.
fn foreign_tables(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let servers = catalog.data_nodes();
    let rows = classes(&fill.selection, catalog).into_iter().filter(|class| class.kind == 'f').filter_map(|class| {
        let What::Chunk(_, chunk) = &class.what else {
            return None;
        };
        let node = chunk.nodes().next()?;
        let server = servers.iter().find(|server| server.name == node.as_str())?;
        Some(fill.row([("ftrelid", int(class.oid)), ("ftserver", int(server.oid))]))
    });
    rows.collect()
}
