//! What small queries cost in processor time, beside a PostgreSQL on this machine that must give the same answers.
//!
//! `cases` has the tables and their queries. Each set of tables gets a new server, and on PostgreSQL a new schema.

mod cases;

use crate::args::{PgbenchArgs, PlaceArgs};
use crate::baseline::{Pair, SIDES};
use crate::cluster::{Cluster, Mode, backend_id, until_idle, used_ms};
use crate::load::{connect, value};
use crate::paired::{self, Run};
use anyhow::{Context, Result, ensure};
use cases::{Query, Tables};
use clap::{Parser, ValueEnum, value_parser};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tokio_postgres::{Client, SimpleQueryMessage};

/// These fill caches, and are not counted.
const WARM_RUNS: u32 = 3;
/// Bounds the answers that are kept.
const RUNS_MAX: u32 = 100_000;
/// After a load, there is one wait for an idle server for so many rows.
const WAIT_ROWS: u32 = 1_000_000;
const DROP_SCHEMA: &str = "DROP SCHEMA IF EXISTS bench_lookups CASCADE";

#[derive(Parser)]
pub struct LookupsArgs {
    /// The cases to run; else all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Case>,
    /// Also this PostgreSQL on the same machine, e.g. `host=127.0.0.1 port=5432 user=postgres`. Its schema `bench_lookups` is
    /// dropped, and so are the tables of the command `pgbench`.
    #[arg(long)]
    against: Option<String>,
    /// Another seriatim. The two take turns, and only their comparison is reported.
    #[arg(long, conflicts_with_all = ["against"])]
    baseline: Option<PathBuf>,
    /// Seconds for which a statement is repeated at most.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// Lines of the case `logs`.
    #[arg(long, default_value_t = cases::LOGS.size, value_parser = value_parser!(u32).range(100_000..=1_000_000_000))]
    log_lines: u32,
    #[command(flatten)]
    place: PlaceArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Case {
    Pages,
    Keys,
    Indexes,
    Queue,
    Chunks,
    Joins,
    Logs,
    Pgbench,
}

impl Case {
    fn tables(self, args: &LookupsArgs) -> Option<Tables> {
        match self {
            Case::Pages => Some(cases::PAGES),
            Case::Keys => Some(cases::KEYS),
            Case::Indexes => Some(cases::INDEXES),
            Case::Queue => Some(cases::QUEUE),
            Case::Chunks => Some(cases::CHUNKS),
            Case::Joins => Some(cases::JOINS),
            Case::Logs => Some(Tables { size: args.log_lines, ..cases::LOGS }),
            Case::Pgbench => None,
        }
    }
}

/// # Errors
/// A statement has failed, or its answer differs from PostgreSQL's. The other cases still run.
pub async fn run(args: &LookupsArgs) -> Result<()> {
    let cases = if args.only.is_empty() { Case::value_variants() } else { &args.only[..] };
    if let Some(baseline) = &args.baseline {
        return compare_binaries(args, [baseline, &args.place.binary()?], cases).await;
    }
    println!("| processor time, ms | seriatim | postgres | ratio | seriatim, a tenth of the size | growth |");
    println!("|---|---:|---:|---:|---:|---:|");
    let mut failed = Vec::new();
    for case in cases {
        let outcome = match case.tables(args) {
            Some(tables) => compare(args, &tables).await,
            None => pgbench(args).await,
        };
        failed.extend(outcome.err().map(|error| format!("{case:?}: {error:#}")));
    }
    if let Some(url) = &args.against {
        connect(url).await?.batch_execute(DROP_SCHEMA).await?;
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

async fn compare(args: &LookupsArgs, tables: &Tables) -> Result<()> {
    let tenth = if tables.shows_growth { on_embedded(args, tables, tables.size / 10).await? } else { Vec::new() };
    let ours = on_embedded(args, tables, tables.size).await?;
    report(&ours, &on_postgres(args, tables).await?, &tenth)
}

/// Runs on embedded servers, and leaves `pgbench` out.
async fn compare_binaries(args: &LookupsArgs, binaries: [&Path; 2], cases: &[Case]) -> Result<()> {
    paired::print_header(SIDES);
    let mut all = Vec::new();
    for tables in cases.iter().filter_map(|case| case.tables(args)) {
        let flags = [&["--memory", "2GiB"], tables.flags].concat();
        let pair = Pair::start(binaries, &args.place.scratch, Mode::Embedded, &flags).await?;
        let sessions = [Session::open(&pair.clusters[0]).await?, Session::open(&pair.clusters[1]).await?];
        futures::try_join!(sessions[0].load(&tables, tables.size), sessions[1].load(&tables, tables.size))?;
        for (name, query) in tables.queries {
            let work = async |Run { side, number, .. }| Ok(vec![sessions[side].run(query, number).await?]);
            let comparison =
                paired::compare(&pair.ids, args.seconds as f64, runs_max(query), work).await.context(*name)?;
            println!("| {name} | {comparison} |");
            all.push(comparison);
        }
    }
    paired::print_mean(&all);
    Ok(())
}

fn runs_max(query: &Query) -> u32 {
    if let Query::Resizing { runs_max, .. } = query { *runs_max } else { RUNS_MAX }
}

async fn pgbench(args: &LookupsArgs) -> Result<()> {
    println!();
    let (against, place) = (args.against.clone(), args.place.clone());
    crate::pgbench::run(&PgbenchArgs { seconds: args.seconds, against, place, ..PgbenchArgs::parse_from(["pgbench"]) })
        .await
}

async fn on_embedded(args: &LookupsArgs, tables: &Tables, size: u32) -> Result<Vec<Runs>> {
    let flags = [&["--log", "error", "--memory", "2GiB"], tables.flags].concat();
    let cluster = args.place.start_cluster(Mode::Embedded, &flags).await?;
    Session::open(&cluster).await?.measure(args, tables, size).await
}

/// Empty without `--against`.
async fn on_postgres(args: &LookupsArgs, tables: &Tables) -> Result<Vec<Runs>> {
    let Some(url) = &args.against else { return Ok(Vec::new()) };
    let client = connect(url).await?;
    // Only the backend's time is counted, so it gets no workers.
    client.batch_execute("SET max_parallel_workers_per_gather = 0; SET jit = off").await?;
    // All pages are cached. With the default cost, each step of the recursion would scan its table.
    client.batch_execute("SET random_page_cost = 1.1").await?;
    let id = backend_id(&client).await?;
    let has_timescale = value(&client, "SELECT count(*) FROM pg_extension WHERE extname = 'timescaledb'").await? == "1";
    let session = Session { client, ids: vec![id], makes_hypertables: has_timescale && !tables.is_plain_on_postgres };
    session.measure(args, tables, tables.size).await
}

/// `theirs` and `tenth` may be empty.
fn report(ours: &[Runs], theirs: &[Runs], tenth: &[Runs]) -> Result<()> {
    for (index, ours) in ours.iter().enumerate() {
        let name = &ours.name;
        let expected = theirs.get(index).into_iter().flat_map(|runs| &runs.answers);
        for (answer, expected) in ours.answers.iter().zip(expected) {
            ensure!(answer == expected, "{name}: the answer is {answer:?}, but PostgreSQL's is {expected:?}");
        }
        let beside = |others: &[Runs]| match others.get(index) {
            Some(other) => format!("{:.3} | {:.2}", other.figure, ours.figure / other.figure),
            None => "- | -".to_owned(),
        };
        println!("| {name} | {:.3} | {} | {} |", ours.figure, beside(theirs), beside(tenth));
    }
    Ok(())
}

/// The values of all rows in their order, and the count from the command tag.
type Answer = Vec<Option<String>>;

/// One line of the report.
struct Runs {
    name: String,
    /// The mean processor time in ms, unless the name has another unit.
    figure: f64,
    answers: Vec<Answer>,
}

struct Session {
    client: Client,
    /// The processes whose time is counted.
    ids: Vec<u32>,
    makes_hypertables: bool,
}

impl Session {
    async fn open(cluster: &Cluster) -> Result<Session> {
        Ok(Session { client: connect(&cluster.url()).await?, ids: cluster.ids(), makes_hypertables: true })
    }

    async fn measure(&self, args: &LookupsArgs, tables: &Tables, size: u32) -> Result<Vec<Runs>> {
        self.client.batch_execute(DROP_SCHEMA).await?;
        let before_ms = used_ms(&self.ids)?;
        self.load(tables, size).await?;
        let mut figures = Vec::new();
        if !tables.indexes.is_empty() {
            figures.push(("loading with its indexes".to_owned(), used_ms(&self.ids)? - before_ms));
        }
        for index in tables.indexes {
            let bytes = value(&self.client, &format!("SELECT pg_relation_size('{index}')")).await?.parse::<f64>()?;
            figures.push((format!("the index `{index}`, MiB"), bytes / f64::from(1 << 20)));
        }
        let figures = figures.into_iter().map(|(name, figure)| Runs { name, figure, answers: Vec::new() });
        let mut measured = figures.collect::<Vec<_>>();
        for (name, query) in tables.queries {
            let work = async |number| self.run(query, number).await;
            measured.push(self.repeat(args, name, runs_max(query), work).await.context(*name)?);
        }
        Ok(measured)
    }

    async fn load(&self, tables: &Tables, size: u32) -> Result<()> {
        let schema = "CREATE SCHEMA bench_lookups; SET search_path = bench_lookups, public";
        let by_time = tables.hypertable.map_or_else(String::new, |(name, width)| match self.makes_hypertables {
            true => format!("SELECT create_hypertable('{name}', 'time', chunk_time_interval => interval '{width}')"),
            false => format!("CREATE INDEX ON {name} (time DESC)"),
        });
        let fill = tables.fill.replace(":size", &size.to_string());
        for step in [schema, tables.create, &by_time, &fill, "VACUUM ANALYZE"] {
            self.client.batch_execute(step).await.with_context(|| step.to_owned())?;
        }
        // Our indexes are built in the background, which can outlast one wait.
        for _ in 0..size.div_ceil(WAIT_ROWS) {
            until_idle(&self.ids).await?;
        }
        Ok(())
    }

    /// `work` gets the number of the run.
    async fn repeat(
        &self,
        args: &LookupsArgs,
        name: &str,
        runs_max: u32,
        mut work: impl AsyncFnMut(u32) -> Result<Answer>,
    ) -> Result<Runs> {
        let mut answers = Vec::new();
        let mut mean_ms = async |count_max: u32| -> Result<f64> {
            let (before, started, mut count) = (used_ms(&self.ids)?, Instant::now(), 0);
            while count < count_max && started.elapsed() < Duration::from_secs(args.seconds) {
                answers.push(work(answers.len() as u32).await?);
                count += 1;
            }
            Ok((used_ms(&self.ids)? - before) / f64::from(count))
        };
        mean_ms(WARM_RUNS).await?;
        let figure = mean_ms(runs_max).await?;
        Ok(Runs { name: name.to_owned(), figure, answers })
    }

    async fn run(&self, query: &Query, number: u32) -> Result<Answer> {
        match query {
            Query::Fixed(text) => self.answer(text).await,
            Query::Varying(text) | Query::Resizing { text, .. } => self.answer(&text(number)).await,
        }
    }

    async fn answer(&self, text: &str) -> Result<Answer> {
        let mut answer = Vec::new();
        for message in self.client.simple_query(text).await? {
            match message {
                SimpleQueryMessage::Row(row) => {
                    answer.extend((0..row.len()).map(|index| row.get(index).map(String::from)))
                }
                SimpleQueryMessage::CommandComplete(count) => answer.push(Some(count.to_string())),
                _ => {}
            }
        }
        Ok(answer)
    }
}
