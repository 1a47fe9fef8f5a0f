//! Whom a coordinator takes for a member of its cluster, and how an empty directory gets the place of a lost one.

use crate::membership::Coordinator;
use crate::sequencer::Sequencer;
use crate::sequencer::log::Record;
use catalog::Servers;
use cluster::errors::refused;
use cluster::runtime::sleep;
use consensus::ELECTION_TICKS;
use proto::{ClusterId, Error, PeerIdentity, Result, SqlState};

const REPLACE_REMEDY: &str = "Move its data directory aside, and start it with an empty one.";

/// The remedy is the detail, which the logs of both members show.
fn refusal(text: String, remedy: &str) -> Error {
    refused(text).detail(remedy)
}

pub(crate) fn recovered_without(member: u64) -> Error {
    refusal(format!("the cluster was recovered without coordinator {member}"), REPLACE_REMEDY)
}

impl Coordinator {
    /// Whether the log may be shared with who introduces itself so.
    ///
    /// # Errors
    /// 55000: it belongs elsewhere, or has lost what it had promised to remember.
    pub fn admit(&self, peer: &PeerIdentity) -> Result<()> {
        let (me, member) = (self.introduce(), peer.member);
        self.check_version(peer)?;
        self.check_group(&me, peer)?;
        if self.look_at_servers(|servers| servers.was_removed(member)) == Some(true) {
            return Err(refusal(format!("server {member} was removed from the cluster"), "Stop it."));
        }
        if let Err(error) = check_recoveries(&me, peer) {
            // With another former member it would be a majority, and would serve the old state.
            if me.recoveries < peer.recoveries && self.votes() {
                self.retire(error.clone());
            }
            return Err(error);
        }
        // Nobody can commit without a sole voter, so it is an old copy of itself.
        if me.voters == [me.member] && peer.log.committed > me.log.last {
            let text = format!("coordinator {} has a data directory from before its cluster grew", me.member);
            let error = refusal(text, "Put its current directory back, or let it --join with an empty one.");
            self.retire(error.clone());
            return Err(error);
        }
        // Also if it is refused below, or refuses this one: two empty members must not found a cluster beside it.
        self.driver.report(member, peer.log);
        self.check_directory(peer)?;
        self.met.lock().insert(member, peer.incarnation);
        Ok(())
    }

    /// Whether who introduces itself so may have a lease of this leader, or keep it.
    ///
    /// # Errors
    /// 55000 with the reason why not.
    pub fn admit_gateway(&self, peer: &PeerIdentity) -> Result<()> {
        let me = self.introduce();
        self.check_version(peer)?;
        self.check_group(&me, peer)?;
        self.check_directory(peer)?;
        if peer.recoveries < me.recoveries {
            // The answer to its next announcement says whether the recovery has kept it.
            return Err(Error::new(SqlState::CANNOT_CONNECT_NOW, "this server does not know of the last recovery yet"));
        }
        check_recoveries(&me, peer)?;
        if self.driver.has_diverged(peer.member) == Some(true) {
            let text = format!("coordinator {} has committed a different history than the leader", peer.member);
            return Err(refusal(text, consensus::DIVERGENCE_REMEDY));
        }
        self.check_listed(peer)
    }

    pub(crate) fn check_version(&self, peer: &PeerIdentity) -> Result<()> {
        let (cluster, version) =
            self.driver.look(|machine| (machine.catalog.cluster(), machine.catalog.cluster_version()));
        let version = (cluster != ClusterId::NONE && self.votes()).then_some(version);
        let who = if peer.member == 0 { "the new server".to_owned() } else { format!("coordinator {}", peer.member) };
        proto::version::check(&who, peer.protocol, version).map_err(|error| match error.hint.clone() {
            Some(remedy) => error.detail(remedy),
            None => error,
        })
    }

