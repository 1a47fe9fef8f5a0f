//! `INSERT INTO t (id, …) OVERRIDING SYSTEM VALUE …`: sqlparser has no place for it. `spelling` leaves the words out, and they are
//! kept where Hive has further columns.

use super::frames::is_word;
use crate::marks::Overriding;
use proto::{Error, Result};
use sqlparser::ast::{SetExpr, Statement};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// The clause that begins here, and how many tokens it has.
pub(super) fn clause(tokens: &[TokenWithSpan]) -> Option<(Overriding, usize)> {
    // Callers ask at every token: skipping a run of blanks from each of them would take the square of its length.
    if matches!(tokens.first()?.token, Token::Whitespace(_)) {
        return None;
    }
    let mut words = tokens.iter().enumerate().filter(|(_, token)| !matches!(token.token, Token::Whitespace(_)));
    let mut next = |wanted: &[&str]| match words.next() {
        Some((at, TokenWithSpan { token: Token::Word(word), .. })) => {
            wanted.iter().position(|wanted| is_word(word, wanted)).map(|found| (at, found))
        }
        _ => None,
    };
    next(&["OVERRIDING"])?;
    let (_, of) = next(&["SYSTEM", "USER"])?;
    let (end, _) = next(&["VALUE"])?;
    Some(([Overriding::System, Overriding::User][of], end + 1))
}

/// Keeps what the clause said.
///
/// # Errors
/// `0A000` where there is no place for it: in a MERGE, and in a part of WITH.
pub(super) fn keep(statement: &mut Statement, tokens: &[TokenWithSpan]) -> Result<()> {
    let Some((at, of)) = (0..tokens.len()).find_map(|at| Some((at, clause(&tokens[at..])?.0))) else { return Ok(()) };
    let count = |wanted: &Token| tokens[..at].iter().filter(|token| token.token == *wanted).count();
    let insert = match statement {
        _ if count(&Token::LParen) != count(&Token::RParen) => None,
        Statement::Insert(insert) => Some(insert),
        Statement::Query(query) => match query.body.as_mut() {
            SetExpr::Insert(Statement::Insert(insert)) => Some(insert),
            _ => None,
        },
        _ => None,
    };
    let insert = insert.ok_or_else(|| Error::unsupported("OVERRIDING in a MERGE or in a part of WITH"))?;
    of.mark(insert);
    Ok(())
}
