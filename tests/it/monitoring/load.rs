//! Who causes the load: the costs of statements and of tenants on three servers, the log of durations, and the process' metrics.

use super::{metrics, sample};
use crate::cluster::{Cluster, Machines, Member, Session, Shape, connect};

const TABLES: &str = "CREATE TABLE readings (time timestamptz NOT NULL, meter int NOT NULL, kwh float8);
    SELECT create_distributed_hypertable('readings', 'time', 'meter', replication_factor => 2);
    INSERT INTO readings SELECT '2025-01-01'::timestamptz + n * interval '1 second', n % 30, n FROM generate_series(1, 3000) n;
    CREATE ROLE acme LOGIN PASSWORD 'secret'; CREATE ROLE globex LOGIN PASSWORD 'secret';
    GRANT ALL ON readings TO acme, globex";
/// Nearly all its work is on the data nodes.
const REPORT: &str = "SELECT max(md5(repeat(kwh::text, 100))) FROM readings";
const OF_REPORT: &str = "FROM pg_stat_statements WHERE query LIKE 'SELECT max(md5%'";

async fn tenant(machines: &Machines, machine: usize, role: &str, application: &str) -> Session {
    let mut config = machines.config(machine);
    connect(config.user(role).password("secret").dbname("postgres").application_name(application)).await.unwrap()
}

fn processor_seconds(machines: &Machines) -> f64 {
    (0..3).map(|machine| sample(&metrics(machines, machine), "process_cpu_seconds_total").unwrap()).sum()
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn any_server_tells_which_tenant_has_caused_the_load_on_all() {
    let (mut machines, [leader, here, there]) = Machines::three(&[]).await;
    let operator = connect(&machines.config(here)).await.unwrap();
    operator.run(TABLES).await;
    // A session's first statement also pays for its login.
    let seconds_before = processor_seconds(&machines);
    let (web, jobs) = (tenant(&machines, leader, "acme", "web").await, tenant(&machines, there, "acme", "jobs").await);
    let other = tenant(&machines, there, "globex", "web").await;
    for session in [&web, &jobs, &jobs] {
        session.run(REPORT).await;
    }
    let all_ms = 1e3 * (processor_seconds(&machines) - seconds_before);
    other.run("SELECT pg_sleep(0.5), 'a secret'").await;
    assert_eq!(other.code("SELECT pg_sleep(0.15), 1 / (random() * 0)::int").await, "22012");
    other.run("INSERT INTO readings VALUES ('2025-01-01', 1, 0)").await;

    let report = format!("SELECT role_name, calls, rows, rows_read, application_names @> '{{web,jobs}}' {OF_REPORT}");
    assert_eq!(operator.lines(&report).await, ["acme|3|3|9000|t"]);
    let cpu_ms = operator.value(&format!("SELECT total_cpu_time {OF_REPORT}")).await.parse::<f64>().unwrap();
    assert!(0.0 < cpu_ms && cpu_ms < all_ms, "{cpu_ms} of {all_ms} ms");
    let consumers = "SELECT role_name, application_name, calls, rows_read, cpu_ms > 0 FROM seriatim_information.consumers \
                     WHERE role_name <> 'postgres' ORDER BY 1, 2";
    assert_eq!(operator.lines(consumers).await, ["acme|jobs|2|6000|t", "acme|web|1|3000|t", "globex|web|2|0|t"]);
    let slow = "SELECT usename, application_name, server FROM seriatim_information.slow_queries \
                WHERE query LIKE '%''a secret''' AND succeeded AND duration_ms >= 500 AND cpu_ms < duration_ms - 100";
    assert_eq!(operator.lines(slow).await, [format!("globex|web|{}", there + 1)]);
    assert!(sample(&metrics(&machines, here), "process_resident_memory_bytes").unwrap() > 1e6);

    // A tenant learns nothing of another, from whichever server.
    assert_eq!(web.lines(slow).await, [""; 0]);
    assert_eq!(web.lines("SELECT DISTINCT role_name FROM seriatim_information.consumers").await, ["acme"]);
    let foreign =
        "SELECT DISTINCT query, queryid, application_names FROM pg_stat_statements WHERE role_name = 'globex'";
    assert_eq!(web.lines(foreign).await, ["<insufficient privilege>||"]);

    operator.run("SELECT pg_stat_statements_reset(userid => 'globex'::regrole)").await;
    assert_eq!((operator.lines(consumers).await.len(), operator.lines(slow).await.len()), (2, 0));

    // A server that hangs is left out, with a warning for as long as it has its lease.
    machines.process(there).pause();
    assert_eq!(operator.number(&format!("SELECT calls {OF_REPORT}")).await, 1);
    let warning = format!("server {} does not answer, so its statements are left out", there + 1);
    assert!(operator.take_notices().iter().any(|notice| notice.message() == warning));
    machines.take(there).kill();
    operator.run("SELECT pg_stat_statements_reset()").await;
    assert_eq!(web.number(&format!("SELECT count(*) {OF_REPORT}")).await, 0);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_statement_that_takes_long_enough_is_logged_in_one_line_without_its_password() {
    let mut cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("SELECT 'before'; SET log_min_duration_statement = '1h'; SELECT 'short'").await;
    session.run("SET application_name = 'billing'; SET log_min_duration_statement = 0").await;
    session.run("SELECT 'first\nsecond \u{1b}[0m'; CREATE ROLE app PASSWORD 'sesame'").await;
    let log = cluster.log(Member::Coordinator(0));
    let logged = log.lines().filter(|line| line.contains("statement ended")).collect::<Vec<_>>();
    let texts = logged.iter().map(|line| line.split_once(" application=\"billing\" statement=").unwrap().1);
    assert_eq!(
        texts.collect::<Vec<_>>(),
        [r#""SELECT 'first\nsecond \u{1b}[0m'""#, r#""CREATE ROLE app PASSWORD '********'""#]
    );
    assert!(logged.iter().all(|line| line.contains(" duration_ms=") && line.contains(" cpu_ms=")), "{log}");
    assert!(!log.contains("sesame"), "{log}");
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_counter_that_is_not_kept_is_null() {
    let cluster = Cluster::start(Shape::Embedded).await;
    let session = cluster.connect().await;
    session.run("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3)").await;
    session.run("DELETE FROM t WHERE id = 2").await;
    let table = "SELECT n_live_tup, pg_stat_get_live_tuples(relid), n_tup_ins, seq_scan, heap_blks_read \
                 FROM pg_stat_user_tables JOIN pg_statio_user_tables USING (relid)";
    assert_eq!(session.lines(table).await, ["2|2|||"]);
    assert_eq!(
        session.lines("SELECT buffers_clean, archived_count FROM pg_stat_bgwriter, pg_stat_archiver").await,
        ["|"]
    );
    let statement = "SELECT shared_blks_read, wal_bytes, total_plan_time + total_exec_time > 0 \
                     FROM pg_stat_statements WHERE query LIKE 'DELETE%'";
    assert_eq!(session.lines(statement).await, ["||t"]);
}
