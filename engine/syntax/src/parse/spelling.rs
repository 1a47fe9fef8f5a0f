//! Spellings that PostgreSQL has and sqlparser lacks, brought to those it knows, token by token: `CREATE USER`, the options of
//! an identity, `BEGIN DEFERRABLE`. Tokens keep their places in the text, so that errors point there.

use super::sequence;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

/// Schema and name.
pub type RelationName = (Option<String>, String);

/// What the token before was, as far as it matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Before {
    Nothing,
    /// `NoKeyword` for a name.
    Word(Keyword),
    Other,
}

pub(super) fn spelled(tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let mut spelled = Vec::<TokenWithSpan>::with_capacity(tokens.len());
    let (mut before, mut first) = (Before::Nothing, Keyword::NoKeyword);
    // CREATE USER, whose role may log in unless it says otherwise.
    let mut may_log_in = false;
    let mut appended = None;
    // Tokens before it were read already.
    let mut next = 0;
    for (at, token) in tokens.iter().enumerate() {
        if at < next {
            continue;
        }
        if token.token == Token::LParen
            && before == Before::Word(Keyword::IDENTITY)
            && let Some((ordered, taken)) = sequence::in_order(&tokens[at..])
        {
            spelled.extend(ordered);
            next = at + taken;
            continue;
        }
        let written = |word: &str| TokenWithSpan::new(Token::make_keyword(word), token.span);
        let keyword = keyword_of(&token.token);
        match &token.token {
            Token::EOF => continue,
            Token::Whitespace(_) => {
                spelled.push(token.clone());
                continue;
            }
            // All passwords are.
            Token::Word(Word { value, quote_style: None, .. })
                if value.eq_ignore_ascii_case("encrypted")
                    && matches!(first, Keyword::CREATE | Keyword::ALTER)
                    && significant(&tokens[at + 1..]).next().map(keyword_of) == Some(Keyword::PASSWORD) =>
            {
                continue;
            }
            // sqlparser expects a name after this keyword, even where it is a label.
            Token::Word(word)
                if keyword == Keyword::COLLATE
                    && significant(&tokens[at + 1..]).next().is_none_or(crate::read::is_select_item_end) =>
            {
                spelled.push(TokenWithSpan::new(
                    Token::Word(Word { keyword: Keyword::NoKeyword, ..word.clone() }),
                    token.span,
                ));
            }
            // See `marks::CONCURRENTLY`.
            _ if keyword == Keyword::CONCURRENTLY
                && first == Keyword::DROP
                && before == Before::Word(Keyword::INDEX) =>
            {
                appended = Some(written("PURGE"));
                continue;
            }
            // `[NOT] DEFERRABLE` says something of SERIALIZABLE transactions only.
            _ if keyword == Keyword::DEFERRABLE && matches!(first, Keyword::BEGIN | Keyword::START | Keyword::SET) => {
                let is_part = |token: &TokenWithSpan| {
                    matches!(token.token, Token::Whitespace(_) | Token::Comma)
                        || keyword_of(&token.token) == Keyword::NOT
                };
                while spelled.last().is_some_and(is_part) {
                    spelled.pop();
                }
                continue;
            }
            // `CREATE USER MAPPING`, `ALTER GROUP … ADD USER` are others.
            _ if matches!(keyword, Keyword::USER | Keyword::GROUP)
                && (matches!(before, Before::Word(Keyword::CREATE | Keyword::ALTER))
                    || keyword == Keyword::GROUP
                        && (before, first) == (Before::Word(Keyword::DROP), Keyword::DROP))
                && !is_mapping(&tokens[at + 1..]) =>
            {
                may_log_in = keyword == Keyword::USER && first == Keyword::CREATE;
                spelled.push(written("ROLE"));
            }
            _ => spelled.push(token.clone()),
        }
        if first == Keyword::NoKeyword {
            first = keyword;
        }
        before = match &token.token {
            Token::Word(_) => Before::Word(keyword),
            _ => Before::Other,
        };
    }
    spelled.extend(appended);
    // Behind CREATE, USER and the name.
    let mut options = significant(tokens).skip(3);
    if may_log_in
        && !options.any(|token| matches!(keyword_of(token), Keyword::LOGIN | Keyword::NOLOGIN))
        && let Some(last) = tokens.last()
    {
        spelled.push(TokenWithSpan::new(Token::make_keyword("LOGIN"), last.span));
    }
    spelled
}

