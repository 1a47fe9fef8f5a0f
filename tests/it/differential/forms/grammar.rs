//! Random SQL from the rules in `expressions.txt` and `statements.txt`.
//!
//! A rule is a line `name:` and one indented line for each alternative; a rule without alternatives stands for no text.
//! `{name}` refers to a rule. A rule whose name has a blank is a topic, and its first word says how the text is run.
//! The caller fills in `#name`, which is a column, and a text between backticks, which is the value of a parameter.

use dice::Dice;
use std::collections::BTreeMap;

/// From this depth on, `{name}` means `{name_leaf}` if there is such a rule. Every recursive rule needs one.
const DEPTH_MAX: usize = 3;

pub struct Grammar {
    rules: BTreeMap<&'static str, Vec<&'static str>>,
}

impl Grammar {
    pub fn read() -> Grammar {
        let mut rules = BTreeMap::<_, Vec<_>>::new();
        let mut name = "";
        let lines = include_str!("expressions.txt").lines().chain(include_str!("statements.txt").lines());
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            if let Some(alternative) = line.strip_prefix("    ") {
                rules.entry(name).or_default().push(alternative);
            } else {
                name = line.strip_suffix(':').unwrap_or_else(|| panic!("not the name of a rule: {line}"));
                assert!(rules.insert(name, Vec::new()).is_none(), "two rules are called {name}");
            }
        }
        Grammar { rules }
    }

    pub fn topics(&self) -> Vec<&'static str> {
        self.rules.keys().copied().filter(|name| name.contains(' ')).collect()
    }

    pub fn draw(&self, rule: &str, dice: &Dice) -> String {
        self.expand(rule, 0, dice)
    }

    fn expand(&self, rule: &str, depth: usize, dice: &Dice) -> String {
        let leaves = self.rules.get(format!("{rule}_leaf").as_str()).filter(|_| depth >= DEPTH_MAX);
        let alternatives = leaves.or(self.rules.get(rule)).unwrap_or_else(|| panic!("no rule is called {rule}"));
        if alternatives.is_empty() {
            return String::new();
        }
        let mut parts = alternatives[dice.below(alternatives.len())].split('{');
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match leading_name(part) {
                (name, rest) if !name.is_empty() && rest.starts_with('}') => {
                    text += &self.expand(name, depth + 1, dice);
                    text += &rest[1..];
                }
                // The brace opens an array literal.
                _ => {
                    text.push('{');
                    text += part;
                }
            }
        }
        text
    }
}

/// Replaces each `#name` by what `spell` makes of the name.
pub fn with_columns(text: &str, spell: impl Fn(&str) -> String) -> String {
    let mut parts = text.split('#');
    let mut spelled = parts.next().unwrap_or_default().to_owned();
    for (name, rest) in parts.map(leading_name) {
        spelled += &spell(name);
        spelled += rest;
    }
    spelled
}

pub fn first_column(text: &str) -> Option<&str> {
    text.split_once('#').map(|(_, rest)| leading_name(rest).0)
}

/// The statement with `$1`, `$2` and so on, and the values of these parameters.
pub fn with_parameters(text: &str) -> (String, Vec<String>) {
    let (mut statement, mut values) = (String::new(), Vec::new());
    for (index, part) in text.split('`').enumerate() {
        if index.is_multiple_of(2) {
            statement += part;
        } else {
            values.push(part.to_owned());
            statement += &format!("${}", values.len());
        }
    }
    (statement, values)
}

fn leading_name(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_lowercase() && c != '_').unwrap_or(text.len()))
}
