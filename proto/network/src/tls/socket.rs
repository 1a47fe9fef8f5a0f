//! A connection with or without TLS, and what is known of it.

use super::identity::{Binding, common_name};
use proto::{Origin, Protection};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;
use tokio_rustls::rustls::{CommonState, ProtocolVersion};

pub enum Socket {
    Plain(TcpStream),
    /// The second field is what SCRAM can bind a password to.
    Tls(Box<TlsStream<TcpStream>>, Option<Binding>),
}

impl Socket {
    fn session(&self) -> Option<&CommonState> {
        match self {
            Socket::Plain(_) => None,
            Socket::Tls(stream, _) => Some(stream.get_ref().1),
        }
    }

    pub fn origin(&self) -> Origin {
        let (tcp, binding) = match self {
            Socket::Tls(stream, binding) => (stream.get_ref().0, binding.clone()),
            Socket::Plain(socket) => (socket, None),
        };
        let tls = self.session().map(|session| {
            let name = session.negotiated_cipher_suite().and_then(|suite| suite.suite().as_str()).unwrap_or_default();
            let certificate = session.peer_certificates().and_then(<[_]>::first);
            Arc::new(Protection {
                version: if session.protocol_version() == Some(ProtocolVersion::TLSv1_2) {
                    "TLSv1.2".to_owned()
                } else {
                    "TLSv1.3".to_owned()
                },
                cipher: name.replace("TLS13_", "TLS_"),
                bits: if name.contains("_128_") { 128 } else { 256 },
                client: certificate.and_then(common_name),
                binding,
            })
        });
        Origin { peer: tcp.peer_addr().ok(), tls }
    }

    /// Whether a client said that it speaks gRPC.
    pub fn speaks_http2(&self) -> bool {
        self.session().and_then(CommonState::alpn_protocol) == Some(super::HTTP2)
    }

    /// Whether a client said that it speaks the Postgres protocol.
    pub fn speaks_postgres(&self) -> bool {
        self.session().and_then(CommonState::alpn_protocol) == Some(super::POSTGRES)
    }

    /// What the other side's certificate lets it be.
    pub(super) fn proves(&self, member: super::Member) -> bool {
        let certificate = self.session().and_then(CommonState::peer_certificates).and_then(<[_]>::first);
        certificate.is_some_and(|certificate| member.is_in(certificate))
    }
}

macro_rules! on_either {
    ($self:ident, $socket:ident => $call:expr) => {
        match &mut *$self {
            Socket::Plain($socket) => $call,
            Socket::Tls($socket, _) => $call,
        }
    };
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        on_either!(self, socket => pin!(socket).poll_read(context, to))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        on_either!(self, socket => pin!(socket).poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        on_either!(self, socket => pin!(socket).poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Socket::Plain(socket) => socket.is_write_vectored(),
            Socket::Tls(socket, _) => socket.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_either!(self, socket => pin!(socket).poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_either!(self, socket => pin!(socket).poll_shutdown(context))
    }
}
