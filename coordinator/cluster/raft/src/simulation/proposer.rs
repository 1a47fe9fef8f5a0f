//! The raft layer's own app: somebody who proposes bytes, and keeps account of what became of them.

use super::app::App;
use super::member::Member;
use super::network::MEMBERS;
use super::oracle::{Ledger, Oracle, proposal};
use super::tally::Event as Counted;
use super::world::World;
use crate::configuration::MemberChange;
use crate::step::{Decided, Input, Proposal, Refusal, Role};
use bytes::Bytes;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Proposer {
    oracle: Oracle,
    proposals_count: u64,
    /// Proposals made since trouble ended begin with this number.
    healed_from: Option<u64>,
    /// One of them was acknowledged.
    recovered: bool,
    /// `Some`: there are five members, of which so many vote at first.
    founders_count: Option<usize>,
    /// Each set of voters that a member has applied.
    pub(super) electorates: BTreeSet<Vec<u64>>,
}

impl Proposer {
    pub(super) fn changing_members(founders_count: usize) -> Proposer {
        Proposer { founders_count: Some(founders_count), ..Proposer::default() }
    }
}

/// Somebody proposes.
pub(super) struct Client;

impl App for Proposer {
    type State = Ledger;
    type Happening = Client;

    const LOG_BYTES_MAX: u64 = 6_000;
    /// Small, so that files are closed and removed all the time.
    const SEGMENT_BYTES_MAX: u64 = 4 << 10;

    fn size(&self) -> (usize, usize) {
        self.founders_count.map_or((MEMBERS, MEMBERS), |founders_count| (5, founders_count))
    }

    fn genesis(&self) -> Bytes {
        Ledger::new().encode()
    }

    fn decode(state: &[u8]) -> Ledger {
        Ledger::decode(state)
    }

    fn encode(state: &Ledger) -> Bytes {
        state.encode()
    }

    fn begin(world: &mut World<Proposer>) {
        world.after_app(0, Client);
    }

    /// Proposes to somebody who takes itself for the leader, or to anybody; one thing or many.
    fn happen(world: &mut World<Proposer>, _: Client) {
        let leads = |member: &Member<Proposer>| {
            let process = member.process.as_ref();
            process.is_some_and(|process| matches!(process.core.role(), Role::Leader { .. }))
        };
        let size = world.members.len();
        let leaders = (0..size).filter(|member| leads(&world.members[*member])).collect::<Vec<_>>();
        let anybody = leaders.is_empty() || world.dice.percent(10);
        let to = if anybody { world.dice.below(size) } else { world.dice.pick(&leaders) };
        let count = match world.dice.below(100) {
            0..80 => 1,
            80..97 => world.dice.between(2..12),
            _ => world.dice.between(20..80),
        };
        for _ in 0..count {
            world.app.proposals_count += 1;
            let id = world.app.proposals_count;
            let padding = world.dice.below(120) as usize;
            world.members[to].receive(Input::Propose(Proposal { id, data: proposal(id, padding) }));
        }
        if world.app.founders_count.is_some() && !world.healed {
            use MemberChange::{Dismiss, Learn, Promote};
            let member = world.dice.between(1..size as u64 + 1);
            let change = world.dice.pick(&[Learn(member), Promote(member), Promote(member), Dismiss(member)]);
            world.members[to].receive(Input::Configure(change));
        }
        world.work(to);
        let delay_ms = world.dice.between(1..2 * world.rates.proposal_ms);
        world.after_app(delay_ms, Client);
    }

    fn apply(world: &mut World<Proposer>, member: usize, index: u64, term: u64, data: Bytes) {
        if data.is_empty() {
            let voters = world.process(member).core.entries().voters().to_vec();
            world.app.electorates.insert(voters);
        }
        let ledger = &mut world.process(member).state;
        ledger.apply(index, term, &data);
        let ledger = *ledger;
        world.app.oracle.applied(member, index, term, &data, ledger);
    }

    fn restored(world: &mut World<Proposer>, member: usize) {
        let ledger = world.process(member).state;
        world.app.oracle.restored(member, ledger);
    }

    fn decided(world: &mut World<Proposer>, _: usize, id: u64, decided: Decided) {
        match decided {
            Decided::Committed { index } => {
                world.tally.count(Counted::ProposalAcknowledged);
                world.app.oracle.acknowledged(id, index);
                world.app.recovered |= world.app.healed_from.is_some_and(|from| id >= from);
            }
            Decided::Unknown => world.tally.count(Counted::ProposalUnknown),
        }
    }

    fn refused(world: &mut World<Proposer>, _: usize, _: u64, _: Refusal) {
        world.tally.count(Counted::ProposalRefused);
    }

    fn role(world: &mut World<Proposer>, member: usize, role: Role) {
        if let Role::Leader { term } = role {
            world.app.oracle.leads(member, term);
        }
    }

    fn heal(world: &mut World<Proposer>) {
        world.app.healed_from = Some(world.app.proposals_count + 1);
    }

    fn recovered(world: &World<Proposer>) -> bool {
        world.app.recovered
    }

    fn rest(world: &mut World<Proposer>) {
        world.cancel(|_| true);
    }

    fn conclude(world: &mut World<Proposer>) {
        let processes = world.members.iter().map(|member| member.process.as_ref().expect("all were started"));
        let processes = processes.collect::<Vec<_>>();
        let newest = processes.iter().max_by_key(|process| process.applied).expect("there are members");
        let ledgers = newest.core.entries().configuration.members().map(|member| processes[member as usize - 1].state);
        world.app.oracle.conclude(&ledgers.collect::<Vec<_>>());
    }
}
