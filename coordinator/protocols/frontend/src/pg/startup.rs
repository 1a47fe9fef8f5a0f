//! From the start-up packet to the first ReadyForQuery: cancel requests, authentication, and what a client is told about its
//! session. What comes before is in `negotiation`.
//!
//! Before the client is known, no message larger than `UNKNOWN_BYTES_MAX` is taken in, of no other kind than the expected
//! one, and everything together has to be done within the authentication timeout.

use super::decoder::Body;
use super::failure::End;
use super::wire::{Inlet, Outlet};
use bytes::Bytes;
use pgwire::messages::startup::{
    Authentication as AuthenticationMessage, BackendKeyData, NegotiateProtocolVersion, ParameterStatus, SecretKey,
};
use proto::Origin;
use proto::sql_port::TOKEN_REQUEST;
use proto::{Error, Rng, SqlState};
use service::login::check_same_role;
use service::scram::Exchange;
use service::{Authentication, Connector, REPLICATION, SqlSession, Startup, audit, physical_replication, scram};
use std::collections::BTreeMap;
use types::{parse_bool, utf8};

const CANCEL_REQUEST: (u16, u16) = (1234, 5678);

/// The newest minor version of protocol 3 spoken here. 3.2 has longer cancel keys, 3.1 does not exist.
const MINOR_MAX: u16 = 2;

/// PostgreSQL's bound of a start-up packet.
pub(super) const PACKET_BYTES_MAX: usize = 10_000;

/// Bound of a message of a client that has not authenticated.
const UNKNOWN_BYTES_MAX: usize = 32 << 10;

/// Longer names are cut, as identifiers are.
const NAME_BYTES_MAX: usize = 63;

pub(super) enum Opening {
    Session(Greeting),
    Cancel { pid: i32, secret: Bytes },
    TokenRequest,
}

/// A start-up packet, understood.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Greeting {
    pub user: String,
    pub database: String,
    pub options: BTreeMap<String, String>,
    /// Of the cancel key: 4 bytes, or 32 from protocol 3.2 on.
    pub secret_bytes: usize,
}

/// Reads the start-up packet.
pub(super) async fn open(inlet: &mut Inlet, outlet: &mut Outlet) -> Result<Opening, End> {
    let mut packet = Body(inlet.startup_packet(PACKET_BYTES_MAX).await?);
    let version = packet.i32()? as u32;
    match ((version >> 16) as u16, version as u16) {
        CANCEL_REQUEST => {
            let pid = packet.i32().map_err(|_| End::Gone)?;
            Ok(Opening::Cancel { pid, secret: packet.0 })
        }
        TOKEN_REQUEST => Ok(Opening::TokenRequest),
        version => greet(version, packet, outlet).map(Opening::Session),
    }
}

pub(super) fn unsupported_version((major, minor): (u16, u16)) -> End {
    let message = format!("unsupported frontend protocol {major}.{minor}: server supports 3.0 to 3.{MINOR_MAX}");
    End::Fatal(
        Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .hint("Use a client that speaks version 3 of the protocol."),
    )
}

