//! The flags for a group of coordinators, and the group as one of them sees it.

use anyhow::{Context, bail};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

/// More make every commit slower and hardly anything safer.
const GROUP_MAX: usize = 5;
pub const DEFAULT_PEER_PORT: u16 = 5434;

// Several coordinators that keep one log, so that any of them may be lost.
#[derive(clap::Args)]
pub struct GroupArgs {
    /// Where the founders of a group reach each other, three or five addresses in the same order for all of them, on port 5434
    /// unless they say; without it a coordinator is alone
    #[arg(long, env = "SERIATIM_PEERS", value_name = "HOST[:PORT],…", value_delimiter = ',', requires = "member")]
    peers: Vec<String>,

    /// Which of the peers this one is, from 1
    #[arg(long, env = "SERIATIM_MEMBER", value_name = "NUMBER", requires = "peers")]
    member: Option<usize>,

    /// Where this member listens to the others [default: its own address in --peers or --advertise; all addresses if its name
    /// stands for a loopback address here and the other peers are elsewhere]
    #[arg(long, env = "SERIATIM_RAFT_ADDR", value_name = "HOST:PORT")]
    pub raft_addr: Option<SocketAddr>,
}

impl GroupArgs {
    /// # Errors
    /// A group that cannot be one.
    pub fn group(self) -> anyhow::Result<Option<Group>> {
        let Some(member) = self.member.filter(|_| !self.peers.is_empty()) else { return Ok(None) };
        let peers = self.peers.into_iter().map(with_port).collect::<Vec<_>>();
        let count = peers.len();
        if count.is_multiple_of(2) || count > GROUP_MAX {
            bail!("--peers names {count} coordinators; a group has 3 or 5, so that a majority can outlive the rest");
        }
        let own = member.checked_sub(1).and_then(|index| peers.get(index));
        let own = own.with_context(|| format!("--member {member} is none of the {count} coordinators of --peers"))?;
        let raft_addr = match self.raft_addr {
            Some(address) => address,
            None => default_raft_addr(own, &peers, resolve)
                .with_context(|| format!("cannot listen on {own}; --raft-addr chooses an address"))?,
        };
        Ok(Some(Group { member: member as u64, voters: (1..=count as u64).collect(), peers, raft_addr }))
    }
}

pub fn with_port(peer: String) -> String {
    if peer.contains(':') && !peer.ends_with(']') { peer } else { format!("{peer}:{DEFAULT_PEER_PORT}") }
}

/// The address of `own`, unless the other peers could not reach it there. Debian and Ubuntu map a machine's own name to
/// 127.0.1.1 in /etc/hosts, while other machines know it by another address: then the member listens on all of its
/// addresses. So does one that has no peers yet.
pub fn default_raft_addr(
    own: &str,
    peers: &[String],
    resolve: impl Fn(&str) -> anyhow::Result<SocketAddr>,
) -> anyhow::Result<SocketAddr> {
    let address = resolve(own)?;
    let asks_for_loopback = own.parse::<SocketAddr>().is_ok() || own.starts_with("localhost:");
    if !address.ip().is_loopback() || asks_for_loopback {
        return Ok(address);
    }
    // A name without an address is that of a machine which has not been started yet.
    let all = peers.iter().map(|peer| resolve(peer).ok());
    let elsewhere = all.filter(|peer| peer.is_none_or(|peer| !peer.ip().is_loopback())).collect::<Vec<_>>();
    let ip = if elsewhere.is_empty() && !peers.is_empty() {
        address.ip()
    } else if elsewhere.iter().flatten().any(SocketAddr::is_ipv6) {
        IpAddr::V6(Ipv6Addr::UNSPECIFIED)
    } else {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED)
    };
    Ok(SocketAddr::new(ip, address.port()))
}

pub fn resolve(address: &str) -> anyhow::Result<SocketAddr> {
    address.to_socket_addrs()?.next().context("the name has no address")
}

#[derive(Debug, Clone)]
pub struct Group {
    pub member: u64,
    voters: Vec<u64>,
    peers: Vec<String>,
    pub raft_addr: SocketAddr,
}

impl Group {
    /// Of a server without `--peers`.
    pub fn of_directory(group: leader::membership::Group, raft_addr: SocketAddr) -> Group {
        Group { member: group.member, voters: group.voters, peers: Vec::new(), raft_addr }
    }

    pub fn group(&self) -> leader::membership::Group {
        leader::membership::Group { member: self.member, voters: self.voters.clone() }
    }

    /// The entries of `--peers`.
    pub fn addresses(&self) -> impl Iterator<Item = (u64, String)> {
        (1..).zip(self.peers.iter().cloned())
    }

    /// The addresses of the others.
    pub fn others(&self) -> BTreeMap<u64, String> {
        self.addresses().filter(|(member, _)| *member != self.member).collect()
    }

    pub fn own_address(&self) -> String {
        self.peers[self.member as usize - 1].clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of the first peer, on a machine with Debian's line for `db1`.
    fn listens_on(peers: [&str; 3]) -> String {
        let resolve = |peer: &str| -> anyhow::Result<SocketAddr> {
            let hosts = [("db1", "127.0.1.1"), ("db2", "10.0.0.2"), ("db3", "10.0.0.3"), ("localhost", "127.0.0.1")];
            Ok(hosts.iter().fold(peer.to_owned(), |peer, (name, ip)| peer.replace(*name, ip)).parse()?)
        };
        default_raft_addr(peers[0], &peers.map(str::to_owned), resolve).unwrap().to_string()
    }

    #[test]
    fn a_name_that_is_loopback_only_on_its_own_machine_listens_on_all_addresses() {
        assert_eq!(listens_on(["db1:5434", "db2:5434", "db3:5434"]), "0.0.0.0:5434");
        assert_eq!(listens_on(["db1:5434", "unknown:5434", "absent:5434"]), "0.0.0.0:5434");
        assert_eq!(listens_on(["db1:5434", "[fd00::2]:5434", "[fd00::3]:5434"]), "[::]:5434");
    }

    #[test]
    fn all_other_members_listen_on_their_own_address_only() {
        assert_eq!(listens_on(["db2:5434", "db1:5434", "db3:5434"]), "10.0.0.2:5434");
        assert_eq!(listens_on(["db1:1", "db1:2", "localhost:3"]), "127.0.1.1:1");
        assert_eq!(listens_on(["localhost:1", "db2:2", "db3:3"]), "127.0.0.1:1");
        assert_eq!(listens_on(["127.0.0.1:1", "db2:2", "db3:3"]), "127.0.0.1:1");
    }
}
