//! `seriatim rules`: loads files of alerting and recording rules, and lists, shows and removes them.

use crate::client::Login;
use crate::client::connection::{Column, Connection, Row};
use crate::shell::output::{Format, Output};
use crate::terminal::tell;
use anyhow::{Context, bail, ensure};
use cluster::status::{ClusterStatus, Problem};
use proto::boxed;
use serde_json::{Map, Value};
use std::io::Write;
use std::path::PathBuf;

const APPLICATION: &str = "seriatim rules";
const TEXT_OID: u32 = 25;
const LISTED: [&str; 7] = ["file", "group", "rule", "state", "health", "last_evaluation", "problem"];
const LIST: &str = "
    SELECT file, group_name, name, CASE WHEN scheduled THEN coalesce(state, kind) ELSE 'paused' END, health,
        pg_catalog.date_trunc('second', last_evaluation), coalesce(last_error, warning)
    FROM seriatim_information.rules ORDER BY file, group_position, position";
const MAY_SEE_STATUS: &str = "SELECT 1 WHERE pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE')";
const SHOW: &str = "
    SELECT position, group_name, group_type, extract(epoch FROM evaluation_interval), extract(epoch FROM query_offset), group_limit,
        kind, name, expr, extract(epoch FROM for_duration), extract(epoch FROM keep_firing_for), labels, annotations
    FROM seriatim_information.rule_definitions";

#[derive(clap::Subcommand)]
pub enum RulesCommand {
    /// Loads rule files, all or none. Each replaces the groups that were loaded under its name
    Load(Load),
    /// Lists the rules with their states and problems
    List(List),
    /// Prints the loaded groups of a file, in a form that can be loaded again
    Show(Show),
    /// Removes the groups of files
    Remove(Remove),
}

#[derive(clap::Args)]
pub struct Load {
    /// Files in Prometheus' format. Each is loaded under its name without the folder
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,

    #[command(flatten)]
    login: Login,
}

#[derive(clap::Args)]
pub struct List {
    /// Prints a JSON array
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    login: Login,
}

#[derive(clap::Args)]
pub struct Show {
    /// The name under which the file was loaded
    #[arg(value_name = "NAME")]
    name: String,

    #[command(flatten)]
    login: Login,
}

#[derive(clap::Args)]
pub struct Remove {
    /// The names under which the files were loaded
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,

    #[command(flatten)]
    login: Login,
}

/// # Errors
/// A file cannot be read, or the server refuses. Nothing has changed then.
#[boxed]
pub async fn run(command: RulesCommand) -> anyhow::Result<()> {
    match command {
        RulesCommand::Load(args) => load(&args).await,
        RulesCommand::List(args) => list(&args).await,
        RulesCommand::Show(args) => show(&args).await,
        RulesCommand::Remove(args) => remove(&args).await,
    }
}

async fn load(args: &Load) -> anyhow::Result<()> {
    let mut calls = Vec::<(&str, String)>::new();
    for path in &args.files {
        let name = path.file_name().and_then(|name| name.to_str());
        let name = name.with_context(|| format!("{} is not the name of a file", path.display()))?;
        ensure!(calls.iter().all(|(other, _)| *other != name), "two files have the name {name}; rename one of them");
        let yaml = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        ensure!(!yaml.contains('\0'), "{} has a NUL character", path.display());
        calls.push((name, format!("seriatim.load_rules({}, {})", literal(name), literal(&yaml))));
    }
    call_all(&args.login, &calls, ("load", "loaded")).await
}

async fn remove(args: &Remove) -> anyhow::Result<()> {
    let calls = args.names.iter().map(|name| (name.as_str(), format!("seriatim.remove_rules({})", literal(name))));
    call_all(&args.login, &calls.collect::<Vec<_>>(), ("remove", "removed")).await
}

/// Makes a call for each file, in one transaction. Each returns a number of groups.
async fn call_all(login: &Login, calls: &[(&str, String)], (verb, done): (&str, &str)) -> anyhow::Result<()> {
    let (mut connection, mut lines) = (login.open(APPLICATION).await?, Vec::new());
    connection.rows("BEGIN ISOLATION LEVEL READ COMMITTED").await?;
    connection.use_only_builtins().await?;
    for (name, call) in calls {
        let rows = connection.rows(&format!("SELECT {call}")).await.with_context(|| format!("cannot {verb} {name}"))?;
        let count = rows.into_iter().flatten().flatten().next().unwrap_or_default();
        lines.push(format!("{name}: {done} {count} {}", if count == "1" { "group" } else { "groups" }));
    }
    connection.rows("COMMIT").await?;
    lines.iter().for_each(|line| tell(line));
    Ok(())
}

