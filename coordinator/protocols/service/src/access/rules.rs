//! Rules in the order of their file: the first one that is about a client decides.

use super::hba::{self, Line};
use proto::Origin;
use std::collections::HashMap;
use std::net::IpAddr;

/// The lines that are rules.
#[derive(Debug, Clone, Default)]
pub struct Rules(Vec<Rule>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    pub(super) encryption: Encryption,
    pub(super) databases: Vec<Word>,
    pub(super) users: Vec<Word>,
    /// `None` for clients on a local socket.
    pub(super) address: Option<Address>,
    pub(super) method: Method,
    pub(super) certificate: Certificate,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encryption {
    Any,
    Tls,
    NoTls,
    /// Kerberos, which nobody can have here.
    Gss,
    /// The other way, which everybody has.
    NoGss,
}

/// A name, which in quotes is nothing else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Word {
    pub text: String,
    pub quoted: bool,
}

impl Word {
    pub fn is(&self, keyword: &str) -> bool {
        !self.quoted && self.text == keyword
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Address {
    All,
    SameHost,
    SameNet,
    Range { address: IpAddr, mask: IpAddr },
    Name(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    Trust,
    Reject,
    Password,
    Certificate,
}

/// What the client's own certificate has to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Certificate {
    NotAsked,
    /// Any of our CA.
    Valid,
    /// Of the name of the role.
    OfRole,
}

/// What rules speak of and files do not say.
#[derive(Debug, Clone, Default)]
pub struct Surroundings {
    /// Addresses of this machine, with their masks.
    pub own: Vec<(IpAddr, IpAddr)>,
    /// Of the hosts that rules name.
    pub hosts: HashMap<String, Vec<IpAddr>>,
}

fn bits(address: IpAddr) -> (bool, u128) {
    match address {
        IpAddr::V4(address) => (false, u128::from(u32::from(address))),
        IpAddr::V6(address) => (true, u128::from(address)),
    }
}

pub(super) fn is_within(address: IpAddr, network: IpAddr, mask: IpAddr) -> bool {
    let ((kind, address), (same, network), (_, mask)) = (bits(address), bits(network), bits(mask));
    kind == same && (address ^ network) & mask == 0
}

impl Rules {
    /// Those of lines without errors.
    pub fn of(lines: Vec<Line>) -> Rules {
        Rules(lines.into_iter().filter_map(|line| line.rule.ok()).collect())
    }

    /// Of a text of our own.
    pub(super) fn of_text(text: &str) -> Rules {
        Rules::of(hba::read(text, &|_| Err("there are no other files".to_owned())))
    }

    /// The hosts they name.
    pub fn hosts(&self) -> Vec<String> {
        let names = self.0.iter().filter_map(|rule| match &rule.address {
            Some(Address::Name(name)) => Some(name.clone()),
            _ => None,
        });
        names.collect()
    }

    /// Whether clients have to be asked for certificates.
    pub fn ask_for_certificates(&self) -> bool {
        self.0.iter().any(|rule| rule.certificate != Certificate::NotAsked)
    }

    /// Whether a machine may come in at all, as whoever.
    pub fn let_in(&self, machine: IpAddr, surroundings: &Surroundings) -> bool {
        let is_about =
            |rule: &&Rule| rule.address.as_ref().is_some_and(|a| a.has(machine.to_canonical(), surroundings));
        self.0.iter().filter(is_about).any(|rule| rule.method != Method::Reject)
    }

    pub(super) fn find(
        &self,
        user: &str,
        database: &str,
        origin: &Origin,
        is_member: &dyn Fn(&str) -> bool,
        surroundings: &Surroundings,
    ) -> Option<&Rule> {
        self.0.iter().find(|rule| {
            let connection = match rule.encryption {
                Encryption::Any | Encryption::NoGss => true,
                Encryption::Tls => origin.tls.is_some(),
                Encryption::NoTls => origin.tls.is_none(),
                Encryption::Gss => false,
            };
            let address = match (&rule.address, origin.peer) {
                (Some(address), Some(peer)) => address.has(peer.ip().to_canonical(), surroundings),
                (None, None) => true,
                _ => false,
            };
            let is_database = |word: &Word| {
                word.is("all")
                    || (word.is("sameuser") && user == database)
                    || ((word.is("samerole") || word.is("samegroup")) && is_member(database))
                    || (!word.is("replication") && word.text == database)
            };
            let is_user = |word: &Word| match word.text.strip_prefix('+') {
                Some(role) if !word.quoted => is_member(role),
                _ => word.is("all") || word.text == user,
            };
            connection && address && rule.databases.iter().any(is_database) && rule.users.iter().any(is_user)
        })
    }
}

impl Address {
    fn has(&self, address: IpAddr, surroundings: &Surroundings) -> bool {
        match self {
            Address::All => true,
            Address::SameHost => surroundings.own.iter().any(|(own, _)| own.to_canonical() == address),
            Address::SameNet => surroundings.own.iter().any(|(own, mask)| is_within(address, *own, *mask)),
            Address::Range { address: network, mask } => is_within(address, *network, *mask),
            Address::Name(name) => surroundings.hosts.get(name).is_some_and(|known| known.contains(&address)),
        }
    }
}
