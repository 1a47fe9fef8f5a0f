//! Many clients with small commits, spread over the servers. Each client is one sensor, so no two of them meet at a row.

use super::{Side, repeat_together, url};
use crate::load::{connect, value};
use crate::side_by_side::{print_header, print_row};
use crate::wire::Wire;
use crate::workload::calendar::time_text;
use anyhow::{Context, Result, ensure};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Few clients are running at the start and at the end of a turn, so turns are few and long.
const TURNS: u32 = 2;
/// 2024-01-01 00:00 UTC.
const START_S: i64 = 1_704_067_200;
const INSERT: &str = "INSERT INTO sensor_readings VALUES ($1, $2, $3)";

#[derive(Clone, Copy)]
enum Case {
    Insert,
    Upsert,
    ForeignKey,
    FiveRows,
    Update,
    Transaction,
    SelectOne,
}

const CASES: [(&str, Case); 7] = [
    ("`INSERT` of one row", Case::Insert),
    ("an upsert", Case::Upsert),
    ("with a foreign key", Case::ForeignKey),
    ("five rows", Case::FiveRows),
    ("`UPDATE` by key", Case::Update),
    ("`BEGIN`, one row, `COMMIT`", Case::Transaction),
    ("`SELECT 1`", Case::SelectOne),
];

/// Prints the rate and the processor time of each case, with `count` clients on each side.
///
/// # Errors
/// A server's, and when the tables do not hold exactly what was acknowledged.
pub(super) async fn run(sides: &[Side], count: u32, turn: Duration) -> Result<()> {
    let clients = tokio::task::block_in_place(|| measure(sides, count, turn))?;
    for (side, clients) in sides.iter().zip(&clients) {
        check(side, clients).await?;
    }
    Ok(())
}

/// Returns the clients of each side.
fn measure(sides: &[Side], count: u32, turn: Duration) -> Result<Vec<Vec<Client>>> {
    let mut clients = Vec::new();
    for side in sides {
        create_tables(side, count)?;
        let own = (0..count).zip(side.addrs.iter().cycle()).map(|(sensor, addr)| Client::connect(*addr, sensor));
        clients.push(own.collect::<Result<Vec<_>>>()?);
    }
    let (names, mut costs) = (sides.iter().map(|side| side.name).collect::<Vec<_>>(), Vec::new());
    print_header(&format!("Transactions a second, clients: {count}"), &names);
    for (name, case) in CASES {
        let work = |client: &mut Client| client.run(case).context(name);
        for own in &mut clients {
            repeat_together(own.as_mut_slice(), turn / 4, work)?;
        }
        let (mut rates, mut costs_us) = (vec![0.0_f64; sides.len()], vec![0.0_f64; sides.len()]);
        for at in (0..TURNS).flat_map(|_| 0..sides.len()) {
            let cost_ms = sides[at].mean_ms(|| {
                let started = Instant::now();
                let runs = repeat_together(clients[at].as_mut_slice(), turn, work)?;
                rates[at] += runs / started.elapsed().as_secs_f64() / f64::from(TURNS);
                Ok(runs)
            })?;
            costs_us[at] += cost_ms * 1e3 / f64::from(TURNS);
        }
        print_row(name, &rates);
        costs.push((name, costs_us));
    }
    print_header(&format!("Processor time for a transaction, µs, clients: {count}"), &names);
    for (name, costs_us) in costs {
        print_row(name, &costs_us);
    }
    Ok(clients)
}

fn create_tables(side: &Side, sensors_count: u32) -> Result<()> {
    let mut wire = Wire::connect(side.addrs[0], "")?;
    wire.query("DROP TABLE IF EXISTS linked_readings")?;
    wire.query("DROP TABLE IF EXISTS linked_sensors")?;
    wire.query("CREATE TABLE linked_sensors (id int PRIMARY KEY)")?;
    wire.query(&format!("INSERT INTO linked_sensors SELECT generate_series(0, {sensors_count} - 1)"))?;
    side.create_table("linked_readings", "")?;
    wire.query("ALTER TABLE linked_readings ADD FOREIGN KEY (sensor) REFERENCES linked_sensors")?;
    side.create_table("sensor_readings", "")
}

