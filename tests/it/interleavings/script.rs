//! Reads a script into cases and steps, and writes recorded results back into it.

use crate::slt::stem;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The result of a step that the server shows as waiting for a lock.
pub const WAITS: &str = "waits";
/// The first word of a result's line about a notification.
pub const NOTIFIED: &str = "notified";

/// The lines of the results of steps, by the steps' `last_line`.
pub type Results = BTreeMap<usize, Vec<String>>;

pub struct Script {
    path: PathBuf,
    text: String,
    pub cases: Vec<Case>,
}

pub struct Case {
    pub title: String,
    pub steps: Vec<Step>,
}

pub struct Step {
    /// From `a` to `d`.
    pub connection: char,
    /// `None` if the step takes the result of a query that was waiting.
    pub sql: Option<String>,
    /// The number of the line on which the query ends.
    pub last_line: usize,
    pub expected: Vec<String>,
}

impl Script {
    /// All scripts, or those whose name contains `SERIATIM_SLT`.
    pub fn chosen() -> Vec<Script> {
        let wanted = std::env::var("SERIATIM_SLT").unwrap_or_default();
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interleavings");
        let mut paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect::<Vec<_>>();
        paths.retain(|path| path.extension().is_some_and(|ending| ending == "txt") && stem(path).contains(&wanted));
        assert!(!paths.is_empty(), "no script has {wanted} in its name");
        paths.sort();
        paths.into_iter().map(Script::read).collect()
    }

    fn read(path: PathBuf) -> Script {
        let text = std::fs::read_to_string(&path).unwrap();
        let mut cases = Vec::new();
        for (number, line) in (1_usize..).zip(text.lines()) {
            let is_read = read_line(&mut cases, number, line).is_some();
            assert!(is_read, "{}:{number}: this line is not valid here: {line}", path.display());
        }
        Script { path, text, cases }
    }

    pub fn name(&self) -> String {
        format!("{}.txt", stem(&self.path))
    }

    pub fn is_for_postgres(&self) -> bool {
        !self.name().starts_with("ts_")
    }

    /// Replaces all results in the file.
    pub fn write(&self, results: &Results) {
        let mut text = String::new();
        for (number, line) in (1_usize..).zip(self.text.lines()).filter(|(_, line)| !line.starts_with('>')) {
            text.extend([line, "\n"]);
            for result in results.get(&number).into_iter().flatten() {
                text.extend([format!("> {result}").trim_end(), "\n"]);
            }
        }
        std::fs::write(&self.path, text).unwrap();
    }
}

impl Step {
    pub fn session(&self) -> usize {
        ('a'..self.connection).count()
    }

    pub fn expects_wait(&self) -> bool {
        self.expected == [WAITS]
    }

    pub fn notifications_count(&self) -> usize {
        self.expected.iter().filter(|line| line.split(' ').next() == Some(NOTIFIED)).count()
    }
}

/// `None` if the line is malformed or out of place.
fn read_line(cases: &mut Vec<Case>, number: usize, line: &str) -> Option<()> {
    if line.trim().is_empty() || line.starts_with('#') {
        return Some(());
    }
    if let Some(title) = line.strip_prefix("== ") {
        cases.push(Case { title: title.to_owned(), steps: Vec::new() });
        return Some(());
    }
    let steps = &mut cases.last_mut()?.steps;
    if let Some(result) = line.strip_prefix('>') {
        steps.last_mut()?.expected.push(result.strip_prefix(' ').unwrap_or(result).trim_end().to_owned());
    } else if line.starts_with(' ') {
        let step = steps.last_mut().filter(|step| step.expected.is_empty())?;
        step.sql.as_mut()?.extend(["\n", line]);
        step.last_line = number;
    } else {
        let connection = line.chars().next().filter(|name| ('a'..='d').contains(name))?;
        let sql = match &line[1..] {
            " resumes" => None,
            rest => Some(rest.strip_prefix(": ")?.to_owned()),
        };
        steps.push(Step { connection, sql, last_line: number, expected: Vec::new() });
    }
    Some(())
}
