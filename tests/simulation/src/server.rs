//! A server without its data node: the coordinator, its leases and its clients, wired as the binary wires them.

use crate::client::Client;
use crate::executor::{Host, Simulated, sleep, sleep_ms, spawn, until};
use crate::network::{Trouble, lost};
use crate::node::Connection;
use crate::world::{HOSTS, World};
use bytes::Bytes;
use cluster::runtime::timeout;
use cluster::txn::{Cluster, Coordinator, Group, NodeConnector, Seat};
use consensus::Outbox;
use consensus::stepped::{Steps, without_threads};
use futures::future::BoxFuture;
use lease::{Dialer, Grantor, Leases};
use parking_lot::Mutex;
use proto::frames::{Applicant, FramePipe};
use proto::{DataNode, NodeName, Peer, PeerIdentity, Reaction, Result};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

const CLIENTS: usize = 2;
const CONNECT_INTERVAL: Duration = Duration::from_millis(200);

/// One run of a server. Only its own tasks keep it alive.
pub struct Server {
    coordinator: Arc<Coordinator>,
    grantor: Arc<Grantor>,
    cluster: Mutex<Weak<Cluster>>,
    /// The run of each other server that has introduced itself.
    admitted: Mutex<[Weak<Server>; HOSTS]>,
}

impl Server {
    /// `None` while it has no lease.
    pub fn cluster(&self) -> Option<Arc<Cluster>> {
        self.cluster.lock().upgrade().filter(|cluster| cluster.check().is_ok())
    }
}

/// The main task of the process.
pub async fn run(world: Arc<World>, index: usize) {
    let (host, lines) = (Host::Server(index), Arc::new(Lines { world: Arc::clone(&world), index }));
    let group = Group { member: index as u64 + 1, voters: (1..=HOSTS as u64).collect() };
    let addresses = (0..HOSTS).map(|other| (other as u64 + 1, other.to_string())).collect();
    let seat = Seat { group, outbox: lines.clone(), addresses, server: None };
    let (coordinator, steps) = without_threads(|| {
        let (disk, dir) = (Arc::new(world.disk(host)), Path::new("/coordinator"));
        Coordinator::open(
            disk,
            Arc::new(Simulated),
            Arc::new(Simulated),
            dir,
            seat,
            lines.clone(),
            world.options.clone(),
        )
    });
    let coordinator = match coordinator {
        Ok(coordinator) => Arc::new(coordinator),
        Err(error) => return world.check_disk_has_failed(host, &error),
    };
    let (grantor, mut leases) = (Grantor::new(Arc::clone(&coordinator)), Leases::new(Arc::clone(&coordinator), lines));
    let server = Arc::new(Server { coordinator, grantor, cluster: Mutex::default(), admitted: Mutex::default() });
    world.servers.lock()[index] = Arc::downgrade(&server);
    spawn(host, run_raft(Arc::clone(&world), Mutex::new(steps.unwrap())));
    spawn(host, admit_peers(Arc::clone(&world), Arc::clone(&server), index));
    for number in 0..CLIENTS {
        spawn(host, Client::new(&world, index, number).run());
    }
    loop {
        let cluster = match leases.renew().await {
            Ok(cluster) => cluster,
            Err(error) => return world.check_disk_has_failed(host, &error),
        };
        if let Some(sequencer) = cluster.sequencer() {
            world.count(if world.leader().is_some() { "leader beside a deposed one" } else { "leader" });
            server.grantor.open(sequencer);
        }
        world.count("lease");
        *server.cluster.lock() = Arc::downgrade(&cluster);
    }
}

async fn run_raft(world: Arc<World>, steps: Mutex<Box<dyn Steps>>) {
    loop {
        let _ = timeout(world.options.raft_tick / 2, until(|| steps.lock().is_due())).await;
        sleep_ms(if world.network.has(Trouble::SlowLogs) { 20..120 } else { 0..2 }).await;
        steps.lock().watch();
        if !steps.lock().round() {
            return;
        }
    }
}

async fn admit_peers(world: Arc<World>, server: Arc<Server>, index: usize) {
    loop {
        for other in (0..HOSTS).filter(|other| *other != index) {
            let Some(peer) = world.server(other) else { continue };
            let is_known = server.admitted.lock()[other].ptr_eq(&Arc::downgrade(&peer));
            if !is_known && !world.network.has(Trouble::Cut(Host::Server(other), Host::Server(index))) {
                let identity = Peer::introduce(&*peer.coordinator);
                Peer::found(&*server.coordinator, &identity);
                Peer::admit(&*server.coordinator, &identity).unwrap();
                server.admitted.lock()[other] = Arc::downgrade(&peer);
            }
        }
        sleep(CONNECT_INTERVAL).await;
    }
}

/// A server's ways to the other hosts. The address of a host is its index.
struct Lines {
    world: Arc<World>,
    index: usize,
}

impl Outbox for Lines {
    fn send(&self, to: u64, message: Bytes) {
        let (world, from, to) = (Arc::clone(&self.world), self.index, to as usize - 1);
        let sender = world.servers.lock()[from].clone();
        spawn(Host::Server(to), async move {
            if world.network.try_carry(Host::Server(from), Host::Server(to)).await
                && let Some(server) = world.server(to).filter(|server| server.admitted.lock()[from].ptr_eq(&sender))
            {
                Peer::receive(&*server.coordinator, &message);
            }
        });
    }
}

impl Dialer for Lines {
    fn dial<'a>(&'a self, address: &'a str, identity: PeerIdentity) -> BoxFuture<'a, Result<FramePipe>> {
        Box::pin(async move {
            let (network, other) = (&self.world.network, address.parse::<usize>().unwrap());
            let (from, to) = (Host::Server(self.index), Host::Server(other));
            network.carry(from, to).await;
            let server = self.world.server(other).filter(|_| !network.has(Trouble::NoDialing(from)));
            let grantor = Arc::clone(&server.ok_or_else(|| lost(Reaction::Retry))?.grantor);
            let (own, pipe) = network.stream(from, to);
            spawn(to, grantor.serve(Applicant { identity, pipe }));
            Ok(own)
        })
    }
}

impl NodeConnector for Lines {
    fn connect(&self, name: &NodeName, _: &str) -> Result<Arc<dyn DataNode>> {
        Ok(Arc::new(Connection::new(&self.world, Host::Server(self.index), name)))
    }
}
