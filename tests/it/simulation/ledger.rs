//! Clients book, change and remove entries of two rows each in tables with two replicas, and want the same keys.
//!
//! - Every read, whichever replica serves it, shows each entry whole, and a client's own as it was last told.
//! - One key has one owner.
//! - Each client counts in its own column of one shared row, by key and with upserts, and no increment is lost or doubled.
//! - In the end all replicas have the same rows, also after a disk was lost.

use super::client::{Client, Fate, Rows};
use super::network::delay;
use super::world::World;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use tokio::task::JoinSet;

const CLIENTS: u64 = 5;
/// The rows of so many steps go into one slice of time.
const SLICE_STEPS: u64 = 400;
/// For so many steps clients want the same key.
const TURN_STEPS: u64 = 15;

const TABLES: [&str; 8] = [
    "CREATE TABLE keyed (time timestamptz NOT NULL, account integer, entry bigint, amount bigint, UNIQUE (account, time, entry))",
    "CREATE TABLE keyless (time timestamptz NOT NULL, account integer, entry bigint, amount bigint)",
    "SELECT create_distributed_hypertable('keyed', 'time', 'account', 2, replication_factor => 2)",
    "SELECT create_distributed_hypertable('keyless', 'time', 'account', 2, replication_factor => 2)",
    "SELECT seriatim.set_default_replication_factor(2)",
    "CREATE TABLE claims (turn bigint PRIMARY KEY, client bigint)",
    "CREATE TABLE counters (id integer PRIMARY KEY, c0 bigint, c1 bigint, c2 bigint, c3 bigint, c4 bigint)",
    "INSERT INTO counters VALUES (1, 0, 0, 0, 0, 0)",
];

/// What one client was told.
#[derive(Default)]
struct Book {
    client: u64,
    /// The amounts that an entry may have, two after an unknown outcome; 0: it is not there.
    entries: BTreeMap<u64, Vec<u64>>,
    /// The time and the account of both rows of each entry.
    keys: BTreeMap<u64, [(String, u64); 2]>,
    turns_won: Vec<u64>,
    increments: u64,
    increments_in_doubt: u64,
}

fn table_of(entry: u64) -> &'static str {
    if (entry / CLIENTS).is_multiple_of(2) { "keyed" } else { "keyless" }
}

fn totals(table: &str) -> String {
    format!("SELECT entry, count(*), sum(amount), max(amount) FROM {table} GROUP BY entry")
}

impl Book {
    fn told(&mut self, entry: u64, amount: u64, outcome: &Result<Rows, Fate>) {
        let possible = self.entries.entry(entry).or_insert_with(|| vec![0]);
        match outcome {
            Ok(_) => *possible = vec![amount],
            Err(Fate::Unknown) => possible.push(amount),
            Err(Fate::Refused(_)) => {}
        }
    }

    fn check(&self, table: &str, totals: &Rows) {
        let torn = totals.iter().find(|row| row[1] != "2" || row[2] != "0");
        assert_eq!(torn, None, "an entry of {table} is torn or doubled");
        let found =
            totals.iter().map(|row| (row[0].parse().unwrap(), row[3].parse().unwrap())).collect::<BTreeMap<u64, u64>>();
        for (entry, possible) in self.entries.iter().filter(|(entry, _)| table_of(**entry) == table) {
            let amount = found.get(entry).unwrap_or(&0);
            assert!(
                possible.contains(amount),
                "entry {entry} has the amount {amount}, and its client was told {possible:?}"
            );
        }
    }

    /// Both rows of an entry, for `VALUES`.
    fn rows(&self, entry: u64, amount: u64) -> [String; 2] {
        let [(time, first), (_, second)] = &self.keys[&entry];
        [format!("({time}, {first}, {entry}, {amount})"), format!("({time}, {second}, {entry}, -{amount})")]
    }

    fn check_counter(&self, counters: &Rows) {
        let possible = self.increments..=self.increments + self.increments_in_doubt;
        let is_right =
            matches!(&counters[..], [row] if possible.contains(&row[1 + self.client as usize].parse().unwrap()));
        assert!(is_right, "client {} has counted to {possible:?}, but the counters are {counters:?}", self.client);
    }

    fn check_claims(&self, claims: &Rows) {
        assert!(claims.windows(2).all(|pair| pair[0][0] != pair[1][0]), "a key is there twice: {claims:?}");
        let lost =
            self.turns_won.iter().find(|turn| !claims.contains(&vec![turn.to_string(), self.client.to_string()]));
        assert_eq!(lost, None, "client {} was given a key that it has not", self.client);
    }
}

async fn book(client: &mut Client, book: &mut Book) {
    let (entry, amount) = (book.entries.len() as u64 * CLIENTS + book.client, client.dice.between(1..1000));
    let week = client.world.steps.load(Ordering::SeqCst) / SLICE_STEPS;
    let (first, table) = (client.dice.below(6), table_of(entry));
    book.keys.insert(
        entry,
        [first, first + client.dice.between(1..4)].map(|account| (format!("'{}-01-01'", 2020 + week), account)),
    );
    let rows = book.rows(entry, amount);
    let outcome = match client.dice.percent(60) {
        true => client.ask(&format!("INSERT INTO {table} VALUES {}", rows.join(", "))).await,
        // Replicas come and go under it.
        false => {
            async {
                client.ask(&format!("BEGIN; INSERT INTO {table} VALUES {}", rows[0])).await?;
                delay(client.dice.below(80)).await;
                client.ask(&format!("INSERT INTO {table} VALUES {}; COMMIT", rows[1])).await
            }
            .await
        }
    };
    book.told(entry, amount, &outcome);
    outcome.iter().for_each(|_| client.world.count("booked"));
}

