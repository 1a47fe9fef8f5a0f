//! Live aggregates with many kinds of calls and keys, through writes, refreshes, retention, imports, tiering, rollbacks and deaths.
//! This tests their partials. What becomes history, and what the other aggregates keep, is the subject of `model`.
//!
//! A plain table, the *twin*, gets the same writes and only marks the rows that retention drops. No row is written to their periods.
//! After every step:
//!
//! - A real-time view equals its definition over the twin, also one that is built on another. Where buckets were imported, it
//!   equals the imported rows instead.
//! - A query of the hypertable, which aggregates may answer, equals the same over the twin's unmarked rows.
//!
//! At the end, after a refresh of everything, the partials alone give the same, and a second refresh finds nothing to do.

use crate::cluster::{Cluster, Session, Shape};
use dice::Dice;

const STEPS: usize = 40;
/// From the 25th of March 2024 on: a month ends, and summer time begins in Berlin.
const MINUTES: i64 = 14 * 24 * 60;

const BUCKETS: &[&str] = &[
    "time_bucket('6 hours', time)",
    "time_bucket('1 day', time)",
    "time_bucket('35 hours', time)",
    "time_bucket('1 day', time, 'Europe/Berlin')",
    "time_bucket('1 month', time)",
    "time_bucket('1 month', time, 'Asia/Kolkata')",
    "time_bucket('10 days', time, origin => timestamptz '2024-01-03 01:00+00')",
    "time_bucket('12 hours', time, \"offset\" => interval '-20 minutes')",
];
const KEYS: &[&str] = &["device", "device", "tag", "device % 2"];
const CONDITIONS: &[&str] = &["true", "true", "v > 20", "tag IS NOT NULL"];
/// `f` holds quarters, so that its sums are exact.
const CALLS: &[&str] = &[
    "count(v)",
    "sum(v)",
    "avg(v)",
    "avg(f)",
    "sum(price)",
    "avg(price)",
    "min(tag)",
    "max(f)",
    "max(time)",
    "first(v, id)",
    "last(tag, id)",
    "bool_and(v > 3)",
    "bit_or(v)",
    "sum(f) FILTER (WHERE v % 2 = 0)",
    "round(stddev(f)::numeric * 1.0001237, 3)",
    "round(var_pop(v) * 1.0001237, 3)",
    "regr_count(f, v)",
    "count(DISTINCT v)",
    "percentile_cont(0.5) WITHIN GROUP (ORDER BY f)",
    "histogram(f, 0, 25, 3)",
    "length(array_to_string(array_agg(tag), ','))",
    "average(stats_agg(f))",
    "approx_percentile(0.9, percentile_agg(f))",
    "into_array(max_n(f, 2))",
    "high(candlestick_agg(time, f, 1))",
];

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it compares many aggregates after each step"]
async fn aggregates_equal_their_definitions_whatever_happens() {
    let mut automatic = 0;
    for seed in dice::seeds(2) {
        let mut life = Life::begin(seed).await;
        for _ in 0..STEPS {
            life.step().await;
            life.check_view().await;
            automatic += usize::from(life.check_query().await);
        }
        life.end().await;
    }
    println!("{automatic} queries were answered from partials");
    assert!(automatic > 0 || dice::number("SERIATIM_SEED").is_some());
}

#[derive(Clone)]
struct Query {
    bucket: &'static str,
    key: &'static str,
    condition: String,
    calls: Vec<&'static str>,
}

impl Query {
    fn over(&self, table: &str) -> String {
        let Query { bucket, key, condition, calls } = self;
        let calls = calls.iter().enumerate().map(|(at, call)| format!(", {call} AS c{at}")).collect::<String>();
        format!(
            "SELECT {bucket} AS bucket, {key} AS key, count(*) AS n{calls} FROM {table} WHERE {condition} GROUP BY 1, 2"
        )
    }
}

struct Life {
    dice: Dice,
    cluster: Cluster,
    session: Session,
    queries: Vec<Query>,
    /// Each name with its definition over the twin.
    views: Vec<(String, String)>,
    rows_count: i64,
    /// No chunk after this minute has been dropped.
    dropped_until: i64,
}

