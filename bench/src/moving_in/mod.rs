//! Imports history from each `source` into three servers, and compares it with the same values as agents have written them.
//!
//! An undisturbed import of a tenth of the history gives the speed. Processes are killed during the import of the whole.

mod source;

use crate::answers::{Row, answer, difference};
use crate::args::PlaceArgs;
use crate::cluster::peak_mib;
use crate::load::{connect, retry, value};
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
        print_header(&format!("{kind:?}, {} values", steps * STEP_VALUES), &["import", "reference"]);
        let tenth = Source::filled(kind, &place.scratch, steps / 10).await?;
        let sending_s = tenth.sending_s(steps / 10).await?;
        let (mut command, started) = (importer(place, &servers, &tenth, "tenth").await?, Instant::now());
        let tenth_mib = finish(Process::spawn(&mut command)?).await?;
        let tenth_s = started.elapsed().as_secs_f64();
        print_row("seconds for a tenth of the history, beside the source's sending", &[tenth_s, sending_s]);
        drop(tenth);

        let agents = kind.write(servers.all[0].http_addr, steps);
        let (mut source, ()) = futures::try_join!(Source::filled(kind, &place.scratch, steps), agents)?;
        let expected = digest(&servers, kind, AGENTS).await?;
        ensure!(expected[0][0] == Some((steps * STEP_VALUES).to_string()), "the agents have stored {expected:?}");

        let (command, started) = (importer(place, &servers, &source, "whole").await?, Instant::now());
        let mib = import_with_kills(command, &mut servers, &mut source, kind, steps).await?;
        print_row("seconds for all of it with kills, beside the tenth", &[started.elapsed().as_secs_f64(), tenth_s]);
        print_row("peak memory in MiB, beside the tenth", &[mib as f64, tenth_mib as f64]);
        ensure!(digest(&servers, kind, "whole").await? == expected, "the imported values differ");
        servers.until_settled().await?;
        time_queries(&servers, kind, steps).await?;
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

/// Waits for the importer, and returns its peak memory in MiB.
async fn finish(mut importer: Process) -> Result<u64> {
    let mut mib = 0_u64;
    loop {
        mib = mib.max(peak_mib(importer.0.id()));
        if let Some(status) = importer.0.try_wait()? {
            ensure!(status.success(), "the import has failed");
            return Ok(mib);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Kills and restarts the importer, the source and the leader. Returns the peak memory of the second importer in MiB.
async fn import_with_kills(
    mut command: Command,
    servers: &mut Servers,
    source: &mut Source,
    kind: Kind,
    steps: u64,
) -> Result<u64> {
    let (client, (table, columns)) = (session(servers, "whole").await?, kind.table());
    let rows_count = steps * STEP_VALUES / columns.len() as u64;
    let mut importer = Process::spawn(&mut command)?;
    // This kill comes early, so that the second importer reads nearly all of the history.
    until_stored(&mut importer, &client, table, rows_count / 50).await?;
    importer.kill();
    importer = Process::spawn(&mut command)?;
    until_stored(&mut importer, &client, table, rows_count / 5).await?;
    source.restart().await?;
    until_stored(&mut importer, &client, table, rows_count / 2).await?;
    let leader = servers.leader().await?;
    servers.all[leader].process.kill();
    servers.all[leader].start_again()?;
    finish(importer).await
}

/// Waits until the table has so many rows, and fails unless the importer is still running then.
async fn until_stored(importer: &mut Process, client: &Client, table: &str, rows_count: u64) -> Result<()> {
    let query = format!("SELECT count(*) >= {rows_count} FROM {table}");
    loop {
        // The query fails until the table is there.
        let is_stored = value(client, &query).await.is_ok_and(|answer| answer == "t");
        ensure!(
            importer.0.try_wait()?.is_none(),
            "the import ended before the last kill; unless it failed, raise --values"
        );
        if is_stored {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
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
