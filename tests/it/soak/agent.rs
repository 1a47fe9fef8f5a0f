//! An agent that writes to the tables `m0`, `m1` and so on, and the model of what they hold. Times are in seconds.

use crate::cluster::Session;
use crate::http::Port;
use std::collections::BTreeMap;
use std::fmt::Write;

pub const DAY: i64 = 86_400;
/// Also the length of a chunk.
pub const WEEK: i64 = 7 * DAY;
/// The chunk of a point of this age is compressed.
const CORRECTED_AFTER: i64 = 2 * WEEK;

pub struct Agent {
    port: Port,
    /// For each table, the values by time and host. Retention removes none.
    tables: Vec<BTreeMap<(i64, String), i64>>,
    points_count: i64,
}

/// Such a table has the continuous aggregate `daily0`, `daily10` and so on. It also has several hosts, and gets corrections.
pub fn is_aggregated(table: usize) -> bool {
    table.is_multiple_of(10)
}

impl Agent {
    pub fn new(port: Port, tables_count: usize) -> Agent {
        Agent { port, tables: vec![BTreeMap::new(); tables_count], points_count: 0 }
    }

    /// One request with a few lines for each table. Hosts get new names every week, as containers do.
    pub fn flush(&mut self, now: i64) {
        let mut body = String::new();
        for (table, values) in self.tables.iter_mut().enumerate() {
            let points = [(now, 0), (now, 1), (now, 2), (now - CORRECTED_AFTER, 0)];
            for (time, host) in points.into_iter().take(if is_aggregated(table) { points.len() } else { 1 }) {
                let host = format!("t{table}w{}h{host}", time / WEEK);
                self.points_count += 1;
                writeln!(body, "m{table},host={host} v={}i {time}", self.points_count).unwrap();
                values.insert((time, host), self.points_count);
            }
        }
        self.port.post("/write?db=postgres&precision=s", &[], body).is(204, "");
    }

    /// The table has exactly the points from `kept_from` on, and its aggregate counts all that were ever sent.
    pub async fn check(&self, session: &Session, table: usize, kept_from: i64) {
        let kept = self.tables[table].range((kept_from, String::new())..);
        let expected = kept.map(|((time, host), value)| format!("{time}|{host}|{value}")).collect::<Vec<_>>();
        let query = format!("SELECT extract(epoch FROM time)::bigint, host, v FROM m{table} ORDER BY 1, 2");
        assert_eq!(session.lines(&query).await, expected, "{query}");
        if !is_aggregated(table) {
            return;
        }
        let mut days = BTreeMap::<i64, (i64, i64)>::new();
        for ((time, _), value) in &self.tables[table] {
            let (count, sum) = days.entry(time / DAY * DAY).or_default();
            (*count, *sum) = (*count + 1, *sum + value);
        }
        let expected = days.iter().map(|(day, (count, sum))| format!("{day}|{count}|{sum}")).collect::<Vec<_>>();
        let query = format!("SELECT extract(epoch FROM day)::bigint, n, total FROM daily{table} ORDER BY 1");
        assert_eq!(session.lines(&query).await, expected, "{query}");
    }
}
