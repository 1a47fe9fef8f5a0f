//! A statement about one object walks no more of a large catalog than of a small one.

use crate::cluster::Machines;

/// A short walk takes a step more or less, depending on where it starts. One over the added objects of a kind takes twice as many.
const STEPS_TOLERANCE: u64 = 8;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn no_statement_walks_all_tables_chunks_roles_or_jobs() {
    let (machines, [leader, ..]) = Machines::three(&[]).await;
    let session = machines.until(leader, "SELECT true").await;
    let steps = || {
        let text = machines.http_get(leader, "/metrics");
        text.lines()
            .find_map(|line| line.strip_prefix("seriatim_catalog_steps_total "))
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };
    session.run("CREATE ROLE app; CREATE PROCEDURE work(id int, config jsonb) LANGUAGE sql AS 'SELECT 1'").await;
    for name in ["long", "short"] {
        let sql = format!(
            "CREATE TABLE {name} (time int PRIMARY KEY, v int);
             SELECT create_hypertable('{name}', 'time', chunk_time_interval => 10);
             ALTER TABLE {name} SET (timescaledb.compress); INSERT INTO {name} VALUES (1, 1)"
        );
        session.run(&sql).await;
    }
    let statements = include_str!("large_catalog.txt").lines().skip(1);
    let mut costs = [Vec::new(), Vec::new()];
    for (numbers, costs) in [1..15, 15..150].into_iter().zip(&mut costs) {
        let objects = numbers.map(|n| {
            format!(
                "CREATE TABLE t{n} (id serial PRIMARY KEY, name text); CREATE VIEW v{n} AS SELECT id FROM t{n};
                 CREATE ROLE r{n}; GRANT r{n} TO app; GRANT SELECT ON t1, t{n} TO r{n}; CREATE SCHEMA s{n};
                 CREATE FUNCTION f{n}(int) RETURNS int LANGUAGE sql AS 'SELECT $1'; CREATE TYPE e{n} AS ENUM ('a');
                 SELECT add_job('work', '1 day', initial_start => '2999-01-01'); INSERT INTO long VALUES ({n}0, 1);"
            )
        });
        session.run(&objects.collect::<String>()).await;
        for statement in statements.clone() {
            // The least of several runs has neither background work nor the filling of caches.
            let mut least = u64::MAX;
            for _ in 0..3 {
                let before = steps();
                session.run(statement).await;
                least = least.min(steps() - before);
            }
            costs.push(least);
        }
    }
    let grown = statements
        .zip(costs[0].iter().zip(&costs[1]))
        .filter(|(_, (small, large))| **large > **small + STEPS_TOLERANCE);
    assert_eq!(Vec::from_iter(grown), []);
}
