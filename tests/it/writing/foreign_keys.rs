//! Foreign keys where sessions meet, and in COPY. On a PostgreSQL the same holds (`SERIATIM_REFERENCE`).

use crate::cluster::{Cluster, RawClient, Server, Shape, error_of};
use crate::replicas::until;
use crate::writing::locks::{begun, until_one_waits};

const TABLES: &str = "CREATE TABLE devices (id integer PRIMARY KEY); INSERT INTO devices SELECT generate_series(1, 4);
    CREATE TABLE readings (device integer REFERENCES devices ON DELETE CASCADE, v integer)";
const CACHE_KEYS: &str = "INSERT INTO readings SELECT id FROM devices; DELETE FROM readings WHERE v IS NULL";
const LOST: &str = "SELECT count(*) FROM readings WHERE device NOT IN (SELECT id FROM devices)";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_copy_that_refers_to_nothing_leaves_nothing() {
    let server = Server::start().await;
    let session = server.connect().await;
    session.run(TABLES).await;
    for (rows, code, stored) in [("1\t1\n2\t2\n\\N\t3\n", "", "3"), ("1\t1\n9\t2\n", "23503", "3")] {
        let error = session.copy_in("COPY readings FROM STDIN", rows).await.err();
        let found = error.map(|error| error_of(&error).code().code().to_owned());
        assert_eq!(found.unwrap_or_default(), code);
        assert_eq!(session.value("SELECT count(*) FROM readings").await, stored);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_error_of_an_after_trigger_comes_with_its_copy() {
    let server = Server::start().await;
    let session = server.connect().await;
    session.run(TABLES).await;
    session.run("CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no'; END $$").await;
    session
        .run("CREATE TRIGGER refuse AFTER INSERT ON readings FOR EACH ROW WHEN (NEW.v < 0) EXECUTE FUNCTION refuse()")
        .await;
    session.run("BEGIN; INSERT INTO readings VALUES (1, 1); SAVEPOINT s").await;
    let error = session.copy_in("COPY readings FROM STDIN", "1\t-1\n").await.unwrap_err();
    assert_eq!(error_of(&error).code().code(), "P0001");
    session.run("ROLLBACK TO s").await;
    session.run("COMMIT").await;
    assert_eq!(session.number("SELECT count(*) FROM readings").await, 1);
}

/// Either the row goes with its device, or the device is not there any more for the row: never a row without a device.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn who_refers_and_who_deletes_do_not_miss_each_other() {
    let server = Server::start().await;
    let (a, mut b) = (server.connect().await, server.connect().await);
    a.run(TABLES).await;
    for (device, first, second, ending, expected) in [
        (1, "INSERT INTO readings VALUES (1, 1)", "DELETE FROM devices WHERE id = 1", "COMMIT", ""),
        (2, "DELETE FROM devices WHERE id = 2", "INSERT INTO readings VALUES (2, 1)", "COMMIT", "23503"),
        (3, "DELETE FROM devices WHERE id = 3", "INSERT INTO readings VALUES (3, 1)", "ROLLBACK", ""),
    ] {
        a.run(CACHE_KEYS).await;
        a.run(&format!("BEGIN; {first}")).await;
        let waiting = tokio::spawn(async move {
            let code = b.code(second).await;
            (b, code)
        });
        until_one_waits(&a).await;
        a.run(ending).await;
        let (back, found) = waiting.await.unwrap();
        assert_eq!(found, expected, "{first}; {second}");
        assert_eq!(a.number(LOST).await, 0, "device {device}");
        b = back;
    }
    assert_eq!(a.value("SELECT string_agg(device::text, ',') FROM readings").await, "3");
}

/// A new table shows in the catalog a moment before its commit shows in snapshots.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_statement_finds_a_new_reference_while_tables_are_created() {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    a.run(TABLES).await;
    a.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM readings; SAVEPOINT s").await;
    b.run("INSERT INTO readings VALUES (1, 1)").await;
    let deleting = async {
        for _ in 0..100 {
            assert_eq!(a.code("DELETE FROM devices WHERE id = 1").await, "40001");
            a.run("ROLLBACK TO s").await;
        }
    };
    let creating = async {
        for number in 0..100 {
            b.run(&format!("CREATE TABLE other_{number} (n integer); INSERT INTO other_{number} VALUES (1)")).await;
        }
    };
    tokio::join!(deleting, creating);
}

