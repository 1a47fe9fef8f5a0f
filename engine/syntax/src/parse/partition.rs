//! The parts of declarative partitioning that sqlparser does not read: `ATTACH` and `DETACH PARTITION`, and `CREATE INDEX ON ONLY`.

use super::position::near;
use super::words::Words;
use super::{Command, parse_one};
use proto::Result;
use sqlparser::ast::{CreateIndex, ForValues, Statement};
use sqlparser::tokenizer::TokenWithSpan;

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
    let rest = words.tokens[words.next..].iter().copied().cloned().collect::<Vec<_>>();
    let bound = super::read(sql, &rest, crate::read::partition_bound);
    Some(bound.map(|bound| PartitionCommand::Attach { parent, if_exists, partition, bound }))
}
