//! `information_schema`.

use super::Maker;
use super::cells::{described, type_schema, yes_or_no};
use super::model::{Class, What, classes, schemas};
use super::objects::shown_expression;
use super::visible::{Viewer, granted_oid};
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use catalog::SequenceDef;
use definitions::ColumnSource;
use proto::{ColumnId, TableId};
use std::sync::Arc;
use types::PgType;

pub(super) fn maker(name: &str) -> Option<Maker> {
    Some(match name {
        "schemata" => schemata,
        "tables" => tables,
        "columns" => columns,
        "collations" => super::collations::standard,
        "views" => views,
        "domains" => super::domains::standard,
        "domain_constraints" => super::domains::standard_constraints,
        "attributes" => attributes,
        "column_domain_usage" => domain_usage,
        "routines" => super::programs::routines,
        "parameters" => super::programs::arguments,
        "triggers" => super::programs::triggers,
        "applicable_roles" => applicable_roles,
        "information_schema_catalog_name" => {
            |fill, catalog| vec![fill.row([("catalog_name", Value::text(catalog.current_database()))])]
        }
        "enabled_roles" => |fill, catalog| {
            let viewer = Viewer::of(catalog);
            let held =
                fill.selection.roles(catalog).into_iter().map(|role| role.name).filter(|role| viewer.acts_as(role));
            held.map(|role| fill.row([("role_name", Value::text(role))])).collect()
        },
        _ => return super::constraints::maker(name),
    })
}

fn applicable_roles(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let (viewer, mut rows) = (Viewer::of(catalog), Vec::new());
    let database = catalog.databases().into_iter().find(|database| database.name == catalog.current_database());
    for mut role in fill.selection.roles(catalog).into_iter().filter(|role| viewer.acts_as(&role.name)) {
        let is_owner = database.as_ref().is_some_and(|database| database.owner == role.name);
        role.member_of.extend(is_owner.then(|| catalog::DATABASE_OWNER.to_owned()));
        rows.extend(role.member_of.iter().map(|group| {
            fill.row([
                ("grantee", Value::text(&role.name)),
                ("role_name", Value::text(group)),
                ("is_grantable", yes_or_no(role.admin_of.contains(group))),
            ])
        }));
    }
    rows
}

fn schemata(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let viewer = Viewer::of(catalog);
    let shown = schemas(&fill.selection, catalog)
        .into_iter()
        .filter(|schema| viewer.has_any("schema", &schema.name, &["USAGE", "CREATE"]));
    let rows = shown.map(|schema| {
        fill.row([
            ("catalog_name", Value::text(catalog.current_database())),
            ("schema_name", Value::text(schema.name)),
            ("schema_owner", Value::text(schema.owner)),
        ])
    });
    rows.collect()
}

/// Tables, chunks and views; indexes and sequences are no tables, and materialized views are unknown to the standard.
fn tabular(fill: &Filler, catalog: &dyn SystemCatalog) -> impl Iterator<Item = Class> {
    let viewer = Viewer::of(catalog);
    classes(&fill.selection, catalog).into_iter().filter(move |class| {
        !matches!(class.kind, 'i' | 'I' | 'S' | 'm' | 'c') && viewer.sees_relation(granted_oid(class))
    })
}

fn is_updatable(catalog: &dyn SystemCatalog, view: u32) -> bool {
    !catalog.updatable_columns(TableId(view)).is_empty()
}

fn tables(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let rows = tabular(fill, catalog).map(|class| {
        let kind = match class.kind {
            'v' => "VIEW",
            'f' => "FOREIGN",
            _ if class.schema.starts_with("pg_temp_") => "LOCAL TEMPORARY",
            _ => "BASE TABLE",
        };
        fill.row([
            ("table_catalog", Value::text(catalog.current_database())),
            ("table_schema", Value::text(class.schema)),
            ("table_name", Value::text(class.name)),
            ("table_type", Value::text(kind)),
            ("is_insertable_into", yes_or_no(class.kind != 'v' || is_updatable(catalog, class.oid))),
            ("is_typed", yes_or_no(false)),
        ])
    });
    rows.collect()
}

