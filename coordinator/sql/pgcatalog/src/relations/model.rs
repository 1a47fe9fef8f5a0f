//! What exists, as `pg_class` would say it: one `Class` for each table, view, chunk, index and composite type.

use super::oids;
use crate::selection::Selection;
use crate::system::{Schema, SystemCatalog};
use crate::{quote_ident, schema};
use definitions::{ChunkDef, ColumnDef, ColumnDomain, IndexDef, IndexItem, KeyKind, Sorting, TableDef};
use proto::{ColumnId, TableId};
use std::collections::BTreeMap;
use std::sync::Arc;
use tree::signatures::Kind;
use tree::{Expr, ExprKind};
use types::Collation;

pub(super) struct Class {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    pub owner: String,
    /// `pg_class.relkind`.
    pub kind: char,
    pub what: What,
}

pub(super) enum What {
    Table(Arc<TableDef>),
    /// Or a composite type.
    View(Vec<ColumnDef>),
    Chunk(Arc<TableDef>, Arc<ChunkDef>),
    Index(Arc<TableDef>, Box<Index>),
    Sequence,
}

/// A unique key, one of the indexes `create_hypertable` shows, or another that is not unique.
#[derive(Clone)]
pub(crate) struct Index {
    pub oid: u32,
    pub name: String,
    /// Column positions from 1, 0 for an expression, and whether they descend.
    pub columns: Vec<(usize, bool)>,
    pub key: Option<KeyKind>,
    /// What it was asked to be, unless it is a default index, or a key over columns that sort as usual.
    pub named: Option<IndexDef>,
}

impl Index {
    /// The column or expression at a place, as PostgreSQL writes it. Its options are its collation, class and order.
    pub fn item(
        &self,
        catalog: &dyn SystemCatalog,
        table: &TableDef,
        at: usize,
        with_options: bool,
        pretty: bool,
    ) -> Option<String> {
        let value = match self.named.as_ref().and_then(|index| index.items.get(at)) {
            Some(IndexItem::Expression(expression)) => {
                let text = catalog.expression_text(expression, Some(table), pretty);
                let is_call =
                    |expr: &Expr| matches!(&expr.kind, ExprKind::Call(call) if call.function.kind != Kind::Operator);
                if expression.expr().is_ok_and(is_call) { text } else { format!("({text})") }
            }
            _ => quote_ident(&table.columns.get(self.columns.get(at)?.0.checked_sub(1)?)?.name),
        };
        if !with_options {
            return Some(value);
        }
        let collation = self.collation(table, at).filter(|own| self.implied_collation(table, at) != Some(*own));
        let collation = collation.map_or(String::new(), |own| format!(" COLLATE {}", quote_ident(own.name())));
        let Sorting { descending, nulls_first, .. } = self.sorting(at);
        let order = match (descending, nulls_first) {
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
            (false, true) => " NULLS FIRST",
            (false, false) => "",
        };
        Some(format!("{value}{collation}{}{order}", self.class(catalog, table, at).unwrap_or_default()))
    }

    pub fn sorting(&self, at: usize) -> Sorting {
        let descending = self.columns[at].1;
        let unnamed = Sorting { collation: None, descending, nulls_first: descending };
        self.named.as_ref().map_or(unnamed, |index| index.sorting_of(at))
    }

    /// `None` unless the item is collatable.
    pub fn collation(&self, table: &TableDef, at: usize) -> Option<Collation> {
        self.implied_collation(table, at).map(|implied| self.sorting(at).collation.unwrap_or(implied))
    }

    fn implied_collation(&self, table: &TableDef, at: usize) -> Option<Collation> {
        match &self.named {
            Some(index) => table.implied_collation(index.items.get(at)?),
            None => table.collation_of_column(table.columns.get(self.columns[at].0.checked_sub(1)?)?.id),
        }
    }

