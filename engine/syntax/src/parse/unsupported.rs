//! What PostgreSQL reads and sqlparser does not, and what is not served either: the error names it, and not a token.

use super::words::Words;
use proto::{Error, SqlState};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Kinds of objects that cannot be made here.
const KINDS: &[&str] = &[
    "ACCESS METHOD",
    "AGGREGATE",
    "CAST",
    "CONVERSION",
    "EVENT TRIGGER",
    "FOREIGN DATA WRAPPER",
    "FOREIGN TABLE",
    "PUBLICATION",
    "RULE",
    "STATISTICS",
    "SUBSCRIPTION",
    "TABLESPACE",
];

/// For a statement that sqlparser has refused; `None`: its syntax error stands.
pub(super) fn refusal(tokens: &[&TokenWithSpan]) -> Option<Error> {
    let behind = |phrase: &[&str]| {
        let mut places = (0..tokens.len()).map(|next| Words { tokens, next });
        places.find_map(|mut words| words.take_all(phrase).then_some(words))
    };
    if behind(&["WHERE", "CURRENT", "OF"]).is_some() {
        return Some(Error::unsupported("WHERE CURRENT OF").hint("Name the row by its key."));
    }

    if behind(&["DROP", "DATABASE"]).is_some() && behind(&["FORCE"]).is_some() {
        let hint = "End the database's sessions with pg_terminate_backend, and drop it without FORCE.";
        return Some(Error::unsupported("DROP DATABASE with FORCE").hint(hint));
    }
    of_object(Words { tokens, next: 0 }).or_else(|| unknown_namespace(tokens))
}

fn of_object(mut words: Words<'_>) -> Option<Error> {
    let verb = ["CREATE", "ALTER", "DROP"].into_iter().find(|verb| words.take(verb))?;
    words.take_all(&["OR", "REPLACE"]);
    let kind = KINDS.iter().find(|kind| words.take_all(&kind.split(' ').collect::<Vec<_>>()))?;
    Some(Error::unsupported(format!("{verb} {kind}")))
}

/// `CREATE INDEX … WITH (other.option)`: the error for a name with a dot, which is an extension's.
fn unknown_namespace(tokens: &[&TokenWithSpan]) -> Option<Error> {
    if !(Words { tokens, next: 0 }).take("CREATE") {
        return None;
    }
    let with = (0..tokens.len()).rev().find(|at| (Words { tokens, next: *at }).take("WITH"))?;
    let mut words = Words { tokens, next: with + 1 };
    words.take_token(&Token::LParen).then_some(())?;
    while let Some(name) = words.name() {
        if words.take_token(&Token::Period) {
            let message = format!("unrecognized parameter namespace \"{name}\"");
            return Some(Error::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        while words.peek().is_some_and(|token| *token != Token::Comma) {
            words.next += 1;
        }
        words.next += 1;
    }
    None
}
