//! A client's connection as the gRPC server takes it.

use crate::flight::FlightServer;
use crate::tls::{Origin, Socket};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// A client's connection, with what ends when it ends.
pub struct FlightConnection {
    socket: Socket,
    _held: Box<dyn Send + Sync>,
    /// Its number, and the server that is told when it closes. A data node keeps nothing for a connection, and has neither.
    served: Option<(u64, Arc<dyn FlightServer>)>,
}

/// What each call knows of its connection.
#[derive(Clone)]
pub struct CallOrigin {
    pub origin: Origin,
    pub connection: u64,
}

impl FlightConnection {
    pub fn new(socket: Socket, held: impl Send + Sync + 'static) -> FlightConnection {
        FlightConnection { socket, _held: Box::new(held), served: None }
    }

    pub(super) fn served_by(mut self, server: Arc<dyn FlightServer>, number: u64) -> FlightConnection {
        self.served = Some((number, server));
        self
    }
}

impl Drop for FlightConnection {
    fn drop(&mut self) {
        if let Some((number, server)) = &self.served {
            server.disconnected(*number);
        }
    }
}

impl Connected for FlightConnection {
    type ConnectInfo = CallOrigin;

    fn connect_info(&self) -> CallOrigin {
        CallOrigin { origin: self.socket.origin(), connection: self.served.as_ref().map_or(0, |(number, _)| *number) }
    }
}

impl AsyncRead for FlightConnection {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        pin!(&mut self.socket).poll_read(context, to)
    }
}

impl AsyncWrite for FlightConnection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        pin!(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        pin!(&mut self.socket).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        pin!(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        pin!(&mut self.socket).poll_shutdown(context)
    }
}
