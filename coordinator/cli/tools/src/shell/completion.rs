//! What the Tab key offers: commands, tables, the columns of the statement's tables, and keywords.

use super::commands::HELP;
use super::describe::IS_OF_USER;
use crate::client::connection::Connection;
use rustyline::completion::Completer;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

const COLUMNS_MAX: usize = 50_000;
const BEFORE_TABLE: &str = "from join into update table truncate copy view \\d \\d+ \\dt \\dv \\copy";
const KEYWORDS: &str = "alter analyze begin between commit conflict copy create create_hypertable database default delete \
    distinct drop explain from function grant group having index insert interval into join limit materialized order primary \
    returning revoke rollback select table time_bucket timestamptz truncate union update values view where with";

/// The columns of each relation, all quoted as SQL needs it.
#[derive(Default)]
pub struct Names(BTreeMap<String, Vec<String>>);

impl Names {
    pub async fn read(connection: &mut Connection) -> anyhow::Result<Names> {
        let sql = format!(
            "SELECT c.oid::regclass::text, pg_catalog.quote_ident(a.attname) FROM pg_catalog.pg_class c
             JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid
             WHERE c.relkind IN ('r', 'p', 'v', 'm') AND a.attnum > 0 AND NOT a.attisdropped AND {IS_OF_USER} LIMIT {COLUMNS_MAX}"
        );
        let mut names = Names::default();
        for row in connection.look_up(&sql).await? {
            if let [Some(table), Some(column)] = &row[..] {
                names.0.entry(table.clone()).or_default().push(column.clone());
            }
        }
        Ok(names)
    }
}

pub struct Completion {
    pub names: Rc<Names>,
    /// The statement's lines before the one that is edited.
    pub earlier: String,
}

impl Completer for Completion {
    type Candidate = String;

    fn complete(&self, line: &str, end: usize, _: &rustyline::Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        let is_of_word = |c: char| c.is_alphanumeric() || "_.\"\\".contains(c);
        let start = line[..end].trim_end_matches(is_of_word).len();
        let (word, tables) = (&line[start..end], &self.names.0);
        let previous = self.earlier.split_whitespace().chain(line[..start].split_whitespace()).next_back();
        if word.starts_with('\\') {
            return Ok((start, matching(word, HELP.lines().filter_map(|line| line.split(' ').next()))));
        }
        if BEFORE_TABLE.split(' ').any(|known| known.eq_ignore_ascii_case(previous.unwrap_or_default())) {
            return Ok((start, matching(word, tables.keys().map(String::as_str))));
        }
        let statement = format!("{}{line}", self.earlier).to_lowercase();
        let words = statement.split(|c: char| !is_of_word(c)).collect::<BTreeSet<_>>();
        let is_named = |table: &String| words.contains(table.to_lowercase().as_str());
        let names_none = !tables.keys().any(is_named);
        let columns = tables.iter().filter(|(table, _)| previous.is_some() && (names_none || is_named(table)));
        let column = word.rsplit('.').next().unwrap_or_default();
        let mut found = matching(column, columns.flat_map(|(_, columns)| columns).map(String::as_str));
        if column == word && !word.is_empty() {
            let keywords =
                if word.starts_with(char::is_uppercase) { KEYWORDS.to_uppercase() } else { KEYWORDS.to_owned() };
            found.extend(matching(word, keywords.split(' ')));
        }
        Ok((end - column.len(), found))
    }
}

fn matching<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> Vec<String> {
    let folded = |name: &str| name.replace('"', "").to_lowercase();
    let word = folded(word);
    let names = names.filter(|name| folded(name).starts_with(&word) && !name.contains(char::is_control));
    names.collect::<BTreeSet<_>>().into_iter().map(str::to_owned).collect()
}

impl rustyline::hint::Hinter for Completion {
    type Hint = String;
}
impl rustyline::highlight::Highlighter for Completion {}
impl rustyline::validate::Validator for Completion {}
impl rustyline::Helper for Completion {}
