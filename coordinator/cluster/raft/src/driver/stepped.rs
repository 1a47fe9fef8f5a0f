//! A driver without threads. A simulation decides when its rounds and its watchdog run.

use super::StateMachine;
use super::rounds::Rounds;
use std::cell::RefCell;

/// The work of a driver's threads, one step at a time. No step blocks, unless the disk is full.
pub trait Steps: Send {
    /// Whether messages or proposals are waiting, or a tick is due.
    fn is_due(&self) -> bool;

    /// Does the work that is due. `false`: the member has ended.
    fn round(&mut self) -> bool;

    /// Ends a leadership whose assurance has not been renewed for too long.
    fn watch(&self);
}

thread_local! {
    static OPENED: RefCell<Option<Vec<Box<dyn Steps>>>> = const { RefCell::new(None) };
}

/// Calls `open`, and also returns the steps of the driver that it has opened.
pub fn without_threads<T>(open: impl FnOnce() -> T) -> (T, Option<Box<dyn Steps>>) {
    OPENED.set(Some(Vec::new()));
    let opened = open();
    (opened, OPENED.take().and_then(|mut all| all.pop()))
}

pub(super) fn is_wanted() -> bool {
    OPENED.with_borrow(Option::is_some)
}

pub(super) fn hand_over<M: StateMachine>(rounds: Rounds<M>) {
    OPENED.with_borrow_mut(|opened| opened.get_or_insert_default().push(Box::new(rounds)));
}
