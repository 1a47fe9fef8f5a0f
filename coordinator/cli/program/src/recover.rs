//! `seriatim recover`: says what a cluster loses if it goes on from one surviving server, and does that if it is told to.

use crate::group::{Group, GroupArgs};
use crate::serve::World;
use anyhow::{Context, bail};
use leader::membership::{RecoveryPlan, SurvivingStore, Survivor};
use leader::sequencer::describe_chunks;
use proto::{ClusterId, CommitSeq, NodeName, NodeStatus, ReplicaId};
use std::io::{self, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use storage::{Store, StoreOptions};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
#[command(mut_arg("raft_addr", |flag| flag.hide(true)))]
pub struct Recover {
    /// The directory of the surviving server, which must be stopped
    #[arg(long, env = "SERIATIM_DATA_DIR", value_name = "DIR")]
    data_dir: PathBuf,

    #[command(flatten)]
    group: GroupArgs,

    /// A separate data node, or that of a server without a vote, that is gone for good too; may be repeated
    #[arg(long, value_name = "NAME")]
    lost_node: Vec<String>,

    /// Carries the recovery out, which cannot be undone. Without it, the command only says what would be lost
    #[arg(long)]
    accept_data_loss: bool,
}

/// # Errors
/// When nothing was recovered, also because the loss was not accepted.
pub fn run(args: Recover) -> anyhow::Result<()> {
    let group = args.group.group()?;
    let World { vfs, clock, rng, .. } = World::real();
    let survivor = Survivor::open(Arc::clone(&vfs), &args.data_dir, |dir| {
        let tier_dir = storage::manifest::directory::last_tier_dir(vfs.as_ref(), dir).ok();
        let options = StoreOptions { background: false, tier_dir, ..StoreOptions::default() };
        Ok(LocalStore(Store::open(vfs, clock, rng, dir, options)?))
    })?;
    if group.as_ref().is_some_and(|group| group.member != survivor.member()) {
        bail!("{} belongs to member {}", args.data_dir.display(), survivor.member());
    }
    check_others_are_gone(&survivor, group.as_ref())?;
    let plan = survivor.plan(&args.lost_node.into_iter().map(NodeName).collect::<Vec<_>>())?;
    let mut out = io::stdout().lock();
    print_plan(&mut out, &plan)?;
    if !args.accept_data_loss {
        bail!(
            "nothing was recovered; copy the data directory and any --tier-dir, then run this again with --accept-data-loss"
        );
    }
    survivor.recover(&plan)?;
    writeln!(out, "\nRecovered. Start this server with its usual command, and it serves alone.")?;
    Ok(writeln!(
        out,
        "Then start the other servers with empty data directories. If they use --join, remove the lost ones with seriatim.remove_server()."
    )?)
}

fn check_others_are_gone(survivor: &Survivor<LocalStore>, group: Option<&Group>) -> anyhow::Result<()> {
    let mut given = group.map(Group::others).unwrap_or_default();
    for (member, listed) in survivor.others() {
        let address = listed
            .or(given.remove(&member))
            .context("give the --peers and --member that the server was started with")?;
        let mut resolved = address.to_socket_addrs().into_iter().flatten();
        if resolved.any(|resolved| TcpStream::connect_timeout(&resolved, CONNECT_TIMEOUT).is_ok()) {
            bail!(
                "member {member} is running at {address}. If a majority still has its data, start this server instead, and \
                 nothing is lost. Otherwise stop member {member} first"
            );
        }
    }
    Ok(())
}

fn print_plan(out: &mut impl Write, plan: &RecoveryPlan) -> io::Result<()> {
    let RecoveryPlan { catalog, loss, .. } = plan;
    let nodes = || catalog.nodes().map(|node| &node.name);
    for (label, is_lost) in [("given up", true), ("kept", false)] {
        let names = nodes().filter(|name| plan.lost_nodes.contains(*name) == is_lost).map(NodeName::as_str);
        writeln!(out, "Data nodes that are {label}: {}", names.collect::<Vec<_>>().join(", "))?;
    }
    let (outdated, dropped) = (loss.outdated.len() + loss.tiered.len(), loss.dropped.len());
    let complete = catalog.all_chunks().count() - outdated - dropped;
    writeln!(out, "Chunks: {complete} complete, {outdated} outdated, {dropped} lost")?;
    for (title, chunks) in [
        ("These lose all their rows", &loss.dropped),
        ("These lose their latest changes", &loss.outdated),
        ("These come back as they were tiered, when seriatim.restore_stale_node() lets an empty node in", &loss.tiered),
    ] {
        if !chunks.is_empty() {
            writeln!(out, "\n{title}:\n  {}", describe_chunks(catalog, chunks).join("\n  "))?;
        }
    }
    writeln!(
        out,
        "\nAnything that the others committed while this server was down or lagging is lost too, and cannot be listed."
    )?;
    writeln!(out, "A transaction may survive in part, so foreign keys may refer to lost rows.")?;
    if plan.undecided_count > 0 {
        writeln!(out, "Transactions whose outcome is not known here are rolled back: {}.", plan.undecided_count)?;
    }
    if plan.is_stale {
        writeln!(out, "This server's data node lacks commits that it had acknowledged, so any chunk may be outdated.")?;
    }
    if plan.damaged_count > 0 {
        writeln!(
            out,
            "Chunks with damaged files stay unreadable: {}. `seriatim verify` names them.",
            plan.damaged_count
        )?;
    }
    if dropped > 0 {
        writeln!(out, "`seriatim restore --table NAME --chunks` puts lost chunks back from a backup.")?;
    }
    for job in &plan.paused_jobs {
        writeln!(
            out,
            "Backup job {job} is paused, to keep the backups that have the lost rows. alter_job({job}, scheduled => true) resumes it."
        )?;
    }
    Ok(())
}

struct LocalStore(Store);

impl SurvivingStore for LocalStore {
    fn status(&self) -> NodeStatus {
        self.0.status()
    }

    fn replicas(&self) -> Vec<ReplicaId> {
        self.0.chunks()
    }

    fn is_dropped(&self, replica: ReplicaId) -> bool {
        self.0.is_dropped(replica)
    }

    fn last_commits(&self, replicas: &[ReplicaId]) -> proto::Result<Vec<CommitSeq>> {
        Ok(self.0.last_commits(replicas)?)
    }

    fn close_fenced(self, cluster: ClusterId, epoch: u64) -> proto::Result<()> {
        self.0.fence(cluster, epoch)?;
        Ok(self.0.close()?)
    }
}
