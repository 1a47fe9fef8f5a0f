//! Programs with the clients that people use. What those send in between, catalog queries and COPY in its binary form, no
//! test of ours would guess.
//!
//! - Python, where `SERIATIM_PYTHON` (else `python3`) has the packages: psycopg 3,
//!   adbc-driver-postgresql, connectorx, polars; asyncpg; Django, SQLAlchemy and Alembic with their migrations; and over Arrow
//!   Flight SQL its ADBC driver, polars, pyarrow and flightsql-dbapi. Each program knows what must come back.
//! - Likewise the files of `docs/examples` with InfluxDB's clients and `prometheus`, and the console in `chromium`.
//! - Likewise PromQL beside `prometheus` and under `vmalert`. `SERIATIM_PROMQLTEST` names a folder with Prometheus' own test scripts.
//! - Likewise the import of history from `influxd` and `prometheus`.
//! - Node.js, where `SERIATIM_NODE_MODULES` has the packages of `tests/clients/node/package.json`; Java, where
//!   `SERIATIM_JDBC` is the driver; Ruby, where `SERIATIM_RUBY` has Active Record. Each says what PostgreSQL 15 makes it say,
//!   which is kept in `tests/clients/answers`.
//!
//! `.ci/install` installs all of them, and `.ci/env.sh` sets the variables.

use crate::cluster::{Cluster, Machines, Server, Shape, python, required, stdout_of};
use std::path::{Path, PathBuf};
use std::process::Command;
use tokio_postgres::config::Host;

#[test]
#[ignore = "slow: it needs Chromium, and Python with psycopg and playwright"]
fn the_demo_opens_a_console_that_queries_imports_and_cancels() {
    run("console_demo.py", &[crate::cluster::binary().get_program().to_string_lossy().into_owned()]);
}

