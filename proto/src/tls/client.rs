//! TLS as a program speaks it that is a client of the SQL port: it takes only servers whose certificates are for the host it
//! asked for, and of a CA it was given.

use super::identity::binding_of;
use super::{client_side, roots_of};
use crate::Result;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

pub type ClientStream<S> = tokio_rustls::client::TlsStream<S>;

#[derive(Clone)]
pub struct ClientTls(Arc<ClientConfig>);

impl ClientTls {
    /// # Errors
    /// `F0000` for a text without a certificate.
    pub fn trusting(authorities: &[u8]) -> Result<ClientTls> {
        let roots = roots_of(authorities)?;
        Ok(ClientTls(Arc::new(client_side().with_root_certificates(roots).with_no_client_auth())))
    }

    /// # Errors
    /// When the server is not who it should be.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        stream: S,
    ) -> io::Result<ClientStream<S>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        TlsConnector::from(Arc::clone(&self.0)).connect(name, stream).await
    }
}

/// What SCRAM binds a password to; `None` for a certificate that nothing can be bound to.
pub fn channel_binding<S>(stream: &ClientStream<S>) -> Option<Vec<u8>> {
    let certificate = stream.get_ref().1.peer_certificates()?.first()?;
    binding_of(certificate).map(|binding| binding.to_vec())
}
