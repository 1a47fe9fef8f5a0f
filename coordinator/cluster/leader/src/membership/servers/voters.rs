//! Who should vote, and the next step towards that. There is no I/O and no clock here.
//!
//! The chosen servers vote, and others make up the number. That is three or five, or all servers while there are fewer than three.
//! A server without data that was not chosen votes only to make the number odd, because such servers are expected to come and go.
//! A server in a zone with fewer votes comes before all of that, unless the operator chose the voters when zones were known.

use catalog::crowding;
use consensus::{Configuration, MemberChange};

/// A server that is not leaving, as the leader sees it.
#[derive(Debug, Clone, Default)]
pub(super) struct Candidate {
    pub(super) number: u64,
    pub(super) is_chosen: bool,
    /// It was chosen to vote in whichever zone it is.
    pub(super) overrides_zones: bool,
    pub(super) zone: Option<String>,
    pub(super) has_data: bool,
    pub(super) is_up: bool,
    /// It has been down for so long that nobody counts on it.
    pub(super) is_gone: bool,
    /// Its own log gives it a vote.
    pub(super) claims_vote: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Change(MemberChange),
    /// Only another leader can take this one's vote away.
    HandOver,
}

/// New voters come before old ones go.
pub(super) fn next_step(now: &Configuration, leader: u64, candidates: &[Candidate], count: usize) -> Option<Step> {
    let wanted = wanted(now, leader, candidates, count);
    let up = || candidates.iter().filter(|candidate| candidate.is_up);
    // A former voter gets the log until it has seen the entry that took its vote away.
    let misled = up().filter(|candidate| candidate.claims_vote).map(|candidate| candidate.number);
    let needing_log = wanted.iter().copied().chain(misled).collect::<Vec<_>>();
    let learners = || now.learners.iter().copied();
    let dismissal = learners().find(|learner| !needing_log.contains(learner)).map(MemberChange::Dismiss);
    let newcomer = needing_log.iter().copied().find(|member| !now.contains(*member)).map(MemberChange::Learn);
    let promotion = learners().find(|learner| wanted.contains(learner)).map(MemberChange::Promote);
    if let Some(change) = dismissal.or(newcomer).or(promotion) {
        return Some(Step::Change(change));
    }
    let spare = now.voters.iter().copied().filter(|voter| !wanted.is_empty() && !wanted.contains(voter));
    let spare = spare.min_by_key(|voter| (*voter == leader, up().any(|candidate| candidate.number == *voter)))?;
    Some(if spare == leader { Step::HandOver } else { Step::Change(MemberChange::Learn(spare)) })
}

