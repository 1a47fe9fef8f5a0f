//! The allocator, and how much unused memory it may keep.
//!
//! By default mimalloc asks for huge pages and keeps freed memory for a second. That saves page faults, but adds a few hundred MiB
//! to resident memory, which a small budget has no room for. mimalloc reads its options from the environment before `main`
//! runs, so a process with a small budget replaces itself with one that has them. Its id and its open files stay the same.
//! With a larger budget, huge pages are left to large queries.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::{env, io};

/// Statements allocate and free all the time, mostly on another thread than the one before.
#[cfg(not(debug_assertions))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Tests read its count at `/allocations`.
#[cfg(debug_assertions)]
#[global_allocator]
pub static ALLOCATOR: stats_alloc::StatsAlloc<mimalloc::MiMalloc> = stats_alloc::StatsAlloc::new(mimalloc::MiMalloc);

const HUGE_PAGES: &str = "MIMALLOC_ALLOW_THP";
/// Each variable and its value, for budgets below so many bytes. The delay is in milliseconds.
const OPTIONS: [(&str, &str, usize); 2] = [(HUGE_PAGES, "0", 4 << 30), ("MIMALLOC_PURGE_DELAY", "10", 2 << 30)];

/// Starts the program again if the budget needs options that the environment lacks, so call it before anything has an effect.
pub fn fit_to(budget_bytes: usize, config: Option<&Path>) {
    let missing = OPTIONS.into_iter().filter(|(name, _, below)| budget_bytes < *below && env::var_os(name).is_none());
    let variables = missing.map(|(name, value, _)| (name, value)).collect::<Vec<_>>();
    if !variables.is_empty() {
        let error = start_again(&variables, config);
        tracing::warn!(%error, ?variables, "the allocator may keep more memory than --memory allows; set these variables");
    }
    if env::var_os(HUGE_PAGES).is_none() {
        resources::huge_pages::use_on_demand();
    }
}

/// Returns only if it fails.
fn start_again(variables: &[(&str, &str)], config: Option<&Path>) -> io::Error {
    if config.is_some_and(|config| !config.is_file()) {
        return io::Error::other("the configuration is not a regular file, and cannot be read twice");
    }
    let mut given = env::args_os();
    let name = given.next().unwrap_or_default();
    match env::current_exe() {
        Ok(program) => Command::new(program).arg0(name).args(given).envs(variables.iter().copied()).exec(),
        Err(error) => error,
    }
}
