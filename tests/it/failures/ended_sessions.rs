//! Sessions and transactions that the server ends. An error tells the truth about the commit, and a lost transaction leaves
//! nothing behind in its session.

use crate::cluster::{Cluster, Machines, Member, Session, Shape, connect};
use crate::replicas::until;
use futures::future::join_all;
use std::sync::atomic::{AtomicI32, Ordering};

const TABLE: &str = "CREATE TABLE t (id int); INSERT INTO t VALUES (0)";
const IN_COMMIT: &str = "SELECT txn FROM seriatim_information.transactions WHERE state <> 'open'";
const TERMINATE: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'writer'";
const NAME_WRITER: &str = "SET application_name = 'writer'";

/// How a row is inserted and committed.
#[derive(Debug, Clone, Copy)]
enum Form {
    Simple,
    Extended,
    Block,
}

const FORMS: [Form; 3] = [Form::Simple, Form::Extended, Form::Block];

/// An insert, and what its client was told.
#[derive(Debug)]
struct Attempt {
    id: i32,
    form: Form,
    outcome: Result<(), tokio_postgres::Error>,
}

async fn insert(session: &Session, form: Form) -> Attempt {
    static NEXT_ID: AtomicI32 = AtomicI32::new(1);
    let (client, id) = (&session.client, NEXT_ID.fetch_add(1, Ordering::Relaxed));
    let outcome = match form {
        Form::Simple => client.batch_execute(&format!("INSERT INTO t VALUES ({id})")).await,
        Form::Extended => client.execute("INSERT INTO t VALUES ($1)", &[&id]).await.map(drop),
        Form::Block => match client.batch_execute(&format!("BEGIN; INSERT INTO t VALUES ({id})")).await {
            Ok(()) => client.batch_execute("COMMIT").await,
            failed => failed,
        },
    };
    Attempt { id, form, outcome }
}

/// Each session inserts rows until it gets an error. `fault` begins when all of them have committed a row.
async fn write_until(writers: &[Session], fault: impl Future<Output = ()>) -> Vec<Attempt> {
    let with_forms = || writers.iter().zip(FORMS.into_iter().cycle());
    let mut attempts = join_all(with_forms().map(|(session, form)| insert(session, form))).await;
    assert!(attempts.iter().all(|attempt| attempt.outcome.is_ok()), "{attempts:?}");
    let writes = with_forms().map(|(session, form)| async move {
        let mut own = vec![insert(session, form).await];
        while own.last().is_some_and(|attempt| attempt.outcome.is_ok()) {
            own.push(insert(session, form).await);
        }
        own
    });
    let (later, ()) = tokio::join!(join_all(writes), fault);
    attempts.extend(later.into_iter().flatten());
    attempts
}

/// A row is stored if its commit was acknowledged. After an error it is not, unless the error leaves the outcome open.
async fn assert_truthful(session: &Session, attempts: &[Attempt]) {
    until(session, IN_COMMIT, &[]).await;
    let stored = session.lines("SELECT id FROM t").await;
    for Attempt { id, form, outcome } in attempts {
        let is_open = outcome.as_ref().is_err_and(|error| error.code().is_none_or(|code| code.code() == "08007"));
        let count = stored.iter().filter(|row| row.parse() == Ok(*id)).count();
        let is_truthful = if is_open { count <= 1 } else { count == usize::from(outcome.is_ok()) };
        assert!(is_truthful, "row {id} ({form:?}) is stored {count} times after {outcome:?}");
    }
}

