//! Reads `workloads.txt`, whose first paragraph describes the format.

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::{Value, json};

/// The rows of one request.
pub const BATCH_ROWS: u32 = 200;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Workload {
    pub shortcut: String,
    pub title: String,
    pub server: Server,
    pub protocol: Protocol,
    pub clients: Option<u32>,
    #[serde(default)]
    pub setup: String,
    #[serde(default)]
    pub run: String,
    row: Option<String>,
    pub check: Option<String>,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "snake_case")]
pub enum Server {
    Embedded,
    Cluster,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    Text,
    Prepared,
    Pipelined,
    Flight,
    Lines,
    RemoteWrite,
}

impl Workload {
    /// The request of a run. `separator` stands between its rows.
    pub fn text(&self, number: u32, separator: &str) -> String {
        let rows = self.row.iter().flat_map(|row| (0..BATCH_ROWS).map(|index| row.replace("{i}", &index.to_string())));
        let text = self.run.replace("{batch}", &rows.collect::<Vec<_>>().join(separator));
        text.replace("{n}", &number.to_string()).replace("{key}", &key(number).to_string())
    }
}

pub fn key(number: u32) -> i32 {
    (number % 500) as i32
}

pub fn parse(text: &str, rows: u32) -> Result<Vec<Workload>> {
    let text = text.replace("{rows}", &rows.to_string());
    let paragraphs = text.split("\n\n").filter(|paragraph| !paragraph.starts_with('#'));
    paragraphs.map(|paragraph| parse_one(paragraph).with_context(|| paragraph.to_owned())).collect()
}

fn parse_one(paragraph: &str) -> Result<Workload> {
    // A tab stands for the line break before an indented line.
    let unfolded = paragraph.replace("\n ", "\t");
    let mut lines = unfolded.lines().map(|line| line.split_once(": ").context("a line has no colon"));
    let (shortcut, title) = lines.next().context("a paragraph is empty")??;
    let mut fields = json!({ "shortcut": shortcut, "title": title, "server": "cluster", "protocol": "text" });
    for line in lines {
        let (name, value) = line?;
        fields[name] = value.parse::<u32>().map_or_else(|_| value.replace('\t', "\n").into(), Value::from);
    }
    Ok(serde_json::from_value(fields)?)
}
