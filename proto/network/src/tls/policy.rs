//! What a server demands of its clients' TLS: the version, and whose certificates count.

use super::revocation::Revocations;
use super::{HTTP2, POSTGRES, provider, roots_of, server, unusable};
use proto::Result;
use std::sync::Arc;
use tokio_rustls::rustls::server::{ResolvesServerCert, WebPkiClientVerifier};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

/// The default takes TLS 1.2 and 1.3, and asks for no certificate.
#[derive(Debug, Clone, Default)]
pub struct ClientPolicy {
    /// Clients are asked for a certificate, and may come without.
    pub asks_for_certificate: bool,
    /// The CAs of clients' certificates, as PEM. `None`: the cluster's CA. The chain of the server's own certificate never
    /// counts, because a public CA signs for anybody.
    pub authorities: Option<Vec<u8>>,
    /// Certificate revocation lists, as PEM.
    pub revocations: Option<Vec<u8>>,
    pub needs_tls13: bool,
}

impl ClientPolicy {
    /// Returns the configuration of a server that shows this certificate.
    pub(super) fn server_config(
        &self,
        shown: &Arc<dyn ResolvesServerCert>,
        cluster_ca: Option<&Arc<RootCertStore>>,
    ) -> Result<Arc<ServerConfig>> {
        let in_setting = |name: &str, error: proto::Error| unusable(format!("cannot use {name}: {}", error.message));
        let named = self.authorities.as_deref().map(roots_of).transpose();
        let named = named.map_err(|error| in_setting("ssl_ca_file", error))?;
        let revocations = self.revocations.as_deref().map(Revocations::read).transpose();
        let revocations = revocations.map_err(|error| in_setting("ssl_crl_file", error))?;
        let builder = match self.needs_tls13 {
            true => {
                ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]).map_err(unusable)?
            }
            false => server(),
        };
        let builder = if self.asks_for_certificate {
            let roots = named.map(Arc::new).or_else(|| cluster_ca.cloned()).ok_or_else(|| {
                unusable("client certificates need a CA: set ssl_ca_file in postgresql.conf, or start with --tls")
            })?;
            let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider()).allow_unauthenticated();
            let verifier = verifier.build().map_err(unusable)?;
            builder.with_client_cert_verifier(match revocations {
                Some(revocations) => revocations.checked_after(verifier, self.authorities.as_deref()),
                None => verifier,
            })
        } else {
            builder.with_no_client_auth()
        };
        let mut config = builder.with_cert_resolver(Arc::clone(shown));
        config.alpn_protocols = vec![POSTGRES.to_vec(), HTTP2.to_vec()];
        Ok(Arc::new(config))
    }
}
