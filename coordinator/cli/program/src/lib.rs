//! The program `seriatim`. It reads the arguments, builds the parts and joins them. It is not the home of the commands that act as
//! clients: `sql`, `status`, `export`, `import`, `backup` and `restore` are in the crate `tools`.
//!
//! | Subject | Modules |
//! |---|---|
//! | Flags | `args`, with `memory`, `group` and `replication`. `arg_sources` reads them, and `options` passes them on. |
//! | The process | `machine` measures the machine, `allocator` bounds unused memory, and `zones` loads time zones. `fast_clock` is for the soak test. |
//! | Servers | `serve` has what all share. `data_node` runs a data node, `cluster` a process with SQL, `local_nodes` the nodes in it, and `server` one of several machines. |
//! | A running server | `lease_loop` renews leases and does the leader's duties, `http` answers monitoring and the console, and `copy_dir` has the files of `COPY`. |
//! | Access | `security` has certificates, and the files that say who may connect. |
//! | Other commands | `demo`, `inspect` for files at rest, `recover` for one surviving server, and `manual` for man pages. |
//!
//! Invariants
//! - This is the only crate of the product that sees both a node and a coordinator.
//! - It does not know its commit until it is started, so a commit alone does not compile it again.

// The compiler follows the future of the lease loop down to the last write of a commit, to prove that it is `Send`.
#![recursion_limit = "256"]

mod alerts;
mod allocator;
mod arg_sources;
mod args;
mod cluster;
mod copy_dir;
mod data_node;
mod demo;
mod drain;
mod fast_clock;
mod group;
mod http;
mod inspect;
mod lease_loop;
mod local_nodes;
mod machine;
mod manual;
mod memory;
mod options;
mod recover;
mod replication;
mod security;
mod serve;
mod server;
mod zones;

use anyhow::Context;
use args::{Args, Command, LogFormat};
use http::uploads;
use nix::sys::stat::{Mode, umask};
use service::audit;
use std::fs::OpenOptions;
use std::io::IsTerminal;
use std::os::unix::fs::OpenOptionsExt;
use std::process::ExitCode;
use std::sync::Mutex;
use tools::{backup, import};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt};

/// Runs the command line. `build` is the release and the commit that `--version` names.
pub fn main(build: &'static str) -> ExitCode {
    // Whatever this process creates is for its owner alone, even if a library creates it.
    let given_mask = umask(Mode::S_IRWXG | Mode::S_IRWXO);
    proto::test_mode::off_by_default();
    proto::version::set_build(build);
    proto::cost::measure_time(resources::thread_time);
    if let Some(dir) = std::env::var_os(uploads::FOLDER_VARIABLE) {
        return uploads::read_as_child(dir.as_ref()).map_or_else(|error| fail(&error), |()| ExitCode::SUCCESS);
    }
    proto::failpoint::Bug::check_environment();
    if proto::failpoint::ENABLED && std::env::var_os("SERIATIM_NEXT_RELEASE").is_some() {
        proto::version::pose_as_next_release();
    }
    let args = match arg_sources::parse() {
        Ok(args) => args,
        Err(error) => return fail(&error),
    };
    if matches!(args.command, Command::Man(_)) {
        // Man pages are installed for all users.
        umask(given_mask);
    }
    if let Err(error) = start_log(&args) {
        return fail(&error);
    }
    let ended = match args.command {
        Command::Status(status) => runtime().map(|runtime| runtime.block_on(tools::status::run(status))),
        _ => run(args).map(|()| ExitCode::SUCCESS),
    };
    ended.unwrap_or_else(|error| fail(&error))
}

/// Colours are for people: a file or another program gets none.
fn start_log(args: &Args) -> anyhow::Result<()> {
    let mut filter = EnvFilter::try_new(&args.log).unwrap_or_default();
    // DataFusion tells of every statement with its constants, which may be passwords.
    filter = filter.add_directive("datafusion=warn".parse().context("a filter of our own")?);
    if matches!(args.command, Command::Import(_)) {
        filter = filter.add_directive("program::zones=error".parse().context("a filter of our own")?);
        // The notices of statements that the user never saw.
        filter = filter.add_directive("tokio_postgres=warn".parse().context("a filter of our own")?);
    }
    let log = fmt::layer().with_ansi(std::io::stderr().is_terminal()).with_writer(std::io::stderr);
    let log = match args.log_format {
        LogFormat::Text => log.with_filter(filter).boxed(),
        LogFormat::Json => log.json().flatten_event(true).with_filter(filter).boxed(),
    };
    let audit = args.audit_log.as_ref().map(|path| {
        let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path);
        let file = file.with_context(|| format!("cannot write {}", path.display()))?;
        let lines = fmt::layer().with_ansi(false).with_target(false).with_writer(Mutex::new(file));
        anyhow::Ok(lines.with_filter(Targets::new().with_target(audit::TARGET, Level::DEBUG)))
    });
    tracing_subscriber::registry().with(log).with(audit.transpose()?).init();
    Ok(())
}