fn is_mapping(rest: &[TokenWithSpan]) -> bool {
    let mut words = significant(rest).filter_map(|token| match token {
        Token::Word(word) => Some(word.value.to_ascii_uppercase()),
        _ => None,
    });
    let (first, second) = (words.next(), words.next());
    first.as_deref() == Some("MAPPING") || matches!(second.as_deref(), Some("ADD" | "DROP"))
}

fn significant(tokens: &[TokenWithSpan]) -> impl Iterator<Item = &Token> {
    tokens.iter().map(|token| &token.token).filter(|token| !matches!(token, Token::Whitespace(_)))
}

/// `NoKeyword` also for a quoted word.
fn keyword_of(token: &Token) -> Keyword {
    match token {
        Token::Word(Word { keyword, .. }) => *keyword,
        _ => Keyword::NoKeyword,
    }
}

#[cfg(test)]
mod tests {
    use crate::parse::{Command, parse};

    /// The statement as sqlparser writes it again.
    fn read(sql: &str) -> String {
        match parse(sql).map(|mut parsed| parsed.remove(0)) {
            Ok(parsed) => match parsed.command {
                Command::Sql(statement) => statement.to_string(),
                other => format!("{other:?}"),
            },
            Err(error) => error.message,
        }
    }

    #[test]
    fn tables_are_queries() {
        for (sql, written) in [
            ("TABLE t", "SELECT * FROM t"),
            ("table s.t order by 1", "SELECT * FROM s.t ORDER BY 1"),
            ("SELECT 1 UNION ALL TABLE t", "SELECT 1 UNION ALL SELECT * FROM t"),
            ("INSERT INTO a TABLE b", "INSERT INTO a SELECT * FROM b"),
            ("INSERT INTO a (x) TABLE b", "INSERT INTO a (x) SELECT * FROM b"),
            ("WITH q AS (TABLE t) TABLE q", "WITH q AS (SELECT * FROM t) SELECT * FROM q"),
            ("CREATE VIEW v AS TABLE t", "CREATE VIEW v AS SELECT * FROM t"),
            ("CREATE TABLE t (x INT)", "CREATE TABLE t (x INT)"),
            ("DROP TABLE t", "DROP TABLE t"),
        ] {
            assert_eq!(read(sql), written, "{sql}");
        }
    }

    #[test]
    fn deferrable_is_passed_over() {
        for (sql, written) in [
            ("BEGIN READ ONLY, NOT DEFERRABLE", "BEGIN READ ONLY"),
            ("START TRANSACTION DEFERRABLE", "START TRANSACTION"),
            ("SET TRANSACTION READ ONLY DEFERRABLE", "SET TRANSACTION READ ONLY"),
        ] {
            assert_eq!(read(sql), written);
        }
    }

    #[test]
    fn users_are_roles_that_log_in() {
        for (sql, written) in [
            ("CREATE USER a", "CREATE ROLE a LOGIN"),
            ("create user a with createdb", "CREATE ROLE a CREATEDB LOGIN"),
            ("CREATE USER a NOLOGIN", "CREATE ROLE a NOLOGIN"),
            ("CREATE USER login", "CREATE ROLE login LOGIN"),
            ("CREATE GROUP a", "CREATE ROLE a"),
            ("ALTER USER a CREATEDB", "ALTER ROLE a WITH CREATEDB"),
        ] {
            assert_eq!(read(sql), written);
        }
    }
}
