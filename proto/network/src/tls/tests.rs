//! Who is let in with which certificate, and what becomes of connections that are no TLS.

use super::*;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

struct Authority {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

fn authority() -> Authority {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    Authority { pem: params.self_signed(&key).unwrap().pem(), issuer: Issuer::new(params, key) }
}

impl Authority {
    fn issue(&self, names: &[&str], ended_days_ago: i64) -> Identity {
        let mut params =
            CertificateParams::new(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).unwrap();
        params.distinguished_name.push(DnType::CommonName, "it");
        if ended_days_ago > 0 {
            params.not_before = time::OffsetDateTime::now_utc() - time::Duration::days(400);
            params.not_after = time::OffsetDateTime::now_utc() - time::Duration::days(ended_days_ago);
        }
        let key = KeyPair::generate().unwrap();
        let own = params.signed_by(&key, &self.issuer).unwrap().pem();
        let text = format!("{}{own}{}", key.serialize_pem(), self.pem);
        Identity::new(text.as_bytes(), text.as_bytes()).unwrap()
    }
}

fn member(identity: &Identity) -> Encryption {
    Encryption::new(Some(Arc::new(Tls::new(Some(identity), None).unwrap())), false)
}

/// What the called side knows of the caller, and why it was refused by either.
async fn met(called: &Encryption, caller: &Encryption, kind: Member) -> std::result::Result<Caller, String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let calling = async {
        let socket = TcpStream::connect(address).await.unwrap();
        let mut socket = match caller.call(socket, kind).await {
            Ok(Some(socket)) => socket,
            Ok(None) => Socket::Plain(TcpStream::connect(address).await.unwrap()),
            Err(error) => return Err(format!("caller: {}", reason(&error))),
        };
        socket.write_all(b"hello").await.map_err(|error| reason(&error))?;
        let mut answer = [0; 5];
        socket.read_exact(&mut answer).await.map(drop).map_err(|error| format!("caller: {}", reason(&error)))
    };
    let listening = async {
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            let accepted = called.accept(socket).await.map_err(|error| format!("called: {}", reason(&error)));
            let Ok((mut socket, caller)) = accepted else { return accepted.map(|(_, caller)| caller) };
            let mut hello = [0; 5];
            // One that found no TLS comes back without.
            if socket.read_exact(&mut hello).await.is_ok() && hello == *b"hello" {
                socket.write_all(b"hello").await.unwrap();
                return Ok(caller);
            }
        }
    };
    let (calling, listening) = tokio::join!(calling, listening);
    match (calling, listening) {
        (_, Err(error)) | (Err(error), _) => Err(error),
        (Ok(()), Ok(caller)) => Ok(caller),
    }
}

#[tokio::test]
async fn members_know_each_other_by_what_their_certificates_are_for() {
    let ca = authority();
    let coordinator = member(&ca.issue(&["a.example.com", Member::Coordinator.name()], 0));
    let node = member(&ca.issue(&["10.0.0.7", Member::Node.name()], 0));
    let both = member(&ca.issue(&[Member::Coordinator.name(), Member::Node.name()], 0));
    let caller = met(&node, &coordinator, Member::Node).await.unwrap();
    assert!(caller.is(Member::Coordinator) && !caller.is(Member::Node));
    let caller = met(&node, &node, Member::Node).await.unwrap();
    assert!(caller.is(Member::Node) && !caller.is(Member::Coordinator));
    let caller = met(&both, &both, Member::Coordinator).await.unwrap();
    assert!(caller.is(Member::Node) && caller.is(Member::Coordinator));
    // A stolen node's certificate does not make it a coordinator.
    assert!(met(&node, &coordinator, Member::Coordinator).await.is_err());
}

#[tokio::test]
async fn strangers_are_refused_and_told_apart() {
    let (ca, other) = (authority(), authority());
    let node = member(&ca.issue(&[Member::Node.name()], 0));
    let coordinator = ca.issue(&[Member::Coordinator.name()], 0);
    let stranger = member(&other.issue(&[Member::Coordinator.name(), Member::Node.name()], 0));
    let client = member(&ca.issue(&["somebody.example.com"], 0));
    for (called, caller) in [(&node, &stranger), (&stranger, &node), (&node, &client), (&node, &Encryption::default())]
    {
        assert!(met(called, caller, Member::Node).await.is_err());
    }
    assert!(met(&node, &client, Member::Node).await.unwrap_err().contains("for neither"), "it is told what lacks");
    assert!(met(&node, &Encryption::default(), Member::Node).await.unwrap_err().contains("speaks no TLS"));
    let tls = Tls::new(Some(&coordinator), None).unwrap();
    assert!(tls.renew(Some(&other.issue(&["x"], 0)), None).is_ok(), "other files at any time");
}

#[tokio::test]
async fn a_cluster_changes_over_member_by_member() {
    let ca = authority();
    let identity = ca.issue(&[Member::Coordinator.name(), Member::Node.name()], 0);
    let changing = Encryption::new(Some(Arc::new(Tls::new(Some(&identity), None).unwrap())), true);
    let plain = Encryption::default();
    for (called, caller) in
        [(&changing, &plain), (&plain, &changing), (&changing, &changing), (&member(&identity), &changing)]
    {
        assert!(met(called, caller, Member::Node).await.is_ok());
    }
    let elsewhere = Encryption::default().to_coordinators_of(Some(Arc::new(|machine| !machine.is_loopback())));
    let caller = met(&elsewhere, &plain, Member::Node).await.unwrap();
    assert!(!caller.is(Member::Coordinator) && caller.is(Member::Node), "nodes fetch rows from each other");
}

#[tokio::test]
async fn a_certificate_that_ended_last_week_does_not_stop_a_cluster() {
    let ca = authority();
    let names = [Member::Coordinator.name(), Member::Node.name()];
    let (good, late, too_late) = (ca.issue(&names, 0), ca.issue(&names, 7), ca.issue(&names, 40));
    for (a, b) in [(&good, &late), (&late, &good)] {
        assert!(met(&member(a), &member(b), Member::Node).await.is_ok());
    }
    assert!(met(&member(&good), &member(&too_late), Member::Node).await.is_err());
    assert!(late.check("coordinator.seriatim.internal").is_err(), "clients take none");
}

#[test]
fn what_does_not_fit_is_refused_in_words() {
    let ca = authority();
    let key = KeyPair::generate().unwrap().serialize_pem();
    for (certificates, key, wanted) in
        [("", key.as_str(), "no certificate"), (&ca.pem, "", "no private key"), ("nothing", &ca.pem, "no private key")]
    {
        let error = Identity::new(certificates.as_bytes(), key.as_bytes()).unwrap_err();
        assert!(error.message.contains(wanted), "{}", error.message);
    }
    let alone = Identity::new(ca.pem.as_bytes(), key.as_bytes()).unwrap();
    assert!(Tls::new(None, Some(&alone)).is_err(), "the key is of another certificate");
}
