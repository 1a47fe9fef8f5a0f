//! The servers that a command reaches besides the one that the user has named.
//!
//! A server is known by the host at which the other servers reach it, and that may be another machine for the command. So no login
//! is tried before the address has shown the server's token: see `proto::sql_port`. The login then goes to the same IP address, with
//! the user's `sslmode` and CA.

use super::waiting::within;
use crate::client::{Login, NO_IDLE_TIMEOUTS};
use anyhow::ensure;
use futures::future::join_all;
use gateway::SqlAddress;
use proto::sql_port::TOKEN_REQUEST;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::Client;

/// A command waits this long, once, if a firewall hides some of the servers.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// A server without a lease holds a client for 5 seconds.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_BYTES: u32 = 8;

/// A server of the cluster that has answered at its address.
pub struct Peer {
    login: Login,
    ip: IpAddr,
}

/// Probes all at once.
pub async fn reachable(login: &Login, addresses: BTreeMap<u64, SqlAddress>) -> anyhow::Result<BTreeMap<u64, Peer>> {
    let (mut probes, mut peers) = (Vec::new(), BTreeMap::new());
    for address in addresses.values() {
        probes.push(within(PROBE_TIMEOUT, probe(address)));
    }
    let outcomes = join_all(probes).await;
    for ((server, address), outcome) in addresses.iter().zip(outcomes) {
        match outcome {
            Ok(ip) => {
                peers.insert(*server, Peer { login: login.at(&address.host, address.port.number)?, ip });
            }
            Err(error) => tracing::debug!("server {server} cannot be reached: {error:#}"),
        }
    }
    Ok(peers)
}

impl Peer {
    pub async fn connect(&self, application_name: &str) -> anyhow::Result<Client> {
        let mut config = self.login.config(application_name)?;
        config.hostaddr(self.ip).options(NO_IDLE_TIMEOUTS);
        let connecting = async {
            let client = self.login.connect(&config).await?;
            client.batch_execute("SET statement_timeout = 0").await?;
            anyhow::Ok(client)
        };
        within(LOGIN_TIMEOUT, connecting).await
    }
}

async fn probe(address: &SqlAddress) -> anyhow::Result<IpAddr> {
    let mut socket = TcpStream::connect((address.host.as_str(), address.port.number)).await?;
    let (major, minor) = TOKEN_REQUEST;
    let request = [&REQUEST_BYTES.to_be_bytes()[..], &major.to_be_bytes()[..], &minor.to_be_bytes()[..]].concat();
    let ip = socket.peer_addr()?.ip();
    socket.write_all(&request).await?;
    ensure!(socket.read_u64().await? == address.port.token, "something else listens at its address");
    Ok(ip)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::sql_port::SqlPort;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn an_address_with_another_token_is_not_taken_for_the_server() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = SqlPort { number: listener.local_addr().unwrap().port(), token: 7 };
        let address = SqlAddress { host: "127.0.0.1".to_owned(), port };
        for token in [7, 8] {
            let answering = async {
                let (mut socket, _) = listener.accept().await.unwrap();
                socket.read_u64().await.unwrap();
                socket.write_u64(token).await.unwrap();
            };
            let (probed, ()) = tokio::join!(probe(&address), answering);
            assert_eq!(probed.is_ok(), token == 7);
        }
    }
}
