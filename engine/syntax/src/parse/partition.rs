//! The parts of declarative partitioning that sqlparser does not read: `ATTACH` and `DETACH PARTITION`, `CREATE INDEX ON ONLY`,
//! and the columns of `PARTITION OF`, which have no types.

use super::position::near;
use super::words::Words;
use super::{Command, parse_one};
use proto::{Error, Result};
use sqlparser::ast::{CreateIndex, ForValues, Statement};
use sqlparser::tokenizer::{Token, TokenWithSpan};

type Name = (Option<String>, String);

#[derive(Debug, Clone, PartialEq)]
pub enum PartitionCommand {
    Attach {
        parent: Name,
        if_exists: bool,
        partition: Name,
        bound: ForValues,
    },
    Detach {
        parent: Name,
        if_exists: bool,
        partition: Name,
        mode: DetachMode,
    },
    /// `ALTER INDEX parent ATTACH PARTITION index`.
    AttachIndex {
        parent: Name,
        index: Name,
    },
    /// `CREATE INDEX … ON ONLY`.
    IndexOnly(Box<CreateIndex>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DetachMode {
    Plain,
    Concurrently,
    Finalize,
}

/// `None` for any other statement.
pub(super) fn command(sql: &str, tokens: &[&TokenWithSpan]) -> Option<Result<Command>> {
    let mut words = Words { tokens, next: 0 };
    let command = if words.take_all(&["ALTER", "TABLE"]) {
        of_table(sql, words)?
    } else if words.take_all(&["ALTER", "INDEX"]) {
        let parent = words.relation()?;
        let index = words.take_all(&["ATTACH", "PARTITION"]).then(|| words.relation())??;
        Ok(words.is_done().then_some(PartitionCommand::AttachIndex { parent, index })?)
    } else if words.take_all(&["CREATE", "INDEX"]) || words.take_all(&["CREATE", "UNIQUE", "INDEX"]) {
        let on = (0..tokens.len()).find(|at| Words { tokens, next: *at }.take_all(&["ON", "ONLY"]))?;
        let without = tokens[..=on].iter().chain(&tokens[on + 2..]).copied().cloned().collect::<Vec<_>>();
        parse_one(sql, &without).and_then(|parsed| match parsed.command {
            Command::Sql(Statement::CreateIndex(create)) => Ok(PartitionCommand::IndexOnly(Box::new(create))),
            _ => Err(near(sql, tokens[on + 1])),
        })
    } else {
        return None;
    };
    Some(command.map(Command::Partition))
}

fn of_table(sql: &str, mut words: Words<'_>) -> Option<Result<PartitionCommand>> {
    let if_exists = words.take_all(&["IF", "EXISTS"]);
    words.take("ONLY");
    let parent = words.relation()?;
    if words.take_all(&["DETACH", "PARTITION"]) {
        let partition = words.relation()?;
        let modes = [("CONCURRENTLY", DetachMode::Concurrently), ("FINALIZE", DetachMode::Finalize)];
        let mode = modes.into_iter().find(|(word, _)| words.take(word)).map_or(DetachMode::Plain, |(_, mode)| mode);
        return words.is_done().then_some(Ok(PartitionCommand::Detach { parent, if_exists, partition, mode }));
    }
    let partition = words.take_all(&["ATTACH", "PARTITION"]).then(|| words.relation())??;
    // sqlparser reads a bound only in CREATE TABLE.
    let (first, rest) = (words.tokens[0], &words.tokens[words.next..]);
    let head = ["CREATE", "TABLE", "t", "PARTITION", "OF", "t"].map(|word| word_at(word, first));
    let create = head.into_iter().chain(rest.iter().copied().cloned()).collect::<Vec<_>>();
    Some(parse_one(sql, &create).and_then(|parsed| {
        let bound = match parsed.command {
            Command::Sql(Statement::CreateTable(create))
                if create.partition_by.is_none() && create.columns.is_empty() =>
            {
                create.for_values
            }
            _ => None,
        };
        let bound = bound.ok_or_else(|| near(sql, rest.first().copied().unwrap_or(first)))?;
        Ok(PartitionCommand::Attach { parent, if_exists, partition, bound })
    }))
}

/// `CREATE TABLE … PARTITION OF` as sqlparser reads it: each column has a type, which means nothing, and MODULUS comes before
/// REMAINDER. `None` for any other statement.
pub(super) fn respelled(tokens: &[&TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    let mut words = after_name(tokens)?;
    words.take_all(&["PARTITION", "OF"]).then(|| words.relation())??;
    let mut written = tokens[..words.next].iter().copied().cloned().collect::<Vec<_>>();
    let mut depth = 0;
    while let Some(token) = tokens.get(words.next).copied().filter(|token| depth > 0 || token.token == Token::LParen) {
        depth += i32::from(matches!(token.token, Token::LParen | Token::LBracket));
        depth -= i32::from(matches!(token.token, Token::RParen | Token::RBracket));
        written.push(token.clone());
        words.next += 1;
        let is_next = |word: &&str| Words { ..words }.take(word);
        let is_constraint = ["CONSTRAINT", "CHECK", "UNIQUE", "PRIMARY", "FOREIGN", "EXCLUDE"].iter().any(is_next);
        if depth == 1 && matches!(token.token, Token::LParen | Token::Comma) && !is_constraint && words.name().is_some()
        {
            let name = tokens[words.next - 1];
            written.extend([name.clone(), word_at("TEXT", name)]);
            words.take_all(&["WITH", "OPTIONS"]);
        }
    }
    let mut rest = tokens[words.next..].to_vec();
    if words.take_all(&["FOR", "VALUES", "WITH"])
        && words.take_token(&Token::LParen)
        && words.take("REMAINDER")
        && rest.len() > 8
    {
        rest.swap(4, 7);
        rest.swap(5, 8);
    }
    written.extend(rest.into_iter().cloned());
    Some(written)
}

/// # Errors
/// `0A000` for an item of `PARTITION BY` with an operator class.
pub(super) fn check_key(tokens: &[&TokenWithSpan]) -> Result<()> {
    let Some(mut words) = after_name(tokens) else { return Ok(()) };
    while !words.take_all(&["PARTITION", "BY"]) {
        match words.peek() {
            None => return Ok(()),
            Some(Token::LParen) => words.skip_parentheses(),
            Some(_) => words.next += 1,
        }
    }
    let mut has_item = words.name().is_some() && words.take_token(&Token::LParen);
    while has_item {
        words.relation();
        if words.peek() == Some(&Token::LParen) {
            words.skip_parentheses();
        }
        if words.take("COLLATE") {
            words.relation();
        }
        if words.name().is_some() {
            return Err(Error::unsupported("an operator class in a partition key").hint("Leave it out."));
        }
        has_item = words.take_token(&Token::Comma);
    }
    Ok(())
}

/// The rest of a CREATE TABLE.
fn after_name<'a>(tokens: &'a [&'a TokenWithSpan]) -> Option<Words<'a>> {
    let mut words = Words { tokens, next: 0 };
    words.take("CREATE").then_some(())?;
    for word in ["GLOBAL", "LOCAL", "TEMP", "TEMPORARY", "UNLOGGED"] {
        words.take(word);
    }
    words.take("TABLE").then_some(())?;
    words.take_all(&["IF", "NOT", "EXISTS"]);
    words.relation().map(|_| words)
}

fn word_at(word: &str, place: &TokenWithSpan) -> TokenWithSpan {
    TokenWithSpan::new(Token::make_word(word, None), place.span)
}
