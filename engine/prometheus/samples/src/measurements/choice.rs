//! The tables and fields that a selector means. The name of a metric is that of its table, an underscore, and that of its field.

use super::{Field, Measurement};
use crate::selection::Compiled;
use crate::{KEY, TIME};
use definitions::measurement::{Measurements, NANOS};
use definitions::{ColumnDef, TableDef};
use promql::{Matcher, NAME};
use proto::{Error, Result, SqlState};
use types::PgType;

const TABLE_NAME_BYTES_MAX: usize = 63;

#[derive(Default)]
pub(crate) struct Choice {
    /// In the order of their names.
    pub measurements: Vec<Measurement>,
    /// The role may read a field whose name matches, even if its table lacks a label that the selector needs.
    pub has_readable: bool,
    /// Why the role may not read a field that the selector names in full.
    pub refusal: Option<Error>,
}

/// The tables whose names allow a match. Only a selector that says nothing about the start of the name gets all tables.
pub(crate) fn candidates<'a>(
    all: &'a dyn Measurements,
    matchers: &[Matcher],
    compiled: &Compiled,
) -> Vec<&'a TableDef> {
    let mut tables = Vec::<&TableDef>::new();
    let mut add_owners = |metric: &str| {
        let ends = metric.match_indices('_').map(|(at, _)| at).take_while(|at| *at <= TABLE_NAME_BYTES_MAX);
        tables.extend(ends.filter_map(|end| all.named(&metric[..end])));
    };
    match compiled.metrics() {
        Some(metrics) => metrics.into_iter().for_each(add_owners),
        None => {
            let prefixes = matchers.iter().filter(|matcher| matcher.name == NAME).map(Matcher::prefix);
            let prefix = prefixes.max_by_key(String::len).unwrap_or_default();
            add_owners(&prefix);
            tables.extend(all.starting_with(&prefix));
        }
    }
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    tables.dedup_by_key(|table| table.id);
    tables
}

impl Choice {
    pub fn among(tables: &[&TableDef], all: &dyn Measurements, compiled: &Compiled) -> Choice {
        let mut choice = Choice::default();
        for table in tables {
            let fields = table.columns.iter().filter(|column| column.is_metric()).map(|column| field(table, column));
            let fields = fields.filter(|field| compiled.matches_metric(&field.metric)).collect::<Vec<_>>();
            if fields.is_empty() || all.belongs_to_stranger(table) {
                continue;
            }
            match readable(table, fields, all) {
                Ok(measurement) => {
                    choice.has_readable = true;
                    if compiled.required_labels().all(|name| measurement.may_have_label(name)) {
                        choice.measurements.push(measurement);
                    }
                }
                Err(error) => choice.refusal = Some(error),
            }
        }
        choice.refusal.take_if(|_| choice.has_readable || compiled.metrics().is_none());
        choice
    }
}

/// A field that has the name of a tag or of a part of the key is stored with a suffix, which its metric does not have.
fn field(table: &TableDef, column: &ColumnDef) -> Field {
    let is_taken = |name: &&str| table.column(name).is_some_and(|other| !other.is_metric());
    let name = column.name.strip_suffix("_field").filter(is_taken).unwrap_or(&column.name);
    Field { column: column.name.clone(), metric: [table.name.as_str(), "_", name].concat() }
}

fn readable(table: &TableDef, mut fields: Vec<Field>, all: &dyn Measurements) -> Result<Measurement> {
    let hidden = all.hidden_columns(table)?;
    fields.retain(|field| !hidden.contains(&field.column.as_str()));
    if fields.is_empty() || hidden.contains(&TIME) || hidden.contains(&KEY) {
        let error = Error::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("permission denied for table {}", table.name));
        return Err(error.hint(format!("PromQL reads the columns {TIME} and {KEY}, and that of the field.")));
    }
    let is_tag = |column: &&ColumnDef| !column.is_metric() && ![TIME, KEY, NANOS, NAME].contains(&column.name.as_str());
    let mut tags = table.columns.iter().filter(is_tag).map(|column| column.name.clone()).collect::<Vec<_>>();
    tags.sort_unstable();
    let has_nanos = table.column(NANOS).is_some_and(|column| column.ty == PgType::Int2) && !hidden.contains(&NANOS);
    Ok(Measurement { table: table.name.clone(), fields, tags, has_nanos, is_newest_only: false })
}
