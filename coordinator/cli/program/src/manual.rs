//! Shell completions and man pages, made from the definition of the command line.

use crate::args::Args;
use anyhow::Context;
use clap::CommandFactory;
use std::io::Write;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Completions {
    /// The shell that will read the script
    #[arg(value_name = "SHELL")]
    shell: clap_complete::Shell,
}

#[derive(clap::Args)]
pub struct ManPages {
    /// The folder for the pages; it is made if it does not exist
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

pub fn completions(args: &Completions) -> anyhow::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Args::command(), "seriatim", &mut script);
    Ok(std::io::stdout().write_all(&script)?)
}

pub fn man_pages(args: &ManPages) -> anyhow::Result<()> {
    let written =
        std::fs::create_dir_all(&args.dir).and_then(|()| clap_mangen::generate_to(Args::command(), &args.dir));
    written.with_context(|| format!("cannot write to {}", args.dir.display()))
}
