//! Who may speak as a member: whoever has a certificate of the cluster's CA with the name of its kind in it. Hosts and addresses
//! do not matter, so machines may move and be renamed.

use super::signatures::signature_methods;
use super::{provider, unusable};
use proto::Result;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{CertificateError, DistinguishedName, Error, RootCertStore};

/// A cluster does not stop because nobody renewed a certificate in time.
const GRACE: Duration = Duration::from_secs(30 * 24 * 3600);

/// What a machine can be in a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Member {
    Coordinator,
    Node,
}

impl Member {
    /// What its certificate must be for.
    pub fn name(self) -> &'static str {
        match self {
            Member::Coordinator => "coordinator.seriatim.internal",
            Member::Node => "node.seriatim.internal",
        }
    }

    pub(super) fn server_name(self) -> ServerName<'static> {
        ServerName::try_from(self.name()).expect("it is a name")
    }

    /// Whether the certificate lets its owner speak as this.
    pub(super) fn is_in(self, certificate: &CertificateDer<'_>) -> bool {
        let parsed = ParsedCertificate::try_from(certificate);
        parsed.is_ok_and(|parsed| verify_server_name(&parsed, &self.server_name()).is_ok())
    }
}

/// Whose certificates are good for calling a member. What they may call depends on their names.
pub(super) fn callers(roots: Arc<RootCertStore>) -> Result<Arc<dyn ClientCertVerifier>> {
    let inner = WebPkiClientVerifier::builder_with_provider(roots, provider()).build().map_err(unusable)?;
    Ok(Arc::new(Callers(inner)))
}

/// Whose certificates are good for being called.
pub(super) fn called(roots: Arc<RootCertStore>) -> Result<Arc<dyn ServerCertVerifier>> {
    let inner = WebPkiServerVerifier::builder_with_provider(roots, provider()).build().map_err(unusable)?;
    Ok(Arc::new(Called(inner)))
}

/// Looks once more, at an earlier time, when a certificate has ended.
fn patiently<T>(now: UnixTime, verify: impl Fn(UnixTime) -> Result<T, Error>) -> Result<T, Error> {
    let ended = |error: &Error| {
        matches!(error, Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }))
    };
    match verify(now) {
        Err(error) if ended(&error) => {
            let earlier = Duration::from_secs(now.as_secs()).saturating_sub(GRACE);
            let verified = verify(UnixTime::since_unix_epoch(earlier)).map_err(|_| error)?;
            tracing::error!("the certificate of a member has ended: it is accepted for 30 days more; renew it");
            Ok(verified)
        }
        outcome => outcome,
    }
}

#[derive(Debug)]
struct Callers(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for Callers {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        patiently(now, |now| self.0.verify_client_cert(own, between, now))
    }

    signature_methods!();
}

#[derive(Debug)]
struct Called(Arc<WebPkiServerVerifier>);

impl ServerCertVerifier for Called {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        patiently(now, |now| self.0.verify_server_cert(own, between, name, ocsp, now))
    }

    signature_methods!();
}
