//! The tables, and the ways in which applications send a few rows to them.

use crate::wire::Wire;
use anyhow::{Result, ensure};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

pub const TABLES: [(&str, &str); 2] = [("readings", ""), ("checked_readings", "CHECK (value >= 0)")];
const SENSORS: u64 = 100;
/// So many rows are stored before anything is measured. Reads and updates name one of them.
const FIRST_ROWS: u64 = 2000;
const AWAITED_ROWS: u64 = 100;
const BATCH_ROWS: u64 = 500;
const INSERT: &str = "INSERT INTO readings VALUES ($1, $2, $3)";
const OVERWRITE: &str = "ON CONFLICT (sensor, time) DO UPDATE SET value = excluded.value";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Case {
    Select,
    Insert,
    Update,
    InsertAndUpdate,
    Awaited,
    /// A pipeline of the prepared statement with this name. Without a name, each statement is parsed anew.
    Many(&'static str),
    OneText,
    Arrays,
}

pub const CASES: [(&str, Case); 12] = [
    ("`SELECT` by key", Case::Select),
    ("`INSERT` of one row", Case::Insert),
    ("`UPDATE` by key", Case::Update),
    ("both in one transaction", Case::InsertAndUpdate),
    ("100 inserts in a transaction, each awaited", Case::Awaited),
    ("`executemany` of 500 rows", Case::Many("insert")),
    ("the same, not prepared", Case::Many("")),
    ("the same with `ON CONFLICT DO NOTHING`", Case::Many("ignore")),
    ("the same with `ON CONFLICT DO UPDATE`", Case::Many("upsert")),
    ("the same into a table with a `CHECK`", Case::Many("checked")),
    ("500 rows in one text, `ON CONFLICT DO NOTHING`", Case::OneText),
    ("500 rows in three arrays, `ON CONFLICT DO UPDATE`", Case::Arrays),
];

pub struct Client<'a> {
    wire: Wire,
    /// How many rows all clients of the server have inserted. That is the number of the next row.
    inserted: &'a AtomicU64,
    last_stored: u64,
}

impl<'a> Client<'a> {
    pub fn connect(addr: SocketAddr, inserted: &'a AtomicU64) -> Result<Client<'a>> {
        let mut wire = Wire::connect(addr, "")?;
        wire.parse("select", "SELECT value FROM readings WHERE sensor = $1 AND time = $2");
        wire.parse("update", "UPDATE readings SET value = $3 WHERE sensor = $1 AND time = $2");
        wire.parse("insert", INSERT);
        wire.parse("ignore", &format!("{INSERT} ON CONFLICT DO NOTHING"));
        wire.parse("upsert", &format!("{INSERT} {OVERWRITE}"));
        let arrays = "unnest($1::int[], $2::timestamptz[], $3::float8[])";
        wire.parse("arrays", &format!("INSERT INTO readings SELECT * FROM {arrays} {OVERWRITE}"));
        wire.parse("checked", &INSERT.replace("readings", "checked_readings"));
        wire.sync()?;
        let mut client = Client { wire, inserted, last_stored: 0 };
        while inserted.load(Ordering::Relaxed) < FIRST_ROWS {
            client.run(Case::Many("insert"))?;
        }
        Ok(client)
    }

    /// # Errors
    /// The server's, and when its tags count other rows than were sent.
    pub fn run(&mut self, case: Case) -> Result<()> {
        let (counted, expected) = match case {
            Case::Select | Case::Update => {
                self.last_stored = (self.last_stored + 37) % FIRST_ROWS;
                let (name, parameters) = if case == Case::Select { ("select", 2) } else { ("update", 3) };
                self.wire.execute(name, &row(self.last_stored)[..parameters]);
                (self.wire.sync()?, 1)
            }
            Case::Insert => (self.insert("insert", 1)?, 1),
            Case::InsertAndUpdate => return self.transaction([Case::Insert, Case::Update]),
            Case::Awaited => return self.transaction((0..AWAITED_ROWS).map(|_| Case::Insert)),
            Case::Many(name) => (self.insert(name, BATCH_ROWS)?, BATCH_ROWS),
            Case::OneText => {
                let rows =
                    self.new_rows(BATCH_ROWS).map(|[sensor, time, value]| format!("({sensor}, '{time}', {value})"));
                let rows = rows.collect::<Vec<_>>().join(", ");
                (self.wire.query(&format!("INSERT INTO readings VALUES {rows} ON CONFLICT DO NOTHING"))?, BATCH_ROWS)
            }
            Case::Arrays => {
                let rows = self.new_rows(BATCH_ROWS).collect::<Vec<_>>();
                let column =
                    |at: usize| rows.iter().map(|row| format!("\"{}\"", row[at])).collect::<Vec<_>>().join(",");
                self.wire.execute("arrays", &[0, 1, 2].map(|at| format!("{{{}}}", column(at))));
                (self.wire.sync()?, BATCH_ROWS)
            }
        };
        ensure!(counted == expected, "the server counts {counted} rows instead of {expected}");
        Ok(())
    }

    fn transaction(&mut self, cases: impl IntoIterator<Item = Case>) -> Result<()> {
        self.wire.query("BEGIN")?;
        cases.into_iter().try_for_each(|case| self.run(case))?;
        self.wire.query("COMMIT").map(drop)
    }

    fn insert(&mut self, name: &str, count: u64) -> Result<u64> {
        for row in self.new_rows(count) {
            if name.is_empty() {
                self.wire.parse(name, INSERT);
            }
            self.wire.execute(name, &row);
        }
        self.wire.sync()
    }

    fn new_rows(&self, count: u64) -> impl Iterator<Item = [String; 3]> + use<> {
        let first = self.inserted.fetch_add(count, Ordering::Relaxed);
        (first..first + count).map(row)
    }
}

/// Each sensor reports ten times a second.
fn row(number: u64) -> [String; 3] {
    let (seconds, tenth) = (number / SENSORS / 10, number / SENSORS % 10);
    let time = format!("2024-01-01 {:02}:{:02}:{:02}.{tenth}+00", seconds / 3600, seconds / 60 % 60, seconds % 60);
    [(number % SENSORS).to_string(), time, (number % 1000).to_string()]
}
