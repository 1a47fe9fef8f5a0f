//! Clients change the price, write to every other day and refresh at once. A bucket whose rows have not changed keeps its value,
//! whatever fails, and the other buckets miss no row.
//!
//! `billed` has partials beside its finished rows, and `priced` has none. Days with and without new rows share their chunks.

use super::client::{Client, Fate};
use super::world::World;
use tokio::task::JoinSet;

const CLIENTS: usize = 3;
const VIEWS: [&str; 2] = ["billed", "priced"];

/// The chunks are sealed, because a node without a history cannot tell after a crash what has changed in others.
const TABLES: [&str; 10] = [
    "SELECT seriatim.set_default_replication_factor(2)",
    "CREATE TABLE meter (time timestamptz NOT NULL, kwh bigint)",
    "SELECT create_distributed_hypertable('meter', 'time', chunk_time_interval => interval '2 days', replication_factor => 2)",
    "INSERT INTO meter SELECT timestamptz '2024-01-01 00:30+00' + n * interval '1 hour', 1 FROM generate_series(0, 143) n",
    "ALTER TABLE meter SET (timescaledb.compress)",
    "SELECT compress_chunk(c) FROM show_chunks('meter') c",
    "CREATE TABLE tariff AS SELECT 1::bigint AS price",
    "CREATE FUNCTION price() RETURNS bigint LANGUAGE sql STABLE AS 'SELECT price FROM public.tariff'",
    "CREATE MATERIALIZED VIEW billed WITH (timescaledb.continuous, timescaledb.materialized_only) AS
        SELECT time_bucket('1 day', time) AS day, sum(kwh) AS kwh, sum(kwh) * price() AS cost FROM meter GROUP BY 1",
    "CREATE MATERIALIZED VIEW priced WITH (timescaledb.continuous, timescaledb.materialized_only) AS
        SELECT time_bucket('1 day', time) AS day, sum(kwh) AS kwh, sum(kwh * price()) AS cost FROM meter GROUP BY 1",
];

async fn check_untouched(client: &mut Client, view: &str) -> Result<(), Fate> {
    let untouched = format!("SELECT cost FROM {view} WHERE extract(day FROM day AT TIME ZONE 'UTC')::int % 2 = 0");
    assert_eq!(client.ask(&untouched).await?.concat(), ["24"; 3], "{view} has given unchanged days another price");
    client.world.count("compared");
    Ok(())
}

async fn attempt(client: &mut Client) -> Result<(), Fate> {
    let (day, hour, view) = (client.dice.pick(&[1, 3, 5]), client.dice.below(24_u64), client.dice.pick(&VIEWS));
    let time = format!("'2024-01-0{day} {hour}:30+00'");
    let (what, statement) = match client.dice.below(100) {
        0..30 => ("written", format!("INSERT INTO meter VALUES ({time}, 1)")),
        30..40 => ("priced", "UPDATE tariff SET price = price + 1".to_owned()),
        40..75 => {
            let window = client.dice.pick(&["NULL, NULL", "NULL, @", "@, NULL"]).replace('@', &time);
            ("refreshed", format!("CALL refresh_continuous_aggregate('{view}', {window})"))
        }
        _ => return check_untouched(client, view).await,
    };
    client.ask(&statement).await?;
    client.world.count(what);
    Ok(())
}

async fn step(client: &mut Client, (): &mut ()) {
    // Whatever became of it, the views must be right.
    let _ = attempt(client).await;
}

pub async fn life(seed: u64) {
    let (world, mut clients) = (World::new(seed, &TABLES).await, JoinSet::new());
    for _ in 0..CLIENTS {
        clients.spawn(world.client().work((), step));
    }
    world.live(clients).await;
    world
        .client()
        .must("INSERT INTO meter VALUES ('2024-01-03 12:30+00', 1); UPDATE tariff SET price = price + 1")
        .await;
    world.replace_leader().await;
    world.until("the new leader had found the nodes", || world.is_whole()).await;
    let mut client = world.client();
    let expected =
        client.must("SELECT sum(kwh) FROM meter GROUP BY time_bucket('1 day', time) ORDER BY min(time)").await;
    for view in VIEWS {
        client.must(&format!("CALL refresh_continuous_aggregate('{view}', NULL, NULL)")).await;
        check_untouched(&mut client, view).await.unwrap();
        assert_eq!(client.must(&format!("SELECT kwh FROM {view} ORDER BY day")).await, expected, "{view}");
    }
    world.end(&["written", "priced", "refreshed", "compared"]).await;
}
