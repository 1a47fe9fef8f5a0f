//! The one switch that tells a process under test from one in production. It works the same in every kind of build.
//!
//! Under test, plans get more checks, and each [`Threshold`] is lowered, so that small tables take the ways of large ones. With
//! `SERIATIM_TEST_THRESHOLDS=usual`, the checks stay and the thresholds are those of production.
//!
//! Invariants
//! - The mode of a process never changes.
//! - A process is under test unless it begins with [`off_by_default`], as the binary does. So no test needs any set-up, and none
//!   depends on the tests that ran before it.

use std::sync::{LazyLock, OnceLock};

/// It is `lowered` or `usual`. Either puts the binary under test.
pub const VARIABLE: &str = "SERIATIM_TEST_THRESHOLDS";

/// With any value, it turns [`groups_every_write`] on.
pub const GROUPS_VARIABLE: &str = "SERIATIM_TEST_GROUPS";

static MODE: OnceLock<Mode> = OnceLock::new();

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Off,
    Usual,
    Lowered,
}

/// A limit that chooses between two ways to the same result.
pub struct Threshold<T> {
    pub usual: T,
    pub in_tests: T,
}

impl<T: Copy> Threshold<T> {
    pub fn get(&self) -> T {
        if mode() == Mode::Lowered { self.in_tests } else { self.usual }
    }
}

/// Leaves this process under test only if [`VARIABLE`] is set.
///
/// # Panics
/// If the variable has an unknown value, or the process has already acted as one under test.
pub fn off_by_default() {
    let wanted = from_environment().unwrap_or(Mode::Off);
    assert_eq!(*MODE.get_or_init(|| wanted), wanted, "the test mode was read before it was chosen");
}

pub fn is_on() -> bool {
    mode() != Mode::Off
}

/// Whether a write commits as a group even if it is the only member. A test has too few sessions to form groups otherwise.
pub fn groups_every_write() -> bool {
    static IS_ASKED: LazyLock<bool> = LazyLock::new(|| std::env::var_os(GROUPS_VARIABLE).is_some());
    is_on() && *IS_ASKED
}

/// The value of [`VARIABLE`] that gives a server the thresholds of this process.
pub fn thresholds() -> &'static str {
    if mode() == Mode::Lowered { "lowered" } else { "usual" }
}

fn mode() -> Mode {
    *MODE.get_or_init(|| from_environment().unwrap_or(Mode::Lowered))
}

fn from_environment() -> Option<Mode> {
    match std::env::var(VARIABLE).ok()?.as_str() {
        "usual" => Some(Mode::Usual),
        "lowered" => Some(Mode::Lowered),
        other => panic!("{VARIABLE} must be lowered or usual, not {other:?}"),
    }
}