fn greet((major, minor): (u16, u16), mut packet: Body, outlet: &mut Outlet) -> Result<Greeting, End> {
    if major != 3 {
        return Err(unsupported_version((major, minor)));
    }
    let (mut options, mut unknown) = (BTreeMap::new(), Vec::new());
    loop {
        let layout = |_| End::violation("invalid startup packet layout: expected terminator as last byte");
        let name = packet.text().map_err(layout)?;
        if name.is_empty() {
            break;
        }
        let value = packet.text().map_err(layout)?;
        match name.starts_with("_pq_.") {
            true => unknown.push(name),
            false => drop(options.insert(name, value)),
        }
    }
    if !packet.0.is_empty() {
        return Err(End::violation("invalid startup packet layout: expected terminator as last byte"));
    }
    if minor > MINOR_MAX || !unknown.is_empty() {
        let spoken = 3 << 16 | i32::from(minor.min(MINOR_MAX));
        outlet.feed(&NegotiateProtocolVersion::new(spoken, unknown))?;
    }
    let user = options.remove("user").unwrap_or_default();
    if user.is_empty() {
        let message = "no PostgreSQL user name specified in startup packet";
        return Err(Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message).into());
    }
    let user = cut_name(user);
    let database = options.remove("database").filter(|name| !name.is_empty()).map_or(user.clone(), cut_name);
    if let Some(switches) = options.remove("options") {
        options.extend(command_line(&switches)?);
    }
    match options.get(REPLICATION).filter(|value| *value != "database").map(|value| parse_bool(value)).transpose()? {
        Some(true) => return Err(physical_replication().into()),
        Some(false) => drop(options.remove(REPLICATION)),
        None => {}
    }
    Ok(Greeting { user, database, options, secret_bytes: if minor >= 2 { 32 } else { 4 } })
}

fn cut_name(mut name: String) -> String {
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    name
}

/// Settings from `options`: `-c name=value`, `-cname=value` or `--name=value`, parted by blanks; `\` keeps the next
/// character as it is.
fn command_line(switches: &str) -> Result<Vec<(String, String)>, Error> {
    let mut settings = Vec::new();
    let mut words = words(switches).into_iter();
    while let Some(word) = words.next() {
        let invalid = || {
            let message = format!("invalid command-line argument for server process: {word}");
            Error::new(SqlState::SYNTAX_ERROR, message)
        };
        let setting = match word.strip_prefix("--").or_else(|| word.strip_prefix("-c")) {
            Some("") => words.next().ok_or_else(invalid)?,
            Some(setting) => setting.to_owned(),
            None => return Err(invalid()),
        };
        let (name, value) = setting.split_once('=').ok_or_else(invalid)?;
        settings.push((name.replace('-', "_"), value.to_owned()));
    }
    Ok(settings)
}

fn words(text: &str) -> Vec<String> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => word.get_or_insert_default().extend(characters.next()),
            blank if blank.is_ascii_whitespace() => words.extend(word.take()),
            other => word.get_or_insert_default().push(other),
        }
    }
    words.extend(word);
    words
}

/// Lets the client prove who it is. An unknown role costs it the same messages as a wrong password. Returns the role's oid.
pub(super) async fn authenticate(
    inlet: &mut Inlet,
    outlet: &mut Outlet,
    front: &dyn Connector,
    greeting: &Greeting,
    origin: &Origin,
    rng: &dyn Rng,
) -> Result<Option<u32>, End> {
    front.refresh().await?;
    let role_oid = front.role_oid(&greeting.user);
    match front.authentication(&greeting.user, &greeting.database, origin) {
        Authentication::Trust => {}
        Authentication::Refuse(error) => {
            audit::turned_away(&greeting.user, &greeting.database, origin, &error.message);
            return Err(error.into());
        }
        Authentication::Scram { verifier, known } => {
            let binding = origin.tls.as_ref().and_then(|tls| tls.binding.as_deref());
            let proof = sasl(inlet, outlet, &verifier, binding, rng).await?;
            match proof {
                scram::Proof::Right { server_final } if known => {
                    front.note_password(&greeting.user, origin, true).await;
                    outlet.feed(&AuthenticationMessage::SASLFinal(server_final.into()))?;
                }
                _ => {
                    audit::turned_away(&greeting.user, &greeting.database, origin, "password authentication failed");
                    front.note_password(&greeting.user, origin, false).await;
                    let message = format!("password authentication failed for user \"{}\"", greeting.user);
                    return Err(Error::new(SqlState::INVALID_PASSWORD, message).into());
                }
            }
        }
    }
    outlet.feed(&AuthenticationMessage::Ok)?;
    Ok(role_oid)
}

