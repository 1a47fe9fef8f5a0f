//! Collations in `pg_collation` and `information_schema`.

use super::cells::{char, int};
use crate::oids;
use crate::schema::{Filler, PG_CATALOG};
use crate::system::SystemCatalog;
use crate::value::{Row, Value};
use types::Collation;

const BOOTSTRAP_ROLE: u32 = 10;

/// `pg_collation`.
pub(super) fn rows(fill: &Filler) -> Vec<Row> {
    let row = |own: Collation| {
        let provider = match () {
            () if own.is_default() => 'd',
            () if own.is_linguistic() => 'i',
            () => 'c',
        };
        let of_libc = Value::opt_text((provider == 'c').then_some(own.name()));
        fill.row([
            ("oid", int(own.oid())),
            ("collname", Value::text(own.name())),
            ("collnamespace", int(oids::PG_CATALOG)),
            ("collowner", int(BOOTSTRAP_ROLE)),
            ("collprovider", char(provider)),
            ("collisdeterministic", Value::Bool(true)),
            ("collencoding", int(-1)),
            ("collcollate", of_libc.clone()),
            ("collctype", of_libc),
            ("colllocale", Value::opt_text(own.locale())),
            ("colliculocale", Value::opt_text(own.locale())),
        ])
    };
    Collation::all().map(row).collect()
}

/// `information_schema.collations`.
pub(super) fn standard(fill: &Filler, catalog: &dyn SystemCatalog) -> Vec<Row> {
    let padding = || ("pad_attribute", Value::text("NO PAD"));
    Collation::all().map(|own| fill.row(named(catalog, Some(own)).into_iter().chain([padding()]))).collect()
}

/// The columns in which `information_schema` names a collation.
pub(super) fn named(catalog: &dyn SystemCatalog, collation: Option<Collation>) -> Vec<(&'static str, Value)> {
    let Some(collation) = collation else { return Vec::new() };
    vec![
        ("collation_catalog", Value::text(catalog.current_database())),
        ("collation_schema", Value::text(PG_CATALOG)),
        ("collation_name", Value::text(collation.name())),
    ]
}
