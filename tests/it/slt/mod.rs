//! The scripts of `tests/slt`, each on a fresh cluster: in one process, also with replicas, and on three processes. Those with
//! groups also run without push-down, and those with joins with shuffles between the nodes, through a coordinator that does not lead.
//! All also run without any shortcut, and with every chunk tiered. A statement must answer the same in each mode. Expected values come from
//! PostgreSQL 15 or from TimescaleDB, as the head of each script says; `ts_*.slt` are about what PostgreSQL does not
//! have, and run on TimescaleDB instead, unless they are about Seriatim alone.
//!
//! A failing record does not end its script: all failures of all scripts are shown together.

mod connection;

pub(crate) use connection::{Failure, cell};

use crate::cluster::{Cluster, Shape, connect, postgres};
use crate::tiers::scripts::Mover;
use connection::Connection;
use futures::StreamExt;
use sqllogictest::{AsyncDB, DefaultColumnType, MakeConnection, Record, Runner};
use std::path::{Path, PathBuf};
use tokio_postgres::Config;

/// One script waits for the disk or for an election much of the time.
const SCRIPTS_AT_ONCE: usize = 3;

/// The scripts that the gate also runs on three processes. They send the main kinds of plans and writes over the wire.
const SAMPLE: [&str; 9] = [
    "aggregates",
    "alter",
    "joins",
    "transactions",
    "ts_hypertables",
    "ts_last_point",
    "ts_positions",
    "upsert",
    "window",
];

/// A script with this comment does not run on TimescaleDB. The reason follows it.
const ONLY_OURS: &str = "# Only on Seriatim: ";

