//! `seriatim backup` and `seriatim restore`: clients that log in as a superuser. `repository` is where backups are kept,
//! `manifest` names and orders them, and `layer` writes and reads the files that hold their rows.
//!
//! A backup (`write`) is one transaction. It takes each chunk as a replica that is behind would: segments as the files they are,
//! and only the commits since the backup before. A `restore` puts each chunk together in a scratch store, and sends its `segments`,
//! or else its rows as ordinary writes. Either way the new cluster may have any nodes, and has its own commit sequences.
//! A frequent policy's backups also have the `past` since the one before, so that any `moment` can be restored.
//! `verify` does the first half of that for every backup, without a cluster. `prune` removes old backups, and `purge`
//! the rows that only those had.
//!
//! The chunks of a backup are written by a `worker` for each server, which `crew` deals them to. A command reaches the other
//! servers as `peers`. A policy has a `delegate` for each, which drives a worker that is `hosted` there.
//!
//! `command` and `scheduled` make a backup for the command line and for a job · `source` is the cluster as both read it · `base` is
//! the backup that a new one builds on · `key` encrypts · `selection` names one table or database · `gaps` describes missing rows ·
//! `groups` says which files are handled at once · `tiering` sends restored chunks back to the tier ·
//! `clusters` tells apart the backups of several clusters · `chunks` asks for those that an existing table lacks ·
//! `stale` finds the finished rows of aggregates that are out of date · `rescue` orders the backups with `--as-of` ·
//! `waiting` has the limits of waits.
//!
//! Invariants
//! - A backup builds only on one that the cluster knows as part of its own history, and only on layers that it has checked.
//! - A backup has the rows of tiered chunks too, and needs no object of the tier.
//! - All workers of a backup read one snapshot, and one writer adds the manifest after them.
//! - No key and no password travels between servers.
//! - No clock decides which backup is the newest.
//! - All backups of a repository have the same key, or none.

mod base;
mod chunks;
mod clusters;
mod command;
mod crew;
mod delegate;
mod gaps;
mod groups;
mod hosted;
mod key;
mod layer;
mod manifest;
mod moment;
mod past;
mod peers;
mod prune;
mod purge;
mod repository;
mod rescue;
mod restore;
mod scheduled;
mod scratch;
mod segments;
mod selection;
mod source;
mod stale;
mod tiering;
mod verify;
mod waiting;
mod worker;
mod write;

pub use command::run as write;
pub(crate) use manifest::instant;
pub use restore::run as restore;
pub use scheduled::Scheduled;

use crate::client::Login;
use std::num::NonZeroUsize;
use std::path::PathBuf;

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

    /// Checks only the sizes of the earlier files that this backup builds on, instead of reading them. Damage that leaves the
    /// size unchanged is then found only by --verify or by a backup without this flag
    #[arg(long)]
    trust_base: bool,

    /// Afterwards removes all but the newest so many backups of this cluster, and the files that interrupted ones left
    /// [default: none are removed]
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroUsize>,

    /// Leaves out the chunks that have no reachable replica, and names each one
    #[arg(long)]
    skip_unavailable: bool,

    /// Makes no backup, but checks that each one there can be restored. Needs no cluster
    #[arg(long, conflicts_with_all = ["full", "keep", "trust_base", "skip_unavailable"])]
    verify: bool,

    #[command(flatten)]
    key: KeyFile,

    #[command(flatten)]
    login: Login,
}

#[derive(clap::Args)]
pub struct Restore {
    /// What `seriatim backup` was given
    #[arg(value_name = "WHERE")]
    repository: String,

    /// The moment to restore, in UTC unless it says. If the backups do not cover it, the last one before it is restored
    /// [default: the newest backup]
    #[arg(long, value_name = "TIME")]
    at: Option<String>,

    /// Restores what was committed before this position of the stream of changes, such as the _lsn of a mistake
    #[arg(long, value_name = "LSN", conflicts_with = "at")]
    before: Option<String>,

    /// Looks only at the backups of this cluster, where --list shows several [default: at those of all]
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,

    /// Names the backups that are there, and restores nothing
    #[arg(long)]
    list: bool,

    /// Leaves out the rows of chunks whose files are damaged or missing, or that the backup left out, and says which
    /// rows those are
    #[arg(long)]
    skip_damaged: bool,

    #[command(flatten)]
    selecting: selection::Selecting,

    #[command(flatten)]
    missing: chunks::MissingChunks,

    #[command(flatten)]
    key: KeyFile,

    #[command(flatten)]
    login: Login,
}

#[derive(clap::Args)]
struct KeyFile {
    /// The file with the key of encrypted backups [default: they are not encrypted]
    #[arg(long, env = "SERIATIM_BACKUP_KEY_FILE", value_name = "FILE")]
    key_file: Option<PathBuf>,
}

impl KeyFile {
    fn read(&self) -> anyhow::Result<Option<key::Key>> {
        self.key_file.as_deref().map(key::Key::read).transpose()
    }
}
