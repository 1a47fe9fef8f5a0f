//! Sequences, whose options PostgreSQL takes in any order and sqlparser in one.

use super::relation::{self, RelationChange};
use super::words::Words;
use sqlparser::tokenizer::{Token, TokenWithSpan};
use types::PgType;

/// An option of CREATE and ALTER SEQUENCE, and of identity columns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SequenceSetting {
    As(PgType),
    Increment(i64),
    /// `None`: NO MINVALUE.
    Min(Option<i64>),
    Max(Option<i64>),
    Start(i64),
    /// `None`: at its start.
    Restart(Option<i64>),
    Cache(i64),
    Cycle(bool),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SequenceChange {
    /// And to which column it belongs from now on, as it was written.
    Set(Vec<SequenceSetting>, Option<String>),
    Relation(RelationChange),
}

/// A statement about one sequence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SequenceCommand {
    Create { if_not_exists: bool, settings: Vec<SequenceSetting>, owner: Option<String> },
    Alter { if_exists: bool, change: SequenceChange },
}

pub(super) fn create(mut words: Words<'_>) -> Option<((Option<String>, String), SequenceCommand)> {
    let if_not_exists = words.take_all(&["IF", "NOT", "EXISTS"]);
    let name = words.relation()?;
    let (settings, owner) = all_settings(&mut words)?;
    words.is_done().then_some((name, SequenceCommand::Create { if_not_exists, settings, owner }))
}

pub(super) fn alter(mut words: Words<'_>) -> Option<((Option<String>, String), SequenceCommand)> {
    let if_exists = words.take_all(&["IF", "EXISTS"]);
    let name = words.relation()?;
    let change = match relation::change(&mut words) {
        Some(change) => SequenceChange::Relation(change),
        // All are logged.
        None if words.take_all(&["SET", "LOGGED"]) || words.take_all(&["SET", "UNLOGGED"]) => {
            SequenceChange::Set(Vec::new(), None)
        }
        None => {
            let (settings, owner) = all_settings(&mut words)?;
            (!settings.is_empty() || owner.is_some()).then_some(())?;
            SequenceChange::Set(settings, owner)
        }
    };
    words.is_done().then_some((name, SequenceCommand::Alter { if_exists, change }))
}

