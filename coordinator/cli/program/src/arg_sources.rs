//! Gathers the arguments from the command line, the environment, the TOML file of `--config` and `postgresql.conf`. Each of
//! these wins over those after it.

use crate::args::Args;
use crate::security;
use anyhow::{Context, bail};
use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches};
use std::ffi::OsString;
use std::path::PathBuf;

/// # Errors
/// A configuration file that cannot be read. A wrong flag prints its own message and ends the process.
pub fn parse() -> anyhow::Result<Args> {
    let given = given_or_help(std::env::args_os().collect());
    let given = match config_of(&given).unwrap_or_else(|wrong| wrong.exit()) {
        Some(file) => {
            let text = std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
            let table = text.parse().with_context(|| format!("cannot understand {}", file.display()))?;
            with_file(&given, &table)?
        }
        None => given,
    };
    let given = with_postgres_settings(given)?;
    Ok(args(given).unwrap_or_else(|wrong| wrong.exit()))
}

/// What `postgresql.conf` in the data directory says of the start, as the first flags: all others win.
fn with_postgres_settings(given: Vec<OsString>) -> anyhow::Result<Vec<OsString>> {
    let command = Args::command().mut_subcommands(|sub| sub.mut_args(|arg| arg.required(false)));
    let Ok(matches) = command.args_override_self(true).try_get_matches_from(&given) else { return Ok(given) };
    let Some((name, matches)) = matches.subcommand() else { return Ok(given) };
    let (address, default) = match name {
        "embedded" | "server" | "coordinator" => ("sql-addr", "127.0.0.1:5433"),
        "node" => ("node-addr", "127.0.0.1:5435"),
        _ => return Ok(given),
    };
    let Some(data_dir) = matches.get_one::<PathBuf>("data_dir") else { return Ok(given) };
    let settings = security::settings(data_dir).map_err(|errors| anyhow::anyhow!("{}", errors.join("\n")))?;
    let flags = security::flags(&settings, address, default).map_err(anyhow::Error::msg)?;
    let table = flags.into_iter().map(|(name, value)| (name, toml::Value::String(value))).collect();
    with_file(&given, &table)
}

/// The configuration file's name, read before anything that the file may give is asked for.
fn config_of(given: &[OsString]) -> Result<Option<PathBuf>, clap::Error> {
    let command = Args::command().mut_subcommands(|sub| sub.mut_args(|arg| arg.required(false)));
    Ok(command.try_get_matches_from(given)?.get_one::<PathBuf>("config").cloned())
}

fn args(given: Vec<OsString>) -> Result<Args, clap::Error> {
    let command = Args::command().args_override_self(true).mut_subcommands(|sub| sub.args_override_self(true));
    let matches = command.try_get_matches_from(given)?;
    let mut args = Args::from_arg_matches(&matches)?;
    // The demo's log would come between its statements.
    if matches.subcommand_name() == Some("demo") && matches.value_source("log") == Some(ValueSource::DefaultValue) {
        "error".clone_into(&mut args.log);
    }
    Ok(args)
}

/// Without any argument the help is more useful than a complaint. `-h` asks for it too, unless a host follows.
fn given_or_help(mut given: Vec<OsString>) -> Vec<OsString> {
    if given.len() == 1 {
        given.push("--help".into());
    }
    for at in 0..given.iter().position(|arg| arg == "--").unwrap_or(given.len()) {
        if given[at] == "-h" && given.get(at + 1).is_none_or(|next| next.as_encoded_bytes().starts_with(b"-")) {
            given[at] = "--help".into();
        }
    }
    given
}

