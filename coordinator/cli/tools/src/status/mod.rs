//! `seriatim status`: asks the leader for the cluster's status, judges it, and prints it.
//!
//! It logs in like any client and calls `seriatim_status()`. While nobody leads, the servers' refusals say which members they
//! miss. `cluster::status` judges a status, and `text` prints it for people.

mod text;

use crate::client::Login;
use anyhow::Context;
use cluster::status::{ClusterStatus, Health, Problem, Report};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::boxed;
use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

/// A server holds a client for 5 seconds before it says that nobody leads.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
pub(crate) const QUERY: &str = "SELECT pg_catalog.seriatim_status()::pg_catalog.text";

#[derive(clap::Args)]
pub struct Status {
    /// Prints one JSON object
    #[arg(long)]
    pub json: bool,

    /// Warns if the last backup is older than this, or if there is none
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub backup_age_max: Option<Duration>,

    #[command(flatten)]
    pub login: Login,
}

/// The exit code is that of a Nagios plugin: 0 healthy, 1 warning, 2 critical, 3 unknown.
#[boxed]
pub async fn run(args: Status) -> ExitCode {
    let report = match ask_all(&args.login).await {
        Ok(status) => Report::of(status, args.backup_age_max),
        Err(problems) => Report::new(problems, None),
    };
    let text = match args.json {
        true => serde_json::to_string_pretty(&report).expect("all its keys are strings"),
        false => text::of(&report),
    };
    // A reader that has gone, as `head` does, is no error.
    let _ = writeln!(std::io::stdout(), "{text}");
    ExitCode::from(match report.health {
        Health::Healthy => 0,
        Health::Warning => 1,
        Health::Critical => 2,
        Health::Unknown => 3,
    })
}

/// Asks all servers at once, so that one that hangs delays nothing. Without an answer, it says what each one did.
async fn ask_all(login: &Login) -> Result<ClusterStatus, Vec<Problem>> {
    let logins = login.for_each_server().map_err(|error| vec![failure(&error)])?;
    let (mut answers, mut problems) = (logins.iter().map(ask).collect::<FuturesUnordered<_>>(), Vec::new());
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(status) => return Ok(status),
            Err(error) if crate::client_tls::lacks_password(&error) && login.ask_for_password().unwrap_or(false) => {
                (answers, problems) = (logins.iter().map(ask).collect(), Vec::new());
            }
            Err(error) => problems.push(failure(&error)),
        }
    }
    Err(problems)
}

async fn ask((address, login): &(String, Login)) -> anyhow::Result<ClusterStatus> {
    let asking = async {
        let client = login.connect_plainly(&login.config("seriatim status")?).await?;
        fetch(&client).await
    };
    tokio::time::timeout(ANSWER_TIMEOUT, asking).await.with_context(|| format!("{address} does not answer"))?
}

pub(crate) async fn fetch(client: &Client) -> anyhow::Result<ClusterStatus> {
    let row = client.query_one(QUERY, &[]).await?;
    serde_json::from_str::<ClusterStatus>(row.try_get::<_, &str>(0)?).context("the server's status cannot be read")
}

fn failure(error: &anyhow::Error) -> Problem {
    let Some(refusal) = error.downcast_ref::<tokio_postgres::Error>().and_then(|error| error.as_db_error()) else {
        let remedy = "Check that the server runs, or name several servers with -h.".to_owned();
        return Problem { severity: Health::Unknown, message: format!("{error:#}"), remedy };
    };
    // Only the refusal for want of a leader has a detail. That of a server which is starting has none.
    let is_leaderless = *refusal.code() == SqlState::CANNOT_CONNECT_NOW && refusal.detail().is_some();
    Problem {
        severity: if is_leaderless { Health::Critical } else { Health::Unknown },
        message: refusal.message().to_owned(),
        remedy: refusal.detail().into_iter().chain(refusal.hint()).collect::<Vec<_>>().join(" "),
    }
}