    /// The voters of servers change. But an empty directory must begin with the founders, as the log did.
    pub(crate) fn check_group(&self, me: &PeerIdentity, peer: &PeerIdentity) -> Result<()> {
        let (member, count) = (peer.member, self.look_at_servers(Servers::founders_count));
        let founders = count.map_or_else(|| me.voters.clone(), |count| (1..=count).collect());
        let is_established = self.server.is_some() && peer.cluster.is_some();
        if member == me.member || !(is_established || (peer.voters == founders && founders.contains(&member))) {
            let text = format!("coordinator {member} of {} is none of this group", peer.voters.len());
            return Err(refusal(
                text,
                "Give all founders the same --peers, and each its own --member. Later servers need --join.",
            ));
        }
        match peer.cluster.zip(me.cluster) {
            Some((theirs, ours)) if theirs != ours => {
                let text = format!("coordinator {member} belongs to cluster {theirs}, this one to {ours}");
                Err(refusal(text, "Check --peers, --join and --data-dir on both."))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn check_directory(&self, peer: &PeerIdentity) -> Result<()> {
        let member = peer.member;
        if !self.is_another_directory(member, peer.incarnation) && *self.replacing.lock() != Some(member) {
            return Ok(());
        }
        let (problem, remedy) = match (&self.server, peer.cluster) {
            (None, _) => (
                "has another data directory than the one that joined: what it voted for is lost",
                "If its disk is not mounted, mount it and start it again. A separate coordinator cannot be replaced: \
                 go on without it, or restore a backup into a new cluster.",
            ),
            (Some(_), None) => (
                "has an empty data directory, and waits for a leader to admit it",
                "That takes a few seconds while a majority runs with its data. Otherwise mount the missing disks, or \
                 see `seriatim recover --help` if they are gone for good.",
            ),
            (Some(_), Some(_)) => ("has a data directory that was replaced by another", REPLACE_REMEDY),
        };
        Err(refusal(format!("coordinator {member} {problem}"), remedy))
    }

    /// A server without a vote cannot tell, because its log may be out of date.
    pub(crate) fn is_another_directory(&self, member: u64, incarnation: u64) -> bool {
        self.votes() && self.incarnation_of(member).is_some_and(|known| known != incarnation)
    }

    /// What was not recorded yet may have voted all the same.
    pub(crate) fn incarnation_of(&self, member: u64) -> Option<u64> {
        let recorded = self.driver.look(|machine| machine.members.get(&member).copied());
        recorded.or_else(|| self.met.lock().get(&member).copied())
    }

    /// Nobody answers at the member's address any more. An empty directory that was there must not take its place
    /// later.
    pub(crate) fn lost(&self, member: u64) {
        self.found.lock().remove(&member);
    }

    /// Lets a founder back in that answers at its address with a new directory, if there is one. If it gets the log, that ends
    /// the leadership.
    ///
    /// The record is committed without the member, and only who has applied it admits the new directory. So every majority
    /// from then on has a member with all that the lost directory had acknowledged. The leader remembers how far the lost one
    /// had come, and forgets it only by an election.
    pub(crate) async fn replace_lost_member(&self, sequencer: &Sequencer) -> Result<()> {
        let is_new = |peer: &PeerIdentity| {
            peer.cluster.is_none()
                && self.is_another_directory(peer.member, peer.incarnation)
                && self
                    .check_version(peer)
                    .and(self.check_group(&self.introduce(), peer))
                    .and(self.check_listed(peer))
                    .is_ok()
        };
        let found = self.found.lock().clone();
        let Some(PeerIdentity { member, incarnation, .. }) = found.into_values().find(is_new) else { return Ok(()) };
        // A leader without a majority would leave a record that replaces the member after its disk is back.
        sequencer.confirm_leadership().await?;
        proto::mark!("recovery: an empty member takes the place of a lost one");
        tracing::warn!(member, "a member has a new data directory: it takes the place of the lost one");
        *self.replacing.lock() = Some(member);
        let log = &sequencer.log;
        let replaced = async { log.sync(log.append(&Record::Replace { member, incarnation })?).await }.await;
        if self.driver.configuration().contains(member) {
            log.resign(&Error::new(SqlState::ADMIN_SHUTDOWN, "a leader is elected anew, as a machine was replaced"));
            // Messages of this leadership may still be waiting for a connection.
            sleep(self.options.raft_tick * ELECTION_TICKS).await;
        }
        *self.replacing.lock() = None;
        replaced
    }
}

fn check_recoveries(me: &PeerIdentity, peer: &PeerIdentity) -> Result<()> {
    if me.cluster.is_none() || peer.cluster.is_none() || me.recoveries == peer.recoveries {
        return Ok(());
    }
    Err(recovered_without(if peer.recoveries < me.recoveries { peer.member } else { me.member }))
}
