//! Tells the binary its version and commit, in `SERIATIM_BUILD`.
//!
//! The commit comes from `SERIATIM_COMMIT`, or else from git. Sources without either give the version alone.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=SERIATIM_COMMIT");
    let given = std::env::var("SERIATIM_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(checked_out).map(|commit| format!(" ({commit:.7})")).unwrap_or_default();
    println!("cargo::rustc-env=SERIATIM_BUILD={}{commit}", env!("CARGO_PKG_VERSION"));
}

fn checked_out() -> Option<String> {
    // A tarball may have been unpacked inside another project's repository.
    if !Path::new(".git").exists() {
        return None;
    }
    // The reflog changes with every commit. Cargo would run this script for each build if it watched a missing file.
    for file in ["HEAD", "logs/HEAD"] {
        if let Some(path) = rev_parse(&["--git-path", file]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    rev_parse(&["HEAD"]).or_else(read_head)
}

fn rev_parse(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("rev-parse").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// `cargo install --git` makes a checkout even where git is not installed.
fn read_head() -> Option<String> {
    let read = |name: &str| Some(std::fs::read_to_string(Path::new(".git").join(name)).ok()?.trim().to_owned());
    let head = read("HEAD")?;
    match head.strip_prefix("ref: ") {
        Some(branch) => read(branch),
        None => Some(head),
    }
}