fn views(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let viewer = Viewer::of(catalog);
    let rows = fill.selection.views(catalog).into_iter().filter(|view| viewer.sees_relation(view.oid)).map(|view| {
        let definition = viewer.acts_as(&view.owner).then(|| super::view_definition(catalog, view.oid, false));
        let triggered = catalog.triggered_view(view.oid);
        let instead = |command| {
            let triggers = triggered.iter().flat_map(|view| &view.triggers).filter(|trigger| trigger.instead);
            yes_or_no(triggers.flat_map(definitions::TriggerDef::commands).any(|own| own == command))
        };
        fill.row([
            ("table_catalog", Value::text(catalog.current_database())),
            ("table_schema", Value::text(view.schema)),
            ("table_name", Value::text(view.name)),
            ("view_definition", definition.unwrap_or(Value::Null)),
            ("check_option", Value::text(view.check_option.unwrap_or("none").to_uppercase())),
            ("is_updatable", yes_or_no(is_updatable(catalog, view.oid))),
            ("is_insertable_into", yes_or_no(is_updatable(catalog, view.oid))),
            ("is_trigger_updatable", instead("UPDATE")),
            ("is_trigger_deletable", instead("DELETE")),
            ("is_trigger_insertable_into", instead("INSERT")),
        ])
    });
    rows.collect()
}

/// One column of one relation.
struct Column {
    name: String,
    ty: PgType,
    domain: Option<types::DomainRef>,
    collation: Option<types::Collation>,
    nullable: bool,
    /// Its default, or what generates it.
    expression: Option<String>,
    source: ColumnSource,
    updatable: bool,
    /// That an identity column takes its numbers from.
    sequence: Option<Arc<SequenceDef>>,
}

fn columns(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let (mut rows, viewer) = (Vec::new(), Viewer::of(catalog));
    let sequence_of = |table: TableId, column: ColumnId| {
        catalog.owned_sequences(table).into_iter().find(|own| own.is_identity && own.owned_by == Some((table, column)))
    };
    for class in tabular(fill, catalog) {
        let columns: Vec<Column> = match &class.what {
            What::Table(table) | What::Chunk(table, _) => {
                let stored = table.columns.iter().map(|column| Column {
                    name: column.name.clone(),
                    ty: column.ty.clone(),
                    domain: column.domain.get(),
                    collation: column.collation,
                    nullable: column.nullable,
                    expression: shown_expression(catalog, table, column),
                    source: column.source.clone(),
                    updatable: true,
                    sequence: sequence_of(table.id, column.id),
                });
                stored.collect()
            }
            What::View(columns) => {
                let updatable = catalog.updatable_columns(TableId(class.oid));
                let shown = columns.iter().map(|definitions::ColumnDef { name, ty, domain, collation, .. }| Column {
                    collation: *collation,
                    domain: domain.get(),
                    name: name.clone(),
                    ty: ty.clone(),
                    nullable: true,
                    expression: None,
                    source: ColumnSource::Given,
                    updatable: updatable.contains(name),
                    sequence: None,
                });
                shown.collect()
            }
            What::Index(..) | What::Sequence => Vec::new(),
        };
        let shown = columns.iter().enumerate().filter(|(at, _)| viewer.sees_column(granted_oid(&class), *at));
        rows.extend(shown.map(|(at, column)| column_row(fill, catalog, &class, at, column)));
    }
    rows
}

fn column_row(fill: &Filler, catalog: &dyn SystemCatalog, class: &Class, at: usize, column: &Column) -> Row {
    let database = || Value::text(catalog.current_database());
    let domain = domain_of(catalog, column.domain);
    let domain = domain.as_deref();
    let number = |of: fn(&SequenceDef) -> i64| {
        Value::opt_text(column.sequence.as_ref().map(|sequence| of(sequence).to_string()))
    };
    let computed = match &column.source {
        ColumnSource::Computed(_) => column.expression.as_ref(),
        _ => None,
    };
    let values = [
        ("table_catalog", database()),
        ("table_schema", Value::text(&class.schema)),
        ("table_name", Value::text(&class.name)),
        ("column_name", Value::text(&column.name)),
        ("ordinal_position", Value::Int(at as i64 + 1)),
        ("column_default", Value::opt_text(column.expression.as_ref().filter(|_| computed.is_none()))),
        ("is_nullable", yes_or_no(column.nullable && domain.is_none_or(|def| def.nullable))),
        ("domain_catalog", domain.map_or(Value::Null, |_| database())),
        ("domain_schema", Value::opt_text(domain.map(|def| &def.schema))),
        ("domain_name", Value::opt_text(domain.map(|def| &def.name))),
        ("udt_catalog", database()),
        ("udt_schema", type_schema(catalog, &column.ty)),
        ("udt_name", Value::text(column.ty.internal_name())),
        ("dtd_identifier", Value::text((at + 1).to_string())),
        ("is_self_referencing", yes_or_no(false)),
        ("is_identity", yes_or_no(matches!(column.source, ColumnSource::Identity { .. }))),
        (
            "identity_generation",
            match column.source {
                ColumnSource::Identity { always: true } => Value::text("ALWAYS"),
                ColumnSource::Identity { always: false } => Value::text("BY DEFAULT"),
                _ => Value::Null,
            },
        ),
        ("identity_start", number(|sequence| sequence.start)),
        ("identity_increment", number(|sequence| sequence.increment)),
        ("identity_maximum", number(|sequence| sequence.max)),
        ("identity_minimum", number(|sequence| sequence.min)),
        ("identity_cycle", yes_or_no(column.sequence.as_ref().is_some_and(|sequence| sequence.cycle))),
        ("is_generated", Value::text(if computed.is_some() { "ALWAYS" } else { "NEVER" })),
        ("generation_expression", Value::opt_text(computed)),
        ("is_updatable", yes_or_no(column.updatable)),
    ];
    let collation = super::collations::named(catalog, column.collation);
    let mut row = fill.row(values.into_iter().chain(described(&column.ty)).chain(collation));
    if let Some(values) = named_domain(catalog, domain.map_or(column.domain, |def| def.base)) {
        for (name, value) in ["data_type", "udt_schema", "udt_name"].into_iter().zip(values) {
            fill.set(&mut row, name, value);
        }
    }
    row
}

