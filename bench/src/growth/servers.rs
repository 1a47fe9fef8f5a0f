//! Three servers with two replicas: an agent's request, a restart under an agent, and a fourth server.

use super::{GrowthArgs, print_ratio, print_value, repeated_ms, used_ms};
use crate::http::Connection;
use crate::load::{connect, retry, value};
use crate::servers::{Servers, VOTERS};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};
use tokio_postgres::Client;

const FIRST_SECOND: u32 = 1_735_900_000;

pub async fn request(args: &GrowthArgs) -> Result<()> {
    let servers = start(args).await?;
    let (mut agent, mut second) = (Connection::open(servers.all[0].http_addr).await?, FIRST_SECOND);
    let mut costs = Vec::new();
    for tables_count in [1, args.lines] {
        let send = async || {
            second += 1;
            agent.write_lines((0..args.lines).map(|item| line(item % tables_count, 0, item, second)).collect()).await
        };
        costs.push(repeated_ms(args, &servers.ids(), send).await?);
    }
    print_ratio(&format!("{0} lines for 1 → {0} tables, ms", args.lines), costs[0], costs[1]);
    Ok(())
}

pub async fn restart(args: &GrowthArgs) -> Result<()> {
    const HOSTS: u32 = 10;
    let mut servers = start(args).await?;
    let leader = servers.leader().await?;
    let (client, addr) = (connect(&servers.all[leader].url).await?, servers.all[leader].http_addr);
    let send = async |tables: std::ops::Range<u32>, second: u32| {
        let lines = tables.flat_map(|table| (0..HOSTS).map(move |host| line(table, host, 0, second)));
        Connection::open(addr).await?.write_lines(lines.collect()).await
    };
    let (follower, mut tables_count) = ((leader + 1) % VOTERS, 0);
    while replicas_count(&client, &format!("node_name = 'dn{}'", follower + 1)).await? < args.behind {
        ensure!(tables_count < 10 * args.behind, "the follower gets no replicas");
        send(tables_count..tables_count + 10, FIRST_SECOND).await?;
        tables_count += 10;
    }
    servers.all[follower].process.kill();
    for second in 1..=10 {
        until(args, async || send(0..tables_count, FIRST_SECOND + second).await).await?;
    }
    let behind = async || replicas_count(&client, "state <> 'in sync'").await;
    let name = format!("ready after a restart with {} replicas behind", behind().await?);
    servers.all[follower].start_again()?;
    let (before, started) = (used_ms(&servers.ids())?, Instant::now());
    until(args, async || {
        Connection::open(servers.all[follower].http_addr).await?.get("/readyz").await?;
        ensure!(behind().await? == 0, "replicas are still behind");
        Ok(())
    })
    .await?;
    print_wait(&name, &servers, before, started)
}

pub async fn join(args: &GrowthArgs) -> Result<()> {
    const TABLES: u32 = 3;
    let mut servers = start(args).await?;
    let (client, each) = (connect(&servers.all[0].url).await?, args.join_chunks / TABLES);
    for number in 0..TABLES {
        super::objects::create_hypertable(&client, number, each).await?;
        super::objects::compress(&client, number).await?;
    }
    let share = replicas_count(&client, "true").await? / (VOTERS as u32 + 1);
    let (before, started) = (used_ms(&servers.ids())?, Instant::now());
    servers.join(&args.place.binary()?).await?;
    until(args, async || {
        let count = replicas_count(&client, "node_name = 'dn4' AND state = 'in sync'").await?;
        ensure!(count >= share, "the fourth server has {count} of its {share} replicas");
        Ok(())
    })
    .await?;
    print_wait(&format!("a fourth server gets its {share} replicas"), &servers, before, started)
}

async fn start(args: &GrowthArgs) -> Result<Servers> {
    Servers::start(&args.place.binary()?, &args.place.scratch, VOTERS).await
}

fn line(table: u32, host: u32, item: u32, second: u32) -> String {
    format!("m{table},host=h{host},item=i{item} busy={}.25,count={item}i,share=0.5 {second}\n", second % 100)
}

async fn replicas_count(client: &Client, condition: &str) -> Result<u32> {
    Ok(value(client, &format!("SELECT count(*) FROM seriatim_information.replicas WHERE {condition}"))
        .await?
        .parse()?)
}

/// Repeats the attempt until it succeeds, or the time is over.
async fn until(args: &GrowthArgs, attempt: impl AsyncFn() -> Result<()>) -> Result<()> {
    retry(Duration::from_secs(args.timeout), 200, attempt).await
}

fn print_wait(name: &str, servers: &Servers, before_ms: f64, started: Instant) -> Result<()> {
    print_value(&format!("{name}, s elapsed"), started.elapsed().as_secs_f64());
    print_value(&format!("{name}, s"), (used_ms(&servers.ids())? - before_ms) / 1e3);
    Ok(())
}
