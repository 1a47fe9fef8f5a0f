//! `seriatim backup` and `seriatim restore`: clients that log in as a superuser. `repository` is where backups are kept.
//!
//! A backup (`write`) is one transaction. It takes each chunk as a replica that is behind would: segments as the files they are,
//! and only the commits since the backup before. A `restore` puts each chunk together in a scratch store and sends its rows as
//! ordinary writes. That costs the time of a load; in return the new cluster may have any nodes, and its own commit sequences.

mod repository;
mod restore;
mod write;

pub use restore::run as restore;
pub use write::run as write;

use crate::client::Login;
use std::num::NonZeroUsize;

#[derive(clap::Args)]
pub struct Backup {
    /// A folder of this machine, or s3://BUCKET/PREFIX with the usual AWS_* variables
    #[arg(value_name = "WHERE")]
    repository: String,

    /// The cluster as it was then, within its --history: a timestamp, or `-5 minutes`
    #[arg(long, default_value = "now", value_name = "TIME", allow_hyphen_values = true)]
    as_of: String,

    /// Writes everything, and counts on no earlier backup
    #[arg(long)]
    full: bool,

    /// Afterwards removes all but the newest so many backups of this cluster [default: none are removed]
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroUsize>,

    #[command(flatten)]
    login: Login,
}

#[derive(clap::Args)]
pub struct Restore {
    /// What `seriatim backup` was given
    #[arg(value_name = "WHERE")]
    repository: String,

    /// The last backup that is not younger than this timestamp, in UTC unless it says [default: the newest]
    #[arg(long, value_name = "TIME")]
    at: Option<String>,

    /// Names the backups that are there, and restores nothing
    #[arg(long)]
    list: bool,

    #[command(flatten)]
    login: Login,
}
