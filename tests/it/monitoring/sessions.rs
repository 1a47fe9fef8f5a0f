//! `pg_stat_database`, `pg_stat_statements`, and the waits in `pg_stat_activity`.

use crate::cluster::{Cluster, Shape, free_addrs};
use crate::replicas::until;
use crate::writing::locks::begun;
use bytes::Bytes;
use futures::SinkExt;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::pin::pin;

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_database_counts_its_transactions_and_written_rows() {
    let cluster = Cluster::start_with(Shape::Embedded, &[]).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (id int)").await;
    let counter = async |name: &str| {
        session.number(&format!("SELECT {name} FROM pg_stat_database WHERE datname = current_database()")).await
    };
    let (rollbacks, commits) = (counter("xact_rollback").await, counter("xact_commit").await);
    session.run("INSERT INTO t VALUES (1), (2), (3)").await;
    session.run("BEGIN; UPDATE t SET id = 0 WHERE id > 1 RETURNING id; DELETE FROM t WHERE id = 1; ROLLBACK").await;
    // The query of the counter has committed too.
    assert_eq!((counter("xact_commit").await - commits, counter("xact_rollback").await - rollbacks), (2, 1));
    assert_eq!([counter("tup_inserted").await, counter("tup_updated").await, counter("tup_deleted").await], [3, 2, 1]);
    assert_eq!(session.number("SELECT count(*) FROM pg_stat_bgwriter, pg_stat_archiver").await, 1);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn statements_that_succeed_are_counted_once_without_their_constants() {
    let http = free_addrs(1)[0];
    let cluster = Cluster::start_with(Shape::Embedded, &["--http-addr", &http.to_string()]).await;
    let session = cluster.connect().await;
    session.run("CREATE EXTENSION pg_stat_statements; CREATE TABLE t (id int PRIMARY KEY, note text)").await;
    session.run("SELECT pg_stat_statements_reset()").await;
    for id in 1..=4 {
        session.run(&format!("INSERT INTO t VALUES ({id}, 'secret')")).await;
        session.run(&format!("SELECT note FROM t WHERE id <= {id}")).await;
    }
    assert_eq!(session.code("INSERT INTO t VALUES (1, 'again')").await, "23505");
    assert_eq!(session.code("SELECT 1 / (id - 1) FROM t").await, "22012");
    session.run("BEGIN").await;
    for id in [5_i32, 6] {
        session.client.execute("INSERT INTO t (id) VALUES ($1)", &[&id]).await.unwrap();
    }
    session.run("COMMIT; CREATE ROLE app PASSWORD 'secret'").await;
    session.run("PREPARE p AS DELETE FROM t WHERE id > $1 + 1; EXECUTE p(3); EXECUTE p(2)").await;
    let expected = [
        "BEGIN: 1 0",
        "COMMIT: 1 0",
        "CREATE ROLE app PASSWORD $1: 1 0",
        "INSERT INTO t (id) VALUES ($1): 2 2",
        "INSERT INTO t VALUES ($1, $2): 4 4",
        "PREPARE p AS DELETE FROM t WHERE id > $1 + $2: 2 3",
        "SELECT note FROM t WHERE id <= $1: 4 10",
        "SELECT pg_stat_statements_reset(): 1 1",
    ];
    let all = "SELECT format('%s: %s %s', query, calls, rows) FROM public.pg_stat_statements ORDER BY query";
    assert_eq!(session.lines(all).await, expected);

    let (mut socket, body) = (TcpStream::connect(http).unwrap(), "m v=1 1\nm v=2 2");
    write!(socket, "POST /write HTTP/1.0\r\nHost: {http}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    socket.read_to_end(&mut Vec::new()).unwrap();
    assert_eq!(session.number("SELECT rows FROM pg_stat_statements WHERE query = 'HTTP write to m'").await, 2);

    session
        .run("CREATE VIEW texts AS SELECT query, queryid FROM pg_stat_statements; GRANT SELECT ON texts TO app")
        .await;
    session.run("SET ROLE app; SELECT 7").await;
    let visible = "SELECT DISTINCT format('%s %s', query, queryid IS NULL) FROM texts ORDER BY 1";
    assert_eq!(session.lines(visible).await, ["<insufficient privilege> t", "SELECT $1 f"]);
    assert_eq!(session.code("SELECT pg_stat_statements_reset()").await, "42501");
    assert_eq!(session.code("SELECT seriatim_status()").await, "42501");
    session.run("RESET ROLE; GRANT pg_monitor TO app; SET ROLE app; SELECT seriatim_status()").await;
    let hidden = "SELECT count(*) FROM pg_stat_statements(false) WHERE queryid IS NULL OR query IS NOT NULL";
    assert_eq!(session.number(hidden).await, 0);
    session.run("RESET ROLE; SELECT pg_stat_statements_reset(userid => 'app'::regrole)").await;
    assert_eq!(session.lines("SELECT DISTINCT userid::regrole::text FROM pg_stat_statements").await, ["postgres"]);
    assert_eq!(session.number("SELECT dealloc FROM pg_stat_statements_info").await, 0);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_views_name_what_a_session_waits_for_and_who_blocks_it() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let (watcher, holder, mut waiter) = (cluster.connect().await, cluster.connect().await, cluster.connect().await);
    let own_pid = "SELECT pg_backend_pid()";
    let (holder_pid, waiter_pid) = (holder.value(own_pid).await, waiter.value(own_pid).await);
    let wait = format!(
        "SELECT concat_ws(' ', state, wait_event_type, wait_event, pg_blocking_pids(pid)) FROM pg_stat_activity \
         WHERE pid = {waiter_pid}"
    );
    let idle = "SELECT pid FROM seriatim_information.transactions JOIN pg_stat_activity a USING (pid) \
                WHERE a.state = 'idle in transaction' AND xact_start IS NOT NULL";
    watcher.run("CREATE TABLE t (n int); INSERT INTO t VALUES (1)").await;
    for (sql, event) in [
        ("UPDATE t SET n = n + 1", "transactionid"),
        ("BEGIN; LOCK t", "relation"),
        ("SELECT pg_advisory_xact_lock(1)", "advisory"),
    ] {
        holder.run(&format!("BEGIN; {sql}")).await;
        let waiting = begun(waiter, sql);
        until(&watcher, &wait, &[&format!("active Lock {event} {{{holder_pid}}}")]).await;
        assert_eq!(watcher.lines(idle).await, [holder_pid.as_str()]);
        holder.run("COMMIT").await;
        waiter = waiting.await.unwrap().0;
        waiter.run("COMMIT").await;
    }

    let mut sink = pin!(waiter.client.copy_in::<_, Bytes>("COPY t FROM STDIN").await.unwrap());
    until(&watcher, &wait, &["active Client ClientRead {}"]).await;
    sink.send(Bytes::from("1\n2\n")).await.unwrap();
    sink.finish().await.unwrap();
    assert_eq!(watcher.number("SELECT rows FROM pg_stat_statements WHERE query = 'COPY t FROM STDIN'").await, 2);

    let large = "COPY (SELECT repeat('x', 1000) FROM generate_series(1, 1000000)) TO STDOUT";
    let _unread = waiter.client.copy_out(large).await.unwrap();
    until(&watcher, &wait, &["active Client ClientWrite {}"]).await;
}
