//! The writes of loops and triggers run as batches. The generator of such routines is in `tests/generators`.

use crate::cluster::{Cluster, Machines, Shape, postgres_server};
use generators::budget::Budget;
use generators::connection::{Connection, Server};
use generators::routines::search;

const ONE_BY_ONE: &str = "SET seriatim.disable_shortcuts = 'pipelined_inserts'";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn random_routines_do_the_same_without_batches() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let product = Server::from(cluster.sql_addr());
    tokio::task::block_in_place(|| search(&[(&product, ""), (&product, ONE_BY_ONE)], Budget::from_environment(4)));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL: set SERIATIM_REFERENCE"]
async fn random_routines_do_the_same_as_on_postgres() {
    let (machines, [_, follower, _]) = Machines::three(&["--trust"]).await;
    let (product, postgres) = (Server::from(machines.sql_addr(follower)), postgres_server());
    let sides = [(&product, ""), (&product, ONE_BY_ONE), (&postgres, "")];
    tokio::task::block_in_place(|| search(&sides, Budget::from_environment(60)));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn loops_and_triggers_do_not_call_the_nodes_for_each_row() {
    const ROWS: u64 = 200;
    let (machines, [_, follower, _]) = Machines::three(&["--trust"]).await;
    let mut client = Connection::open(&machines.sql_addr(follower).into(), "postgres").unwrap();
    client.run(
        "CREATE TABLE raw (k int); CREATE TABLE latest (k int PRIMARY KEY, hits int); CREATE TABLE log (k int PRIMARY KEY);
         CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN
             INSERT INTO latest VALUES (NEW.k, 1) ON CONFLICT (k) DO UPDATE SET hits = latest.hits + 1;
             RETURN NULL;
         END $$;
         CREATE TRIGGER keep AFTER INSERT ON raw FOR EACH ROW EXECUTE FUNCTION keep()",
    );
    let calls = || (0..3).map(|machine| machines.metric(machine, "node_calls_total")).sum::<u64>();
    for sql in [
        format!("INSERT INTO raw SELECT generate_series(1, {ROWS})"),
        format!(
            "DO $$ DECLARE r record; BEGIN FOR r IN SELECT k FROM raw LOOP
                 UPDATE latest SET hits = hits + 1 WHERE k = r.k;
                 IF r.k < {ROWS} THEN INSERT INTO log VALUES (r.k); END IF;
             END LOOP; END $$"
        ),
    ] {
        let before = calls();
        client.run(&sql);
        let count = calls() - before;
        assert!(count < ROWS / 2, "{count} calls for {sql}");
    }
    assert_eq!(client.run("SELECT sum(hits) FROM latest").rows, [[Some((2 * ROWS).to_string())]]);
}
