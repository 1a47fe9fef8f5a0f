//! The timeouts of a member, in ticks.

#[derive(Debug, Clone)]
pub struct Options {
    /// This member, from 1.
    pub member: u64,
    /// Without word from a leader for this long, and up to twice as long, a member asks for an election.
    pub election_ticks: usize,
    pub heartbeat_ticks: usize,
    /// A snapshot that was sent and not acknowledged for this long counts as lost.
    pub snapshot_ticks: u32,
    /// What a member's election timeouts are drawn from; no two members should have the same.
    pub seed: u64,
    /// Members report their logs to each other (`Input::Report`), and none trusts its own directory. See `elections`.
    pub has_reports: bool,
}

/// See `Options::election_ticks`.
pub const ELECTION_TICKS: u32 = 10;

impl Options {
    /// For a tick of 100 milliseconds: elections after one to two seconds of silence.
    pub fn new(member: u64, seed: u64) -> Options {
        Options {
            member,
            election_ticks: ELECTION_TICKS as usize,
            heartbeat_ticks: 2,
            snapshot_ticks: 30,
            seed,
            has_reports: false,
        }
    }
}
