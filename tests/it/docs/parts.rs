//! The generated parts of a page. A part begins after a line `<!-- generated: NAME -->` and ends at the next empty line.
//!
//! The last column of a table is not generated: a writer describes each row there, and recording keeps that description.

use super::page::{Page, root};
use std::collections::BTreeMap;

/// By name.
pub type Parts = BTreeMap<String, Part>;

pub enum Part {
    Code(Vec<String>),
    /// The first cell identifies a row. The last cell is the code's own description, with which a new row starts.
    Table {
        header: &'static [&'static str],
        rows: Vec<Vec<String>>,
    },
}

/// Panics unless the page has exactly these parts. With `SERIATIM_RECORD=1` it first rewrites those that the page has.
pub fn check(path: &str, mut parts: Parts) {
    let is_recording = std::env::var("SERIATIM_RECORD").is_ok_and(|value| value == "1");
    let page = Page::read(path);
    let (mut recorded, mut failures) = (Vec::<String>::new(), Vec::new());
    let mut lines = page.text.lines().peekable();
    while let Some(line) = lines.next() {
        recorded.push(line.to_owned());
        let Some(name) = line.strip_prefix("<!-- generated: ").and_then(|rest| rest.strip_suffix(" -->")) else {
            continue;
        };
        let Some(part) = parts.remove(name) else {
            failures.push(format!("the code has no \"{name}\", or the page has it twice"));
            continue;
        };
        let shown = std::iter::from_fn(|| lines.next_if(|line| !line.is_empty())).collect::<Vec<&str>>();
        let wanted = part.lines(&shown);
        if wanted != shown && !is_recording {
            failures.push(format!("\"{name}\" is out of date; SERIATIM_RECORD=1 writes:\n{}", wanted.join("\n")));
        }
        let undescribed = wanted.iter().filter(|row| row.ends_with("|  |"));
        failures.extend(undescribed.map(|row| format!("a row of \"{name}\" needs a description: {row}")));
        recorded.extend(wanted);
    }
    failures.extend(parts.keys().map(|name| format!("add a section with the line <!-- generated: {name} -->")));
    if is_recording {
        std::fs::write(root().join(path), format!("{}\n", recorded.join("\n"))).unwrap();
    }
    assert!(failures.is_empty(), "{path}:\n{}", failures.join("\n"));
}

/// As inline code, unless it is empty.
pub fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}

impl Part {
    /// `shown` are the lines that the page has now.
    fn lines(self, shown: &[&str]) -> Vec<String> {
        match self {
            Part::Code(lines) => [vec!["```text".to_owned()], lines, vec!["```".to_owned()]].concat(),
            Part::Table { header, rows } => {
                let mut lines =
                    vec![format!("| {} |", header.join(" | ")), format!("|{}", "---|".repeat(header.len()))];
                for mut row in rows {
                    if let Some(description) = description(shown, &row[0]) {
                        row.pop();
                        row.push(description);
                    }
                    lines.push(format!("| {} |", row.join(" | ")));
                }
                lines
            }
        }
    }
}

fn description(shown: &[&str], key: &str) -> Option<String> {
    let start = format!("| {key} | ");
    let row = shown.iter().find(|row| row.starts_with(&start))?;
    let (_, last) = row.strip_suffix(" |")?.rsplit_once(" | ")?;
    Some(last.to_owned())
}
