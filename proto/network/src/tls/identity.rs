//! Keys and certificates as files hold them, PEM blocks in any order: the first certificate is the machine's own, what follows
//! are those that stand behind it. Nothing of a key is ever shown.

use super::{provider, reason, unusable};
use proto::Result;
use std::net::IpAddr;
use std::sync::Arc;
use std::{fmt, io};
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::client::{WantsClientCert, WebPkiServerVerifier};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::WantsServerCert;
use tokio_rustls::rustls::{ClientConfig, ConfigBuilder, RootCertStore, ServerConfig};
use x509_parser::oid_registry::{
    OID_HASH_SHA1, OID_NIST_HASH_SHA256, OID_NIST_HASH_SHA384, OID_NIST_HASH_SHA512, OID_PKCS1_MD5WITHRSAENC,
    OID_PKCS1_RSASSAPSS, OID_PKCS1_SHA1WITHRSA, OID_PKCS1_SHA256WITHRSA, OID_PKCS1_SHA384WITHRSA,
    OID_PKCS1_SHA512WITHRSA, OID_SIG_ECDSA_WITH_SHA256, OID_SIG_ECDSA_WITH_SHA384, OID_SIG_ECDSA_WITH_SHA512,
};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};
use x509_parser::signature_algorithm::RsaSsaPssParams;

/// A machine's key, its certificate, and the CAs it trusts.
pub struct Identity {
    key: PrivateKeyDer<'static>,
    certificates: Vec<CertificateDer<'static>>,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("certificates", &self.certificates.len()).finish_non_exhaustive()
    }
}

/// What a client knows of the server's certificate: SCRAM ties the password to it (`tls-server-end-point`).
pub(super) type Binding = Arc<[u8]>;

impl Identity {
    /// `certificates` and `key` may be the same text.
    ///
    /// # Errors
    /// `F0000` for texts without a certificate or a key.
    pub fn new(certificates: &[u8], key: &[u8]) -> Result<Identity> {
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| unusable("there is no private key in it"))?;
        let certificates = CertificateDer::pem_slice_iter(certificates).collect::<std::result::Result<Vec<_>, _>>();
        let certificates = certificates.map_err(|error| unusable(format!("damaged certificate: {error}")))?;
        match certificates.is_empty() {
            true => Err(unusable("there is no certificate in it")),
            false => Ok(Identity { key, certificates }),
        }
    }

    pub(super) fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificates[0]
    }

    /// `None`: none stands behind the certificate.
    pub(super) fn authorities(&self) -> Result<Option<Arc<RootCertStore>>> {
        let mut roots = RootCertStore::empty();
        for certificate in &self.certificates[1..] {
            roots.add(certificate.clone()).map_err(unusable)?;
        }
        Ok((!roots.is_empty()).then(|| Arc::new(roots)))
    }

    /// What is shown: who asks for it has the CA itself.
    fn chain(&self) -> Vec<CertificateDer<'static>> {
        let (own, others) = self.certificates.split_first().expect("there is one");
        let between = others.iter().filter(|certificate| !is_root(certificate));
        std::iter::once(own).chain(between).cloned().collect()
    }

    pub(super) fn serve(&self, builder: ConfigBuilder<ServerConfig, WantsServerCert>) -> Result<ServerConfig> {
        builder.with_single_cert(self.chain(), self.key.clone_key()).map_err(unusable)
    }

    pub(super) fn call(&self, builder: ConfigBuilder<ClientConfig, WantsClientCert>) -> Result<ClientConfig> {
        builder.with_client_auth_cert(self.chain(), self.key.clone_key()).map_err(unusable)
    }

    /// When the certificate ends, in seconds since 1970; `None` for one that cannot be read.
    pub fn ends(&self) -> Option<i64> {
        let (_, certificate) = X509Certificate::from_der(self.certificate()).ok()?;
        Some(certificate.validity().not_after.timestamp())
    }

    /// The names and addresses it is for.
    pub fn names(&self) -> Vec<String> {
        let Ok((_, certificate)) = X509Certificate::from_der(self.certificate()) else { return Vec::new() };
        let names = certificate.subject_alternative_name().ok().flatten();
        let names = names.into_iter().flat_map(|names| names.value.general_names.iter());
        let text = |name: &GeneralName<'_>| match name {
            GeneralName::DNSName(name) => Some((*name).to_owned()),
            GeneralName::IPAddress(bytes) => match bytes.len() {
                4 => <[u8; 4]>::try_from(*bytes).ok().map(|bytes| IpAddr::from(bytes).to_string()),
                _ => <[u8; 16]>::try_from(*bytes).ok().map(|bytes| IpAddr::from(bytes).to_string()),
            },
            _ => None,
        };
        names.filter_map(text).collect()
    }

    /// What somebody would have against it who looks for this host, or for a member.
    ///
    /// # Errors
    /// The error is a sentence for the operator.
    pub fn check(&self, name: &str) -> std::result::Result<(), String> {
        let roots = self.authorities().map_err(|error| error.message)?.ok_or("there is no CA in the file")?;
        let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
        let verifier = verifier.map_err(|error| error.to_string())?;
        let name = ServerName::try_from(name).map_err(|_| format!("\"{name}\" is no host name"))?;
        let (now, chain) = (UnixTime::now(), self.chain());
        match verifier.verify_server_cert(self.certificate(), &chain[1..], &name, &[], now) {
            Ok(_) => Ok(()),
            Err(error) => Err(reason(&io::Error::other(error))),
        }
    }
}

