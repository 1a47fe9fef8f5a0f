//! A host of its own on this machine: a network namespace behind a pair of interfaces. It takes root and `ip`.

use proto::test_mode;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

/// Hosts that reach each other, and this machine, over a bridge.
pub struct Network {
    pub hosts: Vec<Host>,
    bridge: String,
}

impl Network {
    /// Of up to five. `None` where a test may not make one.
    pub fn start(count: u32) -> Option<Network> {
        let id = next_id() % 8000;
        let address = |last: u32| format!("10.214.{}.{}", id / 32, id % 32 * 8 + last);
        let mut network = Network { hosts: Vec::new(), bridge: format!("bridge{id}") };
        let bridge = &network.bridge;
        // Else it takes the address of one of its links, and changes it with them.
        let made = ip(&["link", "add", bridge, "address", "02:00:00:00:00:01", "up", "type", "bridge"])
            && ip(&["address", "add", &format!("{}/29", address(1)), "dev", bridge]);
        made.then_some(())?;
        for number in 0..count {
            let host = Host::at(next_id(), address(1), address(2 + number), 29)?;
            ip(&["link", "set", &format!("near{}", host.id), "master", bridge]).then_some(())?;
            network.hosts.push(host);
        }
        Some(network)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        ip(&["link", "delete", &self.bridge]);
    }
}

fn next_id() -> u32 {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    (std::process::id() * 16 + TAKEN.fetch_add(1, Ordering::Relaxed)) % 16_000
}

pub struct Host {
    namespace: String,
    id: u32,
    /// This machine, as the host sees it.
    pub here: String,
    /// The host.
    pub there: String,
}

impl Host {
    /// `None` where a test may not make one.
    pub fn start() -> Option<Host> {
        let id = next_id();
        let address = |last: u32| format!("10.213.{}.{}", id / 64, id % 64 * 4 + last);
        let host = Host::at(id, address(1), address(2), 30)?;
        ip(&["address", "add", &format!("{}/30", host.here), "dev", &format!("near{id}")]).then_some(host)
    }

    fn at(id: u32, here: String, there: String, prefix_bits: u32) -> Option<Host> {
        let host = Host { namespace: format!("seriatim-{id}"), id, here, there };
        let (near, far) = (format!("near{id}"), format!("far{id}"));
        let made = ip(&["netns", "add", &host.namespace])
            && ip(&["link", "add", &near, "type", "veth", "peer", "name", &far, "netns", &host.namespace])
            && ip(&["link", "set", &near, "up"])
            && host.ip(&["address", "add", &format!("{}/{prefix_bits}", host.there), "dev", &far])
            && host.ip(&["link", "set", &far, "up"]);
        made.then_some(host)
    }

    /// A program that runs there.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.namespace, program]).env(test_mode::VARIABLE, test_mode::thresholds());
        command
    }

    /// From now on every packet is lost.
    pub fn cut_off(&self) {
        assert!(self.ip(&["link", "set", &format!("far{}", self.id), "down"]));
    }

    pub fn reconnect(&self) {
        assert!(self.ip(&["link", "set", &format!("far{}", self.id), "up"]));
    }

    /// Whether packets to the other host are lost. Clients on this machine still reach both.
    pub fn set_cut_from(&self, other: &Host, is_cut: bool) {
        assert!(self.ip(&["route", if is_cut { "add" } else { "delete" }, "blackhole", &other.there]));
    }

    fn ip(&self, args: &[&str]) -> bool {
        ip(&[&["-n", &self.namespace], args].concat())
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        ip(&["netns", "delete", &self.namespace]);
    }
}

fn ip(args: &[&str]) -> bool {
    Command::new("ip").args(args).output().is_ok_and(|output| output.status.success())
}
