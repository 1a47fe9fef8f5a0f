//! `seriatim sql`: statements from the command line, a file or a terminal, answers as tables. For machines without psql, which
//! can do far more.

use anyhow::bail;
use service::tokens::statements;
use std::io::{BufRead, IsTerminal, Read, Write};
use tokio_postgres::{Client, SimpleQueryMessage};
use tools::client::Login;

#[derive(clap::Args)]
pub struct SqlClient {
    #[command(flatten)]
    pub login: Login,

    /// Runs this and leaves
    #[arg(long, short = 'c', value_name = "SQL")]
    pub command: Option<String>,
}

/// What a column shows of a value.
const WIDTH_MAX: usize = 100;

/// # Errors
/// When there is no server, or a statement that was not typed fails.
pub async fn run(args: SqlClient) -> anyhow::Result<()> {
    let client = args.login.connect(&args.login.config("seriatim sql")?).await?;
    let stdin = std::io::stdin();
    if args.command.is_some() || !stdin.is_terminal() {
        let mut script = args.command.unwrap_or_default();
        if script.is_empty() {
            stdin.lock().read_to_string(&mut script)?;
        }
        for statement in statements(&script) {
            answer(&client, statement).await?;
        }
        return Ok(());
    }
    say("Statements end with ; — Ctrl-D leaves.\n");
    let mut typed = String::new();
    loop {
        say(if typed.is_empty() { "=> " } else { "-> " });
        if stdin.lock().read_line(&mut typed)? == 0 {
            say("\n");
            return Ok(());
        }
        if typed.trim_end().ends_with(';') {
            for statement in statements(&typed) {
                if let Err(error) = answer(&client, statement).await {
                    say(&format!("{error:#}\n"));
                    break;
                }
            }
            typed.clear();
        }
    }
}

/// A reader that has gone, as `head` does, is no error.
fn say(text: &str) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

async fn answer(client: &Client, sql: &str) -> anyhow::Result<()> {
    let messages = match client.simple_query(sql).await {
        Ok(messages) => messages,
        Err(error) => match error.as_db_error() {
            Some(error) => {
                let more = [("DETAIL", error.detail()), ("HINT", error.hint())];
                let more = more.iter().filter_map(|(label, text)| Some(format!("\n{label}: {}", escaped((*text)?))));
                bail!(
                    "{}: {} [{}]{}",
                    error.severity(),
                    escaped(error.message()),
                    error.code().code(),
                    more.collect::<String>()
                )
            }
            None => return Err(error.into()),
        },
    };
    let (mut names, mut rows) = (Vec::new(), Vec::new());
    for message in messages {
        match message {
            SimpleQueryMessage::RowDescription(columns) => {
                names = columns.iter().map(|column| shown(column.name())).collect();
            }
            SimpleQueryMessage::Row(row) => {
                rows.push((0..row.len()).map(|n| row.get(n).map_or(String::new(), shown)).collect());
            }
            SimpleQueryMessage::CommandComplete(count) if names.is_empty() => say(&format!("done, {count} rows\n")),
            SimpleQueryMessage::CommandComplete(_) => {
                say(&table(&std::mem::take(&mut names), &std::mem::take(&mut rows)));
            }
            _ => {}
        }
    }
    Ok(())
}

/// A text for a terminal, which must not take it for a command.
fn escaped(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars() {
        if c.is_control() { out.extend(c.escape_default()) } else { out.push(c) }
    }
    out
}

/// A value in its column.
fn shown(text: &str) -> String {
    let mut characters = text.chars();
    let mut out = escaped(&characters.by_ref().take(WIDTH_MAX).collect::<String>());
    out.extend(characters.next().map(|_| '…'));
    out
}

fn table(names: &[String], rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column)).chain([&names[column]]);
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let widths = (0..names.len()).map(width).collect::<Vec<_>>();
    let line = |cells: &[String]| {
        let cells = cells.iter().zip(&widths).map(|(cell, width)| format!(" {cell:width$} "));
        cells.collect::<Vec<_>>().join("|").trim_end().to_owned() + "\n"
    };
    let rule = widths.iter().map(|width| "-".repeat(width + 2)).collect::<Vec<_>>().join("+");
    let rows_text = rows.iter().map(|row| line(row)).collect::<String>();
    format!("{}{rule}\n{rows_text}({} {})\n", line(names), rows.len(), if rows.len() == 1 { "row" } else { "rows" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_has_a_column_as_wide_as_its_widest_value() {
        let rows = [vec!["1".to_owned(), shown("ü\n\u{1b}[31m")], vec!["20000".to_owned(), String::new()]];
        let table = table(&["id".to_owned(), "name".to_owned()], &rows);
        let wanted = " id    | name\n-------+---------------\n 1     | ü\\n\\u{1b}[31m\n 20000 |\n(2 rows)\n";
        assert_eq!(table, wanted);
    }
}
