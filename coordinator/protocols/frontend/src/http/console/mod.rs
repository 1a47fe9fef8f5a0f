//! The server's side of the console, whose page is in this crate's folder `console/`.
//!
//! `files` serves the page, and `sql` runs its statements. `tokens` keeps a login over a reload, and `samples` has the figures for
//! its graphs. `range` puts the page's time range into a statement, `saved` keeps a role's queries, and `import` loads files.
//! `committed` says what a failed run has left behind, `resent` keeps a request from running twice, and `history` says how old a
//! commit can be.

mod committed;
mod files;
mod history;
mod import;
mod range;
mod resent;
mod samples;
mod saved;
mod sql;
mod tokens;

pub use files::files;
pub use history::history;
pub use import::{Imported, Importer, Upload, UploadSession, import};
pub use resent::RequestNumbers;
pub use samples::{record, samples};
pub use saved::saved;
pub use sql::{author, check_may_plan_as, run};
pub use tokens::{TOKEN_HEADER, Tokens};

/// What the console asks for. Each call needs a login.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Call {
    Login,
    Sql,
    Promql(super::prometheus::Api),
    Metrics,
    History,
    Saved,
    Import,
}

/// What the console shows of the process that serves it.
pub trait Process: Send + Sync + 'static {
    /// The number of the coordinator that leads, and how many vote.
    fn leadership(&self) -> (Option<u64>, usize);

    /// Resident memory, where the system tells it.
    fn memory_bytes(&self) -> Option<u64>;

    /// The free space for the data directory. This may block.
    fn disk_free_bytes(&self) -> Option<u64>;
}
