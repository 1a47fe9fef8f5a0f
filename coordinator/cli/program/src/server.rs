//! `seriatim server`: a coordinator and a data node in one process. This file finds its place in a cluster from the flags and
//! the data directory, and joins one if it has none. `membership` does the rest.

use crate::args::{self, Joining};
use crate::group::{DEFAULT_PEER_PORT, Group, default_raft_addr, resolve, with_port};
use crate::options::{ClusterOptions, Place};
use crate::serve::{World, bind, guard_address};
use anyhow::{Context, ensure};
use cluster::admin::DEFAULT_NODE_PORT;
use leader::membership::{JoinRequest, ServerIdentity};
use std::net::{SocketAddr, UdpSocket};

pub async fn run(args: args::Server) -> anyhow::Result<()> {
    let timeout = args.sql.stop;
    let Joining { join, join_timeout, advertise, no_data, zone } = args.joining;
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
    let server = Some(Place { joined: identity.newly_joined()?, identity, address, zone, seeds });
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