/// The file's keys as flags right behind the subcommand, so that later flags win; keys that the environment sets are
/// left out, so that it wins too.
fn with_file(given: &[OsString], table: &toml::Table) -> anyhow::Result<Vec<OsString>> {
    let names = ["demo", "embedded", "server", "coordinator", "node", "backup", "restore", "verify", "dump-segment"];
    let at = given.iter().position(|arg| names.iter().any(|name| arg == name)).context("which command?")?;
    let mut merged = given[..=at].to_vec();
    for (key, value) in table {
        let variable = format!("SERIATIM_{}", key.replace('-', "_").to_uppercase());
        // Lists would be joined.
        let is_given = given.iter().any(|arg| arg.to_string_lossy().split('=').next() == Some(&format!("--{key}")));
        if is_given || std::env::var_os(&variable).is_some() {
            continue;
        }
        match value {
            toml::Value::Boolean(true) => merged.push(format!("--{key}").into()),
            toml::Value::Boolean(false) => {}
            toml::Value::String(text) => merged.push(format!("--{key}={text}").into()),
            toml::Value::Integer(number) => merged.push(format!("--{key}={number}").into()),
            _ => bail!("key \"{key}\" of the configuration file must be a string, a number or a boolean"),
        }
    }
    merged.extend_from_slice(&given[at + 1..]);
    Ok(merged)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Command;

    fn words(line: &str) -> Vec<OsString> {
        line.split_whitespace().map(OsString::from).collect()
    }

    fn merged(line: &str, file: &str) -> Args {
        let merged = with_file(&words(line), &file.parse().unwrap()).unwrap();
        args(merged).unwrap_or_else(|wrong| panic!("{wrong}"))
    }

    #[test]
    fn a_required_flag_may_stand_in_the_file_alone() {
        for line in ["seriatim embedded --config s.toml", "seriatim --config s.toml embedded"] {
            assert_eq!(config_of(&words(line)).unwrap(), Some(PathBuf::from("s.toml")), "{line}");
            let Command::Embedded(embedded) = merged(line, "data-dir = \"d\"\ntrust = true").command else {
                panic!("another command");
            };
            assert_eq!((embedded.sql.data_dir, embedded.sql.trust), (PathBuf::from("d"), true));
        }
    }

    #[test]
    fn a_flag_wins_over_the_file() {
        let file = "data-dir = \"d\"\nnode-addr = \"127.0.0.1:1\"\nlog = \"warn\"";
        let args = merged("seriatim --config s.toml node --data-dir e", file);
        let Command::Node(node) = args.command else { panic!("another command") };
        assert_eq!((node.data_dir, node.node_addr.port(), args.log.as_str()), (PathBuf::from("e"), 1, "warn"));
    }

    #[test]
    fn memory_can_be_told() {
        let file = "write-memory-mib = 100\nquery-memory-mib = 200\nmemory = \"2GiB\"";
        let Command::Node(node) = merged("seriatim node --data-dir d", file).command else { panic!("another command") };
        assert_eq!(node.budget.bytes(), 2 << 30);
        assert_eq!((node.write_memory.bytes(), node.query_memory.bytes()), (100 << 20, 200 << 20));
        assert!(args(words("seriatim node --data-dir d --write-memory-mib 1")).is_err());
    }

    #[test]
    fn times_have_units_and_the_defaults_are_those_of_the_cluster() {
        let Command::Coordinator(given) =
            merged("seriatim coordinator --data-dir d --node-hello-timeout 500ms", "election-timeout = \"2s\"").command
        else {
            panic!("another command");
        };
        let options = given.sql.timeouts.options();
        assert_eq!((options.timeouts.hello.as_millis(), options.raft_tick.as_millis()), (500, 200));
        let Command::Coordinator(plain) = merged("seriatim coordinator --data-dir d", "").command else {
            panic!("another command");
        };
        let expected = format!("{:?}", cluster::ClusterOptions::default());
        assert_eq!(format!("{:?}", plain.sql.timeouts.options()), expected);
        for wrong in ["5", "0s", "soon"] {
            let line = format!("seriatim coordinator --data-dir d --resolve-timeout {wrong}");
            assert!(args(words(&line)).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_group_is_given_whole_or_not_at_all() {
        let group = |flags: &str| {
            let Command::Coordinator(given) =
                args(words(&format!("seriatim coordinator --data-dir d {flags}")))?.command
            else {
                panic!("another command");
            };
            anyhow::Ok(given.group.group()?)
        };
        assert!(group("").unwrap().is_none());
        let peers = "--peers 127.0.0.1:1,127.0.0.1:2,127.0.0.1:3";
        let second = group(&format!("{peers} --member 2")).unwrap().unwrap();
        assert_eq!((second.raft_addr.port(), second.group().voters), (2, vec![1, 2, 3]));
        assert_eq!(second.others().into_keys().collect::<Vec<_>>(), [1, 3]);
        let elsewhere = group(&format!("{peers} --member 2 --raft-addr 127.0.0.1:9")).unwrap().unwrap();
        assert_eq!(elsewhere.raft_addr.port(), 9);
        for wrong in [peers, "--member 1", &format!("{peers} --member 4"), &format!("{peers} --member 0")] {
            assert!(group(wrong).is_err(), "{wrong}");
        }
        assert!(group("--peers 127.0.0.1:1,127.0.0.1:2 --member 1").is_err(), "no majority can outlive one of two");
    }

    #[test]
    fn without_a_file_a_required_flag_is_asked_for() {
        assert_eq!(config_of(&words("seriatim node")).unwrap(), None);
        let missing = args(words("seriatim node")).err().map(|wrong| wrong.kind());
        assert_eq!(missing, Some(clap::error::ErrorKind::MissingRequiredArgument));
    }
}