async fn change(client: &mut Client, book: &mut Book) {
    let known = book.entries.iter().filter(|(_, possible)| possible.len() == 1 && possible[0] > 0);
    let Some((entry, before)) = client.dice.choose(known.map(|(entry, amount)| (*entry, amount[0]))) else {
        return;
    };
    let (table, amount) = (table_of(entry), if client.dice.percent(60) { before + 1 } else { 0 });
    let statement = match amount {
        0 => format!("DELETE FROM {table}"),
        _ => format!("UPDATE {table} SET amount = amount / {before} * {amount}"),
    };
    let upsert = format!(
        "INSERT INTO keyed VALUES {} ON CONFLICT (account, time, entry) DO UPDATE",
        book.rows(entry, amount).join(", ")
    );
    let by_key = |(time, account): &(String, u64)| {
        format!("{statement} WHERE account = {account} AND time = {time} AND entry = {entry} RETURNING entry")
    };
    let (way, sql) = match (table, client.dice.below(4)) {
        ("keyed", 0) => ("changed by key", book.keys[&entry].each_ref().map(by_key).join("; ")),
        // Without RETURNING, the nodes overwrite the rows by themselves.
        ("keyed", 1) if amount > 0 => (
            "upserted",
            format!("{upsert} SET amount = excluded.amount; SELECT entry FROM keyed WHERE entry = {entry}"),
        ),
        ("keyed", 2) if amount > 0 => {
            ("upserted", format!("{upsert} SET amount = keyed.amount / {before} * {amount} RETURNING entry"))
        }
        _ => ("changed", format!("{statement} WHERE entry = {entry} RETURNING entry")),
    };
    let outcome = client.ask(&sql).await;
    if let Ok(rows) = &outcome {
        assert_eq!(rows.len(), 2, "entry {entry} was acknowledged with two rows");
        client.world.count(way);
    }
    book.told(entry, amount, &outcome);
}

async fn increment(client: &mut Client, book: &mut Book) {
    let statement = if client.dice.percent(50) {
        "UPDATE counters"
    } else {
        "INSERT INTO counters (id) VALUES (1) ON CONFLICT (id) DO UPDATE"
    };
    let sql = format!("{statement} SET c{0} = counters.c{0} + 1 WHERE counters.id = 1 RETURNING *", book.client);
    match client.ask(&sql).await {
        Ok(counters) => {
            book.increments += 1;
            book.check_counter(&counters);
            client.world.count("counted");
        }
        Err(Fate::Unknown) => book.increments_in_doubt += 1,
        Err(Fate::Refused(_)) => {}
    }
}

async fn step(client: &mut Client, own: &mut Book) {
    match client.dice.below(100) {
        0..10 => increment(client, own).await,
        10..42 => book(client, own).await,
        42..65 => change(client, own).await,
        65..80 => {
            let turn = client.world.steps.load(Ordering::SeqCst) / TURN_STEPS;
            let on_conflict = if client.dice.percent(50) { "ON CONFLICT DO NOTHING" } else { "" };
            let sql = format!("INSERT INTO claims VALUES ({turn}, {}) {on_conflict} RETURNING turn", own.client);
            if client.ask(&sql).await.is_ok_and(|rows| !rows.is_empty()) {
                own.turns_won.push(turn);
            }
        }
        80..85 => client.ask(CLAIMS).await.iter().for_each(|claims| own.check_claims(claims)),
        _ => {
            let table = table_of(client.dice.below(2 * CLIENTS));
            if let Ok(rows) = client.ask(&totals(table)).await {
                own.check(table, &rows);
                client.world.count("read");
            }
        }
    }
}

const CLAIMS: &str = "SELECT turn, client FROM claims ORDER BY turn";

pub async fn life(seed: u64) {
    let (world, mut clients) = (World::new(seed, &TABLES).await, JoinSet::new());
    for client in 0..CLIENTS {
        clients.spawn(world.client().work(Book { client, ..Book::default() }, step));
    }
    let (books, mut client) = (world.live(clients).await, world.client());
    for table in ["keyed", "keyless"] {
        let rows = client.must(&totals(table)).await;
        books.iter().for_each(|book| book.check(table, &rows));
    }
    let claims = client.must(CLAIMS).await;
    books.iter().for_each(|book| book.check_claims(&claims));
    let counters = client.must("SELECT * FROM counters").await;
    books.iter().for_each(|book| book.check_counter(&counters));
    for table in ["keyed", "keyless", "claims", "counters"] {
        let problems =
            client.must(&format!("SELECT * FROM seriatim.verify_replicas('{table}') WHERE problem IS NOT NULL")).await;
        assert_eq!(problems, Rows::new(), "replicas of {table} differ");
    }
    world.end(&["booked", "changed", "changed by key", "upserted", "counted", "read"]).await;
}
