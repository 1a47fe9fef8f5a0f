//! A TCP relay between the servers of a cluster. It counts their messages, and delays them as a network would.
//!
//! A server advertises its data node at its own host, with the port that the node listens on. So the relay listens on the same
//! ports of a second loopback address, which needs Linux.

use anyhow::{Context, Result};
use futures::future::try_join;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

const HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const MESSAGE_BYTES_MAX: usize = 256 << 10;
/// A full queue would add to the delay, so it has room for more messages than a connection carries during one.
const QUEUED_MESSAGES_MAX: usize = 4096;

/// Dropping it closes all its ports and connections.
#[derive(Default)]
pub struct Relay {
    links: Arc<Links>,
    listeners: Mutex<JoinSet<()>>,
}

/// The state that all connections share.
#[derive(Default)]
struct Links {
    delay_ms: AtomicU64,
    messages_count: AtomicU64,
}

impl Relay {
    /// Returns the address at which the relay accepts connections for `server`.
    ///
    /// # Errors
    /// When it cannot listen there.
    pub fn open(&self, server: SocketAddr) -> Result<SocketAddr> {
        let addr = SocketAddr::from((HOST, server.port()));
        let listener = std::net::TcpListener::bind(addr).with_context(|| format!("cannot listen on {addr}"))?;
        listener.set_nonblocking(true)?;
        let accepting = accept(TcpListener::from_std(listener)?, server, Arc::clone(&self.links));
        self.listeners.lock().expect("no holder of the lock panics").spawn(accepting);
        Ok(addr)
    }

    /// Delays all further messages in both directions, so a round trip takes twice as long.
    pub fn set_delay_ms(&self, delay_ms: u64) {
        self.links.delay_ms.store(delay_ms, Ordering::Relaxed);
    }

    /// A message is what one read returns. So messages that arrive together count once, and a large one may count several times.
    pub fn messages_count(&self) -> u64 {
        self.links.messages_count.load(Ordering::Relaxed)
    }
}

async fn accept(listener: TcpListener, server: SocketAddr, links: Arc<Links>) {
    let mut connections = JoinSet::new();
    while let Ok((caller, _)) = listener.accept().await {
        connections.spawn(serve(caller, server, Arc::clone(&links)));
        // Errors are dropped, because both servers see their connection close and react to that.
        while connections.try_join_next().is_some() {}
    }
}

async fn serve(mut caller: TcpStream, server: SocketAddr, links: Arc<Links>) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    caller.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((from_caller, to_caller), (from_server, to_server)) = (caller.split(), server.split());
    try_join(forward(from_caller, to_server, &links), forward(from_server, to_caller, &links)).await.map(drop)
}

/// Reading continues while earlier messages wait, because their delays would otherwise add up.
async fn forward(mut source: ReadHalf<'_>, mut target: WriteHalf<'_>, links: &Links) -> io::Result<()> {
    let (sender, mut receiver) = mpsc::channel::<(Instant, Vec<u8>)>(QUEUED_MESSAGES_MAX);
    let read = async move {
        let mut buffer = vec![0_u8; MESSAGE_BYTES_MAX];
        loop {
            let length = source.read(&mut buffer).await?;
            if length == 0 {
                return Ok::<(), io::Error>(());
            }
            links.messages_count.fetch_add(1, Ordering::Relaxed);
            let due = Instant::now() + Duration::from_millis(links.delay_ms.load(Ordering::Relaxed));
            sender.send((due, buffer[..length].to_vec())).await.map_err(io::Error::other)?;
        }
    };
    let write = async move {
        while let Some((due, message)) = receiver.recv().await {
            // The timer rounds up to a millisecond, which would delay a link that has no delay.
            if due > Instant::now() {
                sleep_until(due).await;
            }
            target.write_all(&message).await?;
        }
        target.shutdown().await
    };
    try_join(read, write).await.map(drop)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_directions_are_delayed_and_counted() -> Result<()> {
        let (relay, listener) = (Relay::default(), TcpListener::bind("127.0.0.1:0").await?);
        let mut caller = TcpStream::connect(relay.open(listener.local_addr()?)?).await?;
        let (mut server, _) = listener.accept().await?;
        relay.set_delay_ms(20);
        let started = Instant::now();
        caller.write_u8(1).await?;
        assert_eq!(server.read_u8().await?, 1);
        server.write_u8(2).await?;
        drop(server);
        let mut answer = Vec::new();
        caller.read_to_end(&mut answer).await?;
        assert_eq!((answer, relay.messages_count()), (vec![2], 2));
        assert!(started.elapsed() >= Duration::from_millis(40));
        Ok(())
    }
}
