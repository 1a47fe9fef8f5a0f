//! A question about one table reads as much of the catalogs beside many other objects as beside few, and gets the answer that
//! whole catalogs give.

mod random;

use crate::cluster::{Cluster, Session};
use crate::http::{Port, started};
use crate::psql::{psql, text};

const PLAIN: &str = "SET seriatim.disable_shortcuts = catalog_lookups";
const FAST: &str = "RESET seriatim.disable_shortcuts";

/// A server with objects of each kind.
async fn filled() -> (Cluster, Session, Port) {
    let (cluster, session, port) = started().await;
    for sql in include_str!("schema.sql").lines() {
        session.run(sql).await;
    }
    (cluster, session, port)
}

/// Adds objects that no query asks about.
async fn grow(session: &Session) {
    session
        .run(
            "CREATE ROLE bob; CREATE SCHEMA more;
             CREATE TABLE t_more (id serial PRIMARY KEY, up integer REFERENCES t_more CHECK (up > 0));
             CREATE VIEW t_view AS TABLE t_more; COMMENT ON VIEW t_view IS 'more'; COMMENT ON ROLE bob IS 'more';
             CREATE FUNCTION more() RETURNS integer LANGUAGE sql AS 'SELECT 1'; CREATE DOMAIN much AS integer CHECK (VALUE > 9);
             CREATE TRIGGER more BEFORE INSERT ON t_more FOR EACH ROW EXECUTE FUNCTION keep();
             SELECT add_retention_policy('events', interval '100 years'); INSERT INTO events VALUES ('2025-01-01')",
        )
        .await;
}

fn reads_count(port: Port) -> u64 {
    port.metric("seriatim_catalog_reads_total")
}

async fn sorted(session: &Session, sql: &str) -> Vec<Vec<Option<String>>> {
    let mut rows = session.rows(sql).await;
    rows.sort();
    rows
}

async fn counted(session: &Session, port: Port, sql: &str) -> (Vec<Vec<Option<String>>>, u64) {
    let before = reads_count(port);
    (sorted(session, sql).await, reads_count(port) - before)
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn the_queries_of_clients_read_no_other_objects() {
    let queries = || include_str!("clients.sql").split("\n\n");
    let ((_few, few, few_port), (_more, more, more_port)) = (filled().await, filled().await);
    grow(&more).await;
    let mut answers = Vec::new();
    for sql in queries() {
        let (expected, own) = (counted(&few, few_port, sql).await, counted(&more, more_port, sql).await);
        assert_eq!(own, expected, "{sql}");
        answers.push(own);
    }
    more.run(PLAIN).await;
    for (sql, (rows, count)) in queries().zip(answers) {
        let (expected, plain_count) = counted(&more, more_port, sql).await;
        assert_eq!(rows, expected, "{sql}");
        assert!(!rows.is_empty() && count < plain_count, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn lists_of_tables_and_types_read_no_chunks() {
    let (_cluster, session, port) = filled().await;
    let lists = [
        "SELECT relname FROM pg_class c LEFT JOIN pg_namespace n ON n.oid = relnamespace WHERE pg_table_is_visible(c.oid)",
        "SELECT relname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname !~ '^_timescaledb'",
        "SELECT tablename FROM pg_tables WHERE schemaname = ANY (current_schemas(false))",
        "SELECT table_name FROM information_schema.tables WHERE quote_ident(table_schema) NOT IN ('a', 'b', 'c', '_timescaledb_internal')",
        "SELECT typname, relkind FROM pg_type LEFT JOIN pg_class c ON c.oid = typrelid",
    ];
    for (sql, year) in lists.into_iter().zip(2000..) {
        let expected = counted(&session, port, sql).await;
        // The second run makes the template, and reads twice.
        session.run(sql).await;
        session.run(&format!("INSERT INTO readings VALUES ('{year}-01-01', 1)")).await;
        assert_eq!(counted(&session, port, sql).await, expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_cached_plan_looks_up_the_keys_of_each_run() {
    let (_cluster, session, port) = filled().await;
    session
        .run(
            "PREPARE width AS SELECT count(*) FROM pg_class c JOIN pg_attribute ON attrelid = c.oid WHERE relname = $1",
        )
        .await;
    for width in 1..=6 {
        let columns = (0..width).map(|n| format!("c{n} integer")).collect::<Vec<_>>().join(", ");
        session.run(&format!("CREATE TABLE w{width} ({columns})")).await;
        let before = reads_count(port);
        assert_eq!(session.number(&format!("EXECUTE width('w{width}')")).await, width);
        // The run that makes the template reads twice.
        assert!(reads_count(port) - before <= 2 * (1 + width as u64));
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs psql"]
async fn psql_describes_a_relation_without_reading_others() {
    let mut outcomes = Vec::new();
    for has_more in [false, true] {
        let (cluster, session, port) = filled().await;
        if has_more {
            grow(&session).await;
        }
        let script =
            ["t_main", "readings", "part_1", "by_site", "t_main_id_seq", "placed"].map(|it| format!("\\d+ {it}\n"));
        let (database, before) = (session.value("SELECT current_database()").await, reads_count(port));
        let output = psql(&cluster, &database, &[], &script.concat()).await;
        assert_eq!(text(&output.stderr), "");
        outcomes.push((reads_count(port) - before, text(&output.stdout)));
    }
    assert_eq!(outcomes[0], outcomes[1]);
}
