//! The user's own types in `pg_type` and `pg_enum`.

use super::model::Names;
use super::objects::int;
use crate::schema::Filler;
use crate::system::SystemCatalog;
use crate::value::{Row, Value};

/// PostgreSQL's oids of `…_in`, `…_out`, `…_recv` and `…_send`.
const ENUM_FUNCTIONS: [u32; 4] = [3506, 3507, 3532, 3533];
const ARRAY_FUNCTIONS: [u32; 4] = [750, 751, 2400, 2401];

/// Each with its array type.
pub(super) fn types(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let (schemas, roles) = (Names::schemas(catalog), Names::roles(catalog));
    let mut rows = Vec::new();
    for own in catalog.user_types() {
        let common = |oid: u32, name: &str| {
            [
                ("oid", int(oid)),
                ("typname", Value::text(name)),
                ("typnamespace", Value::Int(schemas.oid(&own.schema))),
                ("typowner", Value::Int(roles.oid(&own.owner))),
                ("typisdefined", Value::Bool(true)),
                ("typdelim", Value::text(",")),
                ("typalign", Value::text("i")),
                ("typtypmod", Value::Int(-1)),
            ]
        };
        let label = [
            ("typlen", Value::Int(4)),
            ("typbyval", Value::Bool(true)),
            ("typtype", Value::text("e")),
            ("typcategory", Value::text("E")),
            ("typarray", int(own.ty.array_oid)),
            ("typstorage", Value::text("p")),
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
        let (label, array) =
            (label.into_iter().chain(functions(ENUM_FUNCTIONS)), array.into_iter().chain(functions(ARRAY_FUNCTIONS)));
        rows.push(fill.row(common(own.ty.oid, &own.ty.name).into_iter().chain(label)));
        rows.push(fill.row(common(own.ty.array_oid, &format!("_{}", own.ty.name)).into_iter().chain(array)));
    }
    rows
}

pub(super) fn labels(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let mut rows = Vec::new();
    for own in catalog.user_types() {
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