/// The data node is paused, so the session is terminated while its commit is under way.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_session_that_is_terminated_in_its_commit_is_told_the_truth() {
    let mut cluster = Cluster::start(Shape::Processes).await;
    let watcher = cluster.connect().await;
    watcher.run(TABLE).await;
    let nodes = [Member::Node(0), Member::Node(1)];
    for form in [Form::Simple, Form::Extended] {
        let writer = cluster.connect().await;
        writer.run(NAME_WRITER).await;
        let first = insert(&writer, form).await;
        for node in nodes {
            cluster.pause(node, true);
        }
        let writing = tokio::spawn(async move { insert(&writer, form).await });
        while !writing.is_finished() && watcher.lines(IN_COMMIT).await.is_empty() {}
        assert!(!watcher.lines(TERMINATE).await.is_empty());
        for node in nodes {
            cluster.pause(node, false);
        }
        let second = writing.await.unwrap();
        until(&watcher, "SELECT ping_data_node('dn1') AND ping_data_node('dn2')", &["t"]).await;
        assert_truthful(&watcher, &[first, second]).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn writers_that_are_terminated_at_any_moment_are_told_the_truth() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let watcher = cluster.connect().await;
    watcher.run(TABLE).await;
    for _ in 0..10 {
        let writers = join_all((0..6).map(|_| cluster.connect())).await;
        join_all(writers.iter().map(|writer| writer.run(NAME_WRITER))).await;
        let terminate = async {
            assert!(watcher.lines(TERMINATE).await.len() >= writers.len());
        };
        assert_truthful(&watcher, &write_until(&writers, terminate).await).await;
    }
}

/// A failover ends the sessions that listen or hold an advisory lock.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn writers_that_a_failover_ends_are_told_the_truth() {
    let (mut machines, [leader, here, _]) = Machines::three(&[]).await;
    let watcher = connect(&machines.config(here)).await.unwrap();
    watcher.run(TABLE).await;
    let mut writers = Vec::new();
    for number in 0..12 {
        let writer = connect(&machines.config(here)).await.unwrap();
        let hold =
            if number % 2 == 0 { "LISTEN news".to_owned() } else { format!("SELECT pg_advisory_lock({number})") };
        writer.run(&hold).await;
        writers.push(writer);
    }
    let failover = async {
        until(&watcher, "SELECT count(*) > 50 FROM t", &["t"]).await;
        machines.take(leader).kill();
    };
    let attempts = write_until(&writers, failover).await;
    // A transaction stays listed until each of its nodes has learned the outcome.
    machines.start(leader);
    assert_truthful(&machines.until(here, "SELECT count(*) > 0 FROM t").await, &attempts).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn on_commit_of_a_lost_transaction_touches_no_table_of_others() {
    let (mut machines, [leader, here, there]) = Machines::three(&[]).await;
    let mut losers = Vec::new();
    for action in ["DROP", "DELETE ROWS"] {
        for ending in ["ROLLBACK", "COMMIT"] {
            let session = connect(&machines.config(here)).await.unwrap();
            session.run(&format!("BEGIN; CREATE TEMP TABLE scratch (n int) ON COMMIT {action}")).await;
            losers.push((session, ending));
        }
    }
    machines.take(leader).kill();

    // These are enough to reach every oid that the lost transactions had.
    let tables = (0..12).map(|number| format!("kept_{number}")).collect::<Vec<_>>();
    let owner = machines.until(there, "CREATE TABLE IF NOT EXISTS visits (n int); SELECT true").await;
    for table in &tables {
        let create = format!("CREATE TABLE IF NOT EXISTS {table} AS SELECT generate_series(1, 10) AS n; SELECT true");
        machines.until(there, &create).await;
    }
    machines.until(here, "SELECT true").await;
    for (session, ending) in &losers {
        assert_eq!(session.code(ending).await, if *ending == "COMMIT" { "40001" } else { "" });
        session.run("SELECT 1").await;
        session.run("INSERT INTO visits VALUES (1)").await;
        assert_eq!(session.code("SELECT * FROM scratch").await, "42P01");
    }
    for table in &tables {
        assert_eq!(owner.number(&format!("SELECT count(*) FROM {table}")).await, 10, "{table}");
    }
    assert_eq!(owner.number("SELECT count(*) FROM visits").await, 4);
}
