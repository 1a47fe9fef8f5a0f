//! What the client commands share: the `login`, with its `url` and its `password_file`, and a `connection` that shows all that
//! the server says. `values` gives its texts their types.

pub(crate) mod connection;
pub(crate) mod interrupts;
mod login;
mod password_file;
mod url;
pub(crate) mod values;

pub use login::Login;

/// Start-up options of the sessions that back up, restore and import. They are idle while files are read and written.
pub const NO_IDLE_TIMEOUTS: &str = "-c idle_session_timeout=0 -c idle_in_transaction_session_timeout=0";

/// The setting that keeps users' overloads out of the tools' own SQL. PostgreSQL takes it for a custom setting without
/// effect, so that SQL also writes `pg_catalog.` before each function.
const BUILTINS_ONLY: &str = "seriatim.builtins_only";
