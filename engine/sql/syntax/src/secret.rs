//! Passwords out of the texts of statements. What others may see of a statement, in `pg_stat_activity`, in
//! `pg_prepared_statements`, in a log or an error, has none.

use crate::lexer::{Kind, Lexer, Token};
use std::borrow::Cow;

pub(crate) const MASK: &str = "'********'";
const WORD: &str = "password";
/// The built-in function that takes a password, and how many arguments come before it.
const FUNCTION: (&str, usize) = ("add_data_node", 6);
/// Statements in statements that are searched: `distributed_exec($$ … $$)`.
const DEPTH_MAX: usize = 4;

/// The text with `'********'` for every password: a literal after the word (`PASSWORD 'x'`), and every literal in an argument
/// that is a password (`password => 'x'`), also in a statement that is itself a literal. A text without one is borrowed.
pub fn without_passwords(text: &str) -> Cow<'_, str> {
    hidden(text, DEPTH_MAX).map_or(Cow::Borrowed(text), Cow::Owned)
}

/// Whether the word or the function stands in a text, in any case.
pub(crate) fn mentions_password(text: &str) -> bool {
    let bytes = text.as_bytes();
    let is_at = |at: usize, word: &str| {
        bytes.get(at..at + word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()))
    };
    bytes.iter().enumerate().any(|(at, first)| match first {
        b'p' | b'P' => is_at(at, WORD),
        b'a' | b'A' => is_at(at, FUNCTION.0),
        _ => false,
    })
}

/// The parentheses and brackets that are open at a token, the innermost last.
#[derive(Default)]
struct OpenLists(Vec<List>);

#[derive(Default)]
struct List {
    /// It has the arguments of [`FUNCTION`].
    is_of_function: bool,
    commas_count: usize,
    /// The whole list is part of a password.
    is_within_password: bool,
    /// The current argument is a password.
    is_at_password: bool,
}

impl OpenLists {
    fn advance(&mut self, token: &Token, before: &[Token]) {
        match token.text {
            "(" | "[" => {
                let (is_of_function, is_within_password) = (ends_with_word(before, FUNCTION.0), self.is_in_password());
                self.0.push(List { is_of_function, is_within_password, ..List::default() });
            }
            ")" | "]" => self.0.truncate(self.0.len().saturating_sub(1)),
            "," if let Some(list) = self.0.last_mut() => {
                list.commas_count += 1;
                list.is_at_password = list.is_of_function && list.commas_count == FUNCTION.1;
            }
            "=>" | ":=" if let Some(list) = self.0.last_mut() => {
                list.is_at_password = ends_with_word(before, WORD);
            }
            _ => {}
        }
    }

    fn is_in_password(&self) -> bool {
        self.0.last().is_some_and(|list| list.is_at_password || list.is_within_password)
    }
}

/// `None`: there is nothing to hide.
fn hidden(text: &str, depth: usize) -> Option<String> {
    if !mentions_password(text) {
        return None;
    }
    let tokens = Lexer::new(text).collect::<Vec<_>>();
    if depth == 0 || tokens.last().is_some_and(|last| last.kind == Kind::Unterminated) && has_quote_after_word(text) {
        // A routine may build a statement from pieces, each of which has an open quote.
        return has_quote_after_word(text).then(|| MASK.trim_matches('\'').to_owned());
    }
    let (mut shown, mut copied) = (String::with_capacity(text.len()), 0);
    let (mut lists, mut is_building) = (OpenLists::default(), false);
    for (at, token) in tokens.iter().enumerate() {
        lists.advance(token, &tokens[..at]);
        is_building &= !token.is(";");
        if !matches!(token.kind, Kind::String | Kind::NationalString | Kind::Number | Kind::Unterminated) {
            continue;
        }
        let literal = &token.value().unwrap_or_else(|_| token.text.to_owned());
        let is_secret = is_building || lists.is_in_password() || is_password(&tokens[..at]);
        is_building |= awaits_password(literal, tokens.get(at + 1));
        let mask = match is_secret {
            true => MASK.to_owned(),
            false => match hidden(literal, depth - 1) {
                Some(inner) => crate::literal(&inner),
                None => continue,
            },
        };
        shown.push_str(text.get(copied..token.start)?);
        shown.push_str(&mask);
        copied = token.end();
    }
    shown.push_str(text.get(copied..)?);
    (copied > 0).then_some(shown)
}

