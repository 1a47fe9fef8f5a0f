//! Reads `workloads.txt`, whose first paragraph describes the format.

use crate::paragraphs;
use anyhow::Result;
use serde::Deserialize;
use serde_json::json;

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
    let defaults = json!({ "server": "cluster", "protocol": "text" });
    paragraphs::parse(&text.replace("{rows}", &rows.to_string()), "shortcut", &defaults)
}
