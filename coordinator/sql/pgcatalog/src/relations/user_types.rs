//! The user's own types in `pg_type`, `pg_enum` and `pg_range`.

use super::cells::int;
use super::model::{role_oid, schema_oid};
use crate::schema::{Filler, column_of, static_rows};
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use std::collections::HashMap;
use types::PgType;

/// PostgreSQL's oids of `…_in`, `…_out`, `…_recv` and `…_send`.
const ENUM_FUNCTIONS: [u32; 4] = [3506, 3507, 3532, 3533];
const RANGE_FUNCTIONS: [u32; 4] = [3834, 3835, 3836, 3837];
const MULTIRANGE_FUNCTIONS: [u32; 4] = [4231, 4232, 4233, 4234];
const RECORD_FUNCTIONS: [u32; 4] = [2290, 2291, 2402, 2403];
const ARRAY_FUNCTIONS: [u32; 4] = [750, 751, 2400, 2401];
const TEXT_FUNCTIONS: [u32; 4] = [46, 47, 2414, 2415];
const BTREE: &str = "403";
const DEFAULT_COLLATION: u32 = 100;

/// Each with its array type.
pub(super) fn types(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for own in fill.selection.user_types(catalog) {
        let common = |oid: u32, name: &str| {
            [
                ("oid", int(oid)),
                ("typname", Value::text(name)),
                ("typnamespace", Value::Int(schema_oid(catalog, &own.schema))),
                ("typowner", Value::Int(role_oid(catalog, &own.owner))),
                ("typisdefined", Value::Bool(true)),
                ("typdelim", Value::text(",")),
                ("typalign", Value::text("i")),
                ("typtypmod", Value::Int(-1)),
            ]
        };
        let (length, kind, category, storage, own_functions) = match own.ty.range {
            Some(_) if own.ty.is_multirange => (-1, "m", "R", "x", MULTIRANGE_FUNCTIONS),
            Some(_) => (-1, "r", "R", "x", RANGE_FUNCTIONS),
            None if own.ty.fields.is_some() => (-1, "c", "C", "x", RECORD_FUNCTIONS),
            None => (4, "e", "E", "p", ENUM_FUNCTIONS),
        };
        let scalar = [
            ("typlen", Value::Int(length)),
            ("typbyval", Value::Bool(length > 0)),
            ("typtype", Value::text(kind)),
            ("typcategory", Value::text(category)),
            ("typarray", int(own.ty.array_oid)),
            ("typrelid", int(if own.ty.fields.is_some() { own.ty.oid } else { 0 })),
            ("typstorage", Value::text(storage)),
        ];
        let array = [
            ("typlen", Value::Int(-1)),
            ("typtype", Value::text("b")),
            ("typcategory", Value::text("A")),
            ("typelem", int(own.ty.oid)),
            ("typstorage", Value::text("x")),
        ];
        // Drivers tell arrays by these.
        let functions =
            |oids: [u32; 4]| ["typinput", "typoutput", "typreceive", "typsend"].into_iter().zip(oids.map(int));
        let (scalar, array) =
            (scalar.into_iter().chain(functions(own_functions)), array.into_iter().chain(functions(ARRAY_FUNCTIONS)));
        rows.push(fill.row(common(own.ty.oid, &own.ty.name).into_iter().chain(scalar)));
        rows.push(fill.row(common(own.ty.array_oid, &format!("_{}", own.ty.name)).into_iter().chain(array)));
    }
    rows
}