/// Whether a literal is a piece of a statement into which `format`, `concat` or `||` is about to put a password.
fn awaits_password(literal: &str, next: Option<&Token>) -> bool {
    let literal = literal.to_ascii_lowercase();
    let rests = literal.split(WORD).skip(1).filter(|rest| rest.starts_with(char::is_whitespace));
    let is_continued = next.is_some_and(|next| next.is_any(&["||", ","]));
    rests
        .map(|rest| rest.trim_start().trim_start_matches([' ', '\'']))
        .any(|rest| rest.starts_with('%') || (rest.is_empty() && is_continued))
}

/// Whether the tokens before a literal announce a password.
fn is_password(before: &[Token]) -> bool {
    let before = match before.split_last() {
        Some((last, rest)) if matches!(last.text, "=>" | ":=") => rest,
        _ => before,
    };
    ends_with_word(before, WORD)
}

fn ends_with_word(tokens: &[Token], wanted: &str) -> bool {
    tokens.last().is_some_and(|last| last.text.trim_matches('"').eq_ignore_ascii_case(wanted))
}

/// As [`is_password`], anywhere in a text that cannot be split into tokens.
fn has_quote_after_word(text: &str) -> bool {
    let is_between = |c: char| c.is_whitespace() || matches!(c, '=' | '>' | ':' | 'e');
    let text = text.to_ascii_lowercase();
    text.split(WORD).skip(1).any(|rest| rest.trim_start_matches(is_between).starts_with(['\'', '$']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_not_shown() {
        for (text, shown) in [
            ("ALTER ROLE a PASSWORD 'x'", "ALTER ROLE a PASSWORD '********'"),
            (
                "create user a\n login password E'it\\'s' in role b",
                "create user a\n login password '********' in role b",
            ),
            ("ALTER USER a WITH ENCRYPTED PASSWORD $$x$$", "ALTER USER a WITH ENCRYPTED PASSWORD '********'"),
            (
                "SELECT add_data_node('d', password => 'x', port => 1)",
                "SELECT add_data_node('d', password => '********', port => 1)",
            ),
            ("SELECT add_data_node('d', password := 'x')", "SELECT add_data_node('d', password := '********')"),
            (
                "CALL distributed_exec($$ ALTER ROLE a PASSWORD 'x' $$)",
                "CALL distributed_exec(' ALTER ROLE a PASSWORD ''********'' ')",
            ),
            (
                "SELECT f(password => concat('x', 'y')::text, b => 'z')",
                "SELECT f(password => concat('********', '********')::text, b => 'z')",
            ),
            (
                "SELECT add_data_node('d', lower('h'), 'db', 1, true, true, 'x'), 'y'",
                "SELECT add_data_node('d', lower('h'), 'db', 1, true, true, '********'), 'y'",
            ),
            ("SELECT $$ALTER ROLE a PASSWORD 'x' VALID UNTIL '$$ || t", "SELECT '********' || t"),
            ("SELECT f(password => 1234::text, n => 5)", "SELECT f(password => '********'::text, n => 5)"),
            (
                "EXECUTE format('ALTER ROLE a PASSWORD %L', 'x'); SELECT 1",
                "EXECUTE format('ALTER ROLE a PASSWORD %L', '********'); SELECT 1",
            ),
            (
                "EXECUTE 'ALTER ROLE a PASSWORD ' || quote_literal('x')",
                "EXECUTE 'ALTER ROLE a PASSWORD ' || quote_literal('********')",
            ),
            ("format('ALTER ROLE a PASSWORD\n%L', 'x')", "format('ALTER ROLE a PASSWORD\n%L', '********')"),
            ("concat('ALTER ROLE a PASSWORD ', f('x'))", "concat('ALTER ROLE a PASSWORD ', f('********'))"),
            ("SELECT f(password => U&'x') /*", "SELECT f(password => '********') /*"),
            ("ALTER ROLE é PASSWORD 'é' VALID UNTIL 'é'", "ALTER ROLE é PASSWORD '********' VALID UNTIL 'é'"),
        ] {
            assert_eq!(without_passwords(text), shown);
        }
    }

    #[test]
    fn other_texts_stay() {
        for text in [
            "ALTER ROLE a PASSWORD NULL",
            "SELECT password, 'x' FROM t WHERE password = 'x'",
            "SELECT 'Ann''s password is lost'",
            "SELECT 1",
        ] {
            assert!(matches!(without_passwords(text), Cow::Borrowed(same) if same == text));
        }
    }
}
