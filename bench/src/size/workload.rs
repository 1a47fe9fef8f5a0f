//! What the steps need to know of a table: how to write its rows, what to ask, and the right answers.

use crate::answers::Row;
use crate::application::queries::literal;
use crate::http::Connection;
use anyhow::Result;
use rand::rngs::StdRng;
use std::ops::Range;
use tokio_postgres::Client;

/// Both ways to write to one server.
pub struct Writer {
    pub sql: Client,
    pub http: Connection,
}

/// Time is divided into periods, which are numbered from zero and have equally many rows. Any row can be made without the others.
pub trait Workload: Copy {
    const TABLE: &'static str;
    const MEMORY_GIB: u32;
    /// The rows in one commit of the load.
    const BATCH_ROWS: u64;
    /// A select list that sums up the rows of a period.
    const TOTALS: &'static str;
    /// The name of the continuous aggregate, and the statement that creates it.
    const AGGREGATE: (&'static str, &'static str);
    /// The names of the queries of few series over a fixed span, whose cost should not grow with the table.
    const FIXED_QUERIES: &'static [&'static str];
    const OTHER_QUERIES: &'static [&'static str];
    const AGGREGATE_QUERIES: &'static [&'static str];

    /// How many it has of what grows: weeks, or hosts.
    fn units(self) -> u64;
    fn resized(self, units: u64) -> Self;
    fn series_count(self) -> u64;
    fn periods_count(self) -> u64;
    fn period_rows(self) -> u64;
    fn start_s(self, period: u64) -> u64;
    /// The period near the middle of those loaded with which a chunk begins.
    fn middle(self, loaded_count: u64) -> u64;

    async fn create(self, client: &Client) -> Result<()>;
    /// Commits some rows of a period. Their numbers begin at a multiple of 250.
    async fn write(self, writer: &mut Writer, period: u64, rows: Range<u64>) -> Result<()>;
    /// The statement that seals the chunks which are complete after this period.
    fn seal(self, period: u64) -> Option<String>;
    /// The statement that removes the rows of this period and of all later ones.
    fn discard(self, period: u64) -> String;

    fn totals(self, period: u64) -> Row;
    /// A statement with random parameters, and its answer if the table has these periods.
    fn question(self, name: &str, periods: Range<u64>, rng: &mut StdRng) -> (String, Vec<Row>);

    fn rows_count(self) -> u64 {
        self.periods_count() * self.period_rows()
    }

    /// The start of a period, in SQL.
    fn start(self, period: u64) -> String {
        format!("timestamptz {}", literal(self.start_s(period)))
    }
}

pub fn cell(value: impl ToString) -> Option<String> {
    Some(value.to_string())
}
