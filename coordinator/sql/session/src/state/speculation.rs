//! A speculative call of a routine is one that perhaps no row needs, so it must leave no trace. A routine that is declared `STABLE`
//! may still have effects. Whatever is about to have one asks [`Speculation::check`] first.

use proto::{Error, Result};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

/// Whether a speculative call is running.
#[derive(Default, Clone)]
pub struct Speculation(Weak<AtomicBool>);

/// The call lasts until this is dropped, so a cancelled statement ends it too.
pub struct SpeculativeCall {
    is_refused: Arc<AtomicBool>,
}

impl Speculation {
    /// A call within another one is a part of it.
    pub fn begin(&mut self) -> SpeculativeCall {
        let is_refused = self.0.upgrade().unwrap_or_default();
        self.0 = Arc::downgrade(&is_refused);
        SpeculativeCall { is_refused }
    }

    /// # Errors
    /// `0A000` within a speculative call. It never reaches the client.
    pub fn check(&self) -> Result<()> {
        let Some(is_refused) = self.0.upgrade() else { return Ok(()) };
        is_refused.store(true, Ordering::Relaxed);
        Err(refused())
    }
}

impl SpeculativeCall {
    /// # Errors
    /// If it `has_notices`, or was refused an effect. The routine may have caught that error, and its result would then be wrong.
    pub fn end(self, has_notices: bool) -> Result<()> {
        if has_notices || self.is_refused.load(Ordering::Relaxed) { Err(refused()) } else { Ok(()) }
    }
}

fn refused() -> Error {
    Error::unsupported("an effect of a speculative call").hint("Declare the function VOLATILE.")
}
