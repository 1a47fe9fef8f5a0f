//! The commands and flags of the binary, read from its `--help`. A flag that several commands share is listed once.

use super::parts::{Part, Parts, code};
use crate::cluster::{binary, stdout_of};

const SERVERS: [&str; 4] = ["embedded", "server", "coordinator", "node"];
/// The commands that log in to a server.
const CLIENTS: [&str; 6] = ["sql", "status", "import", "export", "backup", "restore"];
const SECTIONS: [&str; 5] =
    ["Arguments:", "Options:", "InfluxDB and Prometheus:", "Connection:", "Logging and configuration:"];
/// An entry of the help begins within so many columns; the lines that continue it are indented further.
const ENTRY_INDENT_MAX: usize = 6;

#[derive(Clone, PartialEq)]
struct Flag {
    /// As in `-U, --user ROLE`.
    usage: String,
    variable: String,
    default: String,
    help: String,
}

struct Command {
    /// As in `cert create`.
    name: String,
    about: String,
    flags: Vec<Flag>,
}

pub fn parts() -> Parts {
    let global = flags_in(&help(""));
    let mut commands = commands_below("");
    for command in &mut commands {
        command.flags.retain(|flag| !global.contains(flag));
    }
    let named = |name: &str| commands.iter().find(|command| command.name == name).expect("a command of the binary");
    let mut login = named(CLIENTS[0]).flags.clone();
    login.retain(|flag| CLIENTS.into_iter().all(|client| named(client).flags.contains(flag)));

    let rows = commands.iter().map(|command| vec![code(&command.name), command.about.clone()]).collect();
    let mut parts = Parts::from([
        ("commands".to_owned(), Part::Table { header: &["Command", "Description"], rows }),
        ("flags of all commands".to_owned(), table(&global)),
        ("flags of servers".to_owned(), servers_table(&SERVERS.map(named))),
        ("flags of clients".to_owned(), table(&login)),
    ]);
    for command in commands.iter().filter(|command| !SERVERS.contains(&command.name.as_str())) {
        let mut own = command.flags.clone();
        own.retain(|flag| !login.contains(flag));
        if !own.is_empty() {
            parts.insert(format!("flags of {}", command.name), table(&own));
        }
    }
    parts
}

fn table(flags: &[Flag]) -> Part {
    let row = |flag: &Flag| vec![code(&flag.usage), code(&flag.variable), flag.default.clone(), flag.help.clone()];
    Part::Table { header: &["Flag", "Variable", "Default", "Description"], rows: flags.iter().map(row).collect() }
}

/// Sorted by flag.
fn servers_table(servers: &[&Command]) -> Part {
    let mut all = Vec::<(&str, &Flag)>::new();
    for server in servers {
        all.extend(server.flags.iter().map(|flag| (server.name.as_str(), flag)));
    }
    all.sort_by_cached_key(|(_, flag)| flag.usage.clone());
    let mut rows = Vec::new();
    for same in all.chunk_by(|a, b| a.1.usage == b.1.usage) {
        let flag = same[0].1;
        let default = match same.iter().all(|(_, other)| other.default == flag.default) {
            true => flag.default.clone(),
            false => same.iter().map(|(name, own)| format!("{name}: {}", own.default)).collect::<Vec<_>>().join("; "),
        };
        let names = same.iter().map(|(name, _)| *name).collect::<Vec<_>>();
        let names = if names.len() == servers.len() { "all".to_owned() } else { names.join(", ") };
        rows.push(vec![code(&flag.usage), code(&flag.variable), names, default, flag.help.clone()]);
    }
    Part::Table { header: &["Flag", "Variable", "Commands", "Default", "Description"], rows }
}

/// Those that can be run: `cert create`, but not `cert`.
fn commands_below(parent: &str) -> Vec<Command> {
    let mut commands = Vec::new();
    for (word, about) in entries(&help(parent), "Commands:").into_iter().filter(|(word, _)| word != "help") {
        let name = format!("{parent} {word}").trim().to_owned();
        let below = commands_below(&name);
        if below.is_empty() {
            commands.push(Command { flags: flags_in(&help(&name)), name, about });
        }
        commands.extend(below);
    }
    commands
}

fn help(command: &str) -> String {
    stdout_of(binary().args(command.split_whitespace()).arg("--help"))
}

fn flags_in(help: &str) -> Vec<Flag> {
    let mut flags = Vec::new();
    for (usage, mut text) in SECTIONS.into_iter().flat_map(|section| entries(help, section)) {
        let variable = take_note(&mut text, "[env: ").split('=').next().unwrap_or_default().to_owned();
        let default = take_note(&mut text, "[default: ");
        if !usage.ends_with("--help") && !usage.ends_with("--version") {
            flags.push(Flag { usage: usage.replace(['<', '>'], ""), variable, default, help: text.trim().to_owned() });
        }
    }
    flags
}

/// Removes a note such as `[default: 5]` from the text and returns its value; empty when there is none.
fn take_note(text: &mut String, opening: &str) -> String {
    let Some((before, rest)) = text.split_once(opening) else { return String::new() };
    let (value, after) = rest.split_once(']').expect("a note ends with a bracket");
    let value = value.to_owned();
    *text = format!("{before}{after}");
    value
}

/// The head and the unwrapped text of each entry in one section of the help.
fn entries(help: &str, section: &str) -> Vec<(String, String)> {
    let lines = help.lines().skip_while(|line| *line != section).skip(1).filter(|line| !line.trim().is_empty());
    let mut entries = Vec::<(&str, Vec<&str>)>::new();
    for line in lines.take_while(|line| line.starts_with(' ')) {
        let mut text = line.trim_start();
        if line.len() - text.len() <= ENTRY_INDENT_MAX {
            let (head, rest) = text.split_once("  ").unwrap_or((text, ""));
            entries.push((head, Vec::new()));
            text = rest;
        }
        entries.last_mut().expect("a section begins with an entry").1.extend(text.split_whitespace());
    }
    entries.into_iter().map(|(head, words)| (head.to_owned(), words.join(" "))).collect()
}