    /// The operator class of an item, after a blank.
    fn class(&self, catalog: &dyn SystemCatalog, table: &TableDef, at: usize) -> Option<String> {
        // PostgreSQL has no default class for these, so a dump must name the only one.
        let column = self.columns.get(at).and_then(|(number, ..)| table.columns.get(number.checked_sub(1)?));
        if self.method() == "gist"
            && column.is_some_and(|column| matches!(column.ty, types::PgType::Inet | types::PgType::Cidr))
        {
            return Some(" inet_ops".to_owned());
        }
        let index = self.named.as_ref()?;
        let (extension, name) = match &index.vector_class {
            Some(class) => (types::Extension::Vector, class.clone()),
            None if index.trigram_items.contains(&at) => {
                (types::Extension::Trigrams, format!("{}_trgm_ops", index.method))
            }
            None => return None,
        };
        Some(format!(" {}", crate::extensions::qualified(Some(extension), name, catalog)))
    }

    pub fn method(&self) -> &str {
        self.named.as_ref().map_or("btree", |index| &index.method)
    }

    pub fn is_exclusion(&self) -> bool {
        self.key.is_none() && self.named.as_ref().is_some_and(IndexDef::is_exclusion)
    }

    /// `CREATE INDEX …`, on `relation`.
    pub fn definition(&self, catalog: &dyn SystemCatalog, table: &TableDef, relation: &str, pretty: bool) -> String {
        let items = (0..self.columns.len())
            .filter_map(|at| self.item(catalog, table, at, true, pretty))
            .collect::<Vec<_>>()
            .join(", ");
        let (name, unique) = (quote_ident(&self.name), if self.key.is_some() { "UNIQUE " } else { "" });
        let method = self.method();
        let condition = self.named.as_ref().and_then(|index| index.condition.as_ref());
        let condition = condition.map_or(String::new(), |condition| {
            format!(" WHERE {}", catalog.expression_text(condition, Some(table), pretty))
        });
        let nulls = if self.has_equal_nulls(table) { " NULLS NOT DISTINCT" } else { "" };
        let only = if table.is_partitioned() { "ONLY " } else { "" };
        format!("CREATE {unique}INDEX {name} ON {only}{relation} USING {method} ({items}){nulls}{condition}")
    }

    pub fn has_equal_nulls(&self, table: &TableDef) -> bool {
        table.key(&self.name).is_some_and(|key| key.has_equal_nulls)
    }
}

/// PostgreSQL checks foreign keys with triggers, so `pg_dump` and `psql` look for them only in tables that have some.
pub(super) fn has_triggers(table: &TableDef) -> bool {
    let has_foreign_keys = !table.foreign_keys.is_empty() || !table.referenced_by.is_empty();
    has_foreign_keys || !table.triggers.is_empty()
}

/// Chunks of distributed hypertables are foreign tables on the access node.
pub(super) fn chunk_kind(table: &TableDef) -> char {
    match table.hypertable.as_ref().is_some_and(|hypertable| hypertable.distributed) {
        true => 'f',
        false => 'r',
    }
}

pub(crate) fn indexes(table: &TableDef) -> Vec<Index> {
    let named = |index: IndexDef, key: Option<KeyKind>| {
        let place = |item: &IndexItem| match item {
            IndexItem::Column { column, descending, .. } => {
                (position(table, *column).map_or(0, |at| at + 1), *descending)
            }
            IndexItem::Expression(_) => (0, false),
        };
        let columns = index.items.iter().map(place).collect();
        Index { oid: index.oid, name: index.name.clone(), columns, key, named: Some(index) }
    };
    let keys = table.keys.iter().map(|key| {
        if let Some(index) = key.index() {
            return named(index, Some(key.kind));
        }
        if !key.orders.is_empty() || !key.sorting.is_empty() {
            let items = key.columns.iter().enumerate().map(|(at, &column)| {
                let (descending, nulls_first) = key.orders.get(at).copied().unwrap_or_default();
                IndexItem::Column { column, descending, nulls_first }
            });
            let index = IndexDef::new(key.oid, key.name.clone(), items.collect());
            return named(IndexDef { sorting: key.sorting.clone(), ..index }, Some(key.kind));
        }
        let columns = key.columns.iter().filter_map(|id| position(table, *id)).map(|at| (at + 1, false));
        Index { oid: key.oid, name: key.name.clone(), columns: columns.collect(), key: Some(key.kind), named: None }
    });
    let others = table.indexes.iter().map(|index| named(index.clone(), index.deferral.and_then(|own| own.key)));
    default_indexes(table).into_iter().chain(keys).chain(others).collect()
}

