//! `seriatim server`: a coordinator and a data node in one process. This file finds its place in a cluster from the flags and
//! the data directory, and joins one if it has none. `cluster::txn` does the rest.

use crate::args::{self, duration};
use crate::group::{DEFAULT_PEER_PORT, Group, default_raft_addr, resolve, with_port};
use crate::options::ClusterOptions;
use crate::serve::{Stop, World, bind, guard_address};
use anyhow::{Context, ensure};
use cluster::txn::{Coordinator, DEFAULT_NODE_PORT, JoinRequest, ServerIdentity, ServerSeat};
use proto::tls::Encryption;
use proto::{NodeName, SqlState};
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Between a server's removal and its stop, so that a `remove_server` in one of its own sessions can return.
const STOP_DELAY: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub struct Joining {
    /// Any servers of the cluster that this one joins, on port 5434 unless they say
    #[arg(long, env = "SERIATIM_JOIN", value_name = "HOST[:PORT],…", value_delimiter = ',')]
    join: Vec<String>,

    /// How long a new server tries to join
    #[arg(long, default_value = "1min", env = "SERIATIM_JOIN_TIMEOUT", value_name = "TIME", value_parser = duration)]
    join_timeout: Duration,

    /// Where the other servers reach this one. Without --join, it is the first of a cluster [default: --raft-addr, or this
    /// machine's address on the route to --join]
    #[arg(long, env = "SERIATIM_ADVERTISE", value_name = "HOST[:PORT]", conflicts_with = "peers")]
    advertise: Option<String>,

    /// Run sessions, but store no rows
    #[arg(long, env = "SERIATIM_NO_DATA")]
    no_data: bool,
}

/// What is known of a server before its directories are opened.
pub struct Place {
    identity: ServerIdentity,
    address: String,
    seeds: Vec<String>,
    /// The cluster that it has just joined.
    pub joined: Option<proto::ClusterId>,
}

impl Place {
    pub fn seat(&self, nodes: Vec<(NodeName, u16)>) -> ServerSeat {
        ServerSeat { identity: self.identity.clone(), address: self.address.clone(), seeds: self.seeds.clone(), nodes }
    }
}

pub async fn run(args: args::Server) -> anyhow::Result<()> {
    let timeout = args.sql.stop;
    let Joining { join, join_timeout, advertise, no_data } = args.joining;
    let seeds = join.into_iter().map(with_port).collect::<Vec<_>>();
    let (given_raft_addr, founders) = (args.group.raft_addr, args.group.group()?);
    let (address, raft_addr) = match &founders {
        Some(group) => (group.own_address(), group.raft_addr),
        None => own_addresses(advertise, given_raft_addr, &seeds)?,
    };
    let node_addr = (!no_data).then(|| args.node_addr.unwrap_or(SocketAddr::new(raft_addr.ip(), DEFAULT_NODE_PORT)));
    let options = ClusterOptions {
        attach: false,
        node_addr,
        write_memory_bytes: args.write_memory.bytes(),
        ..ClusterOptions::from_args(args.sql)?
    };
    let World { vfs, rng, .. } = World::real();
    let mut identity = ServerIdentity::read(vfs, &options.data_dir)?;
    identity.check_not_running(&options.encryption()).await?;
    if founders.is_none() && !seeds.is_empty() && identity.is_new()? {
        check_ports(&options, raft_addr).await?;
        let request = JoinRequest {
            seeds: &seeds,
            address: &address,
            has_data: !no_data,
            incarnation: rng.next_u64(),
            timeout: join_timeout,
        };
        identity
            .join(request, &options.encryption())
            .await
            .with_context(|| format!("cannot join {}", seeds.join(",")))?;
    }
    let group = founders.unwrap_or_else(|| Group::of_directory(identity.group(), raft_addr));
    let local_nodes = identity.nodes(&group.group(), !no_data)?;
    let server = Some(Place { joined: identity.newly_joined()?, identity, address, seeds });
    crate::cluster::serve_sql(ClusterOptions { local_nodes, group: Some(group), server, ..options }, timeout).await
}

/// Where the others reach a server without `--peers`, and where it listens to them.
fn own_addresses(
    advertise: Option<String>,
    raft_addr: Option<SocketAddr>,
    seeds: &[String],
) -> anyhow::Result<(String, SocketAddr)> {
    let address = match (advertise, raft_addr.filter(|given| !given.ip().is_unspecified())) {
        (Some(address), _) => with_port(address),
        (None, Some(given)) => given.to_string(),
        (None, None) => {
            ensure!(
                !seeds.is_empty(),
                "a server needs --peers and --member to found a cluster with others, --join to enter one, or \
                 --advertise to be the first; `seriatim embedded` is for one machine"
            );
            let local = seeds.iter().find_map(|seed| source_towards(seed).ok());
            let local = local
                .context("there is no route to the servers in --join; give this one's address with --advertise")?;
            SocketAddr::new(local.ip(), raft_addr.map_or(DEFAULT_PEER_PORT, |given| given.port())).to_string()
        }
    };
    let has_port = address
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0));
    let is_wildcard = address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified());
    ensure!(
        has_port && !is_wildcard,
        "other servers cannot connect to {address}; give a host and port with --advertise"
    );
    let others = seeds.iter().filter(|seed| **seed != address).cloned().collect::<Vec<_>>();
    let raft_addr = raft_addr.map_or_else(|| default_raft_addr(&address, &others, resolve), Ok);
    let raft_addr = raft_addr.with_context(|| format!("cannot listen on {address}; --raft-addr chooses an address"))?;
    Ok((address, raft_addr))
}

/// Connecting a UDP socket only looks up the route. Nothing is sent.
fn source_towards(seed: &str) -> anyhow::Result<SocketAddr> {
    let target = resolve(seed)?;
    let socket = UdpSocket::bind(if target.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" })?;
    socket.connect(target)?;
    Ok(socket.local_addr()?)
}

/// The cluster should not list a server that then fails to start.
async fn check_ports(options: &ClusterOptions, raft_addr: SocketAddr) -> anyhow::Result<()> {
    let node = options.node_addr.map(|address| (address, "--node-addr"));
    for (address, flag) in [(options.sql_addr, "--sql-addr"), (raft_addr, "--raft-addr")].into_iter().chain(node) {
        guard_address(address, flag, options.insecure || options.tls.is_some())?;
        bind(address, flag).await?;
    }
    Ok(())
}

/// Announces this server until the stop, and asks for one when it has been removed from its cluster.
pub async fn stop_when_removed(coordinator: Arc<Coordinator>, encryption: Encryption, stop: Stop) {
    if stop.0.run_until_cancelled(coordinator.announce_until_removed(&encryption)).await.is_some() {
        tracing::warn!("this server was removed from its cluster, and stops");
        tokio::time::sleep(STOP_DELAY).await;
        stop.request_drain();
    }
}

/// The error of a directory that cannot be opened, with the way to get over damage in this kind of process.
pub fn cannot_open(dir: &Path, options: &ClusterOptions, mut error: proto::Error) -> anyhow::Error {
    if error.code == SqlState::DATA_CORRUPTED {
        error = error.hint(match (options.servers(), &options.group) {
            (Some(_), _) => "Move the whole data directory aside and start this server with an empty one. The other servers fill it.",
            (None, Some(_)) => "The other coordinators go on without this one. To have all again, restore a backup into a new cluster.",
            (None, None) => "`seriatim verify` lists all the damage. Put good copies of the files back, or restore a backup.",
        });
    }
    anyhow::Error::new(error).context(format!("cannot open {}", dir.display()))
}
