//! The flags for a group of coordinators, and the group as one of them sees it.

use anyhow::{Context, bail};
use coordinator::cluster::txn;
use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};

/// More make every commit slower and hardly anything safer.
const GROUP_MAX: usize = 5;
const DEFAULT_PEER_PORT: u16 = 5434;

// Several coordinators that keep one log, so that any of them may be lost.
#[derive(clap::Args)]
pub struct GroupArgs {
    /// Where the members of a group reach each other, three addresses in the same order for all of them, on port 5434 unless
    /// they say; without it a coordinator is alone. How many they are is decided when the directory is made
    #[arg(long, env = "SERIATIM_PEERS", value_name = "HOST[:PORT],…", value_delimiter = ',', requires = "member")]
    peers: Vec<String>,

    /// Which of the peers this one is, from 1
    #[arg(long, env = "SERIATIM_MEMBER", value_name = "NUMBER", requires = "peers")]
    member: Option<usize>,

    /// Where this member listens to the others [default: its own address among the peers]
    #[arg(long, env = "SERIATIM_RAFT_ADDR", value_name = "HOST:PORT", requires = "peers")]
    raft_addr: Option<SocketAddr>,
}

impl GroupArgs {
    /// # Errors
    /// A group that cannot be one.
    pub fn group(self) -> anyhow::Result<Option<Group>> {
        let Some(member) = self.member.filter(|_| !self.peers.is_empty()) else { return Ok(None) };
        let with_port = |peer: String| {
            if peer.contains(':') && !peer.ends_with(']') { peer } else { format!("{peer}:{DEFAULT_PEER_PORT}") }
        };
        let peers = self.peers.into_iter().map(with_port).collect::<Vec<_>>();
        let count = peers.len();
        if count.is_multiple_of(2) || count > GROUP_MAX {
            bail!("--peers names {count} coordinators; a group has 3 or 5, so that a majority can outlive the rest");
        }
        let own = member.checked_sub(1).and_then(|index| peers.get(index));
        let own = own.with_context(|| format!("--member {member} is none of the {count} coordinators of --peers"))?;
        let raft_addr = match self.raft_addr {
            Some(address) => address,
            None => resolve(own).with_context(|| format!("cannot listen on {own}; --raft-addr chooses an address"))?,
        };
        Ok(Some(Group { member: member as u64, peers, raft_addr }))
    }
}

fn resolve(address: &str) -> anyhow::Result<SocketAddr> {
    address.to_socket_addrs()?.next().context("the name has no address")
}

#[derive(Debug, Clone)]
pub struct Group {
    pub member: u64,
    peers: Vec<String>,
    pub raft_addr: SocketAddr,
}

impl Group {
    pub fn group(&self) -> txn::Group {
        txn::Group { member: self.member, voters: (1..=self.peers.len() as u64).collect() }
    }

    /// The addresses of the others.
    pub fn others(&self) -> BTreeMap<u64, String> {
        let all = (1..).zip(self.peers.iter().cloned());
        all.filter(|(member, _)| *member != self.member).collect()
    }

    pub fn host_of(&self, member: u64) -> &str {
        self.peers[member as usize - 1].rsplit_once(':').expect("each has a port").0
    }
}
