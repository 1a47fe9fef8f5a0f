//! `seriatim sql`: statements from a terminal, a script or the command line.
//!
//! Lines come from the `input`, on a terminal with `completion`. The `scanner` cuts them into statements and backslash `commands`,
//! some of which `describe` the database. `statement` runs one, and `output` prints its rows as they arrive.

mod commands;
mod completion;
mod describe;
mod input;
pub(crate) mod output;
mod scanner;
mod statement;

pub(crate) use scanner::only_statement;

use crate::client::Login;
use crate::client::connection::Connection;
use crate::client::interrupts::Interrupts;
use crate::terminal::{escaped, tell};
use anyhow::{Context, ensure};
use completion::Names;
use input::{Input, Line, Terminal};
use output::{Format, Output};
use proto::boxed;
use scanner::{Item, Scanner};
use statement::Transfer;
use std::io::{BufReader, Cursor, IsTerminal};
use std::path::PathBuf;

const APPLICATION: &str = "seriatim sql";

#[derive(clap::Args)]
pub struct SqlClient {
    /// The database, or a URL such as `postgres://role@db1,db2/name`
    #[arg(value_name = "DATABASE")]
    target: Option<String>,

    /// Runs this and exits; can be repeated
    #[arg(long, short = 'c', value_name = "SQL", allow_hyphen_values = true)]
    command: Vec<String>,

    /// Runs this script and exits
    #[arg(long, short = 'f', value_name = "FILE", conflicts_with = "command")]
    file: Option<PathBuf>,

    /// How rows are printed
    #[arg(long, default_value = "table", value_name = "FORMAT")]
    format: Format,

    #[command(flatten)]
    login: Login,
}

struct Shell {
    login: Login,
    connection: Connection,
    interrupts: Interrupts,
    input: Input,
    scanner: Scanner,
    output: Output,
    shows_time: bool,
    /// The names for completion must be read again.
    has_stale_names: bool,
    has_quit: bool,
}

/// # Errors
/// When there is no server, or a statement that was not typed fails.
#[boxed(?Send)]
pub async fn run(args: SqlClient) -> anyhow::Result<()> {
    let login = match &args.target {
        Some(database) => args.login.switched(database, None)?,
        None => args.login,
    };
    let connection = login.open(APPLICATION).await?;
    let mut commands = args.command.into_iter().map(|text| Input::Command(Cursor::new(text)));
    let input = match (commands.next(), &args.file) {
        (Some(command), _) => command,
        (None, Some(path)) if path.as_os_str() != "-" => {
            let file = std::fs::File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
            Input::script(BufReader::new(file))
        }
        _ if std::io::stdin().is_terminal() => Input::Terminal(Box::new(Terminal::new()?)),
        _ => Input::script(std::io::stdin().lock()),
    };
    let mut shell = Shell {
        connection,
        login,
        interrupts: Interrupts::listen(input.is_terminal())?,
        input,
        scanner: Scanner::default(),
        output: Output::new(args.format),
        shows_time: false,
        has_stale_names: true,
        has_quit: false,
    };
    if shell.input.is_terminal() {
        shell.tell_connection();
        tell("Statements end with a semicolon. \\d lists the tables, \\? shows help, and \\q exits.");
    }
    shell.read_all().await.map_err(|error| shell.input.placed(error))?;
    for command in commands {
        shell.input = command;
        shell.read_all().await?;
    }
    Ok(())
}

impl Shell {
    async fn read_all(&mut self) -> anyhow::Result<()> {
        while !self.has_quit {
            self.refresh_names().await;
            let prompt = self.prompt();
            let items = match self.input.line(&prompt)? {
                Line::Text(line) => self.scanner.feed(&line),
                Line::Interrupted => {
                    self.scanner = Scanner::default();
                    Vec::new()
                }
                Line::End if self.input.is_terminal() => break,
                Line::End => {
                    let rest = std::mem::take(&mut self.scanner).finish();
                    return self.perform(rest.into_iter().collect()).await;
                }
            };
            if let (Input::Terminal(terminal), true) = (&mut self.input, self.scanner.is_empty()) {
                terminal.remember();
            }
            match (self.perform(items).await, &mut self.input) {
                (Err(error), Input::Terminal(terminal)) => {
                    tell(&format!("{error:#}"));
                    terminal.drop_pasted();
                    self.scanner = Scanner::default();
                    self.reconnect().await;
                }
                (performed, _) => performed?,
            }
        }
        Ok(())
    }

    async fn perform(&mut self, items: Vec<Item>) -> anyhow::Result<()> {
        for item in items {
            self.interrupts.begin(&self.connection.backend);
            let performed = match item {
                Item::Statement(sql) => self.execute(&sql, Transfer::Standard).await,
                Item::Command(line) => self.command(&line).await,
            };
            self.interrupts.end();
            performed.and(self.output.flush())?;
            ensure!(!self.interrupts.was_pressed(), "interrupted after the statement had ended");
        }
        Ok(())
    }

    fn prompt(&self) -> String {
        let transaction = match self.connection.status {
            b'T' => "*",
            b'E' => "!",
            _ => "",
        };
        format!("{}{}{transaction}> ", escaped(&self.connection.database), self.scanner.mark())
    }

    /// Never within a transaction, whose snapshot it would fix.
    async fn refresh_names(&mut self) {
        if let Input::Terminal(terminal) = &mut self.input
            && !terminal.has_pasted()
            && self.connection.is_ready
            && self.connection.status == b'I'
            && std::mem::take(&mut self.has_stale_names)
        {
            terminal.names = Names::read(&mut self.connection).await.unwrap_or_default().into();
        }
    }

    async fn reconnect(&mut self) {
        if !self.connection.is_ready {
            tell("The session has ended, and with it any open transaction. Connecting again.");
            if let Err(error) = self.connect(self.login.clone()).await {
                tell(&format!("{error:#}"));
            }
        }
    }

    /// The present connection stays if there is no new one.
    async fn connect(&mut self, login: Login) -> anyhow::Result<()> {
        self.connection = login.open(APPLICATION).await?;
        (self.login, self.has_stale_names) = (login, true);
        self.tell_connection();
        Ok(())
    }

    fn tell_connection(&self) {
        let Connection { database, user, backend, .. } = &self.connection;
        tell(&format!("Connected to database \"{database}\" at {} as \"{user}\".", backend.address));
    }
}
