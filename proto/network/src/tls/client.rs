//! TLS for a program that is a client of the SQL port, with libpq's three degrees of checking the server's certificate.

use super::identity::binding_of;
use super::signatures::signature_methods;
use super::{client_side, provider, roots_of};
use proto::Result;
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::WebPkiSupportedAlgorithms;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{ClientConfig, Error, RootCertStore};

pub type ClientStream<S> = tokio_rustls::client::TlsStream<S>;

#[derive(Clone)]
pub struct ClientTls(Arc<ClientConfig>);

impl ClientTls {
    /// Takes only a server whose certificate is of one of these CAs, and for the host that was asked for.
    ///
    /// # Errors
    /// `F0000` for a text without a certificate.
    pub fn trusting(authorities: &[u8]) -> Result<ClientTls> {
        let roots = roots_of(authorities)?;
        Ok(ClientTls(Arc::new(client_side().with_root_certificates(roots).with_no_client_auth())))
    }

    /// Takes a certificate for any host: of one of these CAs, or without them of anybody.
    ///
    /// # Errors
    /// `F0000` for a text without a certificate.
    pub fn for_any_host(authorities: Option<&[u8]>) -> Result<ClientTls> {
        let roots = authorities.map(roots_of).transpose()?;
        let verifier = Arc::new(AnyHost { roots, algorithms: provider().signature_verification_algorithms });
        Ok(ClientTls(Arc::new(
            client_side().dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth(),
        )))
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

/// The server must still have its certificate's key, which channel binding relies on.
#[derive(Debug)]
struct AnyHost {
    roots: Option<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyHost {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(roots) = &self.roots {
            let own = ParsedCertificate::try_from(own)?;
            verify_server_cert_signed_by_trust_anchor(&own, roots, between, now, self.algorithms.all)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}
