//! The plan that stands in for a prepared one, after a setting or a definition has changed.
//!
//! The prepared plan itself stays, because other sessions may share it, and because it is good again if the change is undone.

use parking_lot::Mutex;

/// A run takes the plan out, checks that it is still good, and leaves the one that it has used for the next run.
pub struct Renewal<T>(Mutex<Option<Box<T>>>);

impl<T> Default for Renewal<T> {
    fn default() -> Self {
        Renewal(Mutex::new(None))
    }
}

impl<T> Renewal<T> {
    pub fn take(&self) -> Option<T> {
        self.0.lock().take().map(|plan| *plan)
    }

    pub fn keep(&self, plan: Option<T>) {
        *self.0.lock() = plan.map(Box::new);
    }
}
