//! What a server knows of a client's connection. Access rules, the audit log and `pg_stat_ssl` read it.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

/// Where a client comes from, and what protects its connection.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Origin {
    /// `None`: from within the process.
    pub peer: Option<SocketAddr>,
    /// `None`: nothing does.
    pub tls: Option<Arc<Protection>>,
}

#[derive(Clone, PartialEq, Eq)]
pub struct Protection {
    /// `TLSv1.3`.
    pub version: String,
    /// As OpenSSL names it.
    pub cipher: String,
    pub bits: i32,
    /// Whom the client's certificate is for.
    pub client: Option<String>,
    /// What SCRAM ties the password to.
    pub binding: Option<Arc<[u8]>>,
}

impl fmt::Debug for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.version, self.cipher)
    }
}
