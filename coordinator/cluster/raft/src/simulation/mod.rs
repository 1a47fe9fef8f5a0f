//! A group in one thread, on a disk, a network and a clock that fail as one seed says. The code under test is the
//! real `Core` and `Disk`; only what is around them is made up.
//!
//! `world` has the members, time and misfortune (`trouble`), `network` what is between them; what is replicated, and who
//! asks for it, is an `App`: `proposer`, which in some lives also keeps changing who of five members votes.
//!
//! Each seed lives through 45 simulated seconds of `trouble`, then everything is mended. Checked all the while
//! (`oracle`): members never apply different entries at an index, states are equal at equal indexes, a term has one
//! leader, what was acknowledged is there in the end. And: within ten seconds after the last fault proposals are
//! acknowledged again. `directories` has lives in which members return with old or empty directories.
//!
//! A seed that fails is run again with `SERIATIM_RAFT_SEED=n`, which prints its trace; `SERIATIM_SEED=n` tries
//! others than the first.

pub mod app;
#[cfg(test)]
mod directories;
pub mod member;
pub mod network;
#[cfg(test)]
mod oracle;
#[cfg(test)]
mod proposer;
pub mod tally;
#[cfg(test)]
mod tests;
pub mod trouble;
pub mod world;
