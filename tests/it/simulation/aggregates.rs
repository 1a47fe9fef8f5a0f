//! Clients write, refresh, drop and restore chunks, and read at once. A real-time view equals its definition at every snapshot:
//!
//! - `daily` over a twin of `raw` that loses no chunk, also inside a transaction that has written. It is refreshed by series.
//!   Late rows for the days that are dropped count only if their period is not history just then, so they must count at most once;
//! - `hasty_daily` over `hasty` itself, whose commits are acknowledged before they are durable, and of which a crash takes some back.

use super::client::{Client, Fate};
use super::world::World;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;

const CLIENTS: usize = 5;
const HOURS: u64 = 8 * 24;
/// Chunks before it are dropped again and again; rows behind it are changed.
const KEPT_FROM: u64 = 4 * 24;
/// The device of the late rows before `KEPT_FROM`. The other devices have rows there from the start.
const LATE_DEVICE: u64 = 9;

const TABLES: [&str; 10] = [
    "CREATE TABLE raw (time timestamptz NOT NULL, device integer, id bigint, v bigint)",
    "CREATE TABLE hasty (LIKE raw)",
    "SELECT create_distributed_hypertable('raw', 'time', 'device', 2, chunk_time_interval => interval '2 days', replication_factor => 2)",
    "SELECT create_distributed_hypertable('hasty', 'time', chunk_time_interval => interval '2 days', replication_factor => 1)",
    "SELECT seriatim.set_default_replication_factor(2)",
    "CREATE TABLE twin (LIKE raw)",
    "INSERT INTO twin SELECT timestamptz '2024-01-01 00:30+00' + n * interval '5 hours', n % 4, -n, n FROM generate_series(1, 19) n",
    "INSERT INTO raw TABLE twin",
    "CREATE MATERIALIZED VIEW daily WITH (timescaledb.continuous) AS
        SELECT time_bucket('1 day', time) AS day, device, count(*) AS n, sum(v) AS total FROM raw GROUP BY 1, 2",
    "CREATE MATERIALIZED VIEW hasty_daily WITH (timescaledb.continuous) AS
        SELECT time_bucket('1 day', time) AS day, count(*) AS n, sum(v) AS total FROM hasty GROUP BY 1",
];

fn at(hour: u64) -> String {
    format!("'2024-01-{:02} {:02}:30+00'", 1 + hour / 24, hour % 24)
}

fn on_both(statement: &str) -> String {
    ["raw", "twin"].map(|table| statement.replace('@', table)).join("; ")
}

fn insert(client: &Client, hours: std::ops::Range<u64>) -> String {
    let roll = |numbers| client.dice.between(numbers);
    let hour = roll(hours);
    let device = if hour < KEPT_FROM { LATE_DEVICE } else { roll(0..4) };
    format!("INSERT INTO @ VALUES ({}, {device}, {}, {})", at(hour), roll(0..1_000_000), roll(1..1000))
}

fn in_haste(client: &Client, hour: u64) -> String {
    let insert = insert(client, hour..hour + 1).replace('@', "hasty");
    format!("BEGIN; SET LOCAL synchronous_commit = off; {insert}; COMMIT")
}

/// `before` runs in the same transaction, which is taken back.
async fn compare(client: &mut Client, view: &str, table: &str, before: &str) -> Result<(), Fate> {
    let crashes = client.world.crashes.load(Ordering::SeqCst);
    let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL seriatim.use_continuous_aggregates = off";
    let exact = if table == "twin" { format!("WHERE device <> {LATE_DEVICE}") } else { String::new() };
    let found = client
        .ask(&format!("{begin}; {before}; SELECT day, sum(n), sum(total) FROM {view} {exact} GROUP BY 1 ORDER BY 1"))
        .await?;
    if table == "twin" {
        let written = "SELECT count(*) FROM twin WHERE twin.device = daily.device AND time_bucket('1 day', time) = day";
        let surplus = client.ask(&format!("SELECT * FROM daily WHERE n > ({written})")).await?;
        assert!(surplus.is_empty(), "rows count twice in {surplus:?}");
    }
    // This one is widened.
    let newest = client
        .ask(&format!(
            "SELECT time_bucket('1 day', time), count(*), sum(v) FROM {table} {exact} GROUP BY 1 ORDER BY 1 DESC LIMIT 2"
        ))
        .await?;
    let expected = format!(
        "SELECT time_bucket('1 day', time), count(*), sum(v) FROM {table} {exact} GROUP BY 1 ORDER BY 1; ROLLBACK"
    );
    let expected = client.ask(&expected).await?;
    // Rows of `hasty` may have gone in between.
    if table == "twin" || crashes == client.world.crashes.load(Ordering::SeqCst) {
        assert_eq!(found, expected, "{view} is not what {table} has");
        assert!(newest.iter().eq(expected.iter().rev().take(2)), "the newest days of {table} are not {newest:?}");
        client.world.count("compared");
    }
    Ok(())
}

