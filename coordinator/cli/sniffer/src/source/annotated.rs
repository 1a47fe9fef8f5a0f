//! InfluxDB's annotated CSV, both as queries return it and as `influx write` takes it. A file may have several tables, each with
//! its own annotations and header. They become one table with all their columns.

use super::{InputFile, json_string, listed, write_object};
use crate::record::{COLUMNS_MAX, Record, Records};
use anyhow::{bail, ensure};
use std::collections::{BTreeMap, BTreeSet};

/// They describe the query, not the rows.
const BOOKKEEPING: [&str; 5] = ["", "result", "table", "_start", "_stop"];

pub(super) fn begins(sample: &str) -> bool {
    let mut comments = sample.lines().map(|line| line.trim_start_matches('"')).take_while(|line| line.starts_with('#'));
    sample.starts_with(",result,table,")
        || comments.any(|line| line.contains(',') && (line.starts_with("#datatype") || line.starts_with("#constant ")))
}

#[derive(Default)]
struct Table {
    types: Record,
    defaults: Record,
    constants: Vec<(String, String)>,
    header: Option<Record>,
}

pub(super) fn rows_of(file: &InputFile) -> anyhow::Result<InputFile> {
    let (mut records, mut table) = (Records::new(file.text()?, b',', 1), Table::default());
    let (mut types, mut stated_zone) = (BTreeMap::<String, &'static str>::new(), None);
    let mut left_out = BTreeSet::new();
    let mut rows = InputFile::temporary(file.label.clone(), |out| {
        while let Some(mut record) = records.read()? {
            let (first, line) = (record.get(0).to_owned(), record.line);
            if record.is_blank() {
                continue;
            }
            if first.starts_with('#') {
                if table.header.is_some() {
                    table = Table::default();
                }
                let (annotation, value) = first.split_once(' ').unwrap_or((first.as_str(), ""));
                record.replace(0, value);
                let last = record.filled_len().max(2) - 1;
                match annotation {
                    "#datatype" => table.types = record,
                    "#default" => table.defaults = record,
                    "#constant" => {
                        table.constants.push((record.get(last - 1).to_owned(), json_string(record.get(last))))
                    }
                    "#timezone" => {
                        stated_zone = crate::time::stated_zone("timezone", &record.fields().collect::<String>())
                    }
                    _ => {}
                }
                continue;
            }
            let Some(header) = table.header.as_ref().filter(|_| (record.get(1), record.get(2)) != ("result", "table"))
            else {
                table.header = Some(record);
                continue;
            };
            if (header.get(1), header.get(2)) == ("error", "reference") {
                bail!("the export is incomplete, because its query failed: {}", record.get(1));
            }
            ensure!(
                record.len() == header.len(),
                "line {line} has {} fields where there are {} columns",
                record.len(),
                header.len()
            );
            let mut members = table.constants.clone();
            for (at, name) in header.fields().enumerate() {
                let is_needed = name.starts_with('_') && header.fields().all(|name| name != "_time");
                let is_bookkeeping = BOOKKEEPING.contains(&name) && header.get(0).is_empty() && !is_needed;
                let value = [record.get(at), table.defaults.get(at)].into_iter().find(|value| !value.is_empty());
                let Some(value) = value.filter(|_| !is_bookkeeping && !table.types.get(at).starts_with("ignore"))
                else {
                    left_out.extend(value.filter(|_| left_out.len() < COLUMNS_MAX).map(|_| name.to_owned()));
                    continue;
                };
                members.push((name.to_owned(), json_string(value)));
                if let Some(ty) = sql_type(table.types.get(at)) {
                    let known = types.entry(name.to_owned()).or_insert(ty);
                    *known = crate::column::wider(known, ty);
                }
            }
            write_object(out, &members)?;
        }
        Ok(())
    })?;
    if !left_out.is_empty() {
        rows.notes.push(format!("left out: the columns {}", listed(&Vec::from_iter(left_out))));
    }
    Ok(InputFile { kind: Some("InfluxDB's annotated CSV"), is_all_quoted: true, types, stated_zone, ..rows })
}

fn sql_type(annotated: &str) -> Option<&'static str> {
    Some(match annotated.split(':').next()? {
        "string" | "tag" | "measurement" => "text",
        "double" => "double precision",
        "long" => "bigint",
        "unsignedLong" => "numeric",
        "boolean" => "boolean",
        "dateTime" => "timestamptz",
        _ => return None,
    })
}
