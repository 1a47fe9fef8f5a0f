//! Statements that stand for several others: CREATE SCHEMA with objects in it, DROP DOMAIN with several names, and an ALTER TABLE
//! whose actions belong to different commands.

use super::position::slice;
use super::words::Words;
use super::{Command, Parsed, parse_one};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// `None` for any other statement, and if a part cannot be read. PostgreSQL's grammar has accepted the tokens.
pub(super) fn parse(sql: &str, tokens: &[&TokenWithSpan]) -> Option<Parsed> {
    let part = |head: &[&TokenWithSpan], own: &[&TokenWithSpan]| {
        parse_one(sql, &head.iter().chain(own).map(|token| (*token).clone()).collect::<Vec<_>>()).ok()
    };
    let mut words = Words { tokens, next: 0 };
    let mut parts = Vec::new();
    if words.take_all(&["CREATE", "SCHEMA"]) {
        let mut start = 0;
        for end in outermost(tokens).filter(|at| *at > 0 && begins_element(tokens, *at)).chain([tokens.len()]) {
            parts.push(part(&[], &tokens[start..end])?);
            start = end;
        }
    } else {
        let is_table = words.take_all(&["ALTER", "TABLE"]);
        (is_table || words.take_all(&["DROP", "DOMAIN"])).then_some(())?;
        words.take_all(&["IF", "EXISTS"]);
        if is_table {
            words.take("ONLY");
            words.relation()?;
        } else if (Words { tokens, next: tokens.len() - 1 }).take("CASCADE") {
            return None;
        }
        let mut start = words.next;
        for end in outermost(tokens).filter(|at| tokens[*at].token == Token::Comma).chain([tokens.len()]) {
            parts.push(part(&tokens[..words.next], tokens.get(start..end)?)?);
            start = end + 1;
        }
        // Several changes of types must all read the old row.
        if parts.iter().filter(|part| changes_type(&part.command)).count() > 1 {
            return None;
        }
    }
    let offset = parts.first()?.offset;
    Some(Parsed::new(Command::Compound(parts), slice(sql, tokens), offset))
}

/// The positions outside of all parentheses and brackets.
fn outermost(tokens: &[&TokenWithSpan]) -> impl Iterator<Item = usize> {
    let mut depth = 0;
    (0..tokens.len()).filter(move |at| {
        match tokens[*at].token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket => depth -= 1,
            _ => {}
        }
        depth == 0
    })
}

/// CREATE and GRANT are reserved, but also occur as a label, as a privilege and in WITH GRANT OPTION.
fn begins_element(tokens: &[&TokenWithSpan], at: usize) -> bool {
    let is_any = |next: usize, keywords: &[&str]| keywords.iter().any(|keyword| Words { tokens, next }.take(keyword));
    is_any(at, &["CREATE", "GRANT"])
        && !is_any(at - 1, &["AS", "GRANT", "WITH"])
        && !matches!(tokens[at - 1].token, Token::Comma | Token::Period)
}

fn changes_type(command: &Command) -> bool {
    use sqlparser::ast::{AlterColumnOperation::SetDataType, AlterTableOperation::AlterColumn, Statement};
    let Command::Sql(Statement::AlterTable(alter)) = command else { return false };
    matches!(alter.operations[..], [AlterColumn { op: SetDataType { .. }, .. }])
}
