//! The first bytes of a connection: which protocol they belong to, and whether the rest is encrypted. Everything else is read
//! inside TLS, once that was agreed on.

use super::failure::End;
use super::startup::{PACKET_BYTES_MAX, unsupported_version};
use bytes::BytesMut;
use futures::poll;
use network::tls::{Socket, Tls};
use std::pin::pin;
use std::task::Poll;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const SSL_REQUEST: u32 = 1234 << 16 | 5679;
const GSSENC_REQUEST: u32 = 1234 << 16 | 5680;
const REQUEST_BYTES: usize = 8;

/// The first byte of a TLS handshake, and of HTTP/2 (`PRI * HTTP/2.0`). A start-up packet begins with the zero of its length.
const TLS_HANDSHAKE: u8 = 0x16;
const HTTP2: u8 = b'P';

/// What a client wants to speak.
pub(super) enum Met {
    /// The Postgres protocol; with what was read of its start-up packet, or why the client is refused.
    Postgres(Socket, Result<BytesMut, End>),
    Http2(Socket),
}

/// `None`: there is nobody to talk to.
pub(super) async fn meet(mut socket: TcpStream, first: Option<u8>, tls: Option<&Tls>) -> Option<Met> {
    match (first?, tls) {
        (TLS_HANDSHAKE, Some(tls)) => {
            let socket = encrypted(tls, socket).await?;
            match (socket.speaks_http2(), socket.speaks_postgres()) {
                (true, _) => Some(Met::Http2(socket)),
                (_, true) => Some(Met::Postgres(socket, Ok(BytesMut::new()))),
                // Another server's client might have been sent here.
                _ => {
                    tracing::warn!(origin = ?socket.origin(), "a client began with TLS and did not say what it speaks");
                    None
                }
            }
        }
        (HTTP2, _) => Some(Met::Http2(Socket::Plain(socket))),
        _ => match asked(&mut socket, tls.is_some()).await {
            Ok(Asked::Nothing(read)) => Some(Met::Postgres(Socket::Plain(socket), Ok(read))),
            Ok(Asked::Tls) => Some(Met::Postgres(encrypted(tls?, socket).await?, Ok(BytesMut::new()))),
            Err(end) => Some(Met::Postgres(Socket::Plain(socket), Err(end))),
        },
    }
}

async fn encrypted(tls: &Tls, socket: TcpStream) -> Option<Socket> {
    let peer = socket.peer_addr().ok();
    let accepted = tls.accept_client(socket).await;
    accepted.inspect_err(|error| tracing::warn!(?peer, %error, "could not accept a TLS connection")).ok()
}

enum Asked {
    /// Encryption; it was agreed to.
    Tls,
    /// Nothing more. What was read belongs to the start-up packet.
    Nothing(BytesMut),
}

/// Answers requests for encryption. Each kind may be made once.
async fn asked(socket: &mut TcpStream, has_tls: bool) -> Result<Asked, End> {
    let (mut ssl_asked, mut gss_asked) = (false, false);
    loop {
        let mut packet = BytesMut::with_capacity(REQUEST_BYTES);
        fill(socket, &mut packet, 4).await?;
        let length = u32::from_be_bytes([packet[0], packet[1], packet[2], packet[3]]) as usize;
        // PostgreSQL hangs up too: whatever is there does not speak the protocol.
        if !(REQUEST_BYTES..=PACKET_BYTES_MAX).contains(&length) {
            return Err(End::Gone);
        }
        if length != REQUEST_BYTES {
            return Ok(Asked::Nothing(packet));
        }
        fill(socket, &mut packet, REQUEST_BYTES).await?;
        let code = u32::from_be_bytes([packet[4], packet[5], packet[6], packet[7]]);
        let asked = match code {
            SSL_REQUEST => &mut ssl_asked,
            GSSENC_REQUEST => &mut gss_asked,
            _ => return Ok(Asked::Nothing(packet)),
        };
        if std::mem::replace(asked, true) {
            return Err(unsupported_version(((code >> 16) as u16, code as u16)));
        }
        // Whoever sent these bytes did not wait to learn whether they would be encrypted.
        if let Poll::Ready(Ok(1)) = poll!(pin!(socket.peek(&mut [0]))) {
            return Err(End::violation("received unencrypted data after a request for encryption"));
        }
        let agreed = has_tls && code == SSL_REQUEST;
        socket.write_all(if agreed { b"S" } else { b"N" }).await.map_err(|_| End::Gone)?;
        if agreed {
            return Ok(Asked::Tls);
        }
    }
}

async fn fill(socket: &mut TcpStream, packet: &mut BytesMut, bytes_count: usize) -> Result<(), End> {
    let start = packet.len();
    packet.resize(bytes_count, 0);
    socket.read_exact(&mut packet[start..]).await.map(drop).map_err(|_| End::Gone)
}