fn position(table: &TableDef, id: ColumnId) -> Option<usize> {
    table.columns.iter().position(|column: &ColumnDef| column.id == id)
}

fn default_indexes(table: &TableDef) -> Vec<Index> {
    let index = |(name, ids): (String, Vec<ColumnId>)| {
        let columns = ids.iter().filter_map(|id| Some((position(table, *id)? + 1, Some(id) == ids.last()))).collect();
        Index { oid: oids::index(table.id, ids.len() as u32 - 1), name, columns, key: None, named: None }
    };
    table.default_indexes().into_iter().map(index).collect()
}

pub(super) fn classes(selection: &Selection, catalog: &dyn SystemCatalog) -> Vec<Class> {
    let mut classes = Vec::new();
    for table in selection.tables(catalog) {
        let own = |oid, schema: &str, name: String, kind, what| Class {
            oid,
            schema: schema.to_owned(),
            name,
            owner: table.owner.clone(),
            kind,
            what,
        };
        let (kind, index_kind) = match &table.query {
            Some(_) => ('m', 'i'),
            None if table.is_partitioned() => ('p', 'I'),
            None => ('r', 'i'),
        };
        classes.push(own(table.id.0, &table.schema, table.name.clone(), kind, What::Table(table.clone())));
        for index in indexes(&table) {
            classes.push(own(
                index.oid,
                &table.schema,
                index.name.clone(),
                index_kind,
                What::Index(table.clone(), Box::new(index)),
            ));
        }
        if let Some(hypertable) = &table.hypertable {
            for chunk in selection.chunks(catalog, table.id) {
                let (oid, name) = (oids::chunk(chunk.id), chunk.name(hypertable));
                let what = What::Chunk(table.clone(), chunk);
                classes.push(own(oid, &hypertable.chunk_schema, name, chunk_kind(&table), what));
            }
        }
    }
    for sequence in selection.sequences(catalog) {
        classes.push(Class {
            oid: sequence.id.0,
            schema: sequence.schema.clone(),
            name: sequence.name.clone(),
            owner: sequence.owner.clone(),
            kind: 'S',
            what: What::Sequence,
        });
    }
    let dumped = super::dump::state(catalog);
    for view in selection.views(catalog) {
        classes.extend(dumped.and_then(|state| crate::dump::listed_table(state, TableId(view.oid))).map(|table| {
            Class {
                oid: table.id.0,
                schema: table.schema.clone(),
                name: table.name.clone(),
                owner: table.owner.clone(),
                kind: 'r',
                what: What::Table(Arc::new(table)),
            }
        }));
        classes.push(Class {
            oid: view.oid,
            schema: view.schema,
            name: view.name,
            owner: view.owner,
            kind: 'v',
            what: What::View(view.columns),
        });
    }
    for def in selection.user_types(catalog).iter().filter(|def| def.ty.fields.is_some()) {
        let columns = def.ty.attributes().iter().enumerate().map(|(at, (name, ty))| ColumnDef {
            domain: def
                .ty
                .domain_of(at)
                .map_or(ColumnDomain::None, |domain| ColumnDomain::Of { domain, revision: None }),
            collation: def.collation_of(at),
            ..ColumnDef::new(ColumnId(at as u32 + 1), name, ty.clone())
        });
        let (schema, name, owner) = (def.schema.clone(), def.ty.name.clone(), def.owner.clone());
        classes.push(Class { oid: def.ty.oid, schema, name, owner, kind: 'c', what: What::View(columns.collect()) });
    }
    classes
}

const SYSTEM_SCHEMAS: [(u32, &str); 3] = [
    (oids::PG_CATALOG, schema::PG_CATALOG),
    (oids::PG_TOAST, "pg_toast"),
    (oids::INFORMATION_SCHEMA, "information_schema"),
];

