//! Events that somebody wants to find again: who came in, who was turned away, who changed what others may do. They are log
//! lines of target `audit`; the binary may send those to a file of their own.

use proto::Origin;

/// The target of these lines.
pub const TARGET: &str = "audit";

fn protection(origin: &Origin) -> String {
    match &origin.tls {
        Some(tls) => format!("{} {}", tls.version, tls.cipher),
        None => "none".to_owned(),
    }
}

fn host(origin: &Origin) -> String {
    origin.peer.map_or_else(|| "[local]".to_owned(), |peer| peer.to_string())
}

/// A client is in. `loud`: the log shows it, and not only the audit's file.
pub fn came_in(user: &str, database: &str, application: &str, origin: &Origin, loud: bool) {
    let (host, encryption) = (host(origin), protection(origin));
    match loud {
        true => tracing::info!(target: TARGET, user, database, application, host, encryption, "connection authorized"),
        false => {
            tracing::debug!(target: TARGET, user, database, application, host, encryption, "connection authorized")
        }
    }
}

/// The console opens a session of `role` for `user`, to plan a statement in it.
pub fn plans_as(user: &str, role: &str, database: &str, origin: &Origin) {
    let host = host(origin);
    tracing::debug!(target: TARGET, user, role, database, host, "planning as another role");
}

pub fn left(user: &str, database: &str, origin: &Origin, loud: bool) {
    let host = host(origin);
    match loud {
        true => tracing::info!(target: TARGET, user, database, host, "disconnection"),
        false => tracing::debug!(target: TARGET, user, database, host, "disconnection"),
    }
}

pub fn turned_away(user: &str, database: &str, origin: &Origin, reason: &str) {
    let (host, encryption) = (host(origin), protection(origin));
    tracing::warn!(target: TARGET, user, database, host, encryption, reason, "connection refused");
}

/// A statement; its text has no passwords.
pub fn statement(user: &str, database: &str, text: &str, loud: bool) {
    match loud {
        true => tracing::info!(target: TARGET, user, database, statement = text, "statement"),
        false => tracing::debug!(target: TARGET, user, database, statement = text, "statement"),
    }
}
