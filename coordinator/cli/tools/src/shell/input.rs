//! Where lines come from, and the history of those that were typed.

use super::completion::{Completion, Names};
use anyhow::{Context, bail};
use rustyline::error::ReadlineError;
use rustyline::history::{FileHistory, History};
use rustyline::{Behavior, CompletionType, Config, Editor};
use std::collections::VecDeque;
use std::io::{BufRead, Cursor};
use std::path::PathBuf;
use std::rc::Rc;

/// In the home directory.
const HISTORY_FILE: &str = ".seriatim_history";
const HISTORY_ENTRIES_MAX: usize = 2000;

pub enum Input {
    Terminal(Box<Terminal>),
    Script {
        text: Box<dyn BufRead>,
        lines_count: u64,
    },
    /// That of `--command`, which leaves standard input to COPY.
    Command(Cursor<String>),
}

pub enum Line {
    /// With its line break.
    Text(String),
    Interrupted,
    End,
}

impl Input {
    pub fn script(text: impl BufRead + 'static) -> Input {
        Input::Script { text: Box::new(text), lines_count: 0 }
    }

    /// Adds the line that a script has reached.
    pub fn placed(&self, error: anyhow::Error) -> anyhow::Error {
        match self {
            Input::Script { lines_count, .. } => error.context(format!("line {lines_count}")),
            _ => error,
        }
    }

    pub fn is_terminal(&self) -> bool {
        matches!(self, Input::Terminal(_))
    }

    pub fn line(&mut self, prompt: &str) -> anyhow::Result<Line> {
        let mut line = String::new();
        let read = match self {
            Input::Terminal(terminal) => return terminal.line(prompt),
            Input::Script { text, lines_count } => {
                let read = text.read_line(&mut line);
                // Editors on Windows begin a file with a byte order mark.
                if *lines_count == 0 && line.starts_with('\u{feff}') {
                    line.remove(0);
                }
                *lines_count += u64::from(!matches!(read, Ok(0)));
                read
            }
            Input::Command(text) => text.read_line(&mut line),
        };
        Ok(if read.context("cannot read the script")? == 0 { Line::End } else { Line::Text(line) })
    }

    /// The next line of the rows that follow a COPY; empty at their end.
    pub fn copy_line(&mut self) -> anyhow::Result<Vec<u8>> {
        let line = self.line(">> ")?;
        if let Input::Terminal(terminal) = self {
            terminal.entry.clear();
        }
        match line {
            Line::Text(line) if line.trim_end_matches(['\r', '\n']) != "\\." => Ok(line.into_bytes()),
            Line::Interrupted => bail!("canceled by the user"),
            Line::Text(_) | Line::End => Ok(Vec::new()),
        }
    }
}

pub struct Terminal {
    /// It also keeps the keys that were typed ahead.
    editor: Editor<Completion, FileHistory>,
    history_file: Option<PathBuf>,
    /// The lines of the present statement, which are recalled together.
    entry: String,
    /// Further lines that came at once, by pasting or from the history.
    pasted: VecDeque<String>,
    pub names: Rc<Names>,
}

impl Terminal {
    pub fn new() -> anyhow::Result<Terminal> {
        let config = Config::builder().max_history_size(HISTORY_ENTRIES_MAX)?.history_ignore_space(true);
        let config = config.completion_type(CompletionType::List).behavior(Behavior::PreferTerm).build();
        let mut history = FileHistory::with_config(&config);
        let history_file = std::env::home_dir().map(|home| home.join(HISTORY_FILE));
        // The shell works without the file.
        let _ = history_file.as_ref().map(|path| history.load(path));
        // An editor handles SIGINT for as long as it lives, and would apply a statement's Ctrl-C to a later line. Dropping an older
        // editor restores the handlers from before both. The cost is that a new window size counts only from the next line.
        let older = Editor::<(), FileHistory>::with_config(config.clone())?;
        let editor = Editor::with_history(config, history)?;
        drop(older);
        Ok(Terminal { editor, history_file, entry: String::new(), pasted: VecDeque::new(), names: Rc::default() })
    }

    fn line(&mut self, prompt: &str) -> anyhow::Result<Line> {
        if self.pasted.is_empty() {
            self.editor.set_helper(Some(Completion { names: Rc::clone(&self.names), earlier: self.entry.clone() }));
            match self.editor.readline(prompt) {
                Ok(text) => self.pasted = text.split('\n').map(|line| format!("{line}\n")).collect(),
                Err(ReadlineError::Interrupted) => return Ok(Line::Interrupted),
                Err(ReadlineError::Eof) => return Ok(Line::End),
                Err(error) => return Err(error.into()),
            }
        }
        let line = self.pasted.pop_front().unwrap_or_default();
        self.entry.push_str(&line);
        Ok(Line::Text(line))
    }

    /// Adds the lines so far to the history, unless they may have a password.
    pub fn remember(&mut self) {
        let entry = std::mem::take(&mut self.entry);
        let is_secret = entry.to_lowercase().contains("password") || entry.contains("://") && entry.contains('@');
        if !is_secret && self.editor.history_mut().add(entry.trim_end()).unwrap_or(false) {
            let _ = self.history_file.as_ref().map(|path| self.editor.append_history(path));
        }
    }

    pub fn has_pasted(&self) -> bool {
        !self.pasted.is_empty()
    }

    /// What was pasted after a failed statement must not run without it.
    pub fn drop_pasted(&mut self) {
        self.remember();
        if std::mem::take(&mut self.pasted).iter().any(|line| !line.trim().is_empty()) {
            crate::terminal::tell("The lines after it were not run.");
        }
    }
}