fn attributes(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let (viewer, mut rows) = (Viewer::of(catalog), Vec::new());
    for def in fill.selection.user_types(catalog).into_iter().filter(|def| viewer.may_use_type(def.ty.oid)) {
        for ((name, ty), number) in def.ty.attributes().iter().zip(1_i64..) {
            let values = [
                ("udt_catalog", Value::text(catalog.current_database())),
                ("udt_schema", Value::text(&def.schema)),
                ("udt_name", Value::text(&def.ty.name)),
                ("attribute_name", Value::text(name)),
                ("ordinal_position", Value::Int(number)),
                ("is_nullable", yes_or_no(true)),
                ("attribute_udt_catalog", Value::text(catalog.current_database())),
                ("attribute_udt_schema", type_schema(catalog, ty)),
                ("attribute_udt_name", Value::text(ty.internal_name())),
                ("dtd_identifier", Value::text(number.to_string())),
                ("is_derived_reference_attribute", yes_or_no(false)),
            ];
            let mut row = fill.row(values.into_iter().chain(described(ty)));
            if let Some(values) = named_domain(catalog, def.ty.domain_of(number as usize - 1)) {
                for (name, value) in ["data_type", "attribute_udt_schema", "attribute_udt_name"].into_iter().zip(values)
                {
                    fill.set(&mut row, name, value);
                }
            }
            rows.push(row);
        }
    }
    rows
}

/// The `data_type`, the schema and the name of a domain or of an array of one.
fn named_domain(catalog: &dyn SystemCatalog, declared: Option<types::DomainRef>) -> Option<[Value; 3]> {
    let declared = declared?;
    let def = domain_of(catalog, Some(types::DomainRef { dimensions: 0, ..declared }))?;
    let (kind, prefix) = if declared.dimensions == 0 { ("USER-DEFINED", "") } else { ("ARRAY", "_") };
    Some([Value::text(kind), Value::text(&def.schema), Value::text(format!("{prefix}{}", def.name))])
}

/// `None` for an array of a domain.
fn domain_of(catalog: &dyn SystemCatalog, declared: Option<types::DomainRef>) -> Option<Arc<catalog::DomainDef>> {
    let oid = declared.filter(|own| own.dimensions == 0)?.oid;
    crate::lookups::by_oid(catalog, oid).domains(catalog).into_iter().find(|def| def.oid == oid)
}

fn domain_usage(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let (mut rows, viewer) = (Vec::new(), Viewer::of(catalog));
    for class in tabular(fill, catalog) {
        let columns = match &class.what {
            What::Table(table) => &table.columns,
            What::View(columns) => columns,
            _ => continue,
        };
        for column in columns {
            let domain = domain_of(catalog, column.domain.get()).filter(|def| viewer.acts_as(&def.owner));
            rows.extend(domain.map(|def| {
                fill.row([
                    ("domain_catalog", Value::text(&def.database)),
                    ("domain_schema", Value::text(&def.schema)),
                    ("domain_name", Value::text(&def.name)),
                    ("table_catalog", Value::text(&def.database)),
                    ("table_schema", Value::text(&class.schema)),
                    ("table_name", Value::text(&class.name)),
                    ("column_name", Value::text(&column.name)),
                ])
            }));
        }
    }
    rows
}
