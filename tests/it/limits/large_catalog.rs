//! A statement about one object walks no more of a large catalog than of a small one.

use crate::http::started;

/// A short walk takes a step more or less, depending on where it starts. One over the added objects of a kind takes twice as many.
const STEPS_TOLERANCE: u64 = 8;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow"]
async fn no_statement_walks_all_tables_chunks_roles_or_jobs() {
    let (_cluster, session, port) = started().await;
    let steps = || port.metric("seriatim_catalog_steps_total");
    session.run("CREATE ROLE app; CREATE PROCEDURE work(id int, config jsonb) LANGUAGE sql AS 'SELECT 1'").await;
    session.run("CREATE TABLE parts (k int PRIMARY KEY, v int) PARTITION BY RANGE (k)").await;
    session.run("CREATE TABLE lists (k int) PARTITION BY LIST (k)").await;
    for name in ["long", "short"] {
        let sql = format!(
            "CREATE TABLE {name} (time int PRIMARY KEY, v int);
             SELECT create_hypertable('{name}', 'time', chunk_time_interval => 10);
             ALTER TABLE {name} SET (timescaledb.compress); INSERT INTO {name} VALUES (1, 1)"
        );
        session.run(&sql).await;
    }
    session.run("CREATE FUNCTION same(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1'").await;
    session.run("CREATE FUNCTION peek() RETURNS int LANGUAGE sql AS 'SELECT v FROM parts WHERE k = 50'").await;
    let sums = "CREATE MATERIALIZED VIEW sums WITH (timescaledb.continuous) AS
                SELECT time_bucket(20, time) AS bucket, sum(same(v)) FROM long GROUP BY 1 WITH NO DATA";
    session.run("CREATE FUNCTION present() RETURNS int STABLE LANGUAGE sql AS 'SELECT 2000'").await;
    session.run(&format!("SELECT set_integer_now_func('long', 'present'); {sums}")).await;
    let statements = include_str!("large_catalog.txt").lines().skip(1);
    let (mut limits, mut grown) = (Vec::new(), Vec::new());
    for numbers in [1..15, 15..150] {
        let objects = numbers.map(|n| {
            format!(
                "CREATE TABLE t{n} (id serial PRIMARY KEY, name text); CREATE VIEW v{n} AS SELECT id FROM t{n};
                 CREATE ROLE r{n}; GRANT r{n} TO app; GRANT SELECT ON t1, t{n} TO r{n}; CREATE SCHEMA s{n};
                 CREATE FUNCTION f{n}(int) RETURNS int LANGUAGE sql AS 'SELECT $1'; CREATE TYPE e{n} AS ENUM ('a');
                 CREATE TABLE p{n} PARTITION OF parts FOR VALUES FROM ({n}0) TO ({n}9);
                 CREATE TABLE l{n} PARTITION OF lists FOR VALUES IN ({n});
                 ALTER DEFAULT PRIVILEGES IN SCHEMA s{n} GRANT SELECT ON TABLES TO r{n};
                 SELECT add_job('work', '1 day', initial_start => '2999-01-01'); INSERT INTO long VALUES ({n}0, 1);"
            )
        });
        session.run(&objects.collect::<String>()).await;
        session.run("CALL refresh_continuous_aggregate('sums', NULL, NULL)").await;
        // The metrics of jobs make each scrape walk them.
        let readings = [(); 5].map(|()| steps());
        let scrape_steps = readings.windows(2).map(|pair| pair[1] - pair[0]).min().unwrap();
        for (at, statement) in statements.clone().enumerate() {
            // The least of several runs has neither background work nor the filling of caches.
            let (mut least, limit) = (u64::MAX, limits.get(at).copied());
            for _ in 0..4 {
                if least > limit.unwrap_or(STEPS_TOLERANCE / 2) {
                    let before = steps();
                    session.run(statement).await;
                    least = least.min((steps() - before).saturating_sub(scrape_steps));
                }
            }
            match limit {
                None => limits.push(least + STEPS_TOLERANCE),
                Some(limit) => grown.extend((least > limit).then_some((statement, limit, least))),
            }
        }
    }
    assert_eq!(grown, []);
}