/// Two transactions that see the data as it was before.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_old_snapshot_hides_no_key_that_went() {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    a.run(TABLES).await;
    a.run(CACHE_KEYS).await;
    b.run("BEGIN ISOLATION LEVEL REPEATABLE READ").await;
    assert_eq!(b.number("SELECT count(*) FROM devices").await, 4);
    a.run("DELETE FROM devices WHERE id = 4").await;
    assert_eq!(b.code("INSERT INTO readings VALUES (4, 1)").await, "40001");
    b.run("ROLLBACK").await;
    assert_eq!(a.number(LOST).await, 0);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_old_snapshot_shows_no_key_that_came() {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    a.run(TABLES).await;
    b.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM devices").await;
    a.run("INSERT INTO devices VALUES (5)").await;
    assert_eq!(b.code("INSERT INTO readings VALUES (5, 1)").await, "23503");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_check_at_commit_hides_no_write_skew() {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    a.run(&format!("{TABLES}; INSERT INTO readings VALUES (1, 1)")).await;
    for session in [&a, &b] {
        session.run("BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO readings SELECT 1, sum(v) FROM readings").await;
    }
    assert_eq!([a.code("COMMIT").await, b.code("COMMIT").await], ["", "40001"]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn pipelined_inserts_are_checked() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(TABLES).await;
    let (mut client, _) = RawClient::login(cluster.sql_addr(), "postgres", "postgres");
    client.parse("insert", "INSERT INTO readings VALUES ($1, 1)", &[]);
    for (devices, code) in [(["1", "2", "3"], None), (["1", "9", "2"], Some("23503"))] {
        for device in devices {
            client.bind("", "insert", &[Some(device)], false);
            client.execute("", 0);
        }
        client.sync();
        let error = client.read_until('Z').into_iter().find(|message| message.tag == 'E');
        assert_eq!(error.and_then(|error| error.field('C')).as_deref(), code);
        assert_eq!(session.number("SELECT count(*) FROM readings").await, 3);
    }
}

const PARTITIONED: &str = "CREATE TABLE devices (id integer PRIMARY KEY); INSERT INTO devices VALUES (1);
    CREATE TABLE whole (device integer REFERENCES devices ON DELETE CASCADE DEFERRABLE, v integer) PARTITION BY LIST (v);
    CREATE TABLE readings PARTITION OF whole FOR VALUES IN (1); INSERT INTO whole VALUES (1, 1)";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_delete_reaches_a_partition_that_was_detached_meanwhile() {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    a.run(PARTITIONED).await;
    a.run("BEGIN; ALTER TABLE whole DETACH PARTITION readings").await;
    let waiting = begun(b, "DELETE FROM devices");
    until_one_waits(&a).await;
    a.run("COMMIT").await;
    assert_eq!(waiting.await.unwrap().1, "");
    assert_eq!(a.number(LOST).await, 0);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn no_row_escapes_a_deferred_check_with_its_partition() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(PARTITIONED).await;
    session.run("CREATE TABLE loose (v integer, device integer, other integer REFERENCES devices DEFERRABLE)").await;
    session.run("CREATE TABLE wide (other integer, device integer, v integer) PARTITION BY LIST (v)").await;
    for statements in [
        "INSERT INTO whole VALUES (9, 1); ALTER TABLE whole DETACH PARTITION readings",
        "INSERT INTO loose VALUES (1, 1, 9); ALTER TABLE wide ATTACH PARTITION loose DEFAULT",
    ] {
        session.run(&format!("BEGIN; SET CONSTRAINTS ALL DEFERRED; {statements}")).await;
        assert_eq!(session.code("COMMIT").await, "23503", "{statements}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_truncate_reaches_a_partition_that_was_attached_or_detached_meanwhile() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run(PARTITIONED).await;
    for change in ["DETACH PARTITION readings", "ATTACH PARTITION readings DEFAULT"] {
        session.run(&format!("BEGIN; ALTER TABLE whole {change}")).await;
        let waiting = begun(cluster.connect().await, "TRUNCATE devices CASCADE");
        until_one_waits(&session).await;
        session.run("COMMIT").await;
        assert_eq!(waiting.await.unwrap().1, "");
        assert_eq!(session.number(LOST).await, 0, "{change}");
        session.run("INSERT INTO devices VALUES (1); DROP TABLE readings; CREATE TABLE readings AS SELECT 1 AS device, 1 AS v").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn an_old_snapshot_attaches_no_row_whose_key_went() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (a, b) = (cluster.connect().await, cluster.connect().await);
    a.run(PARTITIONED).await;
    a.run("INSERT INTO devices VALUES (2); CREATE TABLE loose AS SELECT 2 AS device, 2 AS v").await;
    b.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM devices").await;
    a.run("DELETE FROM devices WHERE id = 2").await;
    assert_eq!(b.code("ALTER TABLE whole ATTACH PARTITION loose DEFAULT; COMMIT").await, "40001");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_new_foreign_key_and_a_removal_of_keys_wait_for_each_other() {
    const ADD: &str = "ALTER TABLE readings ADD FOREIGN KEY (device) REFERENCES devices";
    let server = Server::start().await;
    let session = server.connect().await;
    for (first, second, code) in [
        (ADD, "DELETE FROM devices", "23503"),
        ("DELETE FROM devices", ADD, "23503"),
        (ADD, "TRUNCATE devices", "0A000"),
        ("TRUNCATE devices", ADD, "23503"),
    ] {
        session.run("CREATE TABLE devices (id integer PRIMARY KEY); INSERT INTO devices VALUES (1)").await;
        session.run("CREATE TABLE readings AS SELECT 1 AS device").await;
        session.run(&format!("BEGIN; {first}")).await;
        let waiting = begun(server.connect().await, second);
        until_one_waits(&session).await;
        session.run("COMMIT").await;
        assert_eq!(waiting.await.unwrap().1, code, "{first}; {second}");
        session.run("DROP TABLE readings, devices").await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_writer_that_waited_for_a_truncate_goes_on() {
    let server = Server::start().await;
    let (a, b) = (server.connect().await, server.connect().await);
    a.run(PARTITIONED).await;
    a.run("BEGIN; TRUNCATE devices CASCADE; INSERT INTO devices VALUES (2)").await;
    let waiting = begun(b, "BEGIN; INSERT INTO whole VALUES (2, 1); COMMIT");
    until_one_waits(&a).await;
    a.run("COMMIT").await;
    assert_eq!(waiting.await.unwrap().1, "");
    assert_eq!(a.number("SELECT count(*) FROM whole").await, 1);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn retention_waits_for_a_new_foreign_key_and_then_spares_its_rows() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (session, migration) = (cluster.connect().await, cluster.connect().await);
    session.run("CREATE TABLE events (time timestamptz PRIMARY KEY); SELECT create_hypertable('events', 'time')").await;
    session.run("INSERT INTO events VALUES ('2001-01-01'); CREATE TABLE notes AS SELECT time FROM events").await;
    session.run("SELECT add_retention_policy('events', interval '1 year', initial_start => '2999-01-01')").await;
    migration.run("BEGIN; ALTER TABLE notes ADD FOREIGN KEY (time) REFERENCES events").await;
    session.run("SELECT alter_job(1000, next_start => now())").await;
    let waits_or_has_dropped = "SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted) OR NOT EXISTS (TABLE events)";
    until(&session, &format!("SELECT ({waits_or_has_dropped})::int"), &["1"]).await;
    migration.run("COMMIT").await;
    assert_eq!(session.lines("SELECT count(*) FROM events").await, ["1"]);
    until(&session, "SELECT DISTINCT sqlerrcode FROM timescaledb_information.job_errors", &["2BP01"]).await;
    assert_eq!(session.lines("SELECT count(*) FROM events").await, ["1"]);
}