#[test]
#[ignore = "slow: it needs Chromium, and Python with psycopg and playwright"]
fn the_console_misleads_nobody_about_data_roles_or_failures() {
    run("console_embedded.py", &[crate::cluster::binary().get_program().to_string_lossy().into_owned()]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Python with psycopg, adbc, connectorx and polars"]
async fn python_clients_read_back_what_they_wrote() {
    let server = Server::start().await;
    let distributed = (!server.is_reference()).then(|| "distributed".to_owned());
    run("clients.py", &[Some(uri(&server)), distributed].into_iter().flatten().collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Python with asyncpg"]
async fn a_client_that_waits_for_each_answer_works_with_all_types() {
    on_an_empty_database("asynchronous.py").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Python with django and psycopg"]
async fn django_sets_up_its_tables_and_works_with_them() {
    on_an_empty_database("frameworks.py").await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Python with sqlalchemy, alembic and psycopg"]
async fn alembic_finds_what_sqlalchemy_defined_and_changes_it() {
    on_an_empty_database("migrations.py").await;
}

#[test]
#[ignore = "slow: it needs Python with the agents' libraries"]
fn the_examples_work_with_agents_prometheus_and_a_browser() {
    let ports = crate::cluster::free_addrs(14).into_iter().map(|addr| addr.port().to_string());
    run("examples.py", &[crate::cluster::binary_path()].into_iter().chain(ports).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Python with the agents' libraries"]
async fn the_exporter_of_opentelemetry_writes_metrics() {
    let http_addr = crate::cluster::free_addrs(1)[0].to_string();
    let cluster = Cluster::start_with(Shape::Embedded, &["--http-addr", &http_addr]).await;
    run("otlp.py", &[http_addr, cluster.sql_addr().to_string()]);
}

#[test]
#[ignore = "needs clients: Prometheus"]
fn the_alert_rules_pass_promtool() {
    for arguments in [
        ["check", "rules", "docs/examples/alerts.yml"],
        ["test", "rules", "tests/clients/alerts.yml"],
        ["test", "rules", "engine/prometheus/alerting/cases/states_test.yml"],
        ["test", "rules", "engine/prometheus/alerting/cases/templates_test.yml"],
    ] {
        let output = Command::new("promtool").current_dir(env!("CARGO_MANIFEST_DIR")).args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs Prometheus"]
async fn promql_answers_as_prometheus_does() {
    compare_promql(1).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "by hand: it needs Prometheus and vmalert"]
async fn vmalert_fires_and_records() {
    compare_promql(2).await;
}

/// The first peer is Prometheus, and the second is vmalert.
async fn compare_promql(peers_count: usize) {
    let mut machines = Machines::on_loopback(&["--election-timeout", "4s"]);
    (0..3).for_each(|machine| machines.start(machine));
    for machine in 0..3 {
        machines.until(machine, Machines::THREE_UP).await;
    }
    let addrs = (0..3).map(|machine| machines.http_addr(machine)).chain(crate::cluster::free_addrs(peers_count));
    run("promql_comparison.py", &addrs.map(|addr| addr.to_string()).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs Prometheus' scripts: set SERIATIM_PROMQLTEST"]
async fn promqltest_scripts_pass() {
    let folder = required("SERIATIM_PROMQLTEST");
    let addr = crate::cluster::free_addrs(1)[0].to_string();
    let _cluster = Cluster::start_with(Shape::Embedded, &["--http-addr", &addr]).await;
    run("promqltest.py", &[addr, folder]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it needs VictoriaMetrics"]
async fn line_protocol_has_the_series_of_victoria_metrics() {
    let (_cluster, _session, port) = crate::http::started().await;
    run("line_protocol_comparison.py", &[port.0, crate::cluster::free_addrs(1)[0]].map(|addr| addr.to_string()));
}

#[test]
#[ignore = "needs clients: InfluxDB"]
fn history_moves_in_from_influxdb() {
    move_in("from_influxdb.py");
}

#[test]
#[ignore = "needs clients: Python with psycopg"]
fn history_moves_in_from_exports() {
    move_in("from_exports.py");
}

#[test]
#[ignore = "needs clients: Prometheus"]
fn history_moves_in_from_prometheus() {
    move_in("from_prometheus.py");
}

#[test]
#[ignore = "slow: it needs InfluxDB and Prometheus"]
fn history_moves_in_while_processes_are_killed() {
    move_in("with_kills.py");
}

/// These scripts start their own servers.
fn move_in(script: &str) {
    let ports = crate::cluster::free_addrs(16).into_iter().map(|addr| addr.port().to_string());
    run(&format!("moving_in/{script}"), &[crate::cluster::binary_path()].into_iter().chain(ports).collect::<Vec<_>>());
}

async fn on_an_empty_database(script: &str) {
    let server = Server::start().await;
    run(script, &[uri(&server)]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Python with clients of Arrow Flight SQL"]
async fn arrow_clients_read_back_what_they_wrote() {
    let cluster = Cluster::start(Shape::Processes).await;
    run("flight.py", &[cluster.sql_addr().to_string()]);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: packages for Node.js (SERIATIM_NODE_MODULES)"]
async fn node_clients_say_what_they_say_of_postgresql() {
    let modules = required("SERIATIM_NODE_MODULES");
    for name in ["node_postgres", "knex", "sequelize", "typeorm"] {
        let server = Server::start().await;
        let script = program(&format!("node/{name}.js"));
        answers(name, Command::new("node").env("NODE_PATH", &modules).arg(script).arg(uri(&server)));
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: a JDK and the driver (SERIATIM_JDBC)"]
async fn the_jdbc_driver_says_what_it_says_of_postgresql() {
    let driver = required("SERIATIM_JDBC");
    let server = Server::start().await;
    let (url, user) = (uri(&server), server.config().get_user().unwrap());
    let url = format!("jdbc:{}?user={user}", url.replace(&format!("{user}@"), ""));
    answers("jdbc", Command::new("java").arg("-cp").arg(driver).arg(program("Jdbc.java")).arg(url));
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs clients: Ruby with Active Record (SERIATIM_RUBY)"]
async fn active_record_says_what_it_says_of_postgresql() {
    let ruby = required("SERIATIM_RUBY");
    let server = Server::start().await;
    answers("active_record", Command::new(ruby).arg(program("active_record.rb")).arg(uri(&server)));
}

pub fn program(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(name)
}

fn answers(name: &str, command: &mut Command) {
    let expected = std::fs::read_to_string(program(&format!("answers/{name}.txt"))).unwrap();
    let said = stdout_of(command);
    for (line, (found, expected)) in (1..).zip(said.lines().zip(expected.lines())) {
        assert_eq!(found, expected, "{name}, line {line}");
    }
    assert_eq!(said, expected, "{name}");
}

fn uri(server: &Server) -> String {
    let config = server.config();
    let Host::Tcp(host) = &config.get_hosts()[0] else { panic!("a server with an address") };
    let (port, database) = (config.get_ports()[0], config.get_dbname().unwrap());
    format!("postgresql://{}@{host}:{port}/{database}", config.get_user().unwrap())
}

/// Runs a script of `tests/clients`, which fails where an answer is not what went in.
fn run(script: &str, arguments: &[String]) {
    print!("{}", stdout_of(python().arg("-B").arg(program(script)).args(arguments)));
}
