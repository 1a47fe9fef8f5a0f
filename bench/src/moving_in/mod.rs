//! Imports history from each `source` into three servers, and compares it with the same values as agents have written them.

mod source;

use crate::answers::{Row, answer, difference};
use crate::args::PlaceArgs;
use crate::cluster::peak_mib;
use crate::load::{connect, retry};
use crate::process::Process;
use crate::servers::{Server, Servers, VOTERS};
use crate::side_by_side::{mean_ms, print_header, print_row};
use anyhow::{Result, ensure};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use source::{INTERVAL_S, Kind, START_S, STEP_VALUES, Source};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio_postgres::Client;

/// The database that the agents write to.
const AGENTS: &str = "postgres";
const QUERY_SECONDS: f64 = 5.0;

#[derive(clap::Parser)]
pub struct MovingInArgs {
    /// Values in each source.
    #[arg(long, default_value_t = 100_000_000, value_parser = clap::value_parser!(u64).range(100_000..))]
    values: u64,
    /// The servers need `influxd` and `prometheus` on the PATH.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "influxdb,prometheus,export")]
    sources: Vec<Kind>,
    #[command(flatten)]
    place: PlaceArgs,
}

/// # Errors
/// When an import fails, or its table differs from the agents'.
pub async fn run(args: &MovingInArgs) -> Result<()> {
    let (place, steps) = (&args.place, args.values / STEP_VALUES);
    for &kind in &args.sources {
        let mut servers = Servers::start(&place.binary()?, &place.scratch, VOTERS).await?;
        kind.write(servers.all[0].http_addr, steps).await?;
        let expected = digest(&servers, kind, AGENTS).await?;
        ensure!(expected[0][0] == Some((steps * STEP_VALUES).to_string()), "the agents have stored {expected:?}");

        let tenth = Source::filled(kind, &place.scratch, steps / 10).await?;
        let (_, tenth_mib) = finish(Process::spawn(&mut importer(place, &servers, &tenth, "tenth").await?)?).await?;
        drop(tenth);
        let mut source = Source::filled(kind, &place.scratch, steps).await?;
        servers.until_settled().await?;
        let sending_s = source.sending_s(steps).await?;
        let (time, mib) = finish(Process::spawn(&mut importer(place, &servers, &source, "whole").await?)?).await?;
        ensure!(digest(&servers, kind, "whole").await? == expected, "the imported values differ");

        print_header(&format!("{kind:?}, {} values", steps * STEP_VALUES), &["import", "reference"]);
        print_row("seconds, beside the source's sending", &[time.as_secs_f64(), sending_s]);
        print_row("peak memory in MiB, beside a tenth of the history", &[mib as f64, tenth_mib as f64]);
        servers.until_settled().await?;
        time_queries(&servers, kind, steps).await?;

        let command = importer(place, &servers, &source, "killed").await?;
        let disturbed = import_with_kills(command, &mut servers, &mut source, time / 5).await?;
        ensure!(digest(&servers, kind, "killed").await? == expected, "the values differ after the kills");
        print_row("seconds with kills, beside those without", &[disturbed.as_secs_f64(), time.as_secs_f64()]);
    }
    Ok(())
}

/// Creates the database, and returns the command that imports into it.
async fn importer(place: &PlaceArgs, servers: &Servers, source: &Source, database: &str) -> Result<Command> {
    session(servers, AGENTS).await?.batch_execute(&format!("CREATE DATABASE {database}")).await?;
    let listed = |item: fn(&Server) -> String| servers.all.iter().map(item).collect::<Vec<_>>().join(",");
    let mut command = Command::new(place.binary()?);
    command.arg("import").args(source.arguments()).args(["-U", "postgres", "-d", database]).stdout(Stdio::null());
    command.arg("--sql-addr").arg(listed(|server| server.sql_addr.to_string()));
    command.arg("--http-url").arg(listed(|server| format!("http://{}", server.http_addr)));
    Ok(command)
}

/// Returns how long the importer still ran, and its peak memory in MiB.
async fn finish(mut importer: Process) -> Result<(Duration, u64)> {
    let (started, mut mib) = (Instant::now(), 0_u64);
    loop {
        mib = mib.max(peak_mib(importer.0.id()));
        if let Some(status) = importer.0.try_wait()? {
            ensure!(status.success(), "the import has failed");
            return Ok((started.elapsed(), mib));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Kills and restarts the importer, the source and the leader, each after a `pause`.
async fn import_with_kills(
    mut command: Command,
    servers: &mut Servers,
    source: &mut Source,
    pause: Duration,
) -> Result<Duration> {
    let started = Instant::now();
    let mut importer = Process::spawn(&mut command)?;
    tokio::time::sleep(pause).await;
    importer.kill();
    importer = Process::spawn(&mut command)?;
    tokio::time::sleep(pause).await;
    source.restart().await?;
    tokio::time::sleep(pause).await;
    let leader = servers.leader().await?;
    servers.all[leader].process.kill();
    ensure!(importer.0.try_wait()?.is_none(), "the import ended before the last kill; raise --values");
    servers.all[leader].start_again()?;
    finish(importer).await?;
    Ok(started.elapsed())
}

async fn session(servers: &Servers, database: &str) -> Result<Client> {
    let url = format!("{} dbname={database}", servers.all[0].url);
    retry(Duration::from_secs(60), 100, async || connect(&url).await).await
}

/// The number of values, and a sum of the rows' hashes.
async fn digest(servers: &Servers, kind: Kind, database: &str) -> Result<Vec<Row>> {
    let (table, columns) = kind.table();
    let query = format!(
        "SELECT count({}), sum(hashtext(concat_ws(' ', time, _series, {}))) FROM {table}",
        columns.join(") + count("),
        columns.join(", ")
    );
    answer(&session(servers, database).await?, &query).await
}

async fn time_queries(servers: &Servers, kind: Kind, steps: u64) -> Result<()> {
    let clients = [session(servers, "whole").await?, session(servers, AGENTS).await?];
    let ((table, columns), mut rng) = (kind.table(), StdRng::seed_from_u64(42));
    let series = answer(&clients[1], &format!("SELECT DISTINCT quote_literal(_series) FROM {table}")).await?;
    let series: Vec<String> = series.into_iter().flatten().flatten().collect();
    for (which, hours) in [("one", 1_u64), ("one", 96), ("all", 1), ("all", 96)] {
        let query = || {
            let start_s = START_S + rng.random_range(0..=(steps * INTERVAL_S).saturating_sub(hours * 3600));
            let one = format!("_series = {}", series[rng.random_range(0..series.len())]);
            format!(
                "SELECT time_bucket('10 minutes', time), avg({}) FROM {table} \
                 WHERE time >= to_timestamp({start_s}) AND time < to_timestamp({}) AND {} GROUP BY 1 ORDER BY 1",
                columns[0],
                start_s + hours * 3600,
                if which == "one" { one.as_str() } else { "true" }
            )
        };
        let ask = async |side: usize, _: usize, query: &str| answer(&clients[side], query).await;
        let differs = |_: usize, imported: &Vec<Row>, written: &Vec<Row>| difference(imported, written);
        let row = mean_ms(&[servers.ids(), servers.ids()], QUERY_SECONDS, query, ask, differs).await?;
        print_row(&format!("{which} series over {hours} h in ms, beside the agents' table"), &row);
    }
    Ok(())
}