fn drop_old_chunks() -> String {
    format!("SELECT drop_chunks('raw', older_than => timestamptz {})", at(KEPT_FROM))
}

async fn drop_and_restore(client: &mut Client) -> Result<(), Fate> {
    let now = client.ask("SELECT now()").await?;
    let dropped = client.ask(&drop_old_chunks()).await?;
    // The history may have ended, and other clients may have dropped or restored chunks of the same buckets.
    let call = format!("CALL seriatim.restore_chunks('raw', '{}')", now[0][0]);
    client.ask_excusing(&call, &["55000", "72000"]).await?;
    let surplus = client.ask("TABLE raw EXCEPT ALL TABLE twin").await?;
    assert!(surplus.is_empty(), "these rows have returned twice: {surplus:?}");
    if !dropped.is_empty() {
        client.world.count("restored");
    }
    compare(client, "daily", "twin", "").await
}

async fn attempt(client: &mut Client) -> Result<(), Fate> {
    let (hour, kept) = (client.dice.below(HOURS), client.dice.between(KEPT_FROM..HOURS));
    let some = format!("time BETWEEN {} AND {}", at(kept), at(kept + 8));
    let (what, statement) = match client.dice.below(100) {
        0..25 => ("written", on_both(&insert(client, 0..HOURS))),
        25..30 => (
            "removed",
            format!(
                "BEGIN ISOLATION LEVEL REPEATABLE READ; {}; COMMIT",
                on_both(&format!("DELETE FROM @ WHERE {some}"))
            ),
        ),
        30..35 => {
            let update = on_both(&format!("UPDATE @ SET v = v + 1 WHERE {some}"));
            ("changed", format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {update}; COMMIT"))
        }
        35..50 => ("written in haste", in_haste(client, hour)),
        50..70 => {
            let view = client.dice.pick(&["daily", "daily", "hasty_daily"]);
            let window = client.dice.pick(&["NULL, NULL", "NULL, @", "@, NULL"]).replace('@', &at(hour));
            ("refreshed", format!("CALL refresh_continuous_aggregate('{view}', {window})"))
        }
        70..76 => ("dropped", drop_old_chunks()),
        76..82 => return compare(client, "hasty_daily", "hasty", "").await,
        82..87 => return compare(client, "daily", "twin", &on_both(&insert(client, KEPT_FROM..HOURS))).await,
        87..95 if !client.world.history.is_zero() => return drop_and_restore(client).await,
        _ => return compare(client, "daily", "twin", "").await,
    };
    client.ask(&statement).await?;
    client.world.count(what);
    Ok(())
}

async fn step(client: &mut Client, (): &mut ()) {
    // Whatever became of it, the views must be right.
    let _ = attempt(client).await;
}

/// Chunks are put back only if there is a `history`.
pub async fn life(seed: u64, history: Duration) {
    let (world, mut clients) = (World::with_history(seed, &TABLES, history).await, JoinSet::new());
    for _ in 0..CLIENTS {
        clients.spawn(world.client().work((), step));
    }
    world.live(clients).await;
    world.stop_markers().await;
    let mut client = world.client();
    // Under load other commits soon take these to the disk.
    for hour in (0..HOURS).step_by(24) {
        client.must(&in_haste(&client, hour)).await;
        client.must("CALL refresh_continuous_aggregate('hasty_daily', NULL, NULL)").await;
        world.cut_power().await;
        compare(&mut client, "hasty_daily", "hasty", "").await.unwrap();
    }
    for (view, table) in [("daily", "twin"), ("hasty_daily", "hasty")] {
        compare(&mut client, view, table, "").await.unwrap();
        client.must(&format!("CALL refresh_continuous_aggregate('{view}', NULL, NULL)")).await;
        client.must(&format!("ALTER MATERIALIZED VIEW {view} SET (timescaledb.materialized_only)")).await;
        compare(&mut client, view, table, "").await.unwrap();
    }
    let mut expected = vec!["written", "refreshed", "compared"];
    expected.extend((!history.is_zero()).then_some("restored"));
    world.end(&expected).await;
}
