//! Who may come in, from where, and how he proves who he is: the rules of `pg_hba.conf`, with PostgreSQL's decisions and words.
//!
//! `hba` reads the file · `rules` finds the rule for a client · `delay` keeps those waiting who guess passwords.
//!
//! It reads no files and asks no name server: [`Surroundings`] are given, and given anew when they change.

mod delay;
mod hba;
mod rules;

pub use hba::{Line, read};
pub use rules::{Rules, Surroundings};

use super::Authentication;
use super::scram::Verifier;
use delay::Delays;
use parking_lot::RwLock;
use proto::Origin;
use proto::{Error, SqlState};
use rules::{Certificate, Method};
use std::net::IpAddr;
use std::sync::Arc;

/// Where no file says otherwise.
const OPEN: &str = "host all all all scram-sha-256";
/// As [`OPEN`], for a server that can encrypt.
const ENCRYPTED: &str = "host all all samehost scram-sha-256\nhostssl all all all scram-sha-256";
/// For clients of the same machine only.
const TRUSTED: &str = "local all all trust\nhost all all 127.0.0.1/32 trust\nhost all all ::1/128 trust";

/// The rules of a server. They may be exchanged at any time; who is in stays.
pub struct Access {
    rules: RwLock<Arc<(Rules, Surroundings)>>,
    delays: Delays,
}

/// What is known of the role that wants to come in.
pub struct Claim<'a> {
    pub user: &'a str,
    pub database: &'a str,
    pub origin: &'a Origin,
    /// Whether it is this role or a member of it. That never holds for a user who does not exist.
    pub is_member: &'a dyn Fn(&str) -> bool,
    /// `None`: no password will do.
    pub verifier: Option<Verifier>,
}

impl Default for Access {
    /// Everybody who has a password.
    fn default() -> Self {
        Access::new(Rules::of_text(OPEN), Surroundings::default())
    }
}

impl Access {
    pub fn new(rules: Rules, surroundings: Surroundings) -> Access {
        Access { rules: RwLock::new(Arc::new((rules, surroundings))), delays: Delays::default() }
    }

    /// What holds where no file says otherwise.
    pub fn usual(encrypted: bool) -> Rules {
        Rules::of_text(if encrypted { ENCRYPTED } else { OPEN })
    }

    /// Everybody on this machine.
    pub fn trusting() -> Rules {
        Rules::of_text(TRUSTED)
    }

    pub fn set(&self, rules: Rules, surroundings: Surroundings) {
        *self.rules.write() = Arc::new((rules, surroundings));
    }

    /// Finds out anew what the rules speak of.
    pub fn look_up(&self, surroundings: impl FnOnce(&Rules) -> Surroundings) {
        let now = Arc::clone(&self.rules.read());
        if !now.0.hosts().is_empty() {
            self.set(now.0.clone(), surroundings(&now.0));
        }
    }

    /// Whether a machine may come in at all, as whoever.
    pub fn let_in(&self, machine: IpAddr) -> bool {
        let now = Arc::clone(&self.rules.read());
        now.0.let_in(machine, &now.1)
    }

    /// How a client proves who he is. `mock` makes the verifier of a role that has none.
    pub fn authentication(&self, claim: Claim<'_>, mock: impl FnOnce() -> Verifier) -> Authentication {
        let now = Arc::clone(&self.rules.read());
        let (rules, surroundings) = &*now;
        let Claim { user, database, origin, is_member, verifier } = claim;
        if self.delays.is_full(user, origin) {
            let message = format!("too many wrong passwords for user \"{user}\"");
            return Authentication::Refuse(Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message));
        }
        let host = origin.peer.map_or_else(|| "[local]".to_owned(), |peer| peer.ip().to_canonical().to_string());
        let encryption = if origin.tls.is_some() { "SSL encryption" } else { "no encryption" };
        let who = format!("host \"{host}\", user \"{user}\", database \"{database}\", {encryption}");
        let refused = |message: String| {
            Authentication::Refuse(Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message))
        };
        let Some(rule) = rules.find(user, database, origin, is_member, surroundings) else {
            return refused(format!("no pg_hba.conf entry for {who}"));
        };
        let shown = origin.tls.as_ref().and_then(|tls| tls.client.as_deref());
        if rule.certificate != Certificate::NotAsked && shown.is_none() {
            return refused("connection requires a valid client certificate".to_owned());
        }
        let is_named = rule.certificate != Certificate::OfRole || shown == Some(user);
        match rule.method {
            Method::Reject => refused(format!("pg_hba.conf rejects connection for {who}")),
            Method::Certificate if is_named => Authentication::Trust,
            Method::Certificate => refused(format!("certificate authentication failed for user \"{user}\"")),
            Method::Trust if is_named => Authentication::Trust,
            Method::Trust => refused(format!("\"trust\" authentication failed for user \"{user}\"")),
            Method::Password => match verifier {
                Some(verifier) => Authentication::Scram { verifier, known: is_named },
                None => Authentication::Scram { verifier: mock(), known: false },
            },
        }
    }

    /// To be waited for before a client is told that his password was wrong.
    pub async fn wrong_password(&self, user: &str, origin: &Origin) {
        self.delays.wrong(user, origin).await;
    }

    pub fn right_password(&self, user: &str, origin: &Origin) {
        self.delays.right(user, origin);
    }
}

#[cfg(test)]
mod tests;
