//! What goes wrong. Each fault mends itself after a while.

use crate::executor::{self, Host, between, one_of, percent, sleep, sleep_ms};
use crate::network::Trouble;
use crate::world::{HOSTS, World};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::vfs::Fault as DiskFault;

/// A choice of faults. A run with few kinds meets their rare interleavings sooner than one with all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    Delays,
    Streams,
    Gateways,
    Leaders,
    Nodes,
    Routes,
    Everything,
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    Kill,
    /// Its disk fails or fills up, and then it is killed.
    BreakDisk,
    Pause,
    /// No server reaches it.
    Isolate,
    /// It hears no server, but they hear it.
    Deafen,
    CutFromLeader,
    CutFromGateway,
    Lag,
    BreakCalls,
    ResetStreams,
    SlowLogs,
}

#[derive(Debug, Clone, Copy)]
enum Victim {
    Leader,
    Gateway,
    Node,
}

impl Scenario {
    pub const ALL: [Scenario; 7] =
        [Self::Delays, Self::Streams, Self::Gateways, Self::Leaders, Self::Nodes, Self::Routes, Self::Everything];

    fn draw(self) -> (Fault, Victim) {
        use {Fault::*, Victim::*};
        match self {
            Self::Delays => (Lag, one_of(&[Node, Node, Gateway])),
            Self::Streams => (one_of(&[ResetStreams, ResetStreams, SlowLogs]), Gateway),
            Self::Gateways => (one_of(&[Kill, Kill, Pause, CutFromLeader]), Gateway),
            Self::Leaders => (one_of(&[Kill, BreakDisk, Pause, Pause, Isolate, Deafen]), Leader),
            Self::Nodes => (one_of(&[Kill, Kill, BreakDisk, BreakCalls, BreakCalls]), Node),
            Self::Routes => (one_of(&[CutFromLeader, CutFromLeader, CutFromGateway, Pause, Isolate]), Node),
            Self::Everything => one_of(&Self::ALL).draw(),
        }
    }

    /// Strikes once, and returns when that is mended.
    pub async fn strike(self, world: &Arc<World>) {
        let (fault, victim) = self.draw();
        let leader = world.leader().unwrap_or_else(|| one_of(&[0, 1, 2]));
        let (leader, gateway) = (Host::Server(leader), Host::Server((leader + one_of(&[1, 2])) % HOSTS));
        // A server that restarts within a leader's lease may vote at once, which the lease does not cover.
        let (host, length_ms): (Host, Range<u64>) = match (victim, self) {
            (_, Self::Delays | Self::Streams) => {
                (if let Victim::Node = victim { any_node() } else { gateway }, 500..1500)
            }
            (Victim::Node, Self::Nodes) => (any_node(), 50..600),
            (Victim::Node, _) => (any_node(), 50..4000),
            (Victim::Leader, _) => (leader, 1000..2500),
            (Victim::Gateway, _) => (gateway, 1000..4000),
        };
        let (network, length) = (&world.network, Duration::from_millis(between(length_ms)));
        let takes_process = matches!(fault, Fault::Kill | Fault::BreakDisk | Fault::Pause);
        if takes_process && !world.stricken.lock().insert(host) {
            return;
        }
        world.until_commit_at(host).await;
        sleep_ms(0..12).await;
        tracing::warn!(?fault, ?host, ?length, "a fault strikes");
        let servers = (0..HOSTS).map(Host::Server);
        match fault {
            Fault::Kill => world.kill(host),
            Fault::BreakDisk => break_disk(world, host).await,
            Fault::Pause => executor::set_paused(host, true),
            Fault::Isolate => servers.for_each(|server| network.cut(server, host, length)),
            Fault::Deafen => servers.for_each(|server| network.begin(Trouble::Cut(server, host), length)),
            Fault::CutFromLeader => network.cut(leader, host, length),
            Fault::CutFromGateway => network.cut(gateway, host, length),
            Fault::Lag => network.begin(Trouble::Lag(host), length),
            Fault::BreakCalls => network.begin(Trouble::BrokenCalls(host), length),
            Fault::ResetStreams => network.begin(Trouble::Resets, length),
            Fault::SlowLogs => network.begin(Trouble::SlowLogs, length),
        }
        sleep(length).await;
        match fault {
            Fault::Kill | Fault::BreakDisk => restart(world, host).await,
            Fault::Pause => executor::set_paused(host, false),
            _ => return,
        }
        world.stricken.lock().remove(&host);
    }
}

fn any_node() -> Host {
    Host::Node(one_of(&[0, 1, 2]))
}

async fn break_disk(world: &World, host: Host) {
    let at = between(0..4);
    let faults = [DiskFault::Crash(at), DiskFault::SyncFails(at), DiskFault::Full(at)];
    // Raft blocks its thread on a full disk.
    world.disk(host).set_fault(one_of(if let Host::Node(_) = host { &faults[..] } else { &faults[..2] }));
    sleep_ms(20..400).await;
    world.kill(host);
}

async fn restart(world: &Arc<World>, host: Host) {
    if percent(20) {
        // The power fails again during recovery.
        world.disk(host).set_fault(DiskFault::Crash(between(0..8)));
        world.start(host);
        sleep(Duration::from_micros(1)).await;
        world.kill(host);
    }
    world.start(host);
}
