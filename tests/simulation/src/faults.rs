//! What goes wrong. Each fault mends itself after a while.

use crate::executor::{self, Host, between, now, one_of, percent, sleep, sleep_ms};
use crate::network::Trouble;
use crate::server;
use crate::workload::Workload;
use crate::world::{MACHINES_MAX, World};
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
    PowerCuts,
    Everything,
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    Kill,
    /// Its machine loses power, and sometimes all others do too.
    CutPower,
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
    pub const ALL: [Scenario; 8] = [
        Self::Delays,
        Self::Streams,
        Self::Gateways,
        Self::Leaders,
        Self::Nodes,
        Self::Routes,
        Self::PowerCuts,
        Self::Everything,
    ];

    /// Whether two faults strike at once. Otherwise that would often leave no majority, and nothing to check.
    pub fn overlaps(self) -> bool {
        matches!(self, Self::Delays | Self::Streams | Self::Nodes | Self::Everything)
    }

    fn draw(self) -> (Fault, Victim) {
        use {Fault::*, Victim::*};
        match self {
            Self::Delays => (Lag, one_of(&[Node, Node, Gateway])),
            Self::Streams => (one_of(&[ResetStreams, ResetStreams, SlowLogs]), Gateway),
            Self::Gateways => (one_of(&[Kill, Kill, Pause, CutFromLeader]), Gateway),
            Self::Leaders => (one_of(&[Kill, BreakDisk, Pause, Pause, Isolate, Deafen]), Leader),
            Self::Nodes => (one_of(&[Kill, Kill, BreakDisk, BreakCalls, BreakCalls]), Node),
            Self::Routes => (one_of(&[CutFromLeader, CutFromLeader, CutFromGateway, Pause, Isolate]), Node),
            Self::PowerCuts => (CutPower, Node),
            Self::Everything => one_of(&Self::ALL).draw(),
        }
    }

    /// Strikes once, and returns when that is mended.
    pub async fn strike(self, world: &Arc<World>) {
        if world.workload == Workload::Zones && percent(40) {
            return strike_zone(world).await;
        }
        let (fault, victim) = self.draw();
        let machines = world.machines();
        let (leader, any) = (world.leader().unwrap_or_else(|| one_of(&machines)), one_of(&machines));
        let others = machines.iter().copied().filter(|index| *index != leader).collect::<Vec<_>>();
        let gateway = Host::Server(if others.is_empty() { leader + 1 } else { one_of(&others) });
        let (leader, node) = (Host::Server(leader), Host::Node(any));
        // A server that restarts within a leader's assurance may vote at once, which that does not cover.
        let (host, length_ms): (Host, Range<u64>) = match (victim, self) {
            _ if matches!(fault, Fault::CutPower) => (node, 1000..1500),
            (_, Self::Delays | Self::Streams) => (if let Victim::Node = victim { node } else { gateway }, 500..1500),
            (Victim::Node, Self::Nodes) => (node, 50..600),
            (Victim::Node, _) => (node, 50..4000),
            (Victim::Leader, _) => (leader, 1000..2500),
            (Victim::Gateway, _) => (gateway, 1000..4000),
        };
        let (network, length) = (&world.network, Duration::from_millis(between(length_ms)));
        let taken = match fault {
            Fault::Kill | Fault::BreakDisk | Fault::Pause => vec![host],
            Fault::CutPower if percent(25) => machines.iter().copied().flat_map(Host::of_machine).collect(),
            Fault::CutPower => Host::of_machine(any).to_vec(),
            _ => Vec::new(),
        };
        let is_absent = others.is_empty() && host == gateway;
        if is_absent || taken.iter().any(|host| world.stricken.lock().contains(host)) {
            return;
        }
        world.stricken.lock().extend(&taken);
        world.until_critical_step(host).await;
        sleep_ms(0..12).await;
        tracing::warn!(?fault, ?host, ?taken, ?length, "a fault strikes");
        let servers = (0..MACHINES_MAX).map(Host::Server);
        match fault {
            Fault::Kill => world.kill(host, percent(50)),
            Fault::CutPower => taken.iter().for_each(|host| world.kill(*host, true)),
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
        for host in taken {
            match fault {
                Fault::Pause => executor::set_paused(host, false),
                _ => restart(world, host).await,
            }
            world.stricken.lock().remove(&host);
        }
    }
}

/// A whole zone loses its power, or its lines to the other zones.
async fn strike_zone(world: &Arc<World>) {
    let zone = world.zone_around(one_of(&world.machines()));
    if zone.iter().any(|host| world.stricken.lock().contains(host)) {
        return;
    }
    world.stricken.lock().extend(&zone);
    world.until_critical_step(one_of(&zone)).await;
    let (loses_power, length) = (percent(50), Duration::from_millis(between(1000..4000)));
    tracing::warn!(?zone, loses_power, ?length, "a zone fails");
    world.count("zone failed");
    for host in &zone {
        if loses_power {
            world.kill(*host, true);
        } else {
            let outside = (0..MACHINES_MAX).flat_map(Host::of_machine).filter(|other| !zone.contains(other));
            outside.for_each(|other| world.network.cut(*host, other, length));
        }
    }
    sleep(length).await;
    for host in zone {
        if loses_power {
            restart(world, host).await;
        }
        world.stricken.lock().remove(&host);
    }
}

/// Lets the wall clock of one machine jump away and back. The majority is always right.
pub async fn upset_clock_until(world: &World, end: Duration) {
    let index = world.leader().filter(|_| percent(70)).unwrap_or_else(|| one_of(&world.machines()));
    while now() < end {
        for minutes in [one_of(&[10, 120, -10, -120]), 0] {
            sleep_ms(100..2000).await;
            tracing::warn!(machine = index, minutes, "a clock jumps");
            Host::of_machine(index).into_iter().for_each(|host| executor::set_clock_error(host, minutes * 60_000_000));
        }
    }
}

async fn break_disk(world: &World, host: Host) {
    let at = between(0..4);
    let faults = [DiskFault::Crash(at), DiskFault::SyncFails(at), DiskFault::Full(at)];
    // Raft blocks its thread on a full disk.
    world.disk(host).set_fault(one_of(if let Host::Node(_) = host { &faults[..] } else { &faults[..2] }));
    sleep_ms(20..400).await;
    world.kill(host, percent(50));
}

async fn restart(world: &Arc<World>, host: Host) {
    if percent(20) {
        // The power fails again during recovery.
        world.disk(host).set_fault(DiskFault::Crash(between(0..8)));
        server::start(world, host);
        sleep(Duration::from_micros(1)).await;
        world.kill(host, percent(50));
    }
    server::start(world, host);
}