/// The row types of tables and views, and then their array types. So a name means the table `_t` rather than an array of `t`.
pub(super) fn of_relations(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let selected = fill.selection.row_types(catalog);
    if selected.is_empty() {
        return Vec::new();
    }
    // Many drivers read all of these rows when they connect, so each is a copy of a template.
    let template = |kind: &str, category: &str, functions: [u32; 4]| {
        let values = [
            ("typlen", Value::Int(-1)),
            ("typtype", Value::text(kind)),
            ("typcategory", Value::text(category)),
            ("typisdefined", Value::Bool(true)),
            ("typdelim", Value::text(",")),
            ("typalign", Value::text("d")),
            ("typstorage", Value::text("x")),
            ("typtypmod", Value::Int(-1)),
        ];
        let functions = ["typinput", "typoutput", "typreceive", "typsend"].into_iter().zip(functions.map(int));
        fill.row(values.into_iter().chain(functions))
    };
    let (scalar_template, array_template) = (template("c", "C", RECORD_FUNCTIONS), template("b", "A", ARRAY_FUNCTIONS));
    let [oid, name, namespace, owner, relation, element, array] =
        ["oid", "typname", "typnamespace", "typowner", "typrelid", "typelem", "typarray"]
            .map(|column| column_of("pg_type", column));
    let (mut places, mut scalars, mut arrays) = (HashMap::new(), Vec::new(), Vec::new());
    for own in &selected {
        let place = || (schema_oid(catalog, &own.schema), role_oid(catalog, &own.owner));
        let (schema, role) = *places.entry((&own.schema, &own.owner)).or_insert_with(place);
        let made = |template: &Row, own_oid: u32, own_name: &str| {
            let mut row = template.clone();
            (row[oid], row[name]) = (int(own_oid), Value::text(own_name));
            (row[namespace], row[owner]) = (int(schema), int(role));
            row
        };
        let array_oid = types::derived_array_oid(own.oid);
        let mut row = made(&scalar_template, own.oid, &own.name);
        (row[relation], row[array]) = (int(own.oid), int(array_oid));
        scalars.push(row);
        let mut row = made(&array_template, array_oid, &format!("_{}", own.name));
        row[element] = int(own.oid);
        arrays.push(row);
    }
    scalars.append(&mut arrays);
    scalars
}

/// The types of the created extensions, each with its array type.
pub(super) fn of_extensions(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for (element, _, schema) in crate::extensions::created_types(catalog) {
        let (array, is_text) = (PgType::Array(Box::new(element.clone())), element == PgType::Citext);
        let (category, functions) = if is_text { ("S", TEXT_FUNCTIONS) } else { ("U", [0; 4]) };
        for (ty, category, functions, link) in [
            (&element, category, functions, ("typarray", int(array.oid()))),
            (&array, "A", ARRAY_FUNCTIONS, ("typelem", int(element.oid()))),
        ] {
            let values = [
                ("oid", int(ty.oid())),
                ("typname", Value::text(ty.internal_name())),
                ("typnamespace", Value::Int(schema_oid(catalog, &schema))),
                ("typowner", int(10)),
                ("typlen", Value::Int(-1)),
                ("typtype", Value::text("b")),
                ("typcategory", Value::text(category)),
                ("typisdefined", Value::Bool(true)),
                ("typdelim", Value::text(char::from(ty.delimiter()).to_string())),
                ("typalign", Value::text("i")),
                ("typstorage", Value::text("x")),
                ("typtypmod", Value::Int(-1)),
                ("typcollation", int(if is_text { DEFAULT_COLLATION } else { 0 })),
                link,
            ];
            let functions = ["typinput", "typoutput", "typreceive", "typsend"].into_iter().zip(functions.map(int));
            rows.push(fill.row(values.into_iter().chain(functions)));
        }
    }
    rows
}

pub(super) fn ranges(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for own in fill.selection.user_types(catalog) {
        let Some(subtype) = own.ty.range.filter(|_| !own.ty.is_multirange).map(|range| range.subtype()) else {
            continue;
        };
        let name = format!("{}_ops", subtype.internal_name());
        let class = static_rows("pg_opclass").find(|row| row[1] == BTREE && row[2] == name);
        rows.push(fill.row([
            ("rngtypid", int(own.ty.oid)),
            ("rngsubtype", int(subtype.oid())),
            // For a zero, `pg_dump` would name the multirange type `-`.
            ("rngmultitypid", own.ty.partner.as_ref().map_or(Value::Null, |multirange| int(multirange.oid))),
            ("rngsubdiff", int(own.subtype_diff.as_ref().map_or(0, crate::oids::support))),
            ("rngcollation", int(if *subtype == PgType::Text { DEFAULT_COLLATION } else { 0 })),
            ("rngsubopc", class.and_then(|row| row[0].parse().ok()).map_or(Value::Null, Value::Int)),
        ]));
    }
    rows
}

pub(super) fn labels(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for own in fill.selection.user_types(catalog) {
        rows.extend(own.ty.labels.iter().enumerate().map(|(place, label)| {
            fill.row([
                // Nobody refers to a label by its oid.
                ("oid", int(own.ty.oid)),
                ("enumtypid", int(own.ty.oid)),
                ("enumsortorder", Value::Float(place as f64 + 1.0)),
                ("enumlabel", Value::text(label)),
            ])
        }));
    }
    rows
}