async fn check(side: &Side, clients: &[Client]) -> Result<()> {
    let sum = |part: fn(&Client) -> i64| clients.iter().map(part).sum::<i64>();
    let (rows, changes) = (sum(|client| client.rows_count), sum(|client| client.changes_count));
    let reader = connect(&url(side.addrs[0])).await?;
    for (query, acknowledged) in [
        ("SELECT count(*) FROM sensor_readings", rows),
        ("SELECT sum(value)::bigint FROM sensor_readings", rows + changes),
        ("SELECT count(*) FROM linked_readings", sum(|client| client.linked_rows_count)),
    ] {
        let stored: i64 = value(&reader, query).await?.parse()?;
        ensure!(stored == acknowledged, "{}: {query} returns {stored} instead of {acknowledged}", side.name);
    }
    Ok(())
}

/// A new row has the value 1 and each change adds 1, so the sum of the values shows a change that was lost or made twice.
struct Client {
    wire: Wire,
    sensor: u32,
    /// The rows of a sensor are numbered from zero, so this is also the number of its next row.
    rows_count: i64,
    linked_rows_count: i64,
    changes_count: i64,
    /// The last upsert has inserted this row, and the next one overwrites it.
    upserted: Option<i64>,
}

impl Client {
    fn connect(addr: SocketAddr, sensor: u32) -> Result<Client> {
        let mut wire = Wire::connect(addr, "")?;
        wire.parse("insert", INSERT);
        wire.parse("upsert", &format!("{INSERT} ON CONFLICT (sensor, time) DO UPDATE SET value = excluded.value"));
        wire.parse("linked", &INSERT.replace("sensor_readings", "linked_readings"));
        wire.parse("five", &format!("{INSERT}, ($4, $5, $6), ($7, $8, $9), ($10, $11, $12), ($13, $14, $15)"));
        wire.parse("update", "UPDATE sensor_readings SET value = value + 1 WHERE sensor = $1 AND time = $2");
        wire.parse("begin", "BEGIN");
        wire.parse("commit", "COMMIT");
        wire.parse("select", "SELECT 1");
        wire.sync()?;
        let mut client = Client { wire, sensor, rows_count: 0, linked_rows_count: 0, changes_count: 0, upserted: None };
        // An update needs a row.
        client.insert("insert", 1)?;
        Ok(client)
    }

    fn run(&mut self, case: Case) -> Result<()> {
        match case {
            Case::Insert => self.insert("insert", 1),
            Case::Upsert => {
                let Some(number) = self.upserted.take() else {
                    self.upserted = Some(self.rows_count);
                    return self.insert("upsert", 1);
                };
                self.changes_count += 1;
                self.execute("upsert", &row(self.sensor, number, 2), 1)
            }
            Case::ForeignKey => {
                let new = row(self.sensor, self.linked_rows_count, 1);
                self.linked_rows_count += 1;
                self.execute("linked", &new, 1)
            }
            Case::FiveRows => self.insert("five", 5),
            Case::Update => {
                let stored = row(self.sensor, self.changes_count % self.rows_count, 1);
                self.changes_count += 1;
                self.execute("update", &stored[..2], 1)
            }
            Case::Transaction => {
                self.execute("begin", &[], 0)?;
                self.insert("insert", 1)?;
                self.execute("commit", &[], 0)
            }
            Case::SelectOne => self.execute("select", &[], 1),
        }
    }

    fn insert(&mut self, statement: &str, count: u32) -> Result<()> {
        let first = self.rows_count;
        self.rows_count += i64::from(count);
        let parameters = (first..self.rows_count).flat_map(|number| row(self.sensor, number, 1)).collect::<Vec<_>>();
        self.execute(statement, &parameters, u64::from(count))
    }

    fn execute(&mut self, statement: &str, parameters: &[String], expected: u64) -> Result<()> {
        self.wire.execute(statement, parameters);
        let counted = self.wire.sync()?;
        ensure!(counted == expected, "the server counts {counted} rows instead of {expected}");
        Ok(())
    }
}

/// Each sensor reports once a second.
fn row(sensor: u32, number: i64, value: u32) -> [String; 3] {
    [sensor.to_string(), format!("{}+00", time_text(START_S + number)), value.to_string()]
}
