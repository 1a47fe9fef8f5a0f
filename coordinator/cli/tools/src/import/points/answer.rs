//! One chunk of InfluxDB's answer to a query: a line of JSON with rows of one series. The rows are read here, because `serde_json` may
//! miss a float's last bit.

use super::endpoint::{Passing, TooLarge};
use super::fields::Kind;
use anyhow::{Context, anyhow, ensure};
use lineprotocol::Value;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

const MALFORMED: &str = "the source's answer is not that of InfluxDB 1";

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Series {
    pub name: String,
    pub tags: BTreeMap<String, String>,
    pub columns: Vec<String>,
    /// Those of a chunk are in its `Rows` instead.
    pub values: Vec<Vec<serde_json::Value>>,
    /// In its names or tags.
    #[serde(skip)]
    pub has_lost_bytes: bool,
}

/// The text from the next row on.
pub struct Rows<'a>(&'a str);

/// The series of an answer to one statement.
///
/// # Errors
/// The one that the answer has, whatever its status was.
pub fn series_of(answer: &serde_json::Value) -> anyhow::Result<Vec<Series>> {
    let result = &answer["results"][0];
    if let Some(text) = answer["error"].as_str().or(result["error"].as_str()) {
        let error = anyhow!("the source answers: {text}");
        return Err(match text {
            _ if text.contains("max-select-point") || text.contains("query-timeout") => error.context(TooLarge),
            _ if ["interrupted", "shutdown", "closed", "max-concurrent"].iter().any(|word| text.contains(word)) => {
                error.context(Passing)
            }
            _ => error,
        });
    }
    ensure!(result.is_object(), MALFORMED);
    Ok(Option::deserialize(&result["series"]).context(MALFORMED)?.unwrap_or_default())
}

/// Within a string, the quotes of the key `values` would be escaped.
pub fn split(chunk: &str) -> anyhow::Result<(Series, Rows<'_>)> {
    let (head, rows) = match chunk.split_once("],\"values\":[") {
        Some((head, rows)) => ([head, "]}]}]}"].concat(), rows),
        None => (chunk.to_owned(), ""),
    };
    let series = series_of(&serde_json::from_str(&head).context(MALFORMED)?)?.pop().unwrap_or_default();
    Ok((Series { has_lost_bytes: has_lost_bytes(&head), ..series }, Rows(rows)))
}

/// InfluxDB stores any bytes, and sends this escape for those that are not UTF-8. Two series can then look the same.
pub fn has_lost_bytes(json: &str) -> bool {
    json.contains('\\') && json.split(r"\\").any(|part| part.contains(r"\ufffd"))
}

/// Whether the answer lacks rows if it ends with this chunk.
pub fn is_partial(chunk: &str) -> bool {
    chunk.trim_end_matches(['}', ']', '\n']).ends_with("\"partial\":true")
}

impl<'a> Rows<'a> {
    /// Replaces `cells` with the JSON texts of the next row. Returns whether there was one.
    pub fn read(&mut self, cells: &mut Vec<&'a str>) -> anyhow::Result<bool> {
        cells.clear();
        let Some(row) = self.0.strip_prefix('[') else {
            ensure!(!self.0.contains("\"values\"") && !self.0.contains("\"error\""), MALFORMED);
            return Ok(false);
        };
        let (mut start, mut at, mut is_quoted) = (0, 0, false);
        loop {
            match row.as_bytes().get(at).context(MALFORMED)? {
                b'\\' => at += 1,
                b'"' => is_quoted = !is_quoted,
                end @ (b',' | b']') if !is_quoted => {
                    cells.push(&row[start..at]);
                    start = at + 1;
                    if *end == b']' {
                        self.0 = row[start..].trim_start_matches(',');
                        return Ok(true);
                    }
                }
                _ => {}
            }
            at += 1;
        }
    }
}

/// The float 2.0 is sent as `2`, so only the field's `kinds` tell what a number is. In doubt it is an integer, which loses no digit.
pub fn value(cell: &str, kinds: &BTreeSet<Kind>) -> anyhow::Result<Value<'static>> {
    Ok(match cell {
        "true" | "false" => Value::Boolean(cell == "true"),
        _ if cell.starts_with('"') => Value::Text(serde_json::from_str::<String>(cell).context(MALFORMED)?.into()),
        _ if kinds.contains(&Kind::Integer)
            && let Ok(number) = cell.parse() =>
        {
            Value::Integer(number)
        }
        _ if kinds.contains(&Kind::Unsigned)
            && let Ok(number) = cell.parse() =>
        {
            Value::Unsigned(number)
        }
        _ => Value::Float(cell.parse().context(MALFORMED)?),
    })
}
