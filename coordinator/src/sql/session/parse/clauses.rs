//! Clauses that PostgreSQL has and sqlparser lacks, written as ones that mean the same: a text continued on the next line,
//! `CONNECTION LIMIT -1`, `ALTER ROLE … SET name = a, b`, `VARIADIC ARRAY[…]`, and what tells a planner or a storage that is
//! not ours: `COST`, `ROWS`, `WITHOUT OIDS`.

use super::words::Words;
use crate::sql::session::settings::list_value;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

/// `None` for a statement that has none of them.
pub(super) fn rewritten(tokens: &[&TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    let begins = |words: &[&str]| Words { tokens, next: 0 }.take_all(words);
    let defines =
        |kind| [&["CREATE", kind][..], &["CREATE", "OR", "REPLACE", kind], &["ALTER", kind]].into_iter().any(begins);
    let (of_role, of_function) = (defines("ROLE") || defines("USER"), defines("FUNCTION") && begins(&["CREATE"]));
    let is_create = begins(&["CREATE"]);
    let (mut written, mut copied, mut depth) = (None::<Vec<TokenWithSpan>>, 0, 0);
    let mut words = Words { tokens, next: 0 };
    while let Some(token) = tokens.get(words.next) {
        let start = words.next;
        let replacement = match &token.token {
            Token::SingleQuotedString(_) => continued(&mut words),
            Token::Word(_) if of_role => {
                no_limit(&mut words).or_else(|| setting(Words { next: start, ..words }, &mut words))
            }
            Token::Word(_) if of_function && depth == 0 && (words.take("COST") || words.take("ROWS")) => {
                matches!(words.peek(), Some(Token::Number(..))).then(|| words.next += 1).map(|()| Vec::new())
            }
            Token::Word(_) if is_create && depth == 0 && words.take_all(&["WITHOUT", "OIDS"]) => Some(Vec::new()),
            Token::Word(_) => variadic(&mut words),
            other => {
                depth += i32::from(*other == Token::LParen) - i32::from(*other == Token::RParen);
                None
            }
        };
        let Some(replacement) = replacement else {
            words.next = start + 1;
            continue;
        };
        let written = written.get_or_insert_default();
        written.extend(tokens[copied..start].iter().copied().cloned());
        written.extend(replacement.into_iter().map(|new| TokenWithSpan::new(new, token.span)));
        copied = words.next;
    }
    written.map(|written| written.into_iter().chain(tokens[copied..].iter().copied().cloned()).collect())
}

fn continued(words: &mut Words<'_>) -> Option<Vec<Token>> {
    let follows = |pair: &[&TokenWithSpan]| {
        matches!(pair[1].token, Token::SingleQuotedString(_)) && pair[1].span.start.line > pair[0].span.end.line
    };
    let more = words.tokens[words.next..].windows(2).take_while(|pair| follows(pair)).count();
    let parts = words.tokens.get(words.next..=words.next + more).filter(|_| more > 0)?;
    words.next += parts.len();
    let text = |part: &&TokenWithSpan| {
        if let Token::SingleQuotedString(text) = &part.token { text.clone() } else { String::new() }
    };
    Some(vec![Token::SingleQuotedString(parts.iter().map(text).collect())])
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

/// Its elements are the arguments, where they are all texts or all whole numbers: an array would bring others to one type.
fn variadic(words: &mut Words<'_>) -> Option<Vec<Token>> {
    (words.take_all(&["VARIADIC", "ARRAY"]) && words.take_token(&Token::LBracket)).then_some(())?;
    let (first, are_texts) = (words.next, matches!(words.peek(), Some(Token::SingleQuotedString(_))));
    words.list(|words| match words.peek()? {
        Token::SingleQuotedString(_) => are_texts.then(|| words.next += 1),
        _ => words.integer().filter(|_| !are_texts).map(drop),
    })?;
    let elements = words.tokens[first..words.next].iter().map(|token| token.token.clone()).collect();
    (words.take_token(&Token::RBracket) && words.peek() == Some(&Token::RParen)).then_some(elements)
}
