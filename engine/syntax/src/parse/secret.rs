//! Passwords out of the texts of statements. What others may see of a statement, in `pg_stat_activity`, in
//! `pg_prepared_statements`, in a log or an error, has none.

use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::borrow::Cow;

const MASK: &str = "'********'";
const WORD: &[u8] = b"password";
/// Statements in statements that are searched: `distributed_exec($$ … $$)`.
const DEPTH_MAX: usize = 4;

/// The text with `'********'` for every password: a literal behind the word (`PASSWORD 'x'`, `password => 'x'`), also in a
/// statement that is itself a literal.
pub fn without_passwords(text: &str) -> Cow<'_, str> {
    hidden(text, DEPTH_MAX).map_or(Cow::Borrowed(text), Cow::Owned)
}

/// Whether the word stands in a text, in any case.
pub(super) fn mentions_password(text: &str) -> bool {
    text.as_bytes().windows(WORD.len()).any(|window| window.eq_ignore_ascii_case(WORD))
}

/// `None`: there is nothing to hide.
fn hidden(text: &str, depth: usize) -> Option<String> {
    if depth == 0 || !mentions_password(text) {
        return None;
    }
    let tokens = crate::tokens(text).ok()?;
    let tokens = tokens.iter().filter(|token| !matches!(token.token, Token::Whitespace(_) | Token::EOF));
    let tokens = tokens.collect::<Vec<_>>();
    let (mut shown, mut copied) = (String::with_capacity(text.len()), 0);
    for (at, token) in tokens.iter().enumerate() {
        let Some(literal) = literal(&token.token) else { continue };
        let mask = match is_password(&tokens[..at]) {
            true => MASK.to_owned(),
            false => match hidden(literal, depth - 1) {
                Some(inner) => format!("'{}'", inner.replace('\'', "''")),
                None => continue,
            },
        };
        shown.push_str(text.get(copied..super::byte_offset(text, token.span.start))?);
        shown.push_str(&mask);
        copied = super::byte_offset(text, token.span.end);
    }
    shown.push_str(text.get(copied..)?);
    (copied > 0).then_some(shown)
}

fn literal(token: &Token) -> Option<&str> {
    match token {
        Token::SingleQuotedString(text) => Some(text),
        _ => None,
    }
}

/// Whether the tokens before a literal announce a password.
fn is_password(before: &[&TokenWithSpan]) -> bool {
    let before = match before.split_last() {
        Some((last, rest)) if matches!(last.token, Token::RArrow | Token::Assignment) => rest,
        _ => before,
    };
    let word = before.last().map(|token| &token.token);
    matches!(word, Some(Token::Word(word)) if word.value.as_bytes().eq_ignore_ascii_case(WORD))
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
            ("ALTER ROLE é PASSWORD 'é' VALID UNTIL 'é'", "ALTER ROLE é PASSWORD '********' VALID UNTIL 'é'"),
        ] {
            assert_eq!(without_passwords(text), shown);
        }
    }

    #[test]
    fn other_texts_stay() {
        for text in ["ALTER ROLE a PASSWORD NULL", "SELECT password, 'x' FROM t WHERE password = 'x'", "SELECT 1"] {
            assert!(matches!(without_passwords(text), Cow::Borrowed(same) if same == text));
        }
    }
}
