//! The shape `Orders`: a shop's orders and their events. Ids grow with time, but the queries that name one give no time.

use super::data::{DAY_S, Dataset, mix};
use super::side::{Side, copy};
use super::{ApplicationArgs, on_each, time};
use crate::side_by_side::{print_header, print_summary};
use crate::workload::time_text;
use anyhow::Result;
use rand::SeedableRng;
use rand::rngs::StdRng;
use std::fmt::Write;
use std::ops::Range;

pub const CUSTOMERS: u64 = 1000;
/// The events of an order. One order in 50 lacks the last four.
const STEPS: u64 = 16;
const KINDS: [&str; 4] = ["packed", "sorted", "on the road", "handed over"];
const DEPOTS: [&str; 8] = ["Aarhus", "Bilbao", "Cork", "Dresden", "Espoo", "Faro", "Graz", "Haarlem"];
const FLAGS: [&str; 6] = ["bulky", "chilled", "express", "fragile", "insured", "late"];
const COPY_ORDERS: u64 = 5000;

const SCHEMA: &str = "CREATE TABLE orders (id int PRIMARY KEY, customer int NOT NULL, time timestamptz NOT NULL);
     CREATE TABLE events (order_id int NOT NULL, time timestamptz NOT NULL, kind text NOT NULL, rating float8, details jsonb);
     SELECT create_hypertable('events', 'time', chunk_time_interval => interval '3 days', create_default_indexes => false);
     SELECT enable_chunk_skipping('events', 'order_id');
     ALTER TABLE events SET (timescaledb.compress, timescaledb.compress_segmentby = '',
                             timescaledb.compress_orderby = 'order_id, time')";

const LOOKUPS: [(&str, &str); 4] = [
    ("an order's events", "SELECT * FROM events WHERE order_id = {order} ORDER BY time"),
    ("its last event", "SELECT * FROM events WHERE order_id = {order} ORDER BY time DESC LIMIT 1"),
    (
        "its ratings by day",
        "SELECT time_bucket('1 day', time), avg(rating) FROM events WHERE order_id = {order} GROUP BY 1 ORDER BY 1",
    ),
    (
        "its events with its customer",
        "SELECT customer, events.time, kind FROM orders JOIN events ON order_id = id WHERE id = {order} ORDER BY 2",
    ),
];

const EXISTS: [(&str, &str); 3] = [
    (
        "whether a customer has got a parcel",
        "SELECT EXISTS (SELECT FROM orders JOIN events ON order_id = id WHERE customer = {customer} AND kind = 'handed over')",
    ),
    (
        "the same from one depot in a month",
        "SELECT EXISTS (SELECT FROM orders JOIN (SELECT * FROM events WHERE {month}) recent ON order_id = id
         WHERE customer = {customer} AND kind = 'handed over' AND details ->> 'handled_at' = {depot})",
    ),
    (
        "a week's orders that never arrived",
        "SELECT count(*) FROM orders WHERE {week} AND NOT EXISTS (SELECT FROM events WHERE order_id = id AND kind = 'handed over')",
    ),
];

const DOCUMENTS: [(&str, &str); 3] = [
    (
        "a month of one depot by kind",
        "SELECT kind, count(*) FROM events WHERE {month} AND details ->> 'handled_at' = {depot} GROUP BY 1 ORDER BY 1",
    ),
    (
        "a month's events with two flags",
        r#"SELECT count(*) FROM events WHERE {month} AND details -> 'flags' @> '["express", "late"]'"#,
    ),
    ("a month's heavy parcels", "SELECT count(*) FROM events WHERE {month} AND (details ->> 'grams')::int > 19000"),
];

pub async fn measure(args: &ApplicationArgs, sides: &mut [Side]) -> Result<()> {
    let Dataset { slots, days, .. } = sides[0].data;
    let title = format!("Orders: {slots} a day over {days} days, each with up to {STEPS} events");
    print_header(&title, &sides.iter().map(|side| side.name).collect::<Vec<_>>());
    on_each(sides, async |side: &mut Side| load(side, args.keep.is_some()).await).await?;
    let mut rng = StdRng::seed_from_u64(42);
    print_summary("one order", &time(sides, &LOOKUPS, args.seconds, &mut rng).await?);
    print_summary("`EXISTS`", &time(sides, &EXISTS, args.seconds, &mut rng).await?);
    print_summary("documents", &time(sides, &DOCUMENTS, args.seconds, &mut rng).await?);
    Ok(())
}

/// The last order up to a moment of the history.
pub fn order_at(data: Dataset, time_s: u64) -> u64 {
    (time_s - data.start_s()) * data.slots / DAY_S
}

pub fn depot(number: u64) -> &'static str {
    DEPOTS[number as usize % DEPOTS.len()]
}

async fn load(side: &Side, may_keep: bool) -> Result<()> {
    side.execute("SET timescaledb.enable_chunk_skipping = on").await?;
    if may_keep && side.is_loaded().await? {
        return side.settle("events").await;
    }
    side.create(SCHEMA).await?;
    let (clients, count) = (side.connect(1).await?, side.data.slots * side.data.days);
    for first in (0..count).step_by(COPY_ORDERS as usize) {
        let (orders, events) = rows(side.data, first..count.min(first + COPY_ORDERS));
        copy(&clients[0], "orders", orders).await?;
        copy(&clients[0], "events", events).await?;
    }
    side.execute("SELECT compress_chunk(chunk) FROM show_chunks('events') chunk").await?;
    side.execute("VACUUM ANALYZE orders").await?;
    side.settle("events").await?;
    side.mark_loaded().await
}

/// These orders and their events, in the text format of COPY. Hardly any two documents are the same.
fn rows(data: Dataset, ids: Range<u64>) -> (String, String) {
    let (mut orders, mut events) = (String::new(), String::new());
    for id in ids {
        let (own, time_s) = (mix(id), data.start_s() + id * DAY_S / data.slots);
        writeln!(orders, "{id}\t{}\t{}", own % CUSTOMERS, time_text(time_s as i64)).expect("a string grows");
        for step in 0..if (own >> 16).is_multiple_of(50) { STEPS - 4 } else { STEPS } {
            let (noise, kind) = (mix(own ^ step), KINDS[step as usize / 4]);
            let (time, rating) = (time_text((time_s + step * 7200 + noise % 3600) as i64), (noise >> 12) % 50);
            let [first, second] = [20, 28].map(|shift: u32| FLAGS[(noise >> shift) as usize % FLAGS.len()]);
            let (grams, scanner, depot) = ((own >> 32) % 20_000, (noise >> 36) % 100_000, depot(noise >> 56));
            let details = format!(
                r#"{{"flags": ["{first}", "{second}"], "grams": {grams}, "scanner": {scanner}, "handled_at": "{depot}"}}"#
            );
            writeln!(events, "{id}\t{time}\t{kind}\t{rating}\t{details}").expect("a string grows");
        }
    }
    (orders, events)
}
