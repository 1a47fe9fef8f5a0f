//! What all kinds of process share: the request to stop, the machine's disk and clock, ports, and messages to systemd.

use anyhow::{Context, bail};
use node::Disks;
use proto::{Clock, Rng, SystemClock, SystemRng};
use std::ffi::OsStr;
use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;
use storage::{RealVfs, Vfs};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// The wish to stop, shared by everything that runs. The second token asks for a drain first.
#[derive(Clone, Default)]
pub struct Stop(pub CancellationToken, CancellationToken);

impl Stop {
    /// Ctrl-C and SIGTERM ask for a clean stop.
    pub fn on_signals() -> anyhow::Result<Stop> {
        let token = CancellationToken::new();
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let asked = token.clone();
        tokio::spawn(async move {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
                () = asked.cancelled() => {}
            }
            asked.cancel();
        });
        Ok(Stop(token, CancellationToken::new()))
    }

    pub fn request(&self) {
        self.0.cancel();
    }

    /// Has the effect of SIGTERM; see `crate::drain`.
    pub fn request_drain(&self) {
        self.1.cancel();
    }

    pub async fn drain_requested(&self) {
        self.1.cancelled().await;
    }

    pub fn is_requested(&self) -> bool {
        self.0.is_cancelled()
    }

    pub async fn requested(&self) {
        self.0.cancelled().await;
    }
}

/// The three doors to the world outside, and the watch over the disks.
#[derive(Clone)]
pub struct World {
    pub vfs: Arc<dyn Vfs>,
    pub clock: Arc<dyn Clock>,
    pub rng: Arc<dyn Rng>,
    pub disks: Disks,
}

impl World {
    pub fn real() -> World {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        World { vfs: Arc::new(RealVfs), disks: Disks::new(Arc::clone(&clock)), clock, rng: Arc::new(SystemRng) }
    }
}

/// Where nothing is encrypted, an address that others can reach must be asked for twice. `accepted`: it is, or was.
pub fn guard_address(address: SocketAddr, flag: &str, accepted: bool) -> anyhow::Result<()> {
    match address.ip().is_loopback() || accepted {
        true => Ok(()),
        false => bail!(
            "{flag} {address} is reachable from other machines and nothing is encrypted; \
             protect it with --tls FILE (see `seriatim cert`), choose a loopback address, or accept it with --insecure"
        ),
    }
}

pub async fn bind(address: SocketAddr, flag: &str) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot listen on {address}; {flag} HOST:PORT chooses another address"))
}

/// One line on stdout, for people and for scripts that asked for port 0.
#[expect(clippy::print_stdout, reason = "the address is this program's output")]
pub fn announce(what: &str, address: SocketAddr) {
    println!("{what} listening on {address}");
}

/// Tells systemd, where it asked to be told: `READY=1`, `STOPPING=1`.
pub fn notify(state: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(error) = send_state(&socket, state) {
        warn!(%error, "cannot tell systemd how this process is");
    }
}

/// `socket` is a path, or `@` and a name in Linux's abstract namespace, as sd_notify(3) has it.
fn send_state(socket: &OsStr, state: &str) -> io::Result<()> {
    let sender = UnixDatagram::unbound()?;
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        let address = std::os::unix::net::SocketAddr::from_abstract_name(name)?;
        return sender.send_to_addr(state.as_bytes(), &address).map(drop);
    }
    sender.send_to(state.as_bytes(), socket).map(drop)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;
    use std::os::linux::net::SocketAddrExt;

    #[test]
    fn systemd_is_told_at_an_abstract_name() {
        let name = format!("seriatim-test-{}", std::process::id());
        let address = std::os::unix::net::SocketAddr::from_abstract_name(&name).unwrap();
        let systemd = UnixDatagram::bind_addr(&address).unwrap();
        send_state(OsStr::new(&format!("@{name}")), "READY=1").unwrap();
        let mut received = [0; 16];
        let length = systemd.recv(&mut received).unwrap();
        assert_eq!(&received[..length], b"READY=1");
    }
}
