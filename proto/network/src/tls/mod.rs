//! Encrypted connections. Members of a cluster prove to each other what they are, coordinator or data node, by names in their
//! certificates; where somebody calls from plays no part. Clients see a usual TLS server.
//!
//! `identity` a machine's key and certificates, as files hold them · `verify` who may speak as a member · `socket` a connection
//! with or without TLS · `encryption` what members demand of each other · `client` the other side of the SQL port ·
//! `policy` what is demanded of clients, `revocation` which of their certificates no longer count · `arrivals` how many may
//! be on their way in · `signatures` what all verifiers share.
//!
//! It gets bytes: whoever owns the files reads them, and gives them again when they change. All listeners and callers of a
//! process share one [`Tls`], so that none keeps an old certificate.

mod arrivals;
mod client;
mod encryption;
mod identity;
mod policy;
mod revocation;
mod signatures;
mod socket;
mod verify;

pub use arrivals::{Arrival, Arrivals};
pub use client::{ClientStream, ClientTls, channel_binding};
pub use encryption::Encryption;
pub(crate) use encryption::{Caller, reason};
pub use identity::Identity;
pub use policy::ClientPolicy;
pub use socket::Socket;
pub use verify::Member;

use identity::{Binding, binding_of};
use parking_lot::RwLock;
use proto::{Error, Result, SqlState};
use std::io;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::server::ResolvesServerCert;
use tokio_rustls::rustls::{
    ClientConfig, ConfigBuilder, ConfigSide, RootCertStore, ServerConfig, WantsVerifier, WantsVersions,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// What clients of the SQL port may speak inside TLS: the Postgres protocol, or gRPC.
const POSTGRES: &[u8] = b"postgresql";
const HTTP2: &[u8] = b"h2";

/// What a machine says and demands. May be given other files at any time; connections under way keep what they have.
pub struct Tls {
    current: RwLock<Arc<Current>>,
}

#[derive(Clone)]
struct Current {
    /// The certificate that clients see.
    shown: Arc<dyn ResolvesServerCert>,
    cluster_ca: Option<Arc<RootCertStore>>,
    policy: ClientPolicy,
    /// Made of the three above.
    clients: Arc<ServerConfig>,
    /// What connections of clients can be bound to.
    binding: Option<Binding>,
    members: Option<(Arc<ServerConfig>, Arc<ClientConfig>)>,
}

impl Tls {
    /// `member` is what other members see, `client` what clients see; either may stand for both.
    ///
    /// # Errors
    /// `F0000` for keys and certificates that do not fit each other.
    pub fn new(member: Option<&Identity>, client: Option<&Identity>) -> Result<Tls> {
        Ok(Tls { current: RwLock::new(Arc::new(Current::new(member, client, ClientPolicy::default())?)) })
    }

    /// New connections use these from now on.
    ///
    /// # Errors
    /// As of [`Tls::new`]; then all stays as it is.
    pub fn renew(&self, member: Option<&Identity>, client: Option<&Identity>) -> Result<()> {
        let mut current = self.current.write();
        *current = Arc::new(Current::new(member, client, current.policy.clone())?);
        Ok(())
    }

    /// Whether members can prove what they are.
    pub fn has_members(&self) -> bool {
        self.current().members.is_some()
    }

    /// Holds new connections of clients to this policy.
    ///
    /// # Errors
    /// `F0000` when its texts cannot be used, or it asks for certificates and there is no CA; then all stays as it is.
    pub fn set_client_policy(&self, policy: ClientPolicy) -> Result<()> {
        let mut current = self.current.write();
        let clients = policy.server_config(&current.shown, current.cluster_ca.as_ref())?;
        *current = Arc::new(Current { policy, clients, ..Current::clone(&current) });
        Ok(())
    }

    fn current(&self) -> Arc<Current> {
        Arc::clone(&self.current.read())
    }

    /// The server's side of the handshake with a client.
    ///
    /// # Errors
    /// The client's.
    pub async fn accept_client(&self, socket: TcpStream) -> io::Result<Socket> {
        self.accept(socket, None).await
    }

    /// Likewise, on the HTTP port.
    ///
    /// # Errors
    /// The client's.
    pub async fn accept_http_client(&self, socket: TcpStream) -> io::Result<Socket> {
        self.accept(socket, Some(b"http/1.1")).await
    }

    async fn accept(&self, socket: TcpStream, only_protocol: Option<&[u8]>) -> io::Result<Socket> {
        let current = self.current();
        let mut config = Arc::clone(&current.clients);
        if let Some(protocol) = only_protocol {
            Arc::make_mut(&mut config).alpn_protocols = vec![protocol.to_vec()];
        }
        let stream = TlsAcceptor::from(config).accept(socket).await?;
        Ok(Socket::Tls(Box::new(stream.into()), current.binding.clone()))
    }

    async fn accept_member(&self, socket: TcpStream) -> io::Result<Socket> {
        let current = self.current();
        let (config, _) = current.members.as_ref().ok_or_else(no_members)?;
        let stream = TlsAcceptor::from(Arc::clone(config)).accept(socket).await?;
        Ok(Socket::Tls(Box::new(stream.into()), None))
    }

    /// Calls a member, which has to prove that it is one of this kind.
    async fn call(&self, socket: TcpStream, member: Member) -> io::Result<Socket> {
        let current = self.current();
        let (_, config) = current.members.as_ref().ok_or_else(no_members)?;
        let stream = TlsConnector::from(Arc::clone(config)).connect(member.server_name(), socket).await?;
        Ok(Socket::Tls(Box::new(stream.into()), None))
    }
}

fn no_members() -> io::Error {
    io::Error::other("this process has no certificate to show to other members")
}

fn unusable(what: impl std::fmt::Display) -> Error {
    Error::new(SqlState::CONFIG_FILE_ERROR, what.to_string())
}

impl Current {
    fn new(member: Option<&Identity>, client: Option<&Identity>, policy: ClientPolicy) -> Result<Current> {
        let identity = client.or(member).ok_or_else(|| unusable("TLS needs a certificate"))?;
        let shown = Arc::clone(&identity.serve(server().with_no_client_auth())?.cert_resolver);
        let binding = binding_of(identity.certificate());
        let cluster_ca = member.map(Identity::authorities).transpose()?.flatten();
        let members = member.map(|identity| {
            let roots = identity.authorities()?.ok_or_else(|| {
                unusable("the file has a certificate and no CA, by which members could tell each other from strangers")
            })?;
            let callers = server().with_client_cert_verifier(verify::callers(Arc::clone(&roots))?);
            let mut served = identity.serve(callers)?;
            served.alpn_protocols = vec![HTTP2.to_vec()];
            let called = client_side().dangerous().with_custom_certificate_verifier(verify::called(roots)?);
            let mut called = identity.call(called)?;
            called.alpn_protocols = vec![HTTP2.to_vec()];
            Ok::<_, Error>((Arc::new(served), Arc::new(called)))
        });
        let members = members.transpose()?;
        let clients = policy.server_config(&shown, cluster_ca.as_ref())?;
        Ok(Current { shown, cluster_ca, policy, clients, binding, members })
    }
}

/// The CAs in a PEM text, which must have one.
fn roots_of(text: &[u8]) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(text) {
        roots.add(certificate.map_err(|error| unusable(format!("damaged certificate: {error}")))?).map_err(unusable)?;
    }
    match roots.is_empty() {
        true => Err(unusable("there is no certificate in it")),
        false => Ok(roots),
    }
}

/// Named wherever TLS is set up: a process with two would have to choose.
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn versions<S: ConfigSide>(builder: ConfigBuilder<S, WantsVersions>) -> ConfigBuilder<S, WantsVerifier> {
    builder.with_safe_default_protocol_versions().expect("the provider knows TLS 1.2 and 1.3")
}

fn server() -> ConfigBuilder<ServerConfig, WantsVerifier> {
    versions(ServerConfig::builder_with_provider(provider()))
}

fn client_side() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    versions(ClientConfig::builder_with_provider(provider()))
}

#[cfg(test)]
mod tests;
