//! Sessions on different servers: what they see of each other, and what becomes of them when the leader dies.

use super::*;
use crate::cluster::{Machines, RawClient, connect, error_of};
use crate::flight::client::Client;
use bytes::Bytes;
use futures::SinkExt;
use tokio::net::TcpStream;
use tokio_postgres::NoTls;

async fn after(machines: &Machines, machine: usize, statements: &str) -> Session {
    let session = connect(&machines.config(machine)).await.unwrap();
    session.run(statements).await;
    session
}

/// The SQLSTATE of a refusal.
async fn log_in(machines: &Machines, machine: usize, password: &str) -> Result<Session, String> {
    let session = connect(machines.config(machine).user("app").password(password).dbname("postgres")).await;
    session.map_err(|error| error_of(&error).code().code().to_owned())
}

async fn until_waiting(machines: &Machines, machine: usize, count: usize) {
    let waiting = format!("SELECT count(*) = {count} FROM pg_stat_activity WHERE wait_event_type = 'Lock'");
    machines.until(machine, &waiting).await;
}

/// `other` commits a key after the session's last statement has begun. A foreign key and a trigger must both find it.
async fn checks_see_late_commits(session: &Session, other: &Session) {
    let tables = "CREATE TABLE parent (n serial PRIMARY KEY);
        CREATE TABLE by_key (n int REFERENCES parent DEFERRABLE INITIALLY DEFERRED);
        CREATE TABLE by_trigger (n int);
        CREATE FUNCTION find() RETURNS trigger LANGUAGE plpgsql AS
            $$ BEGIN PERFORM 1 FROM parent WHERE n = NEW.n; ASSERT FOUND; RETURN NULL; END $$;
        CREATE TRIGGER find AFTER INSERT ON by_trigger FOR EACH ROW EXECUTE FUNCTION find()";
    session.run(tables).await;
    for table in ["by_key", "by_trigger"].repeat(4) {
        let statement = format!("COPY {table} FROM STDIN");
        let mut copy = Box::pin(session.client.copy_in::<_, Bytes>(statement.as_str()).await.unwrap());
        let key = other.value("INSERT INTO parent DEFAULT VALUES RETURNING n").await;
        copy.send(Bytes::from(format!("{key}\n"))).await.unwrap();
        assert_eq!(copy.as_mut().finish().await.unwrap(), 1);
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn sessions_of_different_servers_see_and_reach_each_other() {
    let (machines, [leader, here, there]) = Machines::three(&[]).await;
    let a =
        after(&machines, here, "CREATE TABLE t (n serial PRIMARY KEY); CREATE TABLE child (n int REFERENCES t)").await;
    let b = after(&machines, there, "CREATE ROLE app LOGIN PASSWORD 'old' CONNECTION LIMIT 1").await;
    assert_eq!(b.number("SELECT pg_backend_pid()::bigint >> 21").await, there as i64);

    a.run("ALTER ROLE app PASSWORD 'new'").await;
    assert_eq!(log_in(&machines, there, "old").await.err().unwrap(), "28P01");
    let app = log_in(&machines, there, "new").await.unwrap();
    assert_eq!(log_in(&machines, here, "new").await.err().unwrap(), "53300");

    a.run("GRANT SELECT ON t TO app").await;
    let count = app.client.prepare("SELECT count(*) FROM t").await.unwrap();
    for round in 1..=5 {
        a.run("INSERT INTO t DEFAULT VALUES; GRANT SELECT ON t TO app").await;
        assert_eq!(app.client.query_one(&count, &[]).await.unwrap().get::<_, i64>(0), round);
        a.run("REVOKE SELECT ON t FROM app").await;
        assert_eq!(error_of(&app.client.query_one(&count, &[]).await.unwrap_err()).code().code(), "42501");
        a.run(&format!("ALTER TABLE t ADD c{round} int")).await;
        b.run(&format!("SELECT c{round} FROM t")).await;
    }
    assert_eq!(b.value("SELECT last_value FROM t_n_seq").await, "5");
    b.run("INSERT INTO child VALUES (1)").await;
    a.run("DELETE FROM child; DELETE FROM t WHERE n = 1").await;
    assert_eq!(b.code("INSERT INTO child VALUES (1)").await, "23503");

    checks_see_late_commits(&a, &b).await;

    a.run("CREATE DATABASE used").await;
    let _user = connect(machines.config(there).dbname("used")).await.unwrap();
    assert_eq!(a.code("DROP DATABASE used").await, "55006");

    let (pid_a, pid_b) =
        (a.number("SELECT pg_backend_pid()::bigint").await, b.number("SELECT pg_backend_pid()::bigint").await);
    b.run("LISTEN news").await;
    let on_leader = after(&machines, leader, "LISTEN news").await;
    a.run("BEGIN; NOTIFY news, 'never'; ROLLBACK; NOTIFY news, 'alone'").await;
    a.run("INSERT INTO t DEFAULT VALUES; NOTIFY news, 'with a row'").await;
    for payload in ["alone", "with a row"] {
        for listener in [&b, &on_leader] {
            let heard = listener.notification().await;
            assert_eq!((heard.payload(), i64::from(heard.process_id())), (payload, pid_a));
        }
    }

    assert_eq!(app.code(&format!("SELECT pg_cancel_backend({pid_a})")).await, "42501");
    let text = format!("SELECT query FROM pg_stat_activity WHERE pid = {pid_a}");
    assert_eq!(app.value(&text).await, "<insufficient privilege>");
    a.run("SELECT pg_advisory_lock(1)").await;
    for (function, code) in [(None, "57014"), (Some("cancel"), "57014"), (Some("terminate"), "57P01")] {
        let stop = async {
            until_waiting(&machines, here, 1).await;
            let blocked = "SELECT pid, pg_blocking_pids(pid) FROM pg_locks WHERE NOT granted";
            assert_eq!(a.lines(blocked).await, [format!("{pid_b}|{{{pid_a}}}")]);
            match function {
                Some(function) => assert_eq!(a.value(&format!("SELECT pg_{function}_backend({pid_b})")).await, "t"),
                None => {
                    let socket = TcpStream::connect(machines.sql_addr(here)).await.unwrap();
                    b.client.cancel_token().cancel_query_raw(socket, NoTls).await.unwrap();
                }
            }
        };
        assert_eq!(tokio::join!(b.code("SELECT pg_advisory_lock(1)"), stop).0, code);
        until_waiting(&machines, here, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn sessions_outlive_the_leader_and_their_transactions_do_not() {
    let (mut machines, [leader, here, there]) = Machines::three(&["--trust"]).await;
    let idle = after(&machines, here, "CREATE TABLE t (what text); CREATE TEMP TABLE own AS SELECT 7 AS n").await;
    idle.run("SET work_mem = '9MB'; DECLARE held CURSOR WITH HOLD FOR SELECT n FROM own").await;
    idle.run("SELECT pg_advisory_lock(3); SELECT pg_advisory_unlock(3)").await;
    let prepared = idle.client.prepare("SELECT n FROM own").await.unwrap();
    let mut flight = Client::connect(machines.sql_addr(there)).await;
    flight.log_in("postgres", Machines::PASSWORD).await.unwrap();

    let _lost = after(&machines, leader, "CREATE TEMP TABLE lost (n int); SELECT pg_advisory_lock(1)").await;
    let listener = after(&machines, there, "LISTEN news").await;
    let holder = after(&machines, there, "SELECT pg_advisory_lock(2)").await;
    let block = after(&machines, there, "BEGIN; INSERT INTO t VALUES ('block'); SAVEPOINT s").await;
    let committer = after(&machines, there, "BEGIN; INSERT INTO t VALUES ('commit')").await;
    let copier = after(&machines, there, "SELECT 1").await;
    let mut copy = Box::pin(copier.client.copy_in::<_, Bytes>("COPY t FROM STDIN").await.unwrap());
    copy.send(Bytes::from("copy\n")).await.unwrap();

    let pipelines = ["pg_advisory_unlock_all()", "pg_advisory_xact_lock(4)"].map(|call| {
        let (mut raw, _) = RawClient::login(machines.sql_addr(there), "postgres", "postgres");
        raw.parse("", &format!("SELECT {call}"), &[]);
        raw.bind("", "", &[], false);
        raw.execute("", 0);
        raw.flush();
        raw.read_until('C');
        raw
    });

    let (single, partial) = (after(&machines, here, "SELECT 1").await, after(&machines, here, "SELECT 1").await);
    let kill = async {
        until_waiting(&machines, there, 2).await;
        machines.take(leader).kill();
    };
    let (_, code, ()) = tokio::join!(
        single.run(
            "DO $$ BEGIN INSERT INTO t VALUES ('again'); PERFORM pg_advisory_xact_lock(1);
             EXCEPTION WHEN OTHERS THEN NULL; END $$"
        ),
        partial.code("DO $$ BEGIN INSERT INTO t VALUES ('once'); COMMIT; PERFORM pg_advisory_xact_lock(1); END $$"),
        kill
    );
    assert_eq!(code, "40001");

    assert_eq!(idle.client.query_one(&prepared, &[]).await.unwrap().get::<_, i32>(0), 7);
    assert_eq!([idle.value("SHOW work_mem").await, idle.value("FETCH held").await], ["9MB", "7"]);
    assert_eq!(flight.number("SELECT count(*) FROM t").await, 2);
    assert_eq!(block.code("ROLLBACK TO s; SELECT 1").await, "40001");
    block.run("ROLLBACK").await;
    assert_eq!(committer.code("COMMIT").await, "40001");
    assert_eq!(error_of(&copy.as_mut().finish().await.unwrap_err()).code().code(), "40001");
    for session in [&block, &committer, &partial] {
        assert_eq!(session.lines("SELECT what FROM t ORDER BY 1").await, ["again", "once"]);
    }
    // An implicit transaction goes on only if it has lost nothing.
    for (mut raw, expected) in pipelines.into_iter().zip([None, Some("40001")]) {
        let error = raw.ask("CLOSE ALL; UNLISTEN *; RESET ALL").into_iter().find(|message| message.tag == 'E');
        assert_eq!(error.and_then(|error| error.field('C')).as_deref(), expected);
    }
    for session in [&listener, &holder] {
        assert!(session.try_rows("SELECT 1").await.is_err());
    }

    // A server that returns drops its own temporary tables, and no others.
    machines.start(leader);
    let names = "SELECT string_agg(relname, ' ') = 'own' FROM pg_class WHERE relname IN ('own', 'lost')";
    machines.until(leader, names).await;
}
