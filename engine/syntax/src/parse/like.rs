//! `CREATE TABLE t (LIKE other INCLUDING …)`, of which sqlparser knows one option.

use super::Command;
use super::words::Words;
use sqlparser::tokenizer::Token;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LikeTable {
    pub name: (Option<String>, String),
    pub source: (Option<String>, String),
    pub is_temporary: bool,
    pub if_not_exists: bool,
    /// What it takes over beside names, types and NOT NULL.
    pub copied: Vec<Copied>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Copied {
    Comments,
    Constraints,
    Defaults,
    Generated,
    Identity,
    Indexes,
}

impl Copied {
    const ALL: [Copied; 6] =
        [Copied::Comments, Copied::Constraints, Copied::Defaults, Copied::Generated, Copied::Identity, Copied::Indexes];
}

/// Behind CREATE. `None`: another statement, or another way to write a table.
pub(super) fn table(mut words: Words<'_>) -> Option<Command> {
    let is_temporary = words.take("TEMP") || words.take("TEMPORARY");
    let _ = !is_temporary && words.take("UNLOGGED");
    words.take("TABLE").then_some(())?;
    let if_not_exists = words.take_all(&["IF", "NOT", "EXISTS"]);
    let name = words.relation()?;
    words.take_token(&Token::LParen).then_some(())?;
    if has_like_among_others(Words { ..words }) {
        return Some(Command::Refused { what: "LIKE together with other columns or constraints in CREATE TABLE" });
    }
    words.take("LIKE").then_some(())?;
    let source = words.relation()?;
    let mut copied: Vec<Copied> = Vec::new();
    while words.peek() != Some(&Token::RParen) {
        let includes = words.take("INCLUDING");
        (includes || words.take("EXCLUDING")).then_some(())?;
        let named = options(&words.name()?)?;
        copied.retain(|option| !named.contains(option));
        if includes {
            copied.extend(named);
        }
    }
    let is_all = words.take_token(&Token::RParen) && words.is_done();
    is_all.then_some(Command::CreateLike(LikeTable { name, source, is_temporary, if_not_exists, copied }))
}

/// Behind the opening parenthesis: whether the list has several items, and one of them begins with LIKE.
fn has_like_among_others(mut words: Words<'_>) -> bool {
    let first_is_like = words.take("LIKE");
    while let Some(token) = words.peek() {
        match token {
            Token::RParen => break,
            Token::LParen => words.skip_parentheses(),
            Token::Comma => {
                words.next += 1;
                if first_is_like || words.take("LIKE") {
                    return true;
                }
            }
            _ => words.next += 1,
        }
    }
    false
}

fn options(name: &str) -> Option<Vec<Copied>> {
    Some(match name {
        "all" => Copied::ALL.to_vec(),
        "comments" => vec![Copied::Comments],
        "constraints" => vec![Copied::Constraints],
        "defaults" => vec![Copied::Defaults],
        "generated" => vec![Copied::Generated],
        "identity" => vec![Copied::Identity],
        "indexes" => vec![Copied::Indexes],
        // Of files and estimates that there are none of.
        "compression" | "statistics" | "storage" => Vec::new(),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::parse;

    #[test]
    fn options_add_up() {
        let one = |sql: &str| parse(sql).unwrap().remove(0).command;
        let Command::CreateLike(like) = one("CREATE TABLE s.t (LIKE o INCLUDING ALL EXCLUDING INDEXES)") else {
            panic!("another command");
        };
        assert_eq!((like.copied.len(), like.copied.contains(&Copied::Indexes)), (5, false));
        let Command::CreateLike(like) = one("CREATE TEMP TABLE t (LIKE o)") else { panic!("another command") };
        assert!(like.copied.is_empty() && like.is_temporary);
        assert!(matches!(one("CREATE TABLE t (a int)"), Command::Sql(_)));
    }
}