#[expect(clippy::print_stderr, reason = "the last word of a process that could not start goes to its terminal")]
fn fail(error: &anyhow::Error) -> ExitCode {
    eprintln!("seriatim: {error:#}");
    if let Some(hint) = error.downcast_ref::<proto::Error>().and_then(|error| error.hint.as_ref()) {
        eprintln!("{hint}");
    }
    ExitCode::FAILURE
}

/// Planners recurse as deep as a statement nests. Only what is touched of a stack costs memory.
const STACK_BYTES: usize = 64 << 20;
/// The allocator keeps a few MiB for each thread. Blocking calls go to the idle threads in turn, so with tokio's 10 s a trickle of
/// calls would keep all the threads that a burst has ever started.
const IDLE_THREAD_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(20);

fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.thread_name("seriatim").thread_stack_size(STACK_BYTES).thread_keep_alive(IDLE_THREAD_TIMEOUT);
    let cores_count = std::thread::available_parallelism().map_or(1, usize::from);
    Ok(proto::serving::runtime(builder.enable_all(), cores_count)?)
}

fn run(args: Args) -> anyhow::Result<()> {
    let budget = match &args.command {
        Command::Verify(verify) => return inspect::verify(verify),
        Command::DumpSegment(dump) => return inspect::dump_segment(dump),
        Command::Completions(shell) => return manual::completions(shell),
        Command::Man(pages) => return manual::man_pages(pages),
        Command::Cert(cert) => return security::certificates(cert),
        Command::Demo(demo) => Some((&demo.budget, None, None)),
        Command::Embedded(embedded) => {
            Some((&embedded.sql.budget, Some(&embedded.sql.query_memory), Some(&embedded.write_memory)))
        }
        Command::Server(server) => {
            Some((&server.sql.budget, Some(&server.sql.query_memory), Some(&server.write_memory)))
        }
        Command::Coordinator(coordinator) => Some((&coordinator.sql.budget, Some(&coordinator.sql.query_memory), None)),
        Command::Node(node) => Some((&node.budget, Some(&node.query_memory), Some(&node.write_memory))),
        _ => None,
    };
    if let Some((budget, queries, writes)) = budget {
        budget.apply(args.config.as_deref(), queries, writes);
        tracing::info!("starting seriatim {}", proto::version::build());
    }
    if matches!(&args.command, Command::Import(import) if import.copies_points()) {
        // Otherwise the allocator keeps more than the import uses, and the more the longer it runs.
        allocator::fit_to(0, args.config.as_deref());
    }
    if !matches!(
        args.command,
        Command::Sql(_)
            | Command::Export(_)
            | Command::Rules(_)
            | Command::SafeToStop(_)
            | Command::Backup(_)
            | Command::Restore(_)
    ) {
        machine::allow_open_files();
        zones::install();
    }
    runtime()?.block_on(async {
        match args.command {
            Command::Demo(demo) => demo::run(demo).await,
            Command::Embedded(embedded) => cluster::embedded(embedded).await,
            Command::Server(server) => server::run(server).await,
            Command::Coordinator(coordinator) => cluster::coordinator(coordinator).await,
            Command::Node(node) => data_node::run(node).await,
            Command::Backup(backup) => backup::write(backup, || Ok(serve::Stop::on_signals()?.0)).await,
            Command::Restore(restore) => backup::restore(restore).await,
            Command::Sql(client) => tools::shell::run(client).await,
            Command::Export(export) => tools::export::run(export).await,
            Command::Rules(command) => tools::rules::run(command).await,
            Command::SafeToStop(question) => tools::safe_to_stop::run(question).await,
            Command::Recover(survivor) => recover::run(survivor),
            Command::Import(import) => import::run(import).await,
            Command::Status(_)
            | Command::Verify(_)
            | Command::DumpSegment(_)
            | Command::Cert(_)
            | Command::Completions(_)
            | Command::Man(_) => Ok(()),
        }
    })
}