async fn sasl(
    inlet: &mut Inlet,
    outlet: &mut Outlet,
    verifier: &scram::Verifier,
    binding: Option<&[u8]>,
    rng: &dyn Rng,
) -> Result<scram::Proof, End> {
    let bound = binding.map(|_| scram::MECHANISM_PLUS);
    let offered = bound.into_iter().chain([scram::MECHANISM]).map(str::to_owned).collect();
    outlet.feed(&AuthenticationMessage::SASL(offered))?;
    outlet.flush().await?;

    let mut initial = Body(inlet.only(b'p', UNKNOWN_BYTES_MAX).await?);
    let binding = match (initial.text()?.as_str(), binding) {
        (scram::MECHANISM_PLUS, Some(binding)) => scram::Binding::Chosen(binding),
        (scram::MECHANISM, Some(_)) => scram::Binding::Offered,
        (scram::MECHANISM, None) => scram::Binding::None,
        _ => return Err(End::violation("client selected an invalid SASL authentication mechanism")),
    };
    let length = usize::try_from(initial.i32()?).map_err(|_| End::violation("malformed SCRAM message"))?;
    let client_first = initial.bytes(length)?;
    if !initial.0.is_empty() {
        return Err(End::violation("invalid message format"));
    }
    let exchange = Exchange::start(verifier, utf8(&client_first)?, binding, rng)?;
    outlet.feed(&AuthenticationMessage::SASLContinue(exchange.server_first().to_owned().into()))?;
    outlet.flush().await?;

    let client_final = inlet.only(b'p', UNKNOWN_BYTES_MAX).await?;
    Ok(exchange.finish(utf8(&client_final)?)?)
}

/// Opens the session and tells the client about it. Ends before ReadyForQuery, which the conversation sends.
pub(super) async fn welcome(
    outlet: &mut Outlet,
    front: &dyn Connector,
    greeting: Greeting,
    role_oid: Option<u32>,
    origin: Origin,
    pid: i32,
    secret: &[u8],
) -> Result<Box<dyn SqlSession>, End> {
    let Greeting { user, database, options, .. } = greeting;
    let mut sql_session = front.connect(Startup { user: user.clone(), database, options, origin, pid }).await?;
    check_same_role(front, &user, role_oid)?;
    for (name, value) in sql_session.take_parameter_changes() {
        outlet.feed(&ParameterStatus::new(name, value))?;
    }
    let secret_key = SecretKey::Bytes(Bytes::copy_from_slice(secret));
    outlet.feed(&BackendKeyData::new(pid, secret_key))?;
    Ok(sql_session)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn greet_packet(minor: u16, parameters: &[u8]) -> Result<Greeting, End> {
        let mut outlet = Outlet::new(tokio::io::sink());
        greet((3, minor), Body(Bytes::copy_from_slice(parameters)), &mut outlet)
    }

    #[test]
    fn the_database_defaults_to_the_user_and_switches_become_options() {
        let greeting = greet_packet(0, b"user\0me\0options\0-c a=1 --b-c=x\\ y -cd=2\0\0").unwrap();
        assert_eq!((greeting.user.as_str(), greeting.database.as_str()), ("me", "me"));
        let options = [("a", "1"), ("b_c", "x y"), ("d", "2")].map(|(name, value)| (name.into(), value.into()));
        assert_eq!(greeting.options, options.into());
        assert_eq!(greeting.secret_bytes, 4);
        assert_eq!(greet_packet(2, b"user\0me\0\0").unwrap().secret_bytes, 32);
    }

    #[test]
    fn packets_of_another_layout_are_refused() {
        for bad in [&b""[..], b"user\0me", b"user\0me\0", b"user\0me\0\0x", b"user\0", b"database\0d\0\0", b"\0"] {
            assert!(matches!(greet_packet(0, bad), Err(End::Fatal(_))), "{bad:?}");
        }
    }

    #[test]
    fn long_names_are_cut_between_characters() {
        let name = "ä".repeat(40);
        let greeting = greet_packet(0, format!("user\0{name}\0\0").as_bytes()).unwrap();
        assert_eq!(greeting.user, "ä".repeat(31));
    }
}
