//! Clients book, change and remove entries of two rows each in tables with two replicas, and want the same keys.
//!
//! - Every read, whichever replica serves it, shows each entry whole, and a client's own as it was last told.
//! - One key has one owner.
//! - In the end all replicas have the same rows, also after a disk was lost.

use super::client::{Client, Fate, Rows};
use super::world::World;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use tokio::task::JoinSet;

const CLIENTS: u64 = 5;
/// The rows of so many steps go into one slice of time.
const SLICE_STEPS: u64 = 400;
/// For so many steps clients want the same key.
const TURN_STEPS: u64 = 15;

const TABLES: [&str; 6] = [
    "CREATE TABLE keyed (time timestamptz NOT NULL, account integer, entry bigint, amount bigint, UNIQUE (account, time, entry))",
    "CREATE TABLE keyless (time timestamptz NOT NULL, account integer, entry bigint, amount bigint)",
    "SELECT create_distributed_hypertable('keyed', 'time', 'account', 2, replication_factor => 2)",
    "SELECT create_distributed_hypertable('keyless', 'time', 'account', 2, replication_factor => 2)",
    "SELECT seriatim.set_default_replication_factor(2)",
    "CREATE TABLE claims (turn bigint PRIMARY KEY, client bigint)",
];

/// What one client was told.
struct Book {
    client: u64,
    /// The amounts that an entry may have, two after an unknown outcome; 0: it is not there.
    entries: BTreeMap<u64, Vec<u64>>,
    turns_won: Vec<u64>,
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

    fn check_claims(&self, claims: &Rows) {
        assert!(claims.windows(2).all(|pair| pair[0][0] != pair[1][0]), "a key is there twice: {claims:?}");
        let lost =
            self.turns_won.iter().find(|turn| !claims.contains(&vec![turn.to_string(), self.client.to_string()]));
        assert_eq!(lost, None, "client {} was given a key that it has not", self.client);
    }
}

async fn book(client: &mut Client, book: &mut Book) {
    let (entry, amount) = (book.entries.len() as u64 * CLIENTS + book.client, client.dice.among(1..1000));
    let week = client.world.steps.load(Ordering::SeqCst) / SLICE_STEPS;
    let (first, table) = (client.dice.among(0..6), table_of(entry));
    let rows = [(first, ""), (first + client.dice.among(1..4), "-")]
        .map(|(account, sign)| format!("('{}-01-01', {account}, {entry}, {sign}{amount})", 2020 + week));
    let outcome = match client.dice.percent(60) {
        true => client.ask(&format!("INSERT INTO {table} VALUES {}", rows.join(", "))).await,
        // Replicas come and go under it.
        false => {
            async {
                client.ask(&format!("BEGIN; INSERT INTO {table} VALUES {}", rows[0])).await?;
                client.dice.delay(0..80).await;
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
    let Some((entry, before)) =
        client.dice.one_of(&known.map(|(entry, amount)| (*entry, amount[0])).collect::<Vec<_>>())
    else {
        return;
    };
    let (table, amount) = (table_of(entry), if client.dice.percent(60) { before + 1 } else { 0 });
    let statement = match amount {
        0 => format!("DELETE FROM {table}"),
        _ => format!("UPDATE {table} SET amount = amount / {before} * {amount}"),
    };
    let outcome = client.ask(&format!("{statement} WHERE entry = {entry} RETURNING entry")).await;
    if let Ok(rows) = &outcome {
        assert_eq!(rows.len(), 2, "entry {entry} was acknowledged with two rows");
        client.world.count("changed");
    }
    book.told(entry, amount, &outcome);
}

async fn step(client: &mut Client, own: &mut Book) {
    match client.dice.among(0..100) {
        0..45 => book(client, own).await,
        45..65 => change(client, own).await,
        65..80 => {
            let turn = client.world.steps.load(Ordering::SeqCst) / TURN_STEPS;
            if client.ask(&format!("INSERT INTO claims VALUES ({turn}, {})", own.client)).await.is_ok() {
                own.turns_won.push(turn);
            }
        }
        80..85 => client.ask(CLAIMS).await.iter().for_each(|claims| own.check_claims(claims)),
        _ => {
            let table = table_of(client.dice.among(0..2 * CLIENTS));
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
        clients.spawn(world.client().work(Book { client, entries: BTreeMap::new(), turns_won: Vec::new() }, step));
    }
    let (books, mut client) = (world.live(clients).await, world.client());
    for table in ["keyed", "keyless"] {
        let rows = client.must(&totals(table)).await;
        books.iter().for_each(|book| book.check(table, &rows));
    }
    let claims = client.must(CLAIMS).await;
    books.iter().for_each(|book| book.check_claims(&claims));
    for table in ["keyed", "keyless", "claims"] {
        let problems =
            client.must(&format!("SELECT * FROM seriatim.verify_replicas('{table}') WHERE problem IS NOT NULL")).await;
        assert_eq!(problems, Rows::new(), "replicas of {table} differ");
    }
    world.end(&["booked", "changed", "read"]).await;
}
