//! The two messages a client sends and our answers.
//!
//! ```text
//! C: n,,n=,r=<client nonce>                                the role is the start-up packet's; n= is ignored
//! S: r=<client nonce><our nonce>,s=<salt>,i=<iterations>
//! C: c=biws,r=<both nonces>,p=<proof>                      c= is base64 of the header sent first
//! S: v=<server signature>
//! ```
//!
//! With channel binding the header is `p=tls-server-end-point,,`, and `c=` has the hash of the server's certificate behind it:
//! the proof is of no use to somebody in between, who has another certificate.

use super::{Key, Verifier, hmac_sha256, sha256};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use proto::{Error, Rng, SqlState};
use subtle::ConstantTimeEq;

pub const MECHANISM: &str = "SCRAM-SHA-256";
pub const MECHANISM_PLUS: &str = "SCRAM-SHA-256-PLUS";

/// What a connection can be bound to.
#[derive(Debug, Clone, Copy)]
pub enum Binding<'a> {
    /// Nothing: it is not encrypted.
    None,
    /// The client could have had it.
    Offered,
    /// To this hash of our certificate.
    Chosen(&'a [u8]),
}

/// The hash of the server's certificate.
const BINDING_TYPE: &str = "tls-server-end-point";

/// Encoded it makes 24 characters.
const NONCE_BYTES: usize = 18;

/// A check in progress: the client's first message was answered.
pub struct Exchange<'a> {
    verifier: &'a Verifier,
    /// What `c=` must hold: the header of the client's first message, and what the connection is bound to.
    header: Vec<u8>,
    bound: bool,
    client_first_bare: String,
    server_first: String,
    nonce: String,
}

/// How a well-formed exchange ended.
#[derive(Debug, PartialEq, Eq)]
pub enum Proof {
    /// The client knows the password; it is shown that we do too.
    Right {
        server_final: String,
    },
    Wrong,
}

fn malformed(detail: impl Into<String>) -> Error {
    Error::new(SqlState::PROTOCOL_VIOLATION, "malformed SCRAM message").detail(detail)
}

/// `<name>=<value>` up to the next comma; the value and what follows the comma.
fn attribute(name: char, message: &str) -> Result<(&str, Option<&str>), Error> {
    let value = message.strip_prefix(name).and_then(|rest| rest.strip_prefix('='));
    let value = value.ok_or_else(|| malformed(format!("Expected attribute \"{name}\".")))?;
    match value.split_once(',') {
        Some((value, rest)) => Ok((value, Some(rest))),
        None => Ok((value, None)),
    }
}

fn next(rest: Option<&str>, name: char) -> Result<&str, Error> {
    rest.ok_or_else(|| malformed(format!("Attribute \"{name}\" is missing.")))
}

impl<'a> Exchange<'a> {
    /// Reads the client's first message.
    ///
    /// # Errors
    /// `08P01` for one that is malformed or asks for another channel binding, `28000` when somebody has hidden from the client
    /// that there is one, `0A000` for an authorization identity or a mandatory extension.
    pub fn start(
        verifier: &'a Verifier,
        client_first: &str,
        binding: Binding<'_>,
        rng: &dyn Rng,
    ) -> Result<Self, Error> {
        let (header, bare) = gs2_header(client_first, binding)?;
        if bare.starts_with("m=") {
            let message = "client requires an unsupported SCRAM extension";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .hint("Configure the client for SCRAM-SHA-256 without extensions."));
        }
        let (_ignored_user, rest) = attribute('n', bare)?;
        let (client_nonce, _optional_extensions) = attribute('r', next(rest, 'r')?)?;
        if client_nonce.is_empty() || !client_nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Error::new(SqlState::PROTOCOL_VIOLATION, "non-printable characters in SCRAM nonce"));
        }
        let mut own_nonce = [0; NONCE_BYTES];
        rng.fill(&mut own_nonce);
        let nonce = format!("{client_nonce}{}", BASE64.encode(own_nonce));
        let salt = BASE64.encode(&verifier.salt);
        let server_first = format!("r={nonce},s={salt},i={}", verifier.iterations_count);
        let bound = matches!(binding, Binding::Chosen(_));
        Ok(Exchange { verifier, header, bound, client_first_bare: bare.to_owned(), server_first, nonce })
    }

    /// Our answer to the first message.
    pub fn server_first(&self) -> &str {
        &self.server_first
    }

    /// Reads the client's last message. Takes the same time for a right proof and a wrong one.
    ///
    /// # Errors
    /// `08P01` for a malformed one, a nonce that is not ours or another channel binding than announced.
    pub fn finish(self, client_final: &str) -> Result<Proof, Error> {
        let (binding, rest) = attribute('c', client_final)?;
        if binding != BASE64.encode(&self.header) {
            if self.bound {
                return Err(Error::new(
                    SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                    "SCRAM channel binding check failed",
                ));
            }
            let message = "unexpected SCRAM channel-binding attribute in client-final-message";
            return Err(Error::new(SqlState::PROTOCOL_VIOLATION, message));
        }
        let (nonce, rest) = attribute('r', next(rest, 'r')?)?;
        if nonce != self.nonce {
            let message = "invalid SCRAM response";
            return Err(Error::new(SqlState::PROTOCOL_VIOLATION, message).detail("Nonce does not match."));
        }
        // Optional extensions may stand between nonce and proof; the proof is last.
        let rest = next(rest, 'p')?;
        let proof_start = if rest.starts_with("p=") { 0 } else { rest.rfind(",p=").map_or(0, |comma| comma + 1) };
        let (proof, garbage) = attribute('p', &rest[proof_start..])?;
        if garbage.is_some() {
            return Err(malformed("Garbage found at the end of client-final-message."));
        }
        let proof = BASE64.decode(proof).ok().and_then(|proof| Key::try_from(proof).ok());
        let proof = proof.ok_or_else(|| malformed("Malformed proof in client-final-message."))?;

        let without_proof = client_final.len() - (rest.len() - proof_start) - 1;
        let signed: [&[u8]; 5] = [
            self.client_first_bare.as_bytes(),
            b",",
            self.server_first.as_bytes(),
            b",",
            &client_final.as_bytes()[..without_proof],
        ];
        let client_signature = hmac_sha256(&self.verifier.stored_key, &signed);
        let mut client_key = proof;
        client_key.iter_mut().zip(client_signature).for_each(|(byte, mask)| *byte ^= mask);
        let server_signature = hmac_sha256(&self.verifier.server_key, &signed);
        match bool::from(sha256(&client_key).ct_eq(&self.verifier.stored_key)) {
            true => Ok(Proof::Right { server_final: format!("v={}", BASE64.encode(server_signature)) }),
            false => Ok(Proof::Wrong),
        }
    }
}

