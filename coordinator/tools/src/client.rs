//! What the client commands share: the `login`, with its `url` and its `password_file`, and a `connection` that shows all that
//! the server says.

pub(crate) mod connection;
pub(crate) mod interrupts;
mod login;
mod password_file;
mod url;

pub use login::Login;
use std::path::PathBuf;

/// Start-up options of the sessions that back up, restore and import. They are idle while files are read and written.
pub const NO_IDLE_TIMEOUTS: &str = "-c idle_session_timeout=0 -c idle_in_transaction_session_timeout=0";

#[derive(clap::Args)]
pub struct Import {
    /// CSV and the like, packed with gzip or zstd or not; folders of them. Or a database of a TimescaleDB or a PostgreSQL:
    /// `postgres://user@host:port/database`, whose password may be the environment variable SERIATIM_SOURCE_PASSWORD
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,

    /// Where the rows go: `name` or `schema.name`
    #[arg(long, short = 't', value_name = "NAME")]
    pub table: Option<String>,

    /// Makes the table; with a column of times it becomes a hypertable
    #[arg(long)]
    pub create: bool,

    /// Says what was understood and shows the first rows, and writes nothing
    #[arg(long)]
    pub dry_run: bool,

    /// How many rows --dry-run shows
    #[arg(long, default_value_t = 5, value_name = "COUNT")]
    pub rows: usize,

    /// Between fields: one character, or `tab` [default: found out]
    #[arg(long, value_name = "CHARACTER")]
    pub separator: Option<String>,

    /// Which part of a date in numbers comes first [default: found out]
    #[arg(long, value_name = "ORDER")]
    pub date_order: Option<crate::import::Order>,

    /// What stands before the fraction of a number [default: found out]
    #[arg(long, value_name = "MARK")]
    pub decimal: Option<crate::import::Decimal>,

    /// Where clocks of times without an offset were
    #[arg(long, default_value = "UTC", value_name = "ZONE")]
    pub time_zone: String,

    /// Takes this column as text, whatever it looks like
    #[arg(long, value_name = "COLUMN")]
    pub text: Vec<String>,

    /// Leaves this column out; of a database, the rows of this table
    #[arg(long, value_name = "COLUMN")]
    pub skip: Vec<String>,

    /// Loads a file although it was loaded before
    #[arg(long)]
    pub again: bool,

    /// Encrypts the connection to a source database, and takes only one with a certificate of the CA in this file
    #[arg(long, value_name = "FILE")]
    pub source_ca_file: Option<PathBuf>,

    /// That load at the same time [default: one for each core]
    #[arg(long, value_name = "COUNT")]
    pub connections: Option<std::num::NonZeroUsize>,

    #[command(flatten)]
    pub login: Login,
}
