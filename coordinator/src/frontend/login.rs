//! Logging in with a password that is sent as it is, perhaps with every request.

use crate::service::{Authentication, Frontdoor, audit};
use lru::LruCache;
use parking_lot::Mutex;
use proto::tls::Origin;
use proto::{Error, Result, SqlState};
use ring::hmac;
use std::num::NonZeroUsize;

/// Who comes without a name where nobody has to prove who he is.
pub(super) const DEFAULT_USER: &str = "postgres";
const REMEMBERED_MAX: NonZeroUsize = NonZeroUsize::new(1000).expect("it is not zero");

/// Digests of passwords together with the verifiers that they matched: finding that out takes milliseconds.
pub(super) struct Logins(Mutex<LruCache<Vec<u8>, ()>>);

impl Logins {
    pub fn new() -> Logins {
        Logins(Mutex::new(LruCache::new(REMEMBERED_MAX)))
    }

    /// Returns what the password was held against; `None`: there was no need for one.
    ///
    /// # Errors
    /// `28000`, `28P01`; `57P03` where nobody is let in.
    pub async fn check(
        &self,
        front: &dyn Frontdoor,
        user: &str,
        password: Option<String>,
        database: &str,
        origin: &Origin,
    ) -> Result<Option<String>> {
        let (verifier, known) = match front.authentication(user, database, origin) {
            Authentication::Trust => return Ok(None),
            Authentication::Refuse(error) => {
                audit::turned_away(user, database, origin, &error.message);
                return Err(error);
            }
            Authentication::Scram { verifier, known } => (verifier, known),
        };
        let password =
            password.ok_or_else(|| Error::new(SqlState::INVALID_AUTHORIZATION, "no user name and password given"))?;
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
        Ok(Some(text))
    }
}
