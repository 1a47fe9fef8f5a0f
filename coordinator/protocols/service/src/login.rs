//! Logging in for front ends whose clients send a password as it is, and make calls that are not tied to one connection.
//!
//! The access rules judge every call by where that call comes from. A [`Login`] therefore admits nobody by itself: a front end
//! that keeps one, behind a token for example, calls [`Login::check`] each time that it is used.

use super::input::check_text;
use super::{Authentication, Connector, audit};
use lru::LruCache;
use parking_lot::Mutex;
use proto::Origin;
use proto::{Error, Result, SqlState};
use ring::hmac;
use std::num::NonZeroUsize;

/// The role of a client that names none.
pub const DEFAULT_USER: &str = "postgres";
const REMEMBERED_MAX: NonZeroUsize = NonZeroUsize::new(1000).expect("it is not zero");

/// Digests of passwords together with the verifiers that they matched: finding that out takes milliseconds.
pub struct Logins(Mutex<LruCache<Vec<u8>, ()>>);

impl Default for Logins {
    fn default() -> Logins {
        Logins(Mutex::new(LruCache::new(REMEMBERED_MAX)))
    }
}

impl Logins {
    /// Applies the access rules to a call, and checks its password if they ask for one.
    ///
    /// # Errors
    /// `28000`, `28P01`; `57P03` where nobody is let in.
    pub async fn check(
        &self,
        front: &dyn Connector,
        user: &str,
        password: Option<String>,
        database: &str,
        origin: &Origin,
    ) -> Result<Login> {
        front.refresh().await?;
        let role_oid = front.role_oid(user);
        let login = |verifier: Option<String>| match role_oid {
            Some(role_oid) => Ok(Login { user: user.to_owned(), role_oid, verifier }),
            None => {
                check_text(user)?;
                Err(Error::new(
                    SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                    format!("role \"{user}\" does not exist"),
                ))
            }
        };
        let (verifier, known) = match front.authentication(user, database, origin) {
            Authentication::Trust => return login(None),
            Authentication::Refuse(error) => {
                audit::turned_away(user, database, origin, &error.message);
                return Err(error);
            }
            Authentication::Scram { verifier, known } => (verifier, known),
        };
        let password = password.ok_or_else(|| {
            Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, "no user name and password given")
        })?;
        let text = verifier.to_string();
        let digest =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, text.as_bytes()), password.as_bytes()).as_ref().to_vec();
        let is_remembered = known && self.0.lock().get(&digest).is_some();
        let right = is_remembered
            || tokio::task::spawn_blocking(move || verifier.matches(&password) && known).await.unwrap_or(false);
        if !right {
            audit::turned_away(user, database, origin, "password authentication failed");
        }
        front.note_password(user, origin, right).await;
        if !right {
            return Err(Error::new(
                SqlState::INVALID_PASSWORD,
                format!("password authentication failed for user \"{user}\""),
            ));
        }
        self.0.lock().put(digest, ());
        login(Some(text))
    }
}

/// Checks that the name still means the role that [`Connector::role_oid`] gave before the client was authenticated. Oids are never
/// reused, so a session that was opened in between is that role's.
///
/// # Errors
/// `28000` if the role has been dropped, even if there is another of its name.
pub fn check_same_role(front: &dyn Connector, user: &str, role_oid: Option<u32>) -> Result<()> {
    if front.role_oid(user) == role_oid {
        return Ok(());
    }
    Err(Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, "the role has been dropped: log in again"))
}

/// A role that has logged in, and what it has proved.
#[derive(Clone)]
pub struct Login {
    user: String,
    role_oid: u32,
    /// The verifier that its password matched. `None`: the rules asked for no password.
    verifier: Option<String>,
}

impl Login {
    pub fn user(&self) -> &str {
        &self.user
    }

    pub fn role_oid(&self) -> u32 {
        self.role_oid
    }

    /// As [`check_same_role`], after a session was opened for this login.
    ///
    /// # Errors
    /// `28000` if the role has been dropped.
    pub fn check_role(&self, front: &dyn Connector) -> Result<()> {
        check_same_role(front, &self.user, Some(self.role_oid))
    }

    pub fn gave_password(&self) -> bool {
        self.verifier.is_some()
    }

    /// Checks that what was proved at the login admits a call from `origin`, as of the last [`Connector::refresh`].
    ///
    /// # Errors
    /// `28000` if the role has been dropped, if the rules refuse the call, or if they ask for a password that was not given or
    /// has changed; `57P03` where nobody is let in.
    pub fn check(&self, front: &dyn Connector, database: &str, origin: &Origin) -> Result<()> {
        let refusal = |text: &str| Err(Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, text));
        match (front.authentication(&self.user, database, origin), &self.verifier) {
            (Authentication::Refuse(error), _) => Err(error),
            (Authentication::Trust, _) => self.check_role(front),
            (Authentication::Scram { verifier, known: true }, Some(matched)) if verifier.to_string() == *matched => {
                self.check_role(front)
            }
            (Authentication::Scram { .. }, Some(_)) => refusal("the role or its password has changed: log in again"),
            (Authentication::Scram { .. }, None) => refusal("a password is required for this connection: log in again"),
        }
    }
}