fn is_root(certificate: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(certificate).is_ok_and(|(_, parsed)| parsed.subject() == parsed.issuer())
}

/// The certificate by the hash of its own signature, as RFC 5929 has it. `None` where it does not say which: such a connection
/// cannot be bound.
pub(super) fn binding_of(certificate: &CertificateDer<'_>) -> Option<Binding> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let signature = &parsed.signature_algorithm;
    // RSA-PSS names its hash among its parameters.
    let pss = match signature.algorithm == OID_PKCS1_RSASSAPSS {
        true => Some(RsaSsaPssParams::try_from(signature.parameters.as_ref()?).ok()?),
        false => None,
    };
    let algorithm = match &pss {
        Some(parameters) => parameters.hash_algorithm_oid().as_bytes(),
        None => signature.algorithm.as_bytes(),
    };
    let is = |known: &[x509_parser::der_parser::Oid<'_>]| known.iter().any(|oid| oid.as_bytes() == algorithm);
    // MD5 and SHA-1 are to be replaced by SHA-256.
    let sha256 = [OID_PKCS1_MD5WITHRSAENC, OID_PKCS1_SHA1WITHRSA, OID_PKCS1_SHA256WITHRSA, OID_SIG_ECDSA_WITH_SHA256];
    let hash = match () {
        () if is(&sha256) || is(&[OID_HASH_SHA1, OID_NIST_HASH_SHA256]) => &ring::digest::SHA256,
        () if is(&[OID_PKCS1_SHA384WITHRSA, OID_SIG_ECDSA_WITH_SHA384, OID_NIST_HASH_SHA384]) => &ring::digest::SHA384,
        () if is(&[OID_PKCS1_SHA512WITHRSA, OID_SIG_ECDSA_WITH_SHA512, OID_NIST_HASH_SHA512]) => &ring::digest::SHA512,
        () => return None,
    };
    Some(ring::digest::digest(hash, certificate).as_ref().into())
}

/// The common name of a client's certificate.
pub(super) fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let name = parsed.subject().iter_common_name().next()?.as_str().ok()?.to_owned();
    // PostgreSQL refuses such a name: it would end early for whoever reads it as C does.
    (!name.contains('\0')).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made by `openssl req -x509 -sha384 -sigopt rsa_padding_mode:pss`.
    const SIGNED_WITH_PSS: &str = "\
-----BEGIN CERTIFICATE-----
MIICYDCCAZWgAwIBAgIUcc/7bg1ScRgMqwCnAMYuiRref1EwQQYJKoZIhvcNAQEK
MDSgDzANBglghkgBZQMEAgIFAKEcMBoGCSqGSIb3DQEBCDANBglghkgBZQMEAgIF
AKIDAgFOMA4xDDAKBgNVBAMMA3BzczAeFw0yNjEyMjYxMjEyNTRaFw0yNjEyMjcx
MjEyNTRaMA4xDDAKBgNVBAMMA3BzczCBnzANBgkqhkiG9w0BAQEFAAOBjQAwgYkC
gYEA1lzb/96wkwcuDUJMA+Ni45vvv0Z65D5LDVqFdHvmz2QdaEIX0N0foPJC1YWq
3AIWUjMI5lkyCHecBXrkcTpt5C4FSYiThD+KmCTez1JjefpEuk/SvPlXsBEw0gBx
r1nIxjHVMb4hR4QdiuisD3HvFsTas0vvMWCbPVJHpg3zVtkCAwEAAaNTMFEwHQYD
VR0OBBYEFLjaPfW2lY5JqL0Emitfjmwt2bKZMB8GA1UdIwQYMBaAFLjaPfW2lY5J
qL0Emitfjmwt2bKZMA8GA1UdEwEB/wQFMAMBAf8wQQYJKoZIhvcNAQEKMDSgDzAN
BglghkgBZQMEAgIFAKEcMBoGCSqGSIb3DQEBCDANBglghkgBZQMEAgIFAKIDAgFO
A4GBABA8d5WqEoW3uuTnJlnenx8Cnxblwd0nZVB74lBGc0uByb6qA7JYgmjW8KxF
HFLtnSZVOdOfViaLsyACfq5DtUmsirILAWaMdAUJJP+8SHhGicH0w6IES7L5qFfm
H0XOYg2Xx6ngdRGp+Twt25HQzMKBltfT0+v6ZzjGi1e+MH3J
-----END CERTIFICATE-----
";

    #[test]
    fn a_certificate_signed_with_pss_is_bound_by_the_hash_in_its_parameters() {
        let certificate = CertificateDer::from_pem_slice(SIGNED_WITH_PSS.as_bytes()).unwrap();
        let binding = binding_of(&certificate).unwrap().iter().map(|byte| format!("{byte:02X}")).collect::<String>();
        // As `openssl x509 -fingerprint -sha384` prints it.
        let wanted = "9087F73347337A1BCC11D780EF0344322E9547FC4F5838927BDA093B39956A0CC46F11905184A02235F2B7EADA01D7E3";
        assert_eq!(binding, wanted);
    }
}
