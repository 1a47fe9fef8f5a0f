//! Wrong passwords are answered late, and later each time: whoever guesses gets a few tries a minute. Only his role from his
//! address waits; nobody can lock a role for others.

use lru::LruCache;
use parking_lot::Mutex;
use proto::Origin;
use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::time::Duration;

const FIRST: Duration = Duration::from_millis(100);
const LONGEST: Duration = Duration::from_secs(5);
/// Answers to one role and address that wait at a time. While there are as many, the next is refused unheard.
const WAITING_MAX: u32 = 16;
const KNOWN_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("it is not zero");

/// A role and where it comes from.
type Key = (String, IpAddr);

pub(super) struct Delays(Mutex<LruCache<Key, Guesses>>);

#[derive(Default)]
struct Guesses {
    wrong: u32,
    waiting: u32,
}

impl Default for Delays {
    fn default() -> Self {
        Delays(Mutex::new(LruCache::new(KNOWN_MAX)))
    }
}

/// `None` for this machine: health checks and people at its keyboard are no strangers. An IPv6 network belongs to one.
fn key(user: &str, origin: &Origin) -> Option<Key> {
    let address = match origin.peer?.ip().to_canonical() {
        IpAddr::V6(address) => IpAddr::from((u128::from(address) >> 64 << 64).to_be_bytes()),
        address => address,
    };
    (!origin.peer?.ip().to_canonical().is_loopback()).then(|| (user.to_owned(), address))
}

impl Delays {
    pub(super) fn is_full(&self, user: &str, origin: &Origin) -> bool {
        let Some(key) = key(user, origin) else { return false };
        self.0.lock().peek(&key).is_some_and(|guesses| guesses.waiting >= WAITING_MAX)
    }

    pub(super) fn right(&self, user: &str, origin: &Origin) {
        let Some(key) = key(user, origin) else { return };
        if let Some(guesses) = self.0.lock().get_mut(&key) {
            guesses.wrong = 0;
        }
    }

    pub(super) async fn wrong(&self, user: &str, origin: &Origin) {
        if let Some((delay, _waiting)) = self.delay(user, origin) {
            tokio::time::sleep(delay).await;
        }
    }

    /// How long the answer to a wrong password is to wait; `None`: not at all.
    pub(super) fn delay(&self, user: &str, origin: &Origin) -> Option<(Duration, Waiting<'_>)> {
        let key = key(user, origin)?;
        let wrong = {
            let mut known = self.0.lock();
            let guesses = known.get_or_insert_mut(key.clone(), Guesses::default);
            guesses.waiting += 1;
            guesses.wrong = guesses.wrong.saturating_add(1);
            guesses.wrong
        };
        let delay = FIRST.saturating_mul(1 << (wrong - 1).min(10)).min(LONGEST);
        Some((delay, Waiting(self, key)))
    }
}

/// Until the answer is out, or the client has gone.
pub(super) struct Waiting<'a>(&'a Delays, Key);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if let Some(guesses) = self.0.0.lock().peek_mut(&self.1) {
            guesses.waiting = guesses.waiting.saturating_sub(1);
        }
    }
}
