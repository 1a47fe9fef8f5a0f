//! Sends the requests of a workload in its protocol.

use super::workloads::{BATCH_ROWS, Protocol, Workload, key};
use crate::answers::{Row, answer};
use crate::cluster::Cluster;
use crate::http::Connection;
use crate::load::connect;
use crate::metrics::samples::Scrapes;
use crate::paired::Run;
use crate::{peers, timing};
use anyhow::{Result, ensure};
use bytes::Bytes;
use serde_json::{Value, json};
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_postgres::types::{FromSql, Type};
use tokio_postgres::{Client, Statement};

const SERIES: u32 = 10_000;
const LAST_SCRAPE_S: u64 = 1_700_000_000;
/// Each run over Flight starts Python and logs in, which so many queries outweigh.
const FLIGHT_QUERIES: usize = 3;

pub enum Sender {
    Text(Client),
    Prepared(Client, Statement),
    /// `tokio_postgres` cannot send several executions before one Sync.
    Pipelined(BufReader<TcpStream>),
    Flight(SocketAddr),
    Lines(Connection),
    RemoteWrite(Connection, Vec<Bytes>),
}

impl Sender {
    pub async fn open(cluster: &Cluster, workload: &Workload, rows: u32) -> Result<Sender> {
        Ok(match workload.protocol {
            Protocol::Text => Sender::Text(connect(&cluster.url()).await?),
            Protocol::Prepared => {
                let client = connect(&cluster.url()).await?;
                let statement = client.prepare_typed(&workload.run, &[Type::INT4]).await?;
                Sender::Prepared(client, statement)
            }
            Protocol::Pipelined => {
                let mut socket = BufReader::new(TcpStream::connect(cluster.sql_addr()).await?);
                socket.get_ref().set_nodelay(true)?;
                exchange(&mut socket, &[message("", b"\0\x03\0\0user\0postgres\0\0")]).await?;
                let parse = message("P", format!("s\0{}\0\0\0", workload.run).as_bytes());
                exchange(&mut socket, &[parse, message("S", b"")]).await?;
                Sender::Pipelined(socket)
            }
            Protocol::Flight => Sender::Flight(cluster.sql_addr()),
            Protocol::Lines => Sender::Lines(Connection::open(cluster.http_addr()).await?),
            Protocol::RemoteWrite => {
                let requests = Scrapes::new(SERIES, rows / SERIES, LAST_SCRAPE_S).requests;
                Sender::RemoteWrite(Connection::open(cluster.http_addr()).await?, requests)
            }
        })
    }

    /// Later runs would send the same samples again.
    pub fn runs_max(&self) -> u32 {
        if let Sender::RemoteWrite(_, requests) = self { requests.len() as u32 } else { u32::MAX }
    }

    /// The answer may be left out unless the run is checked. Over Flight it is the number of rows.
    pub async fn send(&mut self, workload: &Workload, Run { number, is_checked, .. }: Run) -> Result<Vec<Row>> {
        match self {
            Sender::Text(client) if is_checked => return answer(client, &workload.text(number, ", ")).await,
            Sender::Text(client) => _ = timing::fetch(client, &workload.text(number, ", ")).await?,
            Sender::Prepared(client, statement) => {
                let rows = client.query(&*statement, &[&key(number)]).await?;
                let cell = |row: &tokio_postgres::Row, index| row.get::<_, Option<Binary>>(index).map(|value| value.0);
                let rows = rows.iter().filter(|_| is_checked);
                return Ok(rows.map(|row| (0..row.len()).map(|index| cell(row, index)).collect()).collect());
            }
            Sender::Pipelined(socket) => {
                let bind = |value: u32| message("B", format!("\0s\0\0\0\0\x01\0\0\0\x09{value:09}\0\0").as_bytes());
                let runs = (0..BATCH_ROWS).flat_map(|row| [bind(number * BATCH_ROWS + row), message("E", &[0; 5])]);
                exchange(socket, &runs.chain([message("S", b"")]).collect::<Vec<_>>()).await?;
            }
            Sender::Flight(address) => {
                let queries = [("", [&workload.run; FLIGHT_QUERIES])];
                let result: Value =
                    peers::ordered(&json!({ "engine": "pyarrow", "address": address, "queries": queries }))?;
                let query = &result["queries"][0];
                ensure!(query["error"].is_null(), "{}", query["error"]);
                return Ok(vec![vec![Some(query["rows"].to_string())]]);
            }
            Sender::Lines(connection) => connection.write_lines(workload.text(number, "\n")).await?,
            Sender::RemoteWrite(connection, requests) => {
                connection.remote_write(requests[number as usize % requests.len()].clone()).await?
            }
        }
        Ok(Vec::new())
    }
}

/// A message of PostgreSQL's protocol. The startup message has no tag.
fn message(tag: &str, body: &[u8]) -> Vec<u8> {
    [tag.as_bytes(), &(body.len() as u32 + 4).to_be_bytes(), body].concat()
}

/// Sends the messages, and reads until the server is ready again.
async fn exchange(socket: &mut BufReader<TcpStream>, messages: &[Vec<u8>]) -> Result<()> {
    socket.write_all(&messages.concat()).await?;
    loop {
        let tag = socket.read_u8().await?;
        let mut body = vec![0; socket.read_u32().await? as usize - 4];
        socket.read_exact(&mut body).await?;
        ensure!(tag != b'E', "{}", String::from_utf8_lossy(&body).replace('\0', " "));
        if tag == b'Z' {
            return Ok(());
        }
    }
}

/// The escaped bytes of a value of any type.
struct Binary(String);

impl FromSql<'_> for Binary {
    fn from_sql(_: &Type, bytes: &[u8]) -> Result<Binary, Box<dyn std::error::Error + Send + Sync>> {
        Ok(Binary(bytes.escape_ascii().to_string()))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}
