//! The TCP options of a client's connection, by which a client that has vanished is noticed.

use service::TcpSettings;
use socket2::{SockRef, Socket, TcpKeepalive};
use std::io;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// A second descriptor of the connection, because the first is hidden behind TLS and split in two. The connection stays open
/// until both are dropped.
pub(super) struct Tcp {
    socket: Socket,
    /// The system's defaults, which a setting of 0 brings back.
    idle: Duration,
    interval: Duration,
    count: u32,
    check_interval: Option<Duration>,
}

impl Tcp {
    /// Turns keepalives on, as PostgreSQL does for every client.
    pub(super) fn of(stream: &TcpStream) -> io::Result<Tcp> {
        let socket = SockRef::from(stream).try_clone()?;
        socket.set_keepalive(true)?;
        Ok(Tcp {
            idle: socket.tcp_keepalive_time()?,
            interval: socket.tcp_keepalive_interval()?,
            count: socket.tcp_keepalive_retries()?,
            check_interval: None,
            socket,
        })
    }

    /// # Errors
    /// When the system refuses a value. The other values are set all the same.
    pub(super) fn set(&mut self, settings: &TcpSettings) -> io::Result<()> {
        self.check_interval = settings.check_interval;
        let set = |keepalive: TcpKeepalive| self.socket.set_tcp_keepalive(&keepalive);
        let idle = set(TcpKeepalive::new().with_time(settings.keepalives_idle.unwrap_or(self.idle)));
        let interval = set(TcpKeepalive::new().with_interval(settings.keepalives_interval.unwrap_or(self.interval)));
        let count = set(TcpKeepalive::new().with_retries(settings.keepalives_count.unwrap_or(self.count)));
        #[cfg(target_os = "linux")]
        self.socket.set_tcp_user_timeout(settings.user_timeout)?;
        idle.and(interval).and(count)
    }

    /// Returns when the client has closed the connection, even behind bytes that were not read. Without a check interval it
    /// never returns.
    pub(super) async fn closed(&self) {
        let Some(interval) = self.check_interval else { return std::future::pending().await };
        loop {
            tokio::time::sleep(interval).await;
            match self.is_closed().await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => tracing::debug!(%error, "cannot check a client's connection"),
            }
        }
    }

    async fn is_closed(&self) -> io::Result<bool> {
        let stream = TcpStream::from_std(self.socket.try_clone()?.into())?;
        Ok(stream.ready(Interest::READABLE).await?.is_read_closed())
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    /// The client's end and the server's.
    async fn connection() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (client, listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn settings_reach_the_socket_and_are_taken_back() {
        let (_client, server) = connection().await;
        let (mut tcp, socket) = (Tcp::of(&server).unwrap(), SockRef::from(&server));
        let options = || TcpSettings {
            keepalives_idle: socket.tcp_keepalive_time().ok(),
            keepalives_interval: socket.tcp_keepalive_interval().ok(),
            keepalives_count: socket.tcp_keepalive_retries().ok(),
            user_timeout: socket.tcp_user_timeout().unwrap(),
            check_interval: None,
        };
        let before = options();
        let wanted = TcpSettings {
            keepalives_idle: Some(Duration::from_secs(61)),
            keepalives_interval: Some(Duration::from_secs(7)),
            keepalives_count: Some(4),
            user_timeout: Some(Duration::from_millis(2500)),
            check_interval: None,
        };
        tcp.set(&wanted).unwrap();
        assert_eq!(options(), wanted);
        tcp.set(&TcpSettings::default()).unwrap();
        assert_eq!(options(), before);
        assert!(socket.keepalive().unwrap());
    }

    #[tokio::test]
    async fn a_close_is_noticed_behind_unread_bytes() {
        let (mut client, server) = connection().await;
        let mut tcp = Tcp::of(&server).unwrap();
        tcp.set(&TcpSettings { check_interval: Some(Duration::from_millis(1)), ..TcpSettings::default() }).unwrap();
        client.write_all(b"unread").await.unwrap();
        assert!(!tcp.is_closed().await.unwrap());
        drop(client);
        tcp.closed().await;
    }
}