fn wanted(now: &Configuration, leader: u64, candidates: &[Candidate], count: usize) -> Vec<u64> {
    let votes = |one: &Candidate| now.voters.contains(&one.number);
    let mut ranked = candidates.iter().filter(|one| one.is_up || votes(one)).collect::<Vec<_>>();
    let is_steady = |one: &Candidate| one.is_chosen || one.has_data;
    ranked.sort_by_key(|one| {
        (one.is_gone, !one.is_chosen, !is_steady(one), !votes(one), !one.is_up, one.number != leader, one.number)
    });
    let steady_count = ranked.iter().filter(|one| is_steady(one) || votes(one)).count();
    let count = match count.min(steady_count | 1).min(ranked.len()) {
        4 => 3,
        other => other,
    };
    for next in 0..count {
        let used = || ranked[..next].iter().map(|one| one.zone.as_deref());
        let key = |one: &Candidate| (one.is_gone, !one.overrides_zones, crowding(one.zone.as_deref(), used()));
        let best = (next..ranked.len()).min_by_key(|at| key(ranked[*at])).unwrap_or(next);
        ranked[next..=best].rotate_right(1);
    }
    ranked.iter().take(count).map(|one| one.number).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The voters in the end. A letter for each server from 1: `c`hosen, `j`oined, `n`o data, `d`own, `g`one, or `-` for leaving.
    fn final_voters(voters: &[u64], servers: &str, count: usize) -> Vec<u64> {
        final_voters_in("", voters, servers, count)
    }

    /// `zones` has a letter for each server too. A server `C` was chosen when they were known.
    fn final_voters_in(zones: &str, voters: &[u64], servers: &str, count: usize) -> Vec<u64> {
        let candidate = |(number, kind): (u64, char)| Candidate {
            number,
            is_chosen: "Ccdg".contains(kind),
            overrides_zones: kind == 'C',
            zone: zones.chars().nth(number as usize - 1).map(String::from),
            has_data: kind != 'n',
            is_up: !"dg".contains(kind),
            is_gone: kind == 'g',
            claims_vote: false,
        };
        let candidates = (1..).zip(servers.chars()).filter(|(_, kind)| *kind != '-').map(candidate).collect::<Vec<_>>();
        let (mut now, mut leader) = (Configuration::from(voters.to_vec()), voters[0]);
        for _ in 0..30 {
            match next_step(&now, leader, &candidates, count) {
                Some(Step::Change(change)) => now = now.after(change).unwrap(),
                Some(Step::HandOver) => leader = *now.voters.iter().find(|voter| **voter != leader).unwrap(),
                None => return now.members().collect(),
            }
        }
        panic!("{servers} never settles");
    }

    #[test]
    fn voters_grow_to_their_number_and_never_stay_four() {
        assert_eq!(final_voters(&[1], "cjjj", 3), [1, 2, 3]);
        assert_eq!(final_voters(&[1, 2, 3], "ccccc", 5), [1, 2, 3, 4, 5]);
        assert_eq!(final_voters(&[1, 2, 3, 4, 5], "cd-cc", 5), [1, 4, 5]);
        assert_eq!(final_voters(&[1, 2, 3], "jjjccc", 3), [4, 5, 6]);
    }

    #[test]
    fn a_voter_is_replaced_when_it_leaves_or_is_gone_but_not_while_it_is_down() {
        assert_eq!(final_voters(&[1, 2, 3], "-ccnj", 3), [2, 3, 5]);
        assert_eq!(final_voters(&[1, 2, 3], "cgcj", 3), [1, 3, 4]);
        assert_eq!(final_voters(&[1, 2, 3], "cdcj", 3), [1, 2, 3]);
        assert_eq!(final_voters(&[1, 2, 3], "cgc", 3), [1, 2, 3]);
    }

    #[test]
    fn votes_go_to_different_zones_unless_the_operator_insists() {
        assert_eq!(final_voters_in("xxyyzz", &[1, 2, 3], "cccjjj", 3), [1, 3, 5]);
        assert_eq!(final_voters_in("xxyyzz", &[1, 3, 5], "CCCjjj", 3), [1, 2, 3]);
        assert_eq!(final_voters_in("xxxyyz", &[1, 2, 3, 4, 5], "cccccj", 5), [1, 2, 4, 5, 6]);
        assert_eq!(final_voters_in("xxyyz", &[1, 2, 3], "cccjn", 3), [1, 3, 5]);
        assert_eq!(final_voters_in("xyzxyz", &[1, 2, 3], "ccdjjj", 3), [1, 2, 3]);
        assert_eq!(final_voters_in("xyzxyz", &[1, 2, 3], "ccgjjj", 3), [1, 2, 6]);
        assert_eq!(final_voters_in("xyzxy", &[1, 2, 3], "ccgjj", 3), [1, 2, 4]);
    }

    #[test]
    fn a_server_without_data_votes_only_to_break_ties() {
        assert_eq!(final_voters(&[1], "cnn", 3), [1]);
        assert_eq!(final_voters(&[1], "cnj", 3), [1, 2, 3]);
        assert_eq!(final_voters(&[1, 2, 3], "cnjj", 3), [1, 3, 4]);
    }
}