async fn list(args: &List) -> anyhow::Result<()> {
    let mut connection = args.login.open(APPLICATION).await?;
    let rows = connection.look_up(LIST).await?;
    let mut output = Output::new(if args.json { Format::Json } else { Format::Table });
    output.begin(LISTED.into_iter().map(|name| Column { name: name.to_owned(), type_oid: TEXT_OID }).collect());
    rows.into_iter().try_for_each(|row| output.row(row))?;
    output.end()?;
    output.flush()?;
    warn_of_alertmanagers(&mut connection).await
}

/// A healthy rule pages nobody if its alerts do not arrive.
async fn warn_of_alertmanagers(connection: &mut Connection) -> anyhow::Result<()> {
    if connection.look_up(MAY_SEE_STATUS).await?.is_empty() {
        tell("note: only superusers and members of pg_monitor see whether alerts reach the Alertmanagers");
        return Ok(());
    }
    let json = connection.look_up(crate::status::QUERY).await?.into_iter().flatten().flatten().collect::<String>();
    let status = serde_json::from_str::<ClusterStatus>(&json).context("the server's status cannot be read")?;
    for alertmanager in &status.rules.failing_alertmanagers {
        let Problem { message, remedy, .. } = alertmanager.problem();
        tell(&format!("warning: {message}\n  {remedy}"));
    }
    Ok(())
}

async fn show(args: &Show) -> anyhow::Result<()> {
    let name = &args.name;
    let query = format!("{SHOW} WHERE file = {} ORDER BY group_position, position", literal(name));
    let rows = args.login.open(APPLICATION).await?.look_up(&query).await?;
    ensure!(!rows.is_empty(), "no rules that you may see were loaded as {name}");
    let mut yaml = "groups:\n".to_owned();
    for row in rows {
        write_rule(row, &mut yaml)?;
    }
    Ok(std::io::stdout().write_all(yaml.as_bytes())?)
}

/// Writes its group too, if it is the first rule of that.
fn write_rule(row: Row, out: &mut String) -> anyhow::Result<()> {
    let row = row.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>();
    let [position, group, language, interval, offset, limit, kind, name, expr, pending, keep, labels, annotations] =
        &row[..]
    else {
        bail!("the server's answer has other columns than were asked for");
    };
    if position == "1" {
        *out += &format!("  - name: {}\n", quoted(group));
        *out += if language == "sql" { "    type: sql\n" } else { "" };
        *out += &format!("    interval: {}\n    query_offset: {}\n", duration(interval)?, duration(offset)?);
        out.extend((limit != "0").then(|| format!("    limit: {limit}\n")));
        *out += "    rules:\n";
    }
    let key = if kind == "recording" { "record" } else { "alert" };
    *out += &format!("      - {key}: {}\n        expr: {}\n", quoted(name), quoted(expr));
    for (key, seconds) in [("for", pending), ("keep_firing_for", keep)] {
        out.extend(Some(duration(seconds)?).filter(|text| text != "0s").map(|text| format!("        {key}: {text}\n")));
    }
    for (key, json) in [("labels", labels), ("annotations", annotations)] {
        let pairs = serde_json::from_str::<Map<String, Value>>(json)?;
        out.extend((!pairs.is_empty()).then(|| format!("        {key}:\n")));
        for (name, value) in &pairs {
            *out += &format!("          {}: {}\n", quoted(name), quoted(value.as_str().unwrap_or_default()));
        }
    }
    Ok(())
}

/// A string of JSON is one of YAML too, once it has no control characters.
fn quoted(text: &str) -> String {
    let json = Value::from(text).to_string();
    json.chars().map(|c| if c.is_control() { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() }).collect()
}

/// In Prometheus' form, with the largest unit that divides it.
fn duration(seconds: &str) -> anyhow::Result<String> {
    let ms = (seconds.parse::<f64>()? * 1000.0).round() as i64;
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s")];
    let (length, unit) = units.into_iter().find(|(length, _)| ms % length == 0).unwrap_or((1, "ms"));
    Ok(if ms == 0 { "0s".to_owned() } else { format!("{}{unit}", ms / length) })
}

fn literal(text: &str) -> String {
    format!("E'{}'::text", text.replace('\\', "\\\\").replace('\'', "''"))
}
