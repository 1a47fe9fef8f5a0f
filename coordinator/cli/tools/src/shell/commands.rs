//! The commands that begin with a backslash.

use super::output::Format;
use super::scanner::split_at_word;
use super::statement::Transfer;
use super::{Shell, describe};
use crate::output_file::OutputFile;
use crate::terminal::tell;
use anyhow::{Context, anyhow, bail, ensure};
use clap::ValueEnum;
use std::path::PathBuf;
use syntax::literal;

pub const HELP: &str = r"\d                        lists tables, views and sequences
\d NAME                   describes a table or a view
\dt [PATTERN]             lists tables; * in a pattern stands for any text
\dv [PATTERN]             lists views and continuous aggregates
\di [PATTERN]             lists indexes
\df [PATTERN]             lists functions
\dn                       lists schemas
\du                       lists roles
\l                        lists databases
\c DATABASE [ROLE]        connects to another database, or to a URL
\conninfo                 shows the connection
\copy TABLE FROM 'FILE'   loads a file of this machine; COPY's options may follow
\copy (QUERY) TO 'FILE'   writes the rows of a query or a table to such a file
\commits TABLE            lists the latest commits that added rows, and the latest that removed or updated any
\revert TABLE LSN         undoes what one of these commits did to the table
\x [on|off]               prints each column on a line of its own
\format table|csv|json    chooses how rows are printed
\timing [on|off]          shows how long each statement takes
\?                        shows this help
\q                        exits, as does Ctrl-D

Tab completes names, the arrow keys and Ctrl-R recall statements, and Ctrl-C cancels one.
";

impl Shell {
    /// `line` is what follows the backslash.
    pub(super) async fn command(&mut self, line: &str) -> anyhow::Result<()> {
        let line = line.trim_end_matches(';');
        let (name, rest) = line.split_at(line.find([' ', '\t', '(']).unwrap_or(line.len()));
        match (name.trim_end_matches('+'), rest.trim()) {
            ("q" | "quit" | "exit", _) => self.has_quit = true,
            ("?" | "h" | "help", _) => self.output.write(HELP.as_bytes())?,
            ("x", value) => {
                self.output.is_expanded = self.switch("Expanded display", self.output.is_expanded, value)?
            }
            ("timing", value) => self.shows_time = self.switch("Timing", self.shows_time, value)?,
            ("format", value) => {
                self.output.format =
                    Format::from_str(value, true).map_err(|_| anyhow!("the formats are table, csv and json"))?;
            }
            ("conninfo", _) => self.tell_connection(),
            ("c" | "connect", rest) => {
                let (database, rest) = argument(rest)?;
                let role = Some(argument(rest)?.0).filter(|role| !role.is_empty());
                let database =
                    if matches!(database.as_str(), "" | "-") { self.connection.database.clone() } else { database };
                self.connect(self.login.switched(&database, role.as_deref())?).await?;
            }
            ("commits", "") => bail!("write \\commits TABLE"),
            ("commits", table) => self.look_up(&describe::commits(table)).await?,
            ("revert", rest) => {
                let (table, position) = rest.rsplit_once([' ', '\t']).context("write \\revert TABLE LSN")?;
                let call =
                    format!("CALL seriatim.revert({}, {})", literal(table.trim()), literal(&argument(position)?.0));
                self.execute(&call, Transfer::Standard).await?;
            }
            ("copy", rest) => self.copy(rest).await?,
            ("d", relation) if !relation.is_empty() && !relation.contains('*') => {
                let lookups = self.connection.begin_lookups().await?;
                let shown = self.describe(relation).await;
                self.connection.end_lookups(lookups, shown).await?;
            }
            (name, pattern) => {
                let sql = describe::list(name, pattern)
                    .with_context(|| format!("there is no command \\{name}; \\? lists them"))?;
                self.look_up(&sql).await?;
            }
        }
        Ok(())
    }

    async fn look_up(&mut self, sql: &str) -> anyhow::Result<()> {
        let lookups = self.connection.begin_lookups().await?;
        let shown = self.execute(sql, Transfer::Standard).await;
        self.connection.end_lookups(lookups, shown).await
    }

    fn switch(&self, what: &str, before: bool, value: &str) -> anyhow::Result<bool> {
        ensure!(matches!(value, "" | "on" | "off"), "{what} can be on or off");
        let is_on = if value.is_empty() { !before } else { value == "on" };
        if self.input.is_terminal() {
            tell(&format!("{what} is {}.", if is_on { "on" } else { "off" }));
        }
        Ok(is_on)
    }

    async fn copy(&mut self, text: &str) -> anyhow::Result<()> {
        const USAGE: &str = "write \\copy TABLE FROM 'FILE' or \\copy TABLE TO 'FILE', and then any options of COPY";
        let (source, direction, rest) = split_at_word(text, &["FROM", "TO"]).context(USAGE)?;
        let (name, options) = argument(rest)?;
        let path = name.strip_prefix("~/").and_then(|below| Some(std::env::home_dir()?.join(below)));
        let path = path.unwrap_or_else(|| PathBuf::from(&name));
        let transfer = match name.to_lowercase().as_str() {
            "" | "program" => bail!(USAGE),
            "stdin" | "stdout" => Transfer::Standard,
            _ if direction == "TO" => Transfer::To(OutputFile::create(&path)?),
            _ => Transfer::From(std::fs::File::open(&path).with_context(|| format!("cannot read {name}"))?),
        };
        let stream = if direction == "TO" { "STDOUT" } else { "STDIN" };
        self.execute(&format!("COPY {source} {direction} {stream}{options}"), transfer).await
    }
}

/// The first word without its quotes, and what follows it.
fn argument(text: &str) -> anyhow::Result<(String, &str)> {
    let text = text.trim_start();
    let Some(quote) = text.chars().next().filter(|first| matches!(first, '\'' | '"')) else {
        let (word, rest) = text.split_at(text.find(char::is_whitespace).unwrap_or(text.len()));
        return Ok((word.to_owned(), rest));
    };
    let (mut parts, mut rest) = (Vec::new(), text);
    while let Some(inside) = rest.strip_prefix(quote) {
        let (part, after) = inside.split_once(quote).context("a quote is not closed")?;
        parts.push(part);
        rest = after;
    }
    Ok((parts.join(&text[..1]), rest))
}
