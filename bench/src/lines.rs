//! Ingest by line protocol: 1,000 hosts with four tags, as agents send them.

use crate::args::LinesArgs;
use crate::cluster::Mode;
use crate::load::{connect, value};
use anyhow::{Result, ensure};
use std::net::SocketAddr;
use std::time::Instant;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const HOSTS: usize = 1000;
const BATCH_LINES: usize = 5000;
const CLIENTS: usize = 4;

/// Prints each figure when it has it.
///
/// # Errors
/// A server's, and when rows are missing.
pub async fn run(args: &LinesArgs) -> Result<()> {
    let cluster = args.place.start_cluster(Mode::Processes(2), &[]).await?;
    for fields in [10, 1] {
        let bodies = (0..args.batches)
            .map(|batch| (0..BATCH_LINES).map(|at| line(batch * BATCH_LINES + at, fields)).collect())
            .collect::<Vec<String>>();
        for (what, bodies) in [("new", &bodies[..]), ("sent again", &bodies[bodies.len().saturating_sub(20)..])] {
            let started = Instant::now();
            futures::future::try_join_all(
                (0..CLIENTS).map(|client| send(cluster.http_addr(), bodies.iter().skip(client).step_by(CLIENTS))),
            )
            .await?;
            println!(
                "fields {fields}, {what}: {:.0} values/s",
                (bodies.len() * BATCH_LINES * fields) as f64 / started.elapsed().as_secs_f64()
            );
        }
        let rows = value(&connect(&cluster.url()).await?, &format!("SELECT count(*) FROM cpu{fields}")).await?;
        ensure!(rows == (args.batches * BATCH_LINES).to_string(), "{rows} rows were stored");
    }
    Ok(())
}

fn line(number: usize, fields: usize) -> String {
    let (host, time) = (number % HOSTS, 1_704_067_200 + number / HOSTS * 10);
    let values = (0..fields)
        .map(|field| format!("usage_{field}={}", (number * 7919 + field * 31) as f64 % 9973.0 / 100.0))
        .collect::<Vec<_>>();
    format!(
        "cpu{fields},host=host_{host},os=linux,rack={},region=eu-west-{} {} {time}\n",
        host % 40,
        host % 3,
        values.join(",")
    )
}

async fn send(addr: SocketAddr, bodies: impl Iterator<Item = &String>) -> Result<()> {
    for body in bodies {
        let (mut socket, mut answer) = (TcpStream::connect(addr).await?, String::new());
        socket
            .write_all(
                format!("POST /write?precision=s HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes(),
            )
            .await?;
        socket.read_to_string(&mut answer).await?;
        ensure!(answer.starts_with("HTTP/1.0 204"), "{answer}");
    }
    Ok(())
}