pub(super) const TIMESCALEDB_SCHEMAS: [(u32, &str); 8] = [
    (oids::SERIATIM_INFORMATION, "seriatim_information"),
    (oids::TIMESCALEDB_INFORMATION, "timescaledb_information"),
    (oids::TIMESCALEDB_EXPERIMENTAL, "timescaledb_experimental"),
    (oids::TIMESCALEDB_CATALOG, "_timescaledb_catalog"),
    (oids::TIMESCALEDB_INTERNAL, "_timescaledb_internal"),
    (oids::TIMESCALEDB_FUNCTIONS, "_timescaledb_functions"),
    (oids::TIMESCALEDB_OSM, "timescaledb_osm"),
    (oids::TIMESCALEDB_CONFIG, "_timescaledb_config"),
];

pub(super) fn system_schema_oid(name: &str) -> u32 {
    SYSTEM_SCHEMAS.iter().chain(&TIMESCALEDB_SCHEMAS).find(|(_, own)| *own == name).map_or(0, |(oid, _)| *oid)
}

/// The system's schemas, and then the selected ones.
pub(crate) fn schemas(selection: &Selection, catalog: &dyn SystemCatalog) -> Vec<Schema> {
    let superuser = catalog.role_name(10).unwrap_or_else(|| "postgres".to_owned());
    let own = |oid, name: &str| Schema { oid, name: name.to_owned(), owner: superuser.clone(), acl: None };
    let mut schemas = system_schemas(catalog).map(|(oid, name)| own(oid, name)).collect::<Vec<_>>();
    schemas.extend(chunk_schemas(catalog).into_iter().map(|(name, oid)| own(oid, &name)));
    let known: Vec<String> = schemas.iter().map(|schema| schema.name.clone()).collect();
    schemas.extend(selection.schemas(catalog).into_iter().filter(|schema| !known.contains(&schema.name)));
    schemas
}

/// Each name that the schema of an object can have, with or without the extension.
pub(crate) fn schema_names(catalog: &dyn SystemCatalog) -> Vec<String> {
    let listed = schemas(&Selection::ALL, catalog).into_iter().map(|schema| schema.name);
    let of_chunks = catalog.chunk_schemas().into_iter().map(|(name, _)| name);
    listed.chain(of_chunks).chain(TIMESCALEDB_SCHEMAS.map(|(_, name)| name.to_owned())).collect()
}

/// The schemas that chunks are in although nobody created them, with their OIDs. Hypertables work without the extension,
/// and `associated_schema_name` may name any schema; `pg_dump` fails on a relation whose schema it does not find.
pub(super) fn chunk_schemas(catalog: &dyn SystemCatalog) -> BTreeMap<String, u32> {
    let is_there = |name: &str| {
        (name == "_timescaledb_internal" && catalog.timescaledb())
            || schema::is_system_schema(name)
            || catalog.schema_oid(name).is_some()
    };
    let homes = catalog.chunk_schemas().into_iter().filter(|(name, _)| !is_there(name));
    homes.map(|(name, table)| (name, oids::chunk_schema(table))).collect()
}

fn system_schemas(catalog: &dyn SystemCatalog) -> impl Iterator<Item = (u32, &'static str)> {
    SYSTEM_SCHEMAS.into_iter().chain(catalog.timescaledb().then_some(TIMESCALEDB_SCHEMAS).into_iter().flatten())
}

/// 0 for an unknown name.
pub(super) fn schema_oid(catalog: &dyn SystemCatalog, name: &str) -> i64 {
    let system = system_schemas(catalog).find(|(_, own)| *own == name).map(|(oid, _)| oid);
    system.or_else(|| catalog.schema_oid(name)).or_else(|| chunk_schemas(catalog).remove(name)).map_or(0, i64::from)
}

/// 0 for an unknown name.
pub(super) fn role_oid(catalog: &dyn SystemCatalog, name: &str) -> i64 {
    catalog.role_oid(name).or((name == catalog::DATABASE_OWNER).then_some(oids::DATABASE_OWNER)).map_or(0, i64::from)
}
