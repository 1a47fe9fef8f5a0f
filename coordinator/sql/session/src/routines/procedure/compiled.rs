//! A compiled body with what a session has learned by running it.

use super::sites::Bound;
use crate::plpgsql::body::Body;
use crate::routines::statement::Statement;
use parking_lot::Mutex;
use proto::Result;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

pub struct Compiled {
    body: Body,
    /// What each site was bound to most recently.
    pub bound: Vec<Mutex<Option<Arc<Bound>>>>,
    /// The written statements that have been reached.
    pub statements: Vec<OnceLock<Result<Arc<[Statement]>>>>,
}

impl Compiled {
    pub fn new(body: Body) -> Compiled {
        let bound = body.sites.iter().map(|_| Mutex::default()).collect();
        let statements = (0..body.statements_count).map(|_| OnceLock::new()).collect();
        Compiled { body, bound, statements }
    }
}

impl Deref for Compiled {
    type Target = Body;

    fn deref(&self) -> &Body {
        &self.body
    }
}