/// What `c=` must hold, and the message behind its header.
fn gs2_header<'a>(client_first: &'a str, binding: Binding<'_>) -> Result<(Vec<u8>, &'a str), Error> {
    let (header, rest) = match (client_first.bytes().next(), binding) {
        (Some(b'n'), Binding::Chosen(_)) => {
            return Err(malformed(
                "The client selected SCRAM-SHA-256-PLUS, but the SCRAM message does not include channel binding data.",
            ));
        }
        (Some(b'n'), _) => (b"n,,".to_vec(), &client_first[1..]),
        // The client could bind, and believes that we cannot.
        (Some(b'y'), Binding::None) => (b"y,,".to_vec(), &client_first[1..]),
        (Some(b'y'), _) => {
            let detail = "The client supports SCRAM channel binding but thinks the server does not.  However, this server \
                          does support channel binding.";
            let message = "SCRAM channel binding negotiation error";
            return Err(Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message).detail(detail));
        }
        (Some(b'p'), Binding::Chosen(bound)) => {
            let kind = client_first[1..].strip_prefix('=').and_then(|rest| rest.split_once(','));
            let (kind, _) = kind.ok_or_else(|| malformed("Expected attribute \"p\"."))?;
            if kind != BINDING_TYPE {
                let message = format!("unsupported SCRAM channel-binding type \"{kind}\"");
                return Err(Error::new(SqlState::PROTOCOL_VIOLATION, message));
            }
            let header = [b"p=", kind.as_bytes(), b",,", bound].concat();
            (header, &client_first["p=".len() + kind.len()..])
        }
        (Some(b'p'), _) => {
            return Err(malformed(
                "The client selected SCRAM-SHA-256 without channel binding, but the SCRAM message includes channel \
                 binding data.",
            ));
        }
        _ => return Err(malformed("Unexpected channel-binding flag.")),
    };
    let Some(rest) = rest.strip_prefix(',') else {
        return Err(malformed("Comma expected."));
    };
    if rest.starts_with('a') {
        let message = "client uses authorization identity, but it is not supported";
        return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .hint("Log in without an authorization identity, and then use SET ROLE."));
    }
    match rest.strip_prefix(',') {
        Some(bare) => Ok((header, bare)),
        None => Err(malformed("Unexpected attribute in client-first-message.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ring::pbkdf2;

    /// The server nonce of RFC 7677's example cannot be drawn (it is no base64 of 18 bytes), so the exchange is set up
    /// behind its first step.
    fn rfc_exchange(verifier: &Verifier) -> Exchange<'_> {
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        Exchange {
            verifier,
            header: b"n,,".to_vec(),
            bound: false,
            client_first_bare: "n=user,r=rOprNGfwEbeRWgbNEkqO".to_owned(),
            server_first: format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"),
            nonce: nonce.to_owned(),
        }
    }

    fn verifier(password: &str) -> Verifier {
        let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let mut salted = [0; 32];
        let count = 4096.try_into().unwrap();
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, count, &salt, password.as_bytes(), &mut salted);
        Verifier {
            iterations_count: count,
            salt,
            stored_key: sha256(&hmac_sha256(&salted, &[b"Client Key"])),
            server_key: hmac_sha256(&salted, &[b"Server Key"]),
        }
    }

    const RFC_FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                             p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    #[test]
    fn the_example_of_rfc_7677_is_accepted() {
        let server_final = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=".to_owned();
        let proof = rfc_exchange(&verifier("pencil")).finish(RFC_FINAL).unwrap();
        assert_eq!(proof, Proof::Right { server_final });
    }

    #[test]
    fn another_password_does_not_prove_it() {
        assert_eq!(rfc_exchange(&verifier("pencils")).finish(RFC_FINAL).unwrap(), Proof::Wrong);
        assert_eq!(rfc_exchange(&Verifier::mock(b"secret", "user")).finish(RFC_FINAL).unwrap(), Proof::Wrong);
    }

    #[test]
    fn malformed_last_messages_are_refused() {
        let verifier = verifier("pencil");
        for bad in [
            String::new(),
            "c=biws".to_owned(),
            RFC_FINAL.replace("biws", "eSws"),
            RFC_FINAL.replace("biws", ""),
            RFC_FINAL.replace("k0,", "k1,"),
            RFC_FINAL.replace("k0,", "k,"),
            RFC_FINAL.replace("VQ=", ""),
            RFC_FINAL.replace("VQ=", "VQ!"),
            RFC_FINAL.replace("dHzb", ""),
            RFC_FINAL.replace(",p=", ",q="),
            format!("{RFC_FINAL},x=y"),
            format!("{RFC_FINAL}\0"),
        ] {
            let error = rfc_exchange(&verifier).finish(&bad).unwrap_err();
            assert_eq!(error.code, SqlState::PROTOCOL_VIOLATION, "{bad}");
        }
    }

    #[test]
    fn malformed_first_messages_are_refused() {
        let verifier = verifier("pencil");
        let start = |message: &str| Exchange::start(&verifier, message, Binding::None, &proto::SystemRng).map(|_| ());
        assert_eq!(start("n,,n=,r=abc"), Ok(()));
        assert_eq!(start("y,,n=,r=abc"), Ok(()));
        let refused = [
            ("", "08P01"),
            ("n", "08P01"),
            ("n,", "08P01"),
            ("n,,", "08P01"),
            ("n,,n=", "08P01"),
            ("n,,n=,r=", "08P01"),
            ("n,,n=,r=a\u{7}", "08P01"),
            ("n,,n=,s=abc", "08P01"),
            ("x,,n=,r=abc", "08P01"),
            ("p=tls-server-end-point,,n=,r=abc", "08P01"),
            ("p=tls-unique,,n=,r=abc", "08P01"),
            ("n,a=postgres,n=,r=abc", "0A000"),
            ("n,,m=ext,n=,r=abc", "0A000"),
        ];
        for (message, code) in refused {
            assert_eq!(start(message).unwrap_err().code.as_str(), code, "{message}");
        }
    }

    #[test]
    fn a_bound_connection_is_proved_with_the_servers_certificate() {
        let verifier = verifier("pencil");
        let start = |message: &str, binding| Exchange::start(&verifier, message, binding, &proto::SystemRng);
        let first = "p=tls-server-end-point,,n=,r=abc";
        let finish = |certificate: &str| {
            let exchange = start(first, Binding::Chosen(b"hash")).unwrap();
            let binding = BASE64.encode(format!("p=tls-server-end-point,,{certificate}"));
            let without_proof = format!("c={binding},r={}", exchange.nonce);
            let signed = format!("n=,r=abc,{},{without_proof}", exchange.server_first);
            let mut salted = [0; 32];
            let salt = &verifier.salt;
            pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, verifier.iterations_count, salt, b"pencil", &mut salted);
            let mut proof = hmac_sha256(&salted, &[b"Client Key"]);
            let signature = hmac_sha256(&verifier.stored_key, &[signed.as_bytes()]);
            proof.iter_mut().zip(signature).for_each(|(byte, mask)| *byte ^= mask);
            exchange.finish(&format!("{without_proof},p={}", BASE64.encode(proof)))
        };
        assert!(matches!(finish("hash"), Ok(Proof::Right { .. })));
        assert_eq!(finish("other").unwrap_err().message, "SCRAM channel binding check failed");
        let refused = [
            ("y,,n=,r=abc", Binding::Offered, "28000"),
            ("y,,n=,r=abc", Binding::Chosen(b"hash"), "28000"),
            ("n,,n=,r=abc", Binding::Chosen(b"hash"), "08P01"),
            ("p=tls-unique,,n=,r=abc", Binding::Chosen(b"hash"), "08P01"),
            ("p=tls-server-end-point", Binding::Chosen(b"hash"), "08P01"),
            (first, Binding::Offered, "08P01"),
        ];
        for (message, binding, code) in refused {
            let error = start(message, binding).err().map(|error| error.code.as_str().to_owned());
            assert_eq!(error.as_deref(), Some(code), "{message}");
        }
        assert!(start("n,,n=,r=abc", Binding::Offered).is_ok());
    }

    #[test]
    fn our_nonce_follows_the_clients_and_is_new_every_time() {
        let verifier = verifier("pencil");
        let start = || Exchange::start(&verifier, "n,,n=,r=abc", Binding::None, &proto::SystemRng).unwrap();
        let (one, two) = (start(), start());
        assert!(one.server_first().starts_with("r=abc") && one.nonce.len() == 3 + 24);
        assert_ne!(one.nonce, two.nonce);
    }
}
