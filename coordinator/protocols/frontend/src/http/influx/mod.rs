//! Writes in InfluxDB's line protocol: `lineprotocol` reads it, and a `measurement` turns its lines into columns. Lines that are wrong
//! are reported by their numbers, and the others are stored.

mod measurement;
mod retention_policy;

use super::answer::{failure, in_json, invalid, too_large};
use super::client::Client;
use super::memory::Memory;
use super::points::{self, SERIES, WriteContext};
use super::series_limit::{self, Rights};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use lineprotocol::{Line, Lines};
use measurement::Measurement;
use proto::{Error, Result, SqlState};
use serde_json::json;
use std::borrow::Cow;
use std::collections::BTreeMap;
use tokio::task::block_in_place;

/// The one that has both ways of writing, as we have.
const VERSION: &str = "1.8.10-seriatim";
const MEASUREMENTS_MAX: usize = 1000;
/// Lines times columns, with the NULLs.
const CELLS_MAX: usize = 16_000_000;
const REPORTED_MAX: usize = 100;
/// What a line, each of its values and each column take beside their texts, until they are stored.
const LINE_BYTES: usize = 192;
const VALUE_BYTES: usize = 48;
const COLUMN_BYTES: usize = 256;
/// A cell is in an array, and in its copy for a node.
const CELL_BYTES: usize = 16;
/// Texts are copied into the series and into the columns.
const TEXT_COPIES: usize = 3;

pub async fn ping() -> impl IntoResponse {
    (StatusCode::NO_CONTENT, [("x-influxdb-version", VERSION)])
}

pub async fn health() -> Response {
    in_json(StatusCode::OK, &json!({"name": "seriatim", "status": "pass", "version": VERSION}))
}

pub async fn query() -> Response {
    failure(&Error::unsupported("InfluxQL or Flux").hint("Create databases and read with SQL."))
}

/// How many lines were left out, and why the first ones were.
#[derive(Default)]
struct Rejected {
    count: usize,
    first: BTreeMap<usize, String>,
}

impl Rejected {
    fn add(&mut self, line: usize, why: impl Into<String>) {
        self.count += 1;
        if self.first.len() < REPORTED_MAX || self.first.last_key_value().is_some_and(|(last, _)| line < *last) {
            self.first.insert(line, why.into());
        }
        if self.first.len() > REPORTED_MAX {
            self.first.pop_last();
        }
    }
}

/// The version of InfluxDB whose route a request came by.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Api {
    V1AndV2,
    V3,
}

/// The unit of a request's times. `None`: it is guessed for each line.
fn unit_ns(api: Api, precision: Option<&str>) -> Result<Option<i64>> {
    Ok(Some(match precision {
        None | Some("auto") if api == Api::V3 => return Ok(None),
        None | Some("n" | "ns" | "nanosecond") => 1,
        Some("u" | "us" | "µ" | "microsecond") => 1_000,
        Some("ms" | "millisecond") => 1_000_000,
        Some("s" | "second") => 1_000_000_000,
        Some("m") => 60_000_000_000,
        Some("h") => 3_600_000_000_000,
        Some(other) => return Err(invalid(format!("invalid precision \"{other}\": use ns, us, ms, s, m or h"))),
    }))
}

