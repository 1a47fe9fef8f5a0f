//! Tokens that stand for a login, so that a browser can keep that over a reload without storing the password.
//!
//! A token admits nobody by itself: its [`Login`] is checked again for each request.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use proto::{Error, Result, Rng, SqlState};
use service::login::Login;
use std::collections::HashMap;
use std::time::Duration;

pub const TOKEN_HEADER: &str = "x-console-token";
const LIFETIME: Duration = Duration::from_hours(12);
/// One more replaces the role's oldest.
const TOKENS_OF_ROLE_MAX: usize = 100;

/// Each token's login, and when it expires.
#[derive(Default)]
pub struct Tokens(Mutex<HashMap<String, (Login, Duration)>>);

impl Tokens {
    pub fn issue(&self, login: Login, rng: &dyn Rng, now: Duration) -> String {
        let mut secret = [0; 32];
        rng.fill(&mut secret);
        let (token, mut tokens) = (URL_SAFE_NO_PAD.encode(secret), self.0.lock());
        tokens.retain(|_, (_, end)| *end > now);
        let own = tokens.iter().filter(|(_, (other, _))| other.user() == login.user());
        if own.clone().count() >= TOKENS_OF_ROLE_MAX
            && let Some(oldest) = own.min_by_key(|(_, (_, end))| *end).map(|(token, _)| token.clone())
        {
            tokens.remove(&oldest);
        }
        tokens.insert(token.clone(), (login, now + LIFETIME));
        token
    }

    /// # Errors
    /// `28000` for a token that is unknown or has expired.
    pub fn find(&self, token: &str, now: Duration) -> Result<Login> {
        let login = self.0.lock().get(token).filter(|(_, end)| *end > now).map(|(login, _)| login.clone());
        login.ok_or_else(|| {
            Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, "the login has expired: log in again")
                .detail("A login ends after 12 hours, and when the server restarts.")
        })
    }

    pub fn revoke(&self, token: &str) {
        self.0.lock().remove(token);
    }
}
