//! A client's connection on its way from the coordinator that it came to, to the one that leads. The client's TLS ends at the
//! first; where it comes from and what protects it travel along, so that access rules and channel binding mean the same on
//! every address.

use super::{error, peers, v1};
use crate::tls::{Encryption, Origin, Protection, Socket};
use crate::{Reaction, Result};
use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use std::pin::pin;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

/// The most in one message, and what waits in each direction beside the connection's window.
const PIECE_BYTES: usize = 64 << 10;

/// A client that another coordinator has passed on.
pub struct Tunneled {
    pub socket: Socket,
    pub protocol: v1::ClientProtocol,
}

/// The end at the coordinator that the client came to.
pub struct Tunnel {
    outgoing: mpsc::Sender<v1::TunnelMessage>,
    incoming: Streaming<v1::TunnelMessage>,
}

impl Tunnel {
    /// # Errors
    /// When the coordinator at `address` cannot be reached, or takes no clients this way.
    pub async fn open(
        address: &str,
        encryption: &Encryption,
        origin: &Origin,
        protocol: v1::ClientProtocol,
    ) -> Result<Tunnel> {
        let tls = origin.tls.as_deref().cloned().map(|Protection { version, cipher, bits, client, binding }| {
            v1::Protection { version, cipher, bits, client, binding: binding.as_deref().map(Bytes::copy_from_slice) }
        });
        let client = v1::Client {
            address: origin.peer.map(|peer| peer.to_string()).unwrap_or_default(),
            tls,
            protocol: protocol.into(),
        };
        let (outgoing, queue) = mpsc::channel(1);
        outgoing
            .try_send(v1::TunnelMessage { client: Some(client), bytes: Bytes::new() })
            .expect("the channel is empty");
        let incoming = peers::connect(address, encryption).await?.tunnel(ReceiverStream::new(queue)).await;
        Ok(Tunnel {
            outgoing,
            incoming: incoming.map_err(|status| error::from_status(status, Reaction::Retry))?.into_inner(),
        })
    }

    /// Until the leader hangs up, or is lost. `read` is what was taken from the socket already.
    pub async fn carry(self, socket: Socket, read: &[u8]) {
        let (Tunnel { outgoing, incoming }, (reading, writing)) = (self, tokio::io::split(socket));
        let sending = async move {
            let mut pieces = pin!(pieces(AsyncReadExt::chain(read, reading)));
            while let Some(piece) = pieces.next().await
                && outgoing.send(piece).await.is_ok()
            {}
            drop(outgoing);
            std::future::pending().await
        };
        tokio::select! {
            () = sending => {}
            () = deliver(incoming, writing) => {}
        }
    }
}

/// The leader's end: what it says to the client.
pub(super) async fn accept(
    mut incoming: Streaming<v1::TunnelMessage>,
    clients: &mpsc::Sender<Tunneled>,
) -> Result<BoxStream<'static, Result<v1::TunnelMessage, Status>>, Status> {
    let unknown = || Status::invalid_argument("a tunnel begins with the client's address");
    let v1::Client { address, tls, protocol } =
        incoming.message().await?.and_then(|first| first.client).ok_or_else(unknown)?;
    let tls = tls.map(|v1::Protection { version, cipher, bits, client, binding }| {
        Arc::new(Protection { version, cipher, bits, client, binding: binding.as_deref().map(Arc::from) })
    });
    let origin = Origin { peer: Some(address.parse().map_err(|_| unknown())?), tls };
    let (ours, theirs) = tokio::io::duplex(PIECE_BYTES);
    let taken = clients
        .send(Tunneled {
            socket: Socket::Tunnel(theirs, origin),
            protocol: protocol.try_into().map_err(|_| unknown())?,
        })
        .await;
    taken.map_err(|_| Status::unavailable("this coordinator takes no clients from others"))?;
    let (reading, writing) = tokio::io::split(ours);
    // Apart from the answers, which a client that is sending may not take. It ends when they are dropped.
    let mut delivering = tokio::task::JoinSet::new();
    delivering.spawn(deliver(incoming, writing));
    let answers = pieces(reading).map(move |piece| {
        let _owned = &delivering;
        Ok(piece)
    });
    Ok(answers.boxed())
}

fn pieces(from: impl AsyncRead + Unpin) -> impl Stream<Item = v1::TunnelMessage> {
    stream::unfold((from, BytesMut::new()), |(mut from, mut buffer)| async move {
        buffer.reserve(PIECE_BYTES);
        from.read_buf(&mut buffer).await.ok().filter(|read| *read > 0)?;
        Some((v1::TunnelMessage { client: None, bytes: buffer.split().freeze() }, (from, buffer)))
    })
}

async fn deliver(mut messages: Streaming<v1::TunnelMessage>, mut to: impl AsyncWrite + Unpin) {
    while let Ok(Some(message)) = messages.message().await
        && to.write_all(&message.bytes).await.is_ok()
        && to.flush().await.is_ok()
    {}
    // Who cannot be told has left.
    let _ = to.shutdown().await;
}
