//! Bounds work that can grow faster than its input: binding, lowering, optimizing, and the calls of functions.
//!
//! Such work runs within an [`Allowance`]. Whatever copies a tree or expands a value counts the bytes first, and each count is also a
//! [`checkpoint`] for cancel requests and timeouts. Many of those places cannot return an error, such as `Clone`, and DataFusion
//! ignores the errors of others. So the work is stopped by unwinding, as an attempt of `in_place` is.
//!
//! Invariants
//! - Outside an allowance, nothing is counted and nothing unwinds.
//! - Shared state is whole wherever something is counted. No initializer of a static counts anything.

use super::pool::{Charge, EXPANSIONS};
use crate::{Error, Result, SqlState, serving};
use std::any::Any;
use std::cell::RefCell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// Up to this size the pool is not asked, so that small statements run even when large ones hold all of it.
const UNPOOLED_BYTES_MAX: usize = 8 << 20;
/// A lower limit would refuse ordinary queries of the catalogs, and ordinary batches of long rows.
const BYTES_MIN: usize = 64 << 20;
/// Work steps aside when it is so many ticks old, and again whenever its age has doubled.
const STEP_ASIDE_TICKS: u64 = 5;

#[derive(Clone, Copy)]
pub struct Allowance {
    pub bytes_max: usize,
    /// It fails once the work is no longer wanted.
    pub check: fn() -> Result<()>,
}

/// Bytes that count until this is dropped. It adds nothing to the value that holds it, so all are equal and print alike.
#[derive(Default)]
pub struct Counted(usize);

struct Account {
    allowance: Allowance,
    bytes: usize,
    /// The pool is charged for the peak, until the work ends.
    charge: Charge,
    charged_bytes: usize,
    is_nested: bool,
    first_tick: u64,
    checked_tick: u64,
    step_aside_tick: u64,
}

thread_local! {
    static ACCOUNT: RefCell<Option<Account>> = const { RefCell::new(None) };
}

impl Allowance {
    /// Within another allowance, this is [`nested`], and a refusal ends the outer work.
    ///
    /// # Errors
    /// `53200` or `54000` when the work has made too much, and those of `check`. `XX000` if it has panicked: the work only computes,
    /// so its statement can fail like any other.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> Result<T> {
        if is_active() {
            return Ok(nested(work));
        }
        let tick = serving::ticks();
        ACCOUNT.set(Some(Account {
            allowance: self,
            bytes: 0,
            charge: EXPANSIONS.empty_charge(),
            charged_bytes: UNPOOLED_BYTES_MAX,
            is_nested: false,
            first_tick: tick,
            checked_tick: tick,
            step_aside_tick: tick + STEP_ASIDE_TICKS,
        }));
        let outcome = catch_unwind(AssertUnwindSafe(work));
        ACCOUNT.set(None);
        outcome.map_err(error_of)
    }
}

pub fn is_active() -> bool {
    with_account(|_| ()).is_some()
}

/// What `work` counts is given back when it returns.
pub fn nested<T>(work: impl FnOnce() -> T) -> T {
    let outer = with_account(|account| (account.bytes, std::mem::replace(&mut account.is_nested, true)));
    let result = work();
    if let Some(outer) = outer {
        with_account(|account| (account.bytes, account.is_nested) = outer);
    }
    result
}

/// Counts bytes until the work ends.
pub fn count(bytes: usize) {
    if let Some(grown) = with_account(|account| account.grow(bytes)) {
        stop_on(grown);
        checkpoint();
    }
}

/// Stops the work unless it has room for so many bytes more.
pub fn require(bytes: usize) {
    drop(Counted::new(bytes));
}

/// Counts a value that takes the place of others. [`nested`] work keeps none of its values, so there it does nothing.
pub fn replace(old_bytes: usize, new_bytes: usize) {
    if with_account(|account| account.is_nested) == Some(false) {
        release(old_bytes);
        count(new_bytes);
    }
}

/// Stops the work if it is no longer wanted, and lets other tasks leave its thread. It acts at most once in each tick.
pub fn checkpoint() {
    let Some((allowance, is_long)) = with_account(Account::due).flatten() else { return };
    stop_on((allowance.check)());
    if is_long {
        serving::step_aside();
    }
}