/// Options up to the end or a closing parenthesis, and OWNED BY.
fn all_settings(words: &mut Words<'_>) -> Option<(Vec<SequenceSetting>, Option<String>)> {
    let (mut settings, mut owner) = (Vec::new(), None);
    while !words.is_done() && words.peek() != Some(&Token::RParen) {
        match words.take_all(&["OWNED", "BY"]) {
            true => {
                let mut path = vec![quoted(&words.name()?)];
                while words.take_token(&Token::Period) {
                    path.push(quoted(&words.name()?));
                }
                owner = Some(if path == ["\"none\""] { "none".to_owned() } else { path.join(".") });
            }
            false => settings.push(setting(words)?),
        }
    }
    Some((settings, owner))
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(super) fn setting(words: &mut Words<'_>) -> Option<SequenceSetting> {
    if words.take("AS") {
        return PgType::parse(&words.name()?).map(SequenceSetting::As);
    }
    if words.take("INCREMENT") {
        words.take("BY");
        return words.integer().map(SequenceSetting::Increment);
    }
    if words.take("START") {
        words.take("WITH");
        return words.integer().map(SequenceSetting::Start);
    }
    if words.take("RESTART") {
        words.take("WITH");
        return Some(SequenceSetting::Restart(words.integer()));
    }
    if words.take("MINVALUE") {
        return words.integer().map(|min| SequenceSetting::Min(Some(min)));
    }
    if words.take("MAXVALUE") {
        return words.integer().map(|max| SequenceSetting::Max(Some(max)));
    }
    if words.take("CACHE") {
        return words.integer().map(SequenceSetting::Cache);
    }
    if words.take("CYCLE") {
        return Some(SequenceSetting::Cycle(true));
    }
    words.take("NO").then_some(())?;
    if words.take("MINVALUE") {
        return Some(SequenceSetting::Min(None));
    }
    if words.take("MAXVALUE") {
        return Some(SequenceSetting::Max(None));
    }
    words.take("CYCLE").then_some(SequenceSetting::Cycle(false))
}

/// The options in parentheses behind IDENTITY, in the order that sqlparser reads, and how many tokens they were. `None`: they
/// are no such options.
pub(super) fn in_order(tokens: &[TokenWithSpan]) -> Option<(Vec<TokenWithSpan>, usize)> {
    let significant = tokens.iter().filter(|token| !matches!(token.token, Token::Whitespace(_))).collect::<Vec<_>>();
    let mut words = Words { tokens: &significant, next: 0 };
    words.take_token(&Token::LParen).then_some(())?;
    // The name of the sequence is its own affair.
    if words.take_all(&["SEQUENCE", "NAME"]) {
        words.relation()?;
    }
    let (mut settings, owner) = all_settings(&mut words)?;
    let end = significant.get(words.next).filter(|end| end.token == Token::RParen && owner.is_none())?;
    let taken = tokens.iter().position(|token| std::ptr::eq(token, *end))? + 1;
    let place = |setting: &SequenceSetting| match setting {
        SequenceSetting::As(_) | SequenceSetting::Restart(_) => None,
        SequenceSetting::Increment(_) => Some(0),
        SequenceSetting::Min(_) => Some(1),
        SequenceSetting::Max(_) => Some(2),
        SequenceSetting::Start(_) => Some(3),
        SequenceSetting::Cache(_) => Some(4),
        SequenceSetting::Cycle(_) => Some(5),
    };
    settings.iter().all(|setting| place(setting).is_some()).then_some(())?;
    settings.sort_by_key(place);
    let text = settings.iter().map(|setting| match setting {
        SequenceSetting::Increment(by) => format!("INCREMENT BY {by}"),
        SequenceSetting::Min(Some(min)) => format!("MINVALUE {min}"),
        SequenceSetting::Min(None) => "NO MINVALUE".to_owned(),
        SequenceSetting::Max(Some(max)) => format!("MAXVALUE {max}"),
        SequenceSetting::Max(None) => "NO MAXVALUE".to_owned(),
        SequenceSetting::Start(start) => format!("START WITH {start}"),
        SequenceSetting::Cache(cache) => format!("CACHE {cache}"),
        SequenceSetting::Cycle(true) => "CYCLE".to_owned(),
        SequenceSetting::Cycle(false) => "NO CYCLE".to_owned(),
        SequenceSetting::As(_) | SequenceSetting::Restart(_) => String::new(),
    });
    let text = format!("({})", text.collect::<Vec<_>>().join(" "));
    let ordered = crate::bare_tokens(&text).ok()?;
    Some((ordered.into_iter().map(|token| TokenWithSpan::new(token, end.span)).collect(), taken))
}

#[cfg(test)]
mod tests {
    use crate::parse::{Command, SequenceCommand, SequenceSetting, parse};

    fn one(sql: &str) -> SequenceCommand {
        match parse(sql).unwrap().remove(0).command {
            Command::Sequence { command, .. } => command,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn options_come_in_any_order() {
        let dumped =
            "CREATE SEQUENCE public.t_id_seq AS integer START WITH 5 INCREMENT BY -1 NO MINVALUE NO MAXVALUE CACHE 1";
        let SequenceCommand::Create { settings, owner: None, .. } = one(dumped) else { panic!("no new sequence") };
        assert_eq!(settings.len(), 6);
        assert_eq!((&settings[1], &settings[2]), (&SequenceSetting::Start(5), &SequenceSetting::Increment(-1)));
        for sql in [
            "CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY (START WITH 10 INCREMENT BY 10), x int)",
            "CREATE TABLE t (id int GENERATED BY DEFAULT AS IDENTITY, x int)",
            "CREATE TABLE t (id int GENERATED BY DEFAULT AS IDENTITY (CYCLE MINVALUE 3) PRIMARY KEY)",
        ] {
            assert!(matches!(parse(sql).unwrap()[0].command, Command::Sql(_)), "{sql}");
        }
        assert!(parse("ALTER SEQUENCE s").is_err() && parse("CREATE SEQUENCE s START here").is_err());
    }
}
