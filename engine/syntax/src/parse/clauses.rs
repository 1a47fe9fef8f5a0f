//! Clauses that PostgreSQL has and sqlparser lacks, written as ones that mean the same: `CONNECTION LIMIT -1`,
//! `ALTER ROLE … SET name = a, b`, `SET LOCAL SESSION AUTHORIZATION` and `(row).*`. `COLLATE "C"` changes nothing, and is left out.

use super::words::Words;
use crate::marks::ALL_FIELDS;
use crate::parse::list_value;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// `None` for a statement that has none of them.
pub(super) fn rewritten(tokens: &[&TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    let begins = |words: &[&str]| Words { tokens, next: 0 }.take_all(words);
    let of_role = ["CREATE", "ALTER"].into_iter().any(|verb| begins(&[verb, "ROLE"]) || begins(&[verb, "USER"]));
    let (mut written, mut copied) = (None::<Vec<TokenWithSpan>>, 0);
    let mut words = Words { tokens, next: 0 };
    while let Some(token) = tokens.get(words.next) {
        let start = words.next;
        let is_after_parenthesis = start > 0 && tokens[start - 1].token == Token::RParen;
        let replacement = match &token.token {
            Token::Period if is_after_parenthesis => (words.take_token(&Token::Period)
                && words.take_token(&Token::Mul))
            .then(|| vec![Token::Period, Token::make_word(ALL_FIELDS, Some('"'))]),
            Token::Word(_) if of_role => {
                no_limit(&mut words).or_else(|| setting(Words { next: start, ..words }, &mut words))
            }
            Token::Word(word) => match word.keyword {
                Keyword::COLLATE => bytewise(&mut words),
                Keyword::LOCAL if start == 1 => words
                    .take_all(&["LOCAL", "SESSION", "AUTHORIZATION"])
                    .then(|| vec![token.token.clone(), Token::make_word("session_authorization", None), Token::Eq]),
                _ => None,
            },
            _ => None,
        };
        let Some(replacement) = replacement else {
            words.next = start + 1;
            continue;
        };
        let written = written.get_or_insert_default();
        written.extend(tokens[copied..start].iter().copied().cloned());
        let span = token.span.union(&tokens[words.next - 1].span);
        written.extend(replacement.into_iter().map(|new| TokenWithSpan::new(new, span)));
        copied = words.next;
    }
    written.map(|written| written.into_iter().chain(tokens[copied..].iter().copied().cloned()).collect())
}

fn no_limit(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let limit = words.take("LIMIT").then(|| words.integer())?.filter(|limit| *limit < 0)?;
    Some(vec![Token::make_keyword("LIMIT"), Token::Number(limit.to_string(), false)])
}

/// The value becomes the one text that SET would make of it.
fn setting(mut rest: Words<'_>, words: &mut Words<'_>) -> Option<Vec<Token>> {
    let name = rest.take("SET").then(|| rest.name())??;
    (rest.take("TO") || rest.take_token(&Token::Eq)).then_some(())?;
    let values = rest.list(|rest| match rest.peek()?.clone() {
        Token::SingleQuotedString(text) => rest.take_token(&Token::SingleQuotedString(text.clone())).then_some(text),
        _ if rest.take("DEFAULT") => None,
        _ => rest.name(),
    })?;
    // A single text was always taken as the whole list.
    let is_text = values.len() == 1 && matches!(rest.tokens[rest.next - 1].token, Token::SingleQuotedString(_));
    (rest.is_done() && !is_text).then_some(())?;
    words.next = rest.next;
    let value = Token::SingleQuotedString(list_value(&name, values.into_iter()));
    Some(vec![Token::make_keyword("SET"), Token::make_word(&name, None), Token::Eq, value])
}

/// Whether BEGIN or SET TRANSACTION says DEFERRABLE or NOT DEFERRABLE, for which sqlparser has no place.
pub fn deferrable(text: &str) -> Option<bool> {
    let mut words = text.rsplit(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    words.find(|word| word.eq_ignore_ascii_case("deferrable"))?;
    Some(words.next().is_none_or(|word| !word.eq_ignore_ascii_case("not")))
}

/// All texts are sorted so.
fn bytewise(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let name = words.take("COLLATE").then(|| words.relation())??.1;
    matches!(name.as_str(), "C" | "POSIX" | "default").then(Vec::new)
}