pub async fn write(client: &mut Client, api: Api, context: &WriteContext<'_>, body: &[u8]) -> Result<Response> {
    let request = context.request;
    let unit_ns = unit_ns(api, request.parameter("precision").as_deref())?;
    let accepts_partial = match request.parameter("accept_partial").filter(|_| api == Api::V3).as_deref() {
        None | Some("true") => true,
        Some("false") => false,
        Some(other) => return Err(invalid(format!("invalid accept_partial \"{other}\": use true or false"))),
    };
    let (mut rejected, mut accepted) = (Rejected::default(), Vec::new());
    let now_ns = context.clock.now_us().saturating_mul(1000);
    let lines = Lines::new(body, unit_ns, now_ns - now_ns % unit_ns.unwrap_or(1));
    client.memory.grow(body.len() * TEXT_COPIES)?;
    let all = block_in_place(|| measurements(lines, &mut rejected, &mut client.memory))?;
    let (names, wanted): (Vec<_>, Vec<_>) =
        all.iter().map(|(name, measurement)| (&**name, measurement.wanted())).unzip();
    let wanted = wanted.iter().map(Vec::as_slice).collect::<Vec<_>>();
    retention_policy::choose_schema(client, context).await?;
    let defined = points::all_defined(client, &names, &wanted).await?;
    for ((name, measurement), columns) in all.iter().zip(defined) {
        let columns = match columns {
            Some(columns) => Ok(columns),
            None => points::defined(client, name, &measurement.wanted(), None).await,
        };
        match columns {
            Ok(columns) => {
                let has_series = columns.iter().any(|column| column.name == SERIES);
                let keys = || if has_series { measurement.keys() } else { Vec::new() };
                let refusal = series_limit::admit(client, context, name, Rights::Checked, keys).await?;
                accepted.push((name, measurement, columns, refusal));
            }
            Err(error) => {
                let spares_others = match error.code {
                    // The name is not that of a table, a column is generated, or the table can take no further column.
                    SqlState::WRONG_OBJECT_TYPE
                    | SqlState::GENERATED_ALWAYS
                    | SqlState::DUPLICATE_TABLE
                    | SqlState::DUPLICATE_OBJECT
                    | SqlState::TOO_MANY_COLUMNS => true,
                    // The table can be written, so a user of its row type has refused the new column.
                    SqlState::PROGRAM_LIMIT_EXCEEDED | SqlState::FEATURE_NOT_SUPPORTED => {
                        points::columns(client, name).await.is_ok()
                    }
                    SqlState::INSUFFICIENT_PRIVILEGE => points::is_distrusted(client, name).await?,
                    _ => false,
                };
                if !spares_others {
                    return Err(error);
                }
                measurement.lines().for_each(|line| rejected.add(line, &error.message));
            }
        }
    }
    let tables = block_in_place(|| {
        accepted
            .into_iter()
            .filter_map(|(name, measurement, columns, refusal)| {
                measurement.points(name, columns, refusal, &mut rejected)
            })
            .collect::<Vec<_>>()
    });
    drop(all);
    if accepts_partial || rejected.count == 0 {
        points::store(client, &tables, request).await?;
    }
    let Some((line, why)) = rejected.first.first_key_value() else { return Ok(ping().await.into_response()) };
    let message = match accepts_partial {
        // Agents know by these words that they are not to send it again.
        true => format!("partial write: line {line}: {why} dropped={}", rejected.count),
        false => format!("nothing was written: line {line}: {why}"),
    };
    let lines = rejected.first.iter().map(|(line, why)| json!({"line": line, "error": why})).collect::<Vec<_>>();
    Ok(in_json(
        StatusCode::BAD_REQUEST,
        &json!({"code": "invalid", "message": message, "error": message, "dropped": rejected.count, "lines": lines}),
    ))
}

fn measurements<'a>(
    mut lines: Lines<'a>,
    rejected: &mut Rejected,
    memory: &mut Memory,
) -> Result<BTreeMap<Cow<'a, str>, Measurement<'a>>> {
    let (mut all, mut line) = (BTreeMap::<_, Measurement<'a>>::new(), Line::default());
    while let Some(read) = lines.read(&mut line) {
        let values_count = line.tags.len() + line.fields.len();
        match read.and_then(|()| all.entry(line.measurement.clone()).or_default().add(&mut line)) {
            Ok(new_count) => memory.grow(LINE_BYTES + values_count * VALUE_BYTES + new_count * COLUMN_BYTES)?,
            Err(why) => rejected.add(line.number, why),
        }
        if all.len() > MEASUREMENTS_MAX {
            return Err(too_large(MEASUREMENTS_MAX, "measurements"));
        }
    }
    all.retain(|_, measurement| measurement.cells_count() > 0);
    let cells_count = all.values().map(Measurement::cells_count).sum::<usize>();
    if cells_count > CELLS_MAX {
        return Err(too_large(CELLS_MAX, "cells (lines times columns)"));
    }
    memory.grow(cells_count * CELL_BYTES)?;
    Ok(all)
}
