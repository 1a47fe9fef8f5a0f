//! The settings that the conversations of one session share.
//!
//! A conversation gets the session's settings when it is taken for a call or a transaction, and reports what it has changed
//! when it is given back. Values are copied, so it does not matter whether SET, `set_config` or a procedure changed them.

use parking_lot::Mutex;
use service::OwnSettings;

/// It names one transaction. Of two that ran under the same key, the second would have no effect.
pub(super) const IDEMPOTENCY_KEY: &str = "seriatim.idempotency_key";

#[derive(Default)]
pub(super) struct SharedSettings(Mutex<OwnSettings>);

impl SharedSettings {
    /// The same values, for the session that takes this one's place.
    pub(super) fn copy(&self) -> SharedSettings {
        SharedSettings(Mutex::new(self.0.lock().clone()))
    }

    /// The settings for a conversation that is taken. An idempotency key goes to that conversation alone.
    pub(super) fn lend(&self) -> OwnSettings {
        let mut shared = self.0.lock();
        let lent = shared.clone();
        shared.remove(IDEMPOTENCY_KEY);
        lent
    }

    /// Takes over what a conversation has changed since it got `lent`, and its idempotency key if that is still unused.
    pub(super) fn merge(&self, lent: &OwnSettings, now: OwnSettings) {
        let mut shared = self.0.lock();
        shared.retain(|name, _| now.contains_key(name) || !lent.contains_key(name));
        shared.extend(now.into_iter().filter(|(name, value)| match name.as_str() {
            IDEMPOTENCY_KEY => !value.is_empty(),
            _ => lent.get(name) != Some(value),
        }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(pairs: &[(&str, &str)]) -> OwnSettings {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_conversation_that_returns_late_undoes_no_change_of_another() {
        let shared = SharedSettings::default();
        shared.merge(&of(&[]), of(&[("a", "1"), ("b", "1"), ("c", "1")]));
        let (slow, quick) = (shared.lend(), shared.lend());
        shared.merge(&quick, of(&[("a", "2"), ("c", "1"), ("d", "2")]));
        shared.merge(&slow, of(&[("a", "1"), ("b", "1"), ("c", "3")]));
        assert_eq!(shared.lend(), of(&[("a", "2"), ("c", "3"), ("d", "2")]));
    }

    #[test]
    fn one_conversation_at_a_time_has_the_idempotency_key() {
        let (shared, key) = (SharedSettings::default(), of(&[(IDEMPOTENCY_KEY, "k")]));
        shared.merge(&of(&[]), key.clone());
        assert_eq!((shared.lend(), shared.lend()), (key.clone(), of(&[])));
        shared.merge(&key, key.clone());
        assert_eq!(shared.lend(), key, "a statement that only reads leaves it for the next");
        shared.merge(&key, of(&[(IDEMPOTENCY_KEY, "")]));
        assert_eq!(shared.lend(), of(&[]));
    }
}
