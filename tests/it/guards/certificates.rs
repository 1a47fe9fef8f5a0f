//! Whose certificates let a client in.

use super::files::write;
use crate::security::Secured;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer,
    KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber, date_time_ymd,
};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::{PrivateKeyDer, ServerName};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion};

const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
const STARTUP: &[u8] = b"\0\0\0\x17\0\x03\0\0user\0postgres\0\0";
const AUTHENTICATION_OK: [u8; 9] = *b"R\0\0\0\x08\0\0\0\0";

struct Authority {
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new(name: &str) -> Authority {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Authority { certificate: params.self_signed(&key).unwrap(), issuer: Issuer::new(params, key) }
    }

    fn issue(&self, name: &str, serial: u64) -> (Certificate, KeyPair) {
        let (mut params, key) = (CertificateParams::new([name.to_owned()]).unwrap(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(SerialNumber::from(serial));
        (params.signed_by(&key, &self.issuer).unwrap(), key)
    }

    /// A revocation list, as PEM.
    fn revoke(&self, serial: u64) -> String {
        let revoked = RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time: date_time_ymd(2000, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2000, 1, 1),
            next_update: date_time_ymd(3000, 1, 1),
            crl_number: SerialNumber::from(1_u64),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer).unwrap().pem().unwrap()
    }
}

/// Whether `postgres` is let in with this certificate, by a server whose own is of `public`.
fn comes_in(
    server: SocketAddr,
    public: &Authority,
    (certificate, key): &(Certificate, KeyPair),
    version: &'static SupportedProtocolVersion,
) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add(public.certificate.der().clone()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate.der().clone()], PrivateKeyDer::Pkcs8(key.serialize_der().into()))
        .unwrap();
    let mut socket = TcpStream::connect(server).unwrap();
    socket.write_all(&SSL_REQUEST).unwrap();
    socket.read_exact(&mut [0]).unwrap();
    let connection = ClientConnection::new(Arc::new(config), ServerName::try_from("localhost").unwrap()).unwrap();
    let (mut stream, mut answer) = (StreamOwned::new(connection, socket), [0; 9]);
    stream.write_all(STARTUP).is_ok() && stream.read_exact(&mut answer).is_ok() && answer == AUTHENTICATION_OK
}

#[test]
fn only_unrevoked_certificates_of_the_named_ca_count() {
    let (mut secured, public, own) = (Secured::new(), Authority::new("public"), Authority::new("own"));
    let (certificate, key) = public.issue("localhost", 1);
    write(&secured, "chain.pem", &format!("{}{}", certificate.pem(), public.certificate.pem()));
    write(&secured, "key.pem", &key.serialize_pem());
    write(&secured, "own.crt", &own.certificate.pem());
    write(&secured, "own.crl", &own.revoke(200));
    write(&secured, "pg_hba.conf", "hostssl all all all cert\n");
    let (chain, key) = (secured.path("c/chain.pem"), secured.path("c/key.pem"));
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o600)).unwrap();
    let flags = ["--ssl-cert-file", chain.as_str(), "--ssl-key-file", key.as_str()];

    let error = secured.start("coordinator", "c", &flags).unwrap_err();
    assert!(error.contains("client certificates need a CA"), "{error}");
    let settings =
        "ssl = on\nssl_ca_file = 'own.crt'\nssl_crl_file = 'own.crl'\nssl_min_protocol_version = 'TLSv1.3'\n";
    write(&secured, "postgresql.conf", settings);
    let error = secured.start("coordinator", "c", &[]).unwrap_err();
    assert!(error.contains("ssl = on, but the server has no certificate"), "{error}");

    let server = secured.start("coordinator", "c", &flags).unwrap();
    assert!(comes_in(server, &public, &own.issue("postgres", 2), &TLS13));
    assert!(!comes_in(server, &public, &own.issue("postgres", 2), &TLS12));
    assert!(!comes_in(server, &public, &own.issue("postgres", 200), &TLS13));
    assert!(!comes_in(server, &public, &public.issue("postgres", 2), &TLS13));
}
