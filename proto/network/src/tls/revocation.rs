//! Certificate revocation lists, held against the certificates of clients. As in PostgreSQL, a certificate is also refused
//! when its issuer has no list, or only one that has expired.
//!
//! The TLS library's own check is not used, because it rejects the version 1 lists that `openssl ca -gencrl` writes without
//! a `crlnumber`. The lists' signatures are not checked: their file is the administrator's, as that of the CAs is.

use super::signatures::signature_methods;
use super::unusable;
use proto::Result;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{CertificateError, DistinguishedName, Error};
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::revocation_list::CertificateRevocationList;

/// The lists of revoked certificates, by the encoded name of their issuer.
#[derive(Debug)]
pub(super) struct Revocations(BTreeMap<Vec<u8>, List>);

/// All lists of one issuer.
#[derive(Debug, Default)]
struct List {
    serials: BTreeSet<Vec<u8>>,
    /// Seconds since 1970.
    expires_s: i64,
}

impl Revocations {
    /// # Errors
    /// `F0000` for a PEM text with a damaged list, or without any.
    pub(super) fn read(text: &[u8]) -> Result<Revocations> {
        let mut lists = BTreeMap::<Vec<u8>, List>::new();
        for encoded in CertificateRevocationListDer::pem_slice_iter(text) {
            let encoded = encoded.map_err(|error| unusable(format!("damaged revocation list: {error}")))?;
            let (_, parsed) = CertificateRevocationList::from_der(&encoded)
                .map_err(|error| unusable(format!("damaged revocation list: {error}")))?;
            let list = lists.entry(parsed.issuer().as_raw().to_vec()).or_default();
            list.serials.extend(parsed.iter_revoked_certificates().map(|revoked| revoked.serial().to_bytes_be()));
            list.expires_s = list.expires_s.max(parsed.next_update().map_or(i64::MAX, |time| time.timestamp()));
        }
        match lists.is_empty() {
            true => Err(unusable("there is no revocation list in it")),
            false => Ok(Revocations(lists)),
        }
    }

    /// Takes those certificates that `verifier` takes and no list revokes. `authorities` is the PEM text of its CAs: it
    /// trusts an intermediate CA among them outright, so a revoked one is looked for here.
    pub(super) fn checked_after(
        mut self,
        verifier: Arc<dyn ClientCertVerifier>,
        authorities: Option<&[u8]>,
    ) -> Arc<dyn ClientCertVerifier> {
        for encoded in CertificateDer::pem_slice_iter(authorities.unwrap_or_default()).flatten() {
            if let Ok((_, authority)) = X509Certificate::from_der(&encoded)
                && self.revokes(&authority)
            {
                // Without a list, nothing that it has issued is taken.
                self.0.remove(authority.subject().as_raw());
            }
        }
        Arc::new(Unrevoked { verifier, revocations: self })
    }

    fn revokes(&self, certificate: &X509Certificate<'_>) -> bool {
        let list = self.0.get(certificate.issuer().as_raw());
        list.is_some_and(|list| list.serials.contains(&certificate.serial.to_bytes_be()))
    }

    fn check(&self, encoded: &CertificateDer<'_>, now: UnixTime) -> Result<(), CertificateError> {
        let (_, certificate) = X509Certificate::from_der(encoded).map_err(|_| CertificateError::BadEncoding)?;
        match self.0.get(certificate.issuer().as_raw()) {
            None => Err(CertificateError::UnknownRevocationStatus),
            Some(_) if self.revokes(&certificate) => Err(CertificateError::Revoked),
            Some(list) if list.expires_s < now.as_secs() as i64 => Err(CertificateError::ExpiredRevocationList),
            Some(_) => Ok(()),
        }
    }
}

#[derive(Debug)]
struct Unrevoked {
    verifier: Arc<dyn ClientCertVerifier>,
    revocations: Revocations,
}

impl ClientCertVerifier for Unrevoked {
    fn client_auth_mandatory(&self) -> bool {
        self.verifier.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.verifier.verify_client_cert(own, between, now)?;
        self.revocations.check(own, now)?;
        for certificate in between {
            self.revocations.check(certificate, now)?;
        }
        Ok(verified)
    }

    signature_methods!();
}
