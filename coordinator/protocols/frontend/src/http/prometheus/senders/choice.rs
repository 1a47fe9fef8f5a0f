//! The rules by which a replica of each cluster is chosen. They do no I/O.
//!
//! A choice is a lease. The chosen replica renews it several times within the timeout, and another one takes it over once it has
//! expired. A server believes a choice for less than the timeout, so two replicas are never chosen at once.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

pub const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3600);
/// Of one role in one database. Concurrent requests can each add some beyond it.
pub const CLUSTERS_MAX: usize = 1000;
pub const NAME_BYTES_MAX: usize = 255;
const RENEWALS_PER_TIMEOUT: f64 = 6.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sender<'a> {
    pub cluster: &'a str,
    pub replica: &'a str,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Verdict {
    Chosen,
    Standby,
    /// With the reason, as the answer gives it after a number of samples.
    Refused(&'static str),
}

impl Sender<'_> {
    /// `Some` if it can never be chosen.
    pub fn refusal(self) -> Option<Verdict> {
        let is_too_long = self.cluster.len().max(self.replica.len()) > NAME_BYTES_MAX;
        is_too_long.then_some(Verdict::Refused("with a cluster or a replica whose name has more than 255 bytes"))
    }
}

pub struct Choice {
    pub replica: String,
    /// Since its last renewal. It is negative if the server that wrote it had a clock that was ahead.
    pub age_seconds: f64,
}

/// Those of one role, by cluster.
#[derive(Default)]
pub struct Choices(pub BTreeMap<String, Choice>);

/// A sender that is to be written as the choice of its cluster.
#[derive(Debug, PartialEq)]
pub struct Claim<'a> {
    pub sender: Sender<'a>,
    /// A cluster that has long been silent, and gives up its row.
    pub evicted: Option<&'a str>,
}

impl Choices {
    /// At most one claim for each cluster. `senders` are sorted, and have just been heard.
    pub fn claims<'a>(&'a self, senders: &[Sender<'a>], timeout: Duration) -> Vec<Claim<'a>> {
        let is_heard = |cluster: &str| senders.binary_search_by_key(&cluster, |sender| sender.cluster).is_ok();
        let silent = self.0.iter().filter(|(_, choice)| choice.age_seconds > TIMEOUTS.end().as_secs_f64());
        let evictable = silent.map(|(cluster, _)| cluster.as_str()).filter(|cluster| !is_heard(cluster));
        let mut places =
            std::iter::repeat_n(None, CLUSTERS_MAX.saturating_sub(self.0.len())).chain(evictable.map(Some));
        let claim = |rivals: &[Sender<'a>]| {
            let Some(choice) = self.0.get(rivals[0].cluster) else {
                return Some(Claim { sender: rivals[0], evicted: places.next()? });
            };
            let sender = match rivals.iter().find(|sender| sender.replica == choice.replica) {
                Some(chosen) => (!(0.0..renewal_seconds(timeout)).contains(&choice.age_seconds)).then_some(*chosen),
                // A time in the future expires too, or one wrong clock could silence a cluster for years.
                None => (choice.age_seconds.abs() > timeout.as_secs_f64()).then_some(rivals[0]),
            };
            sender.map(|sender| Claim { sender, evicted: None })
        };
        senders.chunk_by(|a, b| a.cluster == b.cluster).filter_map(claim).collect()
    }

    /// What becomes of the sender's series once the claims are written, and for how long.
    pub fn verdict(&self, sender: Sender<'_>, timeout: Duration) -> (Verdict, Duration) {
        let renewal = renewal_seconds(timeout);
        let (verdict, seconds) = match self.0.get(sender.cluster) {
            Some(choice) if choice.replica == sender.replica => (Verdict::Chosen, renewal - choice.age_seconds),
            Some(choice) => (Verdict::Standby, timeout.as_secs_f64() - choice.age_seconds),
            None => (Verdict::Refused("of a new cluster, because this role has 1000 clusters already"), renewal),
        };
        (verdict, Duration::from_secs_f64(seconds.clamp(0.0, renewal)))
    }
}

fn renewal_seconds(timeout: Duration) -> f64 {
    timeout.as_secs_f64() / RENEWALS_PER_TIMEOUT
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);
    const A: Sender<'static> = Sender { cluster: "c", replica: "a" };
    const B: Sender<'static> = Sender { cluster: "c", replica: "b" };

    fn b_is_chosen(age_seconds: f64) -> Choices {
        Choices([("c".to_owned(), Choice { replica: "b".to_owned(), age_seconds })].into())
    }

    #[test]
    fn a_choice_is_renewed_by_its_replica_and_taken_over_only_when_it_has_expired() {
        for (age_seconds, heard, claimed) in [
            (4.0, vec![B], None),
            (5.0, vec![B], Some(B)),
            (30.0, vec![A], None),
            (31.0, vec![A], Some(A)),
            (31.0, vec![A, B], Some(B)),
            (-2.0, vec![A], None),
            (-2.0, vec![B], Some(B)),
            (f64::NEG_INFINITY, vec![A], Some(A)),
        ] {
            let claimed = Vec::from_iter(claimed.map(|sender| Claim { sender, evicted: None }));
            assert_eq!(b_is_chosen(age_seconds).claims(&heard, TIMEOUT), claimed, "{age_seconds}");
        }
    }

    #[test]
    fn a_verdict_ends_when_a_renewal_or_a_takeover_is_due() {
        for (age_seconds, sender, verdict, seconds) in [
            (2.0, B, Verdict::Chosen, 3),
            (-9.0, B, Verdict::Chosen, 5),
            (2.0, A, Verdict::Standby, 5),
            (29.0, A, Verdict::Standby, 1),
        ] {
            assert_eq!(b_is_chosen(age_seconds).verdict(sender, TIMEOUT), (verdict, Duration::from_secs(seconds)));
        }
    }
}
