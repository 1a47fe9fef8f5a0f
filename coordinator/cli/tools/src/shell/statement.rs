//! Runs one statement, and moves the data of a COPY.

use super::Shell;
use super::input::Input;
use super::output::Format;
use crate::client::connection::{Event, ServerError};
use crate::output_file::OutputFile;
use crate::terminal::tell;
use anyhow::{anyhow, bail, ensure};
use futures::FutureExt;
use proto::{Clock, SystemClock};
use std::fs::File;
use std::io::{Read, Write};

const COPY_BLOCK_BYTES: usize = 64 << 10;
/// After these commands, all tables have the names that they had.
const KEEP_NAMES: &str = "INSERT UPDATE DELETE MERGE COPY BEGIN COMMIT ROLLBACK";

/// Where the data of a COPY is.
pub enum Transfer {
    /// In the shell's own input or output.
    Standard,
    From(File),
    To(OutputFile),
}

/// What the statement has answered with so far.
#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Plain,
    Rows,
    Sending { is_binary: bool },
    Receiving,
}

impl Shell {
    /// Reads the whole answer whatever fails, so that the session can go on.
    pub(super) async fn execute(&mut self, sql: &str, mut transfer: Transfer) -> anyhow::Result<()> {
        let (clock, mut phase, mut outcome) = (SystemClock::new(), Phase::Plain, Ok(()));
        self.connection.query(sql).await?;
        while !self.connection.is_ready {
            let event = match phase {
                Phase::Sending { is_binary } => {
                    // The server may have refused a row already.
                    let Some(event) = self.connection.next().now_or_never() else {
                        let data = self.copy_data(&mut transfer, is_binary);
                        if !data.as_ref().is_ok_and(|bytes| !bytes.is_empty()) {
                            phase = Phase::Plain;
                        }
                        self.connection.copy(data).await?;
                        continue;
                    };
                    event?
                }
                _ => self.connection.next().await?,
            };
            if let Event::Error(error) = event {
                (phase, outcome) = (Phase::Plain, outcome.and(Err(with_advice(error.placed(sql), sql))));
            } else if outcome.is_ok() {
                outcome = self.show(event, &mut phase, &mut transfer);
            }
        }
        let elapsed = clock.elapsed();
        outcome.and(self.output.flush())?;
        if let Transfer::To(file) = transfer {
            file.finish()?;
        }
        if self.shows_time {
            tell(&format!("Time: {:.3} ms", elapsed.as_secs_f64() * 1e3));
        }
        Ok(())
    }

    fn show(&mut self, event: Event, phase: &mut Phase, transfer: &mut Transfer) -> anyhow::Result<()> {
        match (event, transfer) {
            (Event::Columns(columns), _) => {
                *phase = Phase::Rows;
                self.output.begin(columns);
            }
            (Event::Row(row), _) if !self.interrupts.was_pressed() => self.output.row(row)?,
            (Event::Row(_), _) => bail!("the output was interrupted"),
            (Event::CopyIn { is_binary }, transfer) => {
                *phase = Phase::Sending { is_binary };
                if self.input.is_terminal() && matches!(transfer, Transfer::Standard) {
                    tell("Enter the rows, and then \\. on a line of its own.");
                }
            }
            (Event::CopyOut { is_binary }, Transfer::Standard) => {
                *phase = Phase::Receiving;
                ensure!(
                    !is_binary || !self.output.is_terminal,
                    "this format is not text; write it to a file with \\copy"
                );
            }
            (Event::CopyData(bytes), Transfer::To(file)) => file.write_all(&bytes)?,
            (Event::CopyData(bytes), _) => self.output.write(&bytes)?,
            (Event::Notice(text), _) => tell(&text),
            (Event::Done(tag), _) => self.show_end(&tag, std::mem::replace(phase, Phase::Plain))?,
            _ => {}
        }
        Ok(())
    }

    fn show_end(&mut self, tag: &str, phase: Phase) -> anyhow::Result<()> {
        match phase {
            Phase::Rows => return self.output.end(),
            Phase::Receiving => return Ok(()),
            _ if self.output.format == Format::Table => self.output.write(format!("{tag}\n").as_bytes())?,
            // Programs that read CSV or JSON get nothing else.
            _ if self.input.is_terminal() => tell(tag),
            _ => {}
        }
        self.has_stale_names |= !KEEP_NAMES.split(' ').any(|command| tag.starts_with(command));
        Ok(())
    }

    /// Empty at the end.
    fn copy_data(&mut self, transfer: &mut Transfer, is_binary: bool) -> anyhow::Result<Vec<u8>> {
        let block = |source: &mut dyn Read| {
            let mut bytes = vec![0; COPY_BLOCK_BYTES];
            source.read(&mut bytes).map(|length| bytes.truncate(length)).map(|()| bytes)
        };
        let bytes = match (transfer, &mut self.input) {
            (Transfer::From(file), _) => block(file)?,
            (_, Input::Command(_)) => block(&mut std::io::stdin())?,
            _ if is_binary => bail!("this format is not text; read it from a file with \\copy"),
            (_, input) => input.copy_line()?,
        };
        // Ctrl-C also ends the writer of a pipe, and half of its rows must not be committed.
        ensure!(!self.interrupts.was_pressed(), "canceled by the user");
        Ok(bytes)
    }
}

/// For the statements with which other databases show their tables.
fn with_advice(error: ServerError, sql: &str) -> anyhow::Error {
    let words = sql.split_whitespace().take(2).map(str::to_lowercase).collect::<Vec<_>>().join(" ");
    let advice = [
        ("show tables", "\\dt lists the tables."),
        ("show databases", "\\l lists the databases."),
        ("desc", "\\d NAME describes a table."),
        ("use ", "\\c NAME connects to another database."),
    ];
    match advice.iter().find(|(beginning, _)| words.starts_with(beginning)) {
        Some((_, advice)) => anyhow!("ERROR: {} [{}]\nHINT: {advice}", error.message(), error.code()),
        None => error.into(),
    }
}