/// The setting of each mode. A connection starts with it, so that RESET keeps it.
const PUSH_DOWN: &str = "enable_partitionwise_aggregate=on";
const NO_PUSH_DOWN: &str = "enable_partitionwise_aggregate=off";
const SHUFFLES: &str = "seriatim.shuffle=on";
const NO_SHORTCUTS: &str = "seriatim.disable_shortcuts=all";

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn scripts_embedded_with_push_down() {
    report_against_known(run_each(scripts(), Shape::Embedded, PUSH_DOWN).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn sample_of_scripts_on_three_processes() {
    let mut sample = scripts();
    sample.retain(|script| SAMPLE.contains(&stem(script).as_str()));
    assert!(sample.len() == SAMPLE.len() || std::env::var_os("SERIATIM_SLT").is_some(), "the sample is {sample:?}");
    report_unless_known(run_each(sample, Shape::Processes, PUSH_DOWN).await);
}

/// Every type and every kind of write goes to two replicas, which must have the same rows in the end.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it runs the SQL scripts once more"]
async fn scripts_embedded_with_replicas() {
    let mut failures = Vec::new();
    for script in scripts() {
        let cluster = Cluster::start(Shape::Embedded).await;
        // TimescaleDB's scripts show where chunks are.
        let replicating = if is_timescale(&script) { None } else { Some(cluster.connect().await) };
        if let Some(session) = &replicating {
            session.run("SELECT seriatim.set_default_replication_factor(2)").await;
        }
        let database = Database { config: cluster.config("postgres"), setting: Some(PUSH_DOWN) };
        failures.extend(run(&script, database).await);
        if let Some(session) = &replicating {
            crate::replicas::verify_all(session).await;
        }
    }
    report_unless_known(failures);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it runs the SQL scripts once more"]
async fn scripts_on_three_processes_with_push_down() {
    report_against_known(run_each(scripts(), Shape::Processes, PUSH_DOWN).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it runs the SQL scripts once more"]
async fn scripts_on_three_processes_without_push_down() {
    report_unless_known(run_each(scripts_with(&["group by"]), Shape::Processes, NO_PUSH_DOWN).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it runs the SQL scripts once more"]
async fn scripts_on_a_follower_with_shuffles() {
    let scripts = scripts_with(&["join", "exists (", " in (select"]);
    report_unless_known(run_each(scripts, Shape::Group, SHUFFLES).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it runs the SQL scripts once more"]
async fn scripts_embedded_without_shortcuts() {
    report_unless_known(run_each(scripts(), Shape::Embedded, NO_SHORTCUTS).await);
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it runs the SQL scripts once more"]
async fn scripts_with_every_chunk_tiered() {
    let runs = futures::stream::iter(scripts()).map(|script| async move {
        let mut mover = Mover::start(&script).await;
        let mut runner = Database { config: mover.cluster.config("postgres"), setting: Some(PUSH_DOWN) }.runner();
        runner.add_label("tiered");
        let failures = run_records(&script, runner, Some(&mut mover)).await;
        mover.finish().await;
        failures
    });
    report_unless_known(runs.buffer_unordered(SCRIPTS_AT_ONCE).concat().await);
}

/// Nodes in one process plan a shuffle as others do, and only hand over its rows differently.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow: it runs the SQL scripts once more"]
async fn scripts_about_joins_embedded_with_shuffles() {
    let about_joins = |script: &PathBuf| ["join", "subqueries", "as_of"].iter().any(|word| stem(script).contains(word));
    let scripts = scripts().into_iter().filter(about_joins);
    report_unless_known(run_each(scripts.collect(), Shape::Embedded, SHUFFLES).await);
}

/// That the expected values are PostgreSQL's own, whenever a server is at hand.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "slow, with PostgreSQL: set SERIATIM_REFERENCE"]
async fn scripts_on_postgres() {
    check_on_postgres(None).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostgreSQL 18: set SERIATIM_REFERENCE"]
async fn newer_scripts_on_postgres() {
    check_on_postgres(Some("pg18_")).await;
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs PostGIS: set SERIATIM_REFERENCE to a server that also has pgvector"]
async fn scripts_on_postgis() {
    check_on_postgres(Some("postgis_")).await;
}

/// The name of a script that PostgreSQL 15 cannot run has a prefix.
async fn check_on_postgres(prefix: Option<&str>) {
    let prefix_of = |script: &Path| ["ts_", "pg18_", "postgis_"].into_iter().find(|it| stem(script).starts_with(*it));
    let config = postgres();
    let mut failures = Vec::new();
    for script in scripts().into_iter().filter(|script| prefix_of(script) == prefix) {
        let scratch = crate::cluster::scratch_database(&config).await;
        let database = Database { config: scratch, setting: None };
        if is_recording() {
            record(&script, database).await;
        } else {
            failures.extend(run(&script, database).await);
        }
    }
    report(failures);
}

/// Checks that the expected values of `ts_*.slt` are TimescaleDB's own, except in the records marked `skipif timescaledb`.
#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
#[ignore = "needs TimescaleDB: set SERIATIM_REFERENCE"]
async fn scripts_on_timescaledb() {
    let server = postgres();
    let mut failures = Vec::new();
    for script in scripts().into_iter().filter(|script| is_timescale(script)) {
        let text = std::fs::read_to_string(&script).unwrap();
        if text.contains(ONLY_OURS) {
            continue;
        }
        let mut config = crate::cluster::scratch_database(&server).await;
        // TimescaleDB fills an infinite range with rows until the client has no memory left.
        config.options("-c statement_timeout=20s");
        let name = config.get_dbname().unwrap().to_owned();
        connect(&config).await.unwrap().run(include_str!("../../slt/timescaledb.sql")).await;
        let mut runner = Database { config, setting: None }.runner();
        runner.add_label("timescaledb");
        failures.extend(run_with(&script, runner).await);

        // Each database occupies one of the server's few background workers, and the next script may create the same roles.
        let session = connect(&server).await.unwrap();
        session.run(&format!("DROP DATABASE {name} WITH (FORCE)")).await;
        for role in text.split("CREATE ROLE ").skip(1).filter_map(|rest| rest.split([' ', ';', '\n']).next()) {
            session.run(&format!("DROP ROLE IF EXISTS {role}")).await;
        }
    }
    report(failures);
}

fn is_recording() -> bool {
    std::env::var("SERIATIM_RECORD").is_ok_and(|v| v == "1")
}

/// The scripts that have one of these phrases. The others say little about a way of planning them.
fn scripts_with(phrases: &[&str]) -> Vec<PathBuf> {
    let has_one = |script: &PathBuf| {
        let text = std::fs::read_to_string(script).unwrap().to_lowercase();
        phrases.iter().any(|phrase| text.contains(phrase))
    };
    scripts().into_iter().filter(has_one).collect()
}

async fn run_each(scripts: Vec<PathBuf>, shape: Shape, setting: &'static str) -> Vec<Differing> {
    let runs = futures::stream::iter(scripts).map(|script| async move {
        let cluster = Cluster::start(shape).await;
        let coordinator = if cluster.is_group() { (cluster.leader().await + 1) % 3 } else { 0 };
        run(&script, Database { config: cluster.config_of(coordinator), setting: Some(setting) }).await
    });
    runs.buffer_unordered(SCRIPTS_AT_ONCE).concat().await
}

/// Runs these scripts, or those that `SERIATIM_SLT` chooses, each in a new database of a running cluster.
pub(crate) async fn run_named(names: &[&str], server: &Config) {
    let is_chosen = std::env::var_os("SERIATIM_SLT").is_some();
    for script in scripts().into_iter().filter(|script| is_chosen || names.contains(&stem(script).as_str())) {
        let config = crate::cluster::scratch_database(server).await;
        report_unless_known(run(&script, Database { config, setting: Some(PUSH_DOWN) }).await);
    }
}

/// Runs a script that needs a cluster of a special kind. It can ask for the `label` with `onlyif`.
pub(crate) async fn run_file(script: &Path, config: Config, label: &str) {
    let mut runner = Database { config, setting: Some(PUSH_DOWN) }.runner();
    runner.add_label(label);
    report(run_with(script, runner).await);
}

/// A record whose answer was not the expected one.
pub(crate) struct Differing {
    /// `aggregates.slt: SELECT mode() …`, as `not_yet.txt` lists it.
    record: String,
    text: String,
}

fn report(failures: Vec<Differing>) {
    let texts = failures.iter().map(|failure| failure.text.as_str()).collect::<Vec<_>>();
    assert!(texts.is_empty(), "{} records failed\n\n{}", texts.len(), texts.join("\n\n"));
}

/// `not_yet.txt` lists the records in which we still differ from PostgreSQL: all of them must fail, and no other may.
pub(crate) fn report_against_known(failures: Vec<Differing>) {
    let known = include_str!("../../slt/not_yet.txt").lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>();
    let wanted = std::env::var("SERIATIM_SLT").unwrap_or_default();
    let mended = known.iter().filter(|line| line.split(".slt").next().is_some_and(|script| script.contains(&wanted)));
    let mended = mended.filter(|line| !failures.iter().any(|failure| failure.record == **line));
    let mended = mended.map(|line| format!("now as expected, take it out of not_yet.txt: {line}")).collect::<Vec<_>>();
    assert!(mended.is_empty(), "{}", mended.join("\n"));
    report_unless_known(failures);
}

fn report_unless_known(failures: Vec<Differing>) {
    let known = include_str!("../../slt/not_yet.txt");
    report(failures.into_iter().filter(|failure| known.lines().all(|line| line != failure.record)).collect());
}

pub(crate) fn scripts() -> Vec<PathBuf> {
    let wanted = std::env::var("SERIATIM_SLT").unwrap_or_default();
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/slt");
    let entries = |dir| std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut scripts = entries(dir)
        .flat_map(|path| if path.is_dir() { entries(path).collect() } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|e| e == "slt") && stem(path).contains(&wanted))
        .collect::<Vec<_>>();
    assert!(!scripts.is_empty(), "no script has {wanted} in its name");
    scripts.sort();
    scripts
}

pub(crate) fn stem(path: &Path) -> String {
    path.file_stem().expect("a script has a name").to_string_lossy().into_owned()
}

pub(crate) fn is_timescale(script: &Path) -> bool {
    stem(script).starts_with("ts_")
}

/// Where a script runs. `setting` is `None` on PostgreSQL and on TimescaleDB.
#[derive(Clone)]
struct Database {
    config: Config,
    setting: Option<&'static str>,
}

impl Database {
    fn runner(self) -> Runner<Connection, impl MakeConnection<Conn = Connection>> {
        let mut runner = Runner::new(move || Connection::open(self.clone()));
        runner.with_normalizer(normalize);
        runner
    }
}

async fn run(script: &Path, database: Database) -> Vec<Differing> {
    run_with(script, database.runner()).await
}

/// Over whatever a connection speaks.
pub(crate) async fn run_with<C>(script: &Path, runner: Runner<C, impl MakeConnection<Conn = C>>) -> Vec<Differing>
where
    C: AsyncDB<ColumnType = DefaultColumnType>,
{
    run_records(script, runner, None).await
}

async fn run_records<C>(
    script: &Path,
    mut runner: Runner<C, impl MakeConnection<Conn = C>>,
    mut mover: Option<&mut Mover>,
) -> Vec<Differing>
where
    C: AsyncDB<ColumnType = DefaultColumnType>,
{
    let records = sqllogictest::parse_file::<DefaultColumnType>(script).unwrap_or_else(|e| panic!("{e}"));
    let mut failures = Vec::new();
    let texts = records.iter().map(|record| match record {
        Record::Query { sql, .. } | Record::Statement { sql, .. } => sql.clone(),
        _ => String::new(),
    });
    let texts = texts.collect::<Vec<_>>();
    for (at, record) in records.into_iter().enumerate() {
        let sql = texts[at].lines().next().unwrap_or_default();
        if let Some(mover) = mover.as_mut().filter(|_| !sql.is_empty()) {
            mover.before(&texts[at..]).await;
        }
        if let Err(e) = runner.run_async(record).await {
            failures.push(Differing { record: format!("{}.slt: {sql}", stem(script)), text: e.to_string() });
        }
    }
    runner.shutdown_async().await;
    failures
}

async fn record(script: &Path, database: Database) {
    let mut runner = database.runner();
    runner
        .update_test_file(
            script,
            " ",
            sqllogictest::default_validator,
            normalize,
            sqllogictest::default_column_validator,
        )
        .await
        .unwrap_or_else(|e| panic!("{}: {e}", script.display()));
    runner.shutdown_async().await;
}

/// Blanks inside a value count; those at the ends of a line, which editors take away, do not.
#[expect(clippy::ptr_arg, reason = "the type sqllogictest asks for")]
pub(crate) fn normalize(value: &String) -> String {
    value.trim().to_owned()
}
