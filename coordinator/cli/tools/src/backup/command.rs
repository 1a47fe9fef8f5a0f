//! `seriatim backup`: one backup, which begins again if the connection that the user has named is lost.

use super::base::Reading;
use super::crew::Helpers;
use super::rescue::last_attempt;
use super::source::{SnapshotReader, code_of};
use super::waiting::unless_stopped;
use super::write::{self, Plan};
use super::{Backup, prune, verify};
use anyhow::Context;
use proto::SqlState;
use std::io::Write;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Each restart repeats all the work.
const RESTARTS_MAX: usize = 2;
/// Together they leave time for several elections.
const RECONNECTS_MAX: usize = 20;
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

pub async fn run(
    args: Backup,
    stop_on_signals: impl FnOnce() -> anyhow::Result<CancellationToken>,
) -> anyhow::Result<()> {
    let key = args.key.read()?;
    if args.verify {
        return verify::run(&args.repository, key).await;
    }
    let base = (!args.full).then_some(if args.trust_base { Reading::Nothing } else { Reading::All });
    let is_attempt = !args.as_of.eq_ignore_ascii_case("now");
    let plan = Plan {
        is_attempt,
        place: args.repository.clone(),
        key,
        base,
        skip_unavailable: args.skip_unavailable,
        hold: None,
        helpers: Helpers::Sessions(Box::new(args.login.clone())),
    };
    let mut source = SnapshotReader::connect(&args.login, &args.as_of).await?;
    let (stop, mut restarts_count) = (stop_on_signals()?, 0);
    let written = loop {
        match write::run(source, &plan, &stop).await {
            Err(error) if is_disconnected(&error) && restarts_count < RESTARTS_MAX => {
                tracing::warn!("the backup begins again: {error:#}");
                restarts_count += 1;
                source = unless_stopped(&stop, reconnect(&args)).await?;
            }
            written => break written?,
        }
    };
    for gap in &written.gaps {
        writeln!(std::io::stdout(), "left out {gap}: it is unavailable")?;
    }
    writeln!(std::io::stdout(), "{written}")?;
    if is_attempt {
        let (entries, own) = (written.repository.entries().await?, &written.entry);
        if last_attempt(&written.repository, &entries).await?.is_none_or(|(_, position)| entries[position] != *own) {
            writeln!(
                std::io::stderr(),
                "warning: {} has a newer backup. To restore this one, pass --at {own}",
                plan.place
            )?;
        }
    }
    let Some(count) = args.keep else { return Ok(()) };
    let pruning = prune::run(&written.repository, written.cluster, &written.entry, count.get());
    for entry in unless_stopped(&stop, pruning).await.context("cannot remove old backups")? {
        writeln!(std::io::stdout(), "removed {entry}")?;
    }
    Ok(())
}

async fn reconnect(args: &Backup) -> anyhow::Result<SnapshotReader> {
    for _ in 1..RECONNECTS_MAX {
        match SnapshotReader::connect(&args.login, &args.as_of).await {
            Ok(source) => return Ok(source),
            Err(_) => tokio::time::sleep(RECONNECT_PAUSE).await,
        }
    }
    SnapshotReader::connect(&args.login, &args.as_of).await
}

/// Whether the server has stopped, or the leader has changed.
fn is_disconnected(error: &anyhow::Error) -> bool {
    error.is::<tokio_postgres::Error>()
        && matches!(code_of(error), None | Some(SqlState::ADMIN_SHUTDOWN | SqlState::CANNOT_CONNECT_NOW))
}
