//! Reads `cases.txt`, whose first paragraph describes the format.

use crate::paragraphs;
use anyhow::Result;
use serde::Deserialize;
use serde_json::json;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Case {
    kind: String,
    title: String,
    pub needs: Option<String>,
    pub index: bool,
    pub write: bool,
    pub connects: bool,
    pub only_counts: bool,
    fixed: Option<u32>,
    times: Option<u32>,
    once_per: Option<u32>,
    pub parameters: Option<String>,
    pub peer_setup: Option<String>,
    pub setup: String,
    pub peer_run: Option<String>,
    pub run: String,
    pub check: Option<String>,
}

impl Case {
    pub fn name(&self) -> String {
        format!("{}: {}{}", self.kind, self.title, if self.fixed.is_some() { " (fixed)" } else { "" })
    }

    /// The runs of one round.
    pub fn runs_count(&self, size: u32) -> u32 {
        self.fixed.or(self.times).or(self.once_per.map(|part| size / part)).unwrap_or(1)
    }
}

pub fn all() -> Result<Vec<Case>> {
    paragraphs::parse(include_str!("cases.txt"), "kind", &json!({}))
}

/// A semicolon at the end of a line separates statements, except between `$$` and `$$`.
pub fn statements(text: &str, size: u32) -> Vec<String> {
    let mut all = Vec::<String>::new();
    for part in text.replace("{n}", &size.to_string()).split(";\n") {
        match all.last_mut() {
            Some(open) if open.matches("$$").count() % 2 == 1 => open.push_str(&format!(";\n{part}")),
            _ => all.push(part.trim_start().to_owned()),
        }
    }
    all
}

/// The statement or parameter of the run with this number.
pub fn of_run(text: &str, size: u32, number: u32) -> String {
    text.replace("{i}", &number.to_string()).replace("{k}", &(1 + number * 7919 % size).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_case_has_statements_and_a_name_of_its_own() {
        let cases = all().unwrap();
        assert!(cases.iter().all(|case| !case.run.is_empty()));
        assert_eq!(cases.iter().map(Case::name).collect::<std::collections::HashSet<_>>().len(), cases.len());
    }

    #[test]
    fn the_body_of_a_routine_is_not_split() {
        assert_eq!(statements("DO $$ a;\n b $$;\n SELECT {n}; c", 7), ["DO $$ a;\n b $$", "SELECT 7; c"]);
    }
}