fn release(bytes: usize) {
    with_account(|account| account.bytes = account.bytes.saturating_sub(bytes));
}

fn stop_on(outcome: Result<()>) {
    if let Err(error) = outcome {
        resume_unwind(Box::new(error));
    }
}

/// Whatever is neither a refusal nor a panic unwinds further, such as an attempt that is given up.
fn error_of(cause: Box<dyn Any + Send>) -> Error {
    let message = cause.downcast_ref::<String>().map(String::as_str).or_else(|| cause.downcast_ref::<&str>().copied());
    match message {
        Some(message) => Error::internal(format!("internal error: {message}")),
        None => *cause.downcast::<Error>().unwrap_or_else(|other| resume_unwind(other)),
    }
}

fn with_account<T>(visit: impl FnOnce(&mut Account) -> T) -> Option<T> {
    ACCOUNT.try_with(|account| account.borrow_mut().as_mut().map(visit)).ok().flatten()
}

impl Account {
    fn grow(&mut self, more_bytes: usize) -> Result<()> {
        let (bytes, bytes_max) = (self.bytes.saturating_add(more_bytes), self.allowance.bytes_max.max(BYTES_MIN));
        if bytes > bytes_max {
            return Err(Error::new(SqlState::OUT_OF_MEMORY, "out of memory to plan the statement or to compute a value")
                .detail(format!("It needs more than {} MiB. Nesting can double that with each level.", bytes_max >> 20))
                .hint("Nest less deeply, use shorter lists, or raise --query-memory-mib and the role's seriatim.query_memory_limit."));
        }
        if bytes > self.charged_bytes {
            self.charge.grow(bytes - self.charged_bytes)?;
            self.charged_bytes = bytes;
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Returns the allowance if a check is due, and whether it is also time to step aside.
    fn due(&mut self) -> Option<(Allowance, bool)> {
        let tick = serving::ticks();
        if std::mem::replace(&mut self.checked_tick, tick) == tick {
            return None;
        }
        let is_long = tick >= self.step_aside_tick;
        if is_long {
            self.step_aside_tick = 2 * tick - self.first_tick;
        }
        Some((self.allowance, is_long))
    }
}

impl Counted {
    pub fn new(bytes: usize) -> Counted {
        let mut counted = Counted(0);
        counted.resize(bytes);
        counted
    }

    pub fn bytes(&self) -> usize {
        self.0
    }

    pub fn resize(&mut self, bytes: usize) {
        if is_active() {
            release(std::mem::take(&mut self.0));
            count(bytes);
            self.0 = bytes;
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        if self.0 > 0 {
            release(self.0);
        }
    }
}

impl PartialEq for Counted {
    fn eq(&self, _: &Counted) -> bool {
        true
    }
}

impl fmt::Debug for Counted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Counted")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_place;

    const LEAST: Allowance = Allowance { bytes_max: BYTES_MIN, check: || Ok(()) };
    const HALF: usize = BYTES_MIN / 2;

    #[test]
    fn only_what_exists_at_the_same_time_adds_up() {
        LEAST.run(|| (0..9).for_each(|_| require(HALF))).unwrap();
        LEAST.run(|| (0..9).for_each(|_| nested(|| count(HALF)))).unwrap();
        LEAST.run(|| (0..9).for_each(|_| replace(HALF, HALF))).unwrap();
        assert_eq!(LEAST.run(|| [HALF, HALF, 1].map(Counted::new)).unwrap_err().code, SqlState::OUT_OF_MEMORY);
        assert!(!is_active());
    }

    #[test]
    fn outer_work_cannot_ignore_a_refusal() {
        assert!(LEAST.run(|| LEAST.run(|| count(usize::MAX)).is_ok()).is_err());
    }

    #[test]
    fn an_attempt_is_given_up_through_an_allowance() {
        assert!(in_place::attempt(|| LEAST.run(|| in_place::blocking(|| ()))).is_none());
        assert!(!is_active());
    }
}