impl Life {
    async fn begin(seed: u64) -> Life {
        let (cluster, dice) = (Cluster::start_with_bucket(Shape::Processes, &[]).await, Dice::new(seed));
        let session = cluster.connect().await;
        let mut life = Life {
            dice,
            cluster,
            session,
            queries: Vec::new(),
            views: Vec::new(),
            rows_count: 0,
            dropped_until: -3 * MINUTES,
        };
        life.run(&format!(
            "CREATE TABLE raw (time timestamptz NOT NULL, device integer NOT NULL, id bigint, v integer, f float, price numeric(8,2), tag text,
                dropped boolean DEFAULT false, UNIQUE (device, time, id));
             CREATE TABLE twin (LIKE raw INCLUDING ALL);
             CREATE TABLE imports (name text, low timestamptz, high timestamptz);
             SELECT create_distributed_hypertable('raw', 'time', chunk_time_interval => interval '3 days', replication_factor => {});
             ALTER TABLE raw SET (timescaledb.compress)",
            1 + seed % 2
        ))
        .await;
        // With an odd seed, the chunks of the first days are older than the space column.
        if seed % 2 == 1 {
            life.insert(500, 0, MINUTES / 2).await;
        }
        life.run("SELECT add_dimension('raw', by_hash('device', 2))").await;
        life.insert(3000, 0, MINUTES).await;
        for number in 0..3 {
            let mut calls = CALLS.to_vec();
            life.dice.shuffle(&mut calls);
            calls.truncate(4);
            let key = if number == 0 { "device" } else { life.dice.pick(KEYS) };
            let query =
                Query { bucket: life.dice.pick(BUCKETS), key, condition: life.dice.pick(CONDITIONS).to_owned(), calls };
            life.create(query.over("raw"), query.over("twin")).await;
            life.queries.push(query);
        }
        let bucket = life.dice.pick(BUCKETS).replace(", time,", ", bucket,").replace(", time)", ", bucket)");
        let key = if seed.is_multiple_of(2) { "key % 2" } else { "key" };
        let upper = |lower: &str| {
            format!("SELECT {bucket} AS bucket, {key} AS key, sum(n) AS n, avg(n), count(*) FROM {lower} GROUP BY 1, 2")
        };
        life.create(upper("v0"), upper(&format!("({}) v0", life.views[0].1))).await;
        life
    }

    async fn create(&mut self, query: String, over_twin: String) {
        let (name, data) = (format!("v{}", self.views.len()), self.dice.pick(&["", "", "WITH NO DATA"]));
        self.run(&format!("CREATE MATERIALIZED VIEW {name} WITH (timescaledb.continuous) AS {query} {data}")).await;
        self.run(&format!("CREATE TABLE {name}_imported AS {over_twin} WITH NO DATA")).await;
        let model = format!("SELECT * FROM ({over_twin}) v WHERE NOT EXISTS (SELECT FROM imports WHERE name = '{name}' AND bucket BETWEEN low AND high)
             UNION ALL TABLE {name}_imported");
        self.views.push((name, model));
    }

    async fn step(&mut self) {
        match self.dice.below(12) {
            0 => {
                let victim = self.dice.pick(&self.cluster.members());
                println!("-- {victim:?} dies");
                self.cluster.kill(victim);
                self.cluster.restart(victim);
                self.session = self.cluster.connect_after_recovery().await;
                let behind =
                    "SELECT chunk_name FROM seriatim_information.replicas WHERE state <> 'in sync' OR NOT node_up";
                crate::replicas::until(&self.session, behind, &[]).await;
            }
            1 if self.dice.percent(50) => {
                let views = self.views.iter().map(|(name, _)| format!(", '{name}'")).collect::<String>();
                self.run(&format!("SELECT tier_chunk(c, true) FROM unnest(ARRAY['raw'{views}]) t, show_chunks(t) c"))
                    .await;
                crate::replicas::until(&self.session, "TABLE timescaledb_osm.chunks_queued_for_tiering", &[]).await;
            }
            1 => self.run("SELECT compress_chunk(c, true) FROM show_chunks('raw') c").await,
            2 | 3 => {
                let begin = self.dice.pick(&["BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ"]);
                self.run(&format!("{begin}; SAVEPOINT s")).await;
                for _ in 0..3 {
                    self.change().await;
                    let next = self.dice.pick(&["SAVEPOINT s", "SAVEPOINT s", "ROLLBACK TO s"]);
                    self.run(next).await;
                    self.check_view().await;
                }
                let end = self.dice.pick(&["COMMIT", "COMMIT", "ROLLBACK"]);
                self.run(end).await;
            }
            4 => {
                let (moment, until) = (self.session.value("SELECT now()").await, self.dice.between(1..MINUTES));
                for minute in [until / 2, until] {
                    self.run(&format!("SELECT drop_chunks('raw', older_than => {})", at(minute))).await;
                    self.insert(5, 0, until).await;
                }
                self.run(&format!("CALL seriatim.restore_chunks('raw', '{moment}')")).await;
            }
            _ => self.change().await,
        }
    }

    async fn change(&mut self) {
        let (from, length) = (self.dice.below(MINUTES), self.dice.pick(&[30, 300, 3000]));
        let series = self.dice.pick(&["true", "device = 1", "device > 1", "tag = 't1'"]);
        let rows = format!(
            "NOT dropped AND {series} AND time >= {} AND time < {} AND id % 3 <> 1",
            at(from),
            at(from + length)
        );
        match self.dice.below(16) {
            0..3 => self.insert(length / 30, from, length).await,
            3 => self.on_both(&format!("DELETE FROM @ WHERE {rows}")).await,
            4 => self.on_both(&format!("UPDATE @ SET v = v + 7, tag = 'u', f = NULL WHERE {rows}")).await,
            5 => {
                let rows = format!("{rows} AND time >= {}", at(self.dropped_until + 31 * 60));
                self.on_both(&format!("UPDATE @ SET time = time - interval '31 hours' WHERE {rows}")).await
            }
            6 => {
                self.on_both(&format!(
                    "INSERT INTO @ SELECT * FROM @ WHERE {rows} ON CONFLICT (device, time, id) DO UPDATE SET v = 1"
                ))
                .await
            }
            7 => {
                self.on_both(&format!(
                    "MERGE INTO @ t USING (SELECT id FROM @ WHERE {rows}) s ON t.id = s.id WHEN MATCHED THEN DELETE"
                ))
                .await
            }
            8 => {
                self.dropped_until = self.dropped_until.max(from / 2);
                self.run(&format!("SELECT drop_chunks('raw', older_than => {})", at(from / 2))).await;
                self.run("UPDATE twin SET dropped = true WHERE NOT dropped AND id NOT IN (SELECT id FROM raw)").await;
            }
            9 | 10 => self.import(from, length).await,
            _ => {
                let (forced, view) = (self.dice.percent(25), self.dice.below(self.views.len()));
                // The twin cannot forget the history that a forced refresh would remove.
                let time = at(if forced { from.max(self.dropped_until) } else { from });
                let window =
                    if forced { "@, NULL, true" } else { self.dice.pick(&["NULL, NULL", "NULL, @", "@, NULL"]) };
                let window = window.replace('@', &time);
                if forced {
                    self.run(&format!(
                        "DELETE FROM v{view}_imported WHERE bucket >= {time};
                         UPDATE imports SET high = least(high, {time} - interval '1 second') WHERE name = 'v{view}'"
                    ))
                    .await;
                }
                self.run(&format!("CALL refresh_continuous_aggregate('v{view}', {window})")).await;
            }
        }
    }

    /// Imports some buckets with other counts than they have. It stays clear of the history of dropped chunks, which would refuse it.
    async fn import(&mut self, from: i64, minutes: i64) {
        let ((name, model), start) = (self.dice.pick(&self.views), at(from));
        let end = at(from + 2 * minutes);
        self.run(&format!(
            "CREATE TABLE given AS SELECT * FROM ({model}) v WHERE bucket >= {} AND bucket <= {end}
                AND bucket >= coalesce((SELECT max(bucket) FROM ({model}) v WHERE bucket <= {start}), '-infinity');
             UPDATE given SET n = n + 1000",
            at(self.dropped_until)
        ))
        .await;
        if let [Some(low), Some(high)] = &self.session.rows("SELECT min(bucket), max(bucket) FROM given").await[0][..] {
            self.run(&format!("CALL import_buckets('{name}', 'given', '{low}', '{high}', replace_if_exists => true);
                 INSERT INTO imports VALUES ('{name}', '{low}', '{high}');
                 DELETE FROM {name}_imported WHERE bucket BETWEEN '{low}' AND '{high}'; INSERT INTO {name}_imported TABLE given")).await;
        }
        self.run("DROP TABLE given").await;
    }

    async fn insert(&mut self, count: i64, from: i64, minutes: i64) {
        let (first, start) = (self.rows_count + 1, at(from.max(self.dropped_until)));
        self.rows_count += count;
        self.on_both(&format!(
            "INSERT INTO @ SELECT {start} + n * 7919 % {minutes} * interval '1 minute', n % 13 % 4, n, nullif(n * 31 % 101, 7), n * 17 % 97 / 4.0,
                n % 89 / 10.0, 't' || nullif(n % 11 % 3, 0) FROM generate_series({first}, {}) n",
            self.rows_count
        ))
        .await;
    }

    async fn check_view(&mut self) {
        let (name, over_twin) = self.dice.pick(&self.views);
        let time = at(self.dice.below(MINUTES));
        let condition =
            self.dice.pick(&["true", "true", "bucket >= @", "bucket < @ AND key::text > '1'"]).replace('@', &time);
        self.same(
            &format!("SELECT * FROM {name} WHERE {condition}"),
            &format!("SELECT * FROM ({over_twin}) v WHERE {condition}"),
        )
        .await;
    }

    /// Of one that is like a definition. Says whether partials answered it.
    async fn check_query(&mut self) -> bool {
        let mut query = self.dice.pick(&self.queries);
        let (other, own) = (self.dice.pick(BUCKETS), query.bucket);
        query.bucket =
            self.dice.pick(&[own, own, other, "date_trunc('month', time)", "date_trunc('day', time)", "0 + 0"]);
        let other = self.dice.pick(KEYS);
        query.key = self.dice.pick(&[query.key, query.key, other, "1 + 1"]);
        query.calls.retain(|_| self.dice.percent(40));
        let time = at(self.dice.below(MINUTES));
        query.condition += &self
            .dice
            .pick(&["", " AND time > @", " AND time <= @", " AND device = 1", " OR v = 1"])
            .replace('@', &time);
        let (zone, push_down) =
            (self.dice.pick(&["UTC", "UTC", "Europe/Berlin"]), self.dice.pick(&["on", "on", "off"]));
        self.run(&format!("SET TIME ZONE '{zone}'; SET enable_partitionwise_aggregate = {push_down}")).await;
        self.same(&query.over("raw"), &query.over("(SELECT * FROM twin WHERE NOT dropped) t")).await;
        super::explained(&self.session, &query.over("raw")).await.contains("(partials")
    }

    async fn end(self) {
        for (name, over_twin) in &self.views {
            let refresh = format!("CALL refresh_continuous_aggregate('{name}', NULL, NULL)");
            self.run(&refresh).await;
            self.run(&format!("ALTER MATERIALIZED VIEW {name} SET (timescaledb.materialized_only)")).await;
            self.same(&format!("SELECT * FROM {name}"), over_twin).await;
            self.session.take_notices();
            self.run(&refresh).await;
            assert!(self.session.take_notices().iter().any(|notice| notice.message().ends_with("already up-to-date")));
            self.run(&format!("ALTER MATERIALIZED VIEW {name} SET (timescaledb.materialized_only = false)")).await;
            self.same(&format!("TABLE {name}"), over_twin).await;
        }
    }

    async fn same(&self, query: &str, model: &str) {
        let (mut found, mut expected) = (self.session.lines(query).await, self.session.lines(model).await);
        found.sort();
        expected.sort();
        let differing = found.iter().zip(&expected).find(|(found, expected)| found != expected);
        assert!(
            found == expected,
            "{query}\n{} rows for {}; first difference: {differing:?}",
            found.len(),
            expected.len()
        );
    }

    async fn on_both(&self, statement: &str) {
        self.run(&statement.replace('@', "raw")).await;
        self.session.run(&statement.replace('@', "twin")).await;
    }

    async fn run(&self, statement: &str) {
        println!("{statement};");
        self.session.run(statement).await;
    }
}

fn at(minute: i64) -> String {
    format!("timestamptz '2024-03-25 00:00+00' + interval '{minute} minutes'")
}
