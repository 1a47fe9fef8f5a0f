//! Spellings that PostgreSQL has and sqlparser lacks, brought to those it knows, token by token: `TABLE t`, `FROM ONLY t`,
//! `name := value`, `inet '10.0.0.1'`, `x = (VALUES (1))`, `INSERT … SELECT 1 ON CONFLICT`. Tokens keep the places they have in the text, so that errors point
//! there.

use super::{fold, overriding, sequence};
use sqlparser::ast::Ident;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

/// A statement as the parser is to read it.
#[derive(Default)]
pub(super) struct Spelled {
    pub tokens: Vec<TokenWithSpan>,
    /// Relations that were named with ONLY.
    pub only: Vec<RelationName>,
}

/// Schema and name.
pub type RelationName = (Option<String>, String);

/// What the token before was, as far as it matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Before {
    Nothing,
    /// `NoKeyword` for a name.
    Word(Keyword),
    Open,
    Close,
    Comma,
    Other,
}

pub(super) fn spelled(tokens: &[TokenWithSpan]) -> Spelled {
    let mut spelled = Spelled { tokens: Vec::with_capacity(tokens.len()), only: Vec::new() };
    let (mut before, mut first, mut depth) = (Before::Nothing, Keyword::NoKeyword, 0_i32);
    // What stands before the last opening parenthesis.
    let mut opened_by = Before::Nothing;
    // CREATE USER, whose role may log in unless it says otherwise.
    let mut may_log_in = false;
    // Between SELECT and the next clause, outside of parentheses.
    let mut in_select_list = false;
    // Depths of the parentheses around queries that became a sub-select.
    let mut selects_of_values = Vec::new();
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
            spelled.tokens.extend(ordered);
            next = at + taken;
            continue;
        }
        let written = |word: &str| TokenWithSpan::new(Token::make_keyword(word), token.span);
        let keyword = keyword_of(&token.token);
        match &token.token {
            Token::EOF => continue,
            Token::Whitespace(_) => {
                spelled.tokens.push(token.clone());
                continue;
            }
            // `inet '10.0.0.1'`, of types that are no keywords.
            Token::Word(Word { value, quote_style: None, .. })
                if is_type(value) && literal(&tokens[at + 1..]).is_some() =>
            {
                let read = literal(&tokens[at + 1..]).unwrap_or_default();
                let cast = TokenWithSpan::new(Token::DoubleColon, token.span);
                spelled.tokens.extend([tokens[at + read].clone(), cast, token.clone()]);
                (next, before) = (at + read + 1, Before::Other);
                continue;
            }
            Token::Word(_) if let Some((_, taken)) = overriding::clause(&tokens[at..]) => {
                next = at + taken;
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
            // What has no files is dropped at once.
            _ if keyword == Keyword::CONCURRENTLY
                && first == Keyword::DROP
                && before == Before::Word(Keyword::INDEX) =>
            {
                continue;
            }
            Token::Assignment => spelled.tokens.push(TokenWithSpan::new(Token::RArrow, token.span)),
            // `ALTER TABLE ONLY` and `LOCK TABLE ONLY` are known.
            _ if keyword == Keyword::ONLY
                && !matches!(first, Keyword::ALTER | Keyword::LOCK)
                && names_relation(before) =>
            {
                match name(&tokens[at + 1..]) {
                    Some(name) => spelled.only.push(name),
                    None => spelled.tokens.push(token.clone()),
                }
                continue;
            }
            // `[NOT] DEFERRABLE` says something of SERIALIZABLE transactions only.
            _ if keyword == Keyword::DEFERRABLE && matches!(first, Keyword::BEGIN | Keyword::START | Keyword::SET) => {
                let is_part = |token: &TokenWithSpan| {
                    matches!(token.token, Token::Whitespace(_) | Token::Comma)
                        || keyword_of(&token.token) == Keyword::NOT
                };
                while spelled.tokens.last().is_some_and(is_part) {
                    spelled.tokens.pop();
                }
                continue;
            }
            // `FOR NO KEY UPDATE` and `FOR KEY SHARE` are taken for the stronger locks.
            _ if matches!(keyword, Keyword::NO | Keyword::KEY) && before == Before::Word(Keyword::FOR) => {
                let next = significant(&tokens[at + 1..]).next().map(keyword_of);
                match (keyword, next) {
                    (Keyword::NO, Some(Keyword::KEY)) | (Keyword::KEY, Some(Keyword::UPDATE | Keyword::SHARE)) => {
                        continue;
                    }
                    _ => spelled.tokens.push(token.clone()),
                }
            }
            // `CREATE USER MAPPING`, `ALTER GROUP … ADD USER` are others.
            _ if matches!(keyword, Keyword::USER | Keyword::GROUP)
                && (matches!(before, Before::Word(Keyword::CREATE | Keyword::ALTER))
                    || keyword == Keyword::GROUP
                        && (before, first) == (Before::Word(Keyword::DROP), Keyword::DROP))
                && !is_mapping(&tokens[at + 1..]) =>
            {
                may_log_in = keyword == Keyword::USER && first == Keyword::CREATE;
                spelled.tokens.push(written("ROLE"));
            }
            _ if keyword == Keyword::TABLE && begins_query(before, first) && name(&tokens[at + 1..]).is_some() => {
                let all = TokenWithSpan::new(Token::Mul, token.span);
                spelled.tokens.extend([written("SELECT"), all, written("FROM")]);
                before = Before::Word(Keyword::FROM);
                continue;
            }
            // As values, these queries are known only behind SELECT.
            _ if before == Before::Open
                && wants_value(opened_by)
                && (keyword == Keyword::VALUES || opened_by != Before::Open && begins_set_operation(&tokens[at..])) =>
            {
                let all = TokenWithSpan::new(Token::Mul, token.span);
                let open = TokenWithSpan::new(Token::LParen, token.span);
                spelled.tokens.extend([written("SELECT"), all, written("FROM"), open, token.clone()]);
                selects_of_values.push(depth);
            }
            _ => {
                if token.token == Token::RParen && selects_of_values.last() == Some(&depth) {
                    selects_of_values.pop();
                    spelled.tokens.push(token.clone());
                }
                // Else ON would be read as the name of the last column.
                let on_conflict = keyword == Keyword::ON
                    && significant(&tokens[at + 1..]).next().map(keyword_of) == Some(Keyword::CONFLICT);
                if on_conflict && in_select_list {
                    spelled.tokens.extend([written("WHERE"), written("TRUE")]);
                }
                spelled.tokens.push(token.clone());
            }
        }
        match &token.token {
            Token::LParen => {
                depth += 1;
                opened_by = before;
            }
            Token::RParen => depth -= 1,
            _ if depth > 0 => {}
            _ if keyword == Keyword::SELECT => in_select_list = true,
            // `a IS DISTINCT FROM b` is an expression.
            _ if ends_select_list(keyword) && before != Before::Word(Keyword::DISTINCT) => in_select_list = false,
            _ => {}
        }
        if first == Keyword::NoKeyword {
            first = keyword;
        }
        before = match &token.token {
            // These are part of the operator before them.
            _ if before == Before::Other && matches!(keyword, Keyword::ANY | Keyword::SOME | Keyword::ALL) => {
                Before::Other
            }
            Token::Word(_) => Before::Word(keyword),
            Token::LParen => Before::Open,
            Token::RParen => Before::Close,
            Token::Comma => Before::Comma,
            _ => Before::Other,
        };
    }
    // Behind CREATE, USER and the name.
    let mut options = significant(tokens).skip(3);
    if may_log_in
        && !options.any(|token| matches!(keyword_of(token), Keyword::LOGIN | Keyword::NOLOGIN))
        && let Some(last) = tokens.last()
    {
        spelled.tokens.push(TokenWithSpan::new(Token::make_keyword("LOGIN"), last.span));
    }
    spelled
}

/// Whether the tokens begin with `(…) UNION`, or with another set operator there.
fn begins_set_operation(tokens: &[TokenWithSpan]) -> bool {
    let mut depth = 0;
    let mut rest = significant(tokens).skip_while(|token| {
        depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
        depth > 0
    });
    tokens[0].token == Token::LParen
        && matches!(rest.nth(1).map(keyword_of), Some(Keyword::UNION | Keyword::INTERSECT | Keyword::EXCEPT))
}

fn is_type(word: &str) -> bool {
    let ranges = ["int4range", "int8range", "numrange", "daterange", "tsrange", "tstzrange"];
    ["inet", "cidr", "macaddr", "oid", "name", "regclass"].iter().chain(&ranges).any(|ty| word.eq_ignore_ascii_case(ty))
}

/// Tokens up to a text, where nothing else stands before it.
fn literal(rest: &[TokenWithSpan]) -> Option<usize> {
    let at = rest.iter().position(|token| !matches!(token.token, Token::Whitespace(_)))?;
    matches!(rest[at].token, Token::SingleQuotedString(_)).then_some(at + 1)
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
pub(super) fn keyword_of(token: &Token) -> Keyword {
    match token {
        Token::Word(Word { keyword, .. }) => *keyword,
        _ => Keyword::NoKeyword,
    }
}

/// `t` or `schema.t`, where the tokens begin with it.
fn name(tokens: &[TokenWithSpan]) -> Option<(Option<String>, String)> {
    let mut tokens = significant(tokens);
    let mut word = || match tokens.next() {
        Some(Token::Word(word)) => {
            let ident = Ident { quote_style: word.quote_style, ..Ident::new(&word.value) };
            Some((fold(&ident), tokens.next() == Some(&Token::Period)))
        }
        _ => None,
    };
    let (first, qualified) = word()?;
    match qualified {
        true => Some((Some(first), word()?.0)),
        false => Some((None, first)),
    }
}

/// Whether ONLY may stand behind it, before a relation.
fn names_relation(before: Before) -> bool {
    use Keyword::{FROM, JOIN, TABLE, TRUNCATE, UPDATE};
    matches!(before, Before::Comma | Before::Word(FROM | JOIN | TABLE | TRUNCATE | UPDATE))
}

/// Whether TABLE behind it is a query: not in `CREATE TABLE t`, `GRANT … ON TABLE t`.
fn begins_query(before: Before, first: Keyword) -> bool {
    use Keyword::{ALL, ANALYZE, AS, DISTINCT, EXCEPT, EXPLAIN, INTERSECT, NoKeyword, UNION, VERBOSE};
    match before {
        Before::Nothing | Before::Open | Before::Close => true,
        Before::Word(UNION | INTERSECT | EXCEPT | ALL | DISTINCT | AS) => true,
        Before::Word(EXPLAIN | ANALYZE | VERBOSE) => first == EXPLAIN,
        Before::Word(NoKeyword) => first == Keyword::INSERT,
        _ => false,
    }
}

/// Whether a parenthesis behind it begins an expression. Behind a comma it may begin a relation too, which is the same.
fn wants_value(before: Before) -> bool {
    use Keyword::{AND, BY, ELSE, HAVING, LIMIT, NOT, OFFSET, ON, OR, RETURNING, SELECT, THEN, WHEN, WHERE};
    match before {
        Before::Open | Before::Comma | Before::Other => true,
        Before::Word(word) => matches!(
            word,
            AND | BY | ELSE | HAVING | LIMIT | NOT | OFFSET | ON | OR | RETURNING | SELECT | THEN | WHEN | WHERE
        ),
        Before::Nothing | Before::Close => false,
    }
}

fn ends_select_list(keyword: Keyword) -> bool {
    use Keyword::{FETCH, FOR, FROM, GROUP, HAVING, LIMIT, OFFSET, ORDER, VALUES, WHERE, WINDOW};
    matches!(keyword, FROM | WHERE | GROUP | HAVING | WINDOW | ORDER | LIMIT | OFFSET | FETCH | FOR | VALUES)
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
    fn only_is_read_and_remembered() {
        let only = |sql: &str| parse(sql).unwrap().remove(0).only;
        assert_eq!(only("SELECT * FROM ONLY t, only S.T JOIN ONLY \"U\" ON true").len(), 3);
        assert_eq!(only("DELETE FROM ONLY s.T WHERE x = 1"), [(Some("s".to_owned()), "t".to_owned())]);
        assert_eq!(read("UPDATE ONLY t SET x = 1"), "UPDATE t SET x = 1");
        assert!(only("SELECT x FROM t FETCH FIRST 1 ROWS ONLY").is_empty());
        assert!(only("BEGIN READ ONLY").is_empty());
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

    #[test]
    fn values_are_a_value() {
        for (sql, written) in [
            ("SELECT x = (VALUES (1))", "SELECT x = (SELECT * FROM (VALUES (1)))"),
            ("SELECT coalesce((VALUES ((1), 2)), 3)", "SELECT coalesce((SELECT * FROM (VALUES ((1), 2))), 3)"),
            ("SELECT * FROM (VALUES (1)) v", "SELECT * FROM (VALUES (1)) v"),
            ("INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (1)"),
        ] {
            assert_eq!(read(sql), written);
        }
    }

    #[test]
    fn on_conflict_names_no_column() {
        for (sql, written) in [
            (
                "INSERT INTO k SELECT 1, 9 ON CONFLICT (x) DO NOTHING",
                "INSERT INTO k SELECT 1, 9 WHERE true ON CONFLICT(x) DO NOTHING",
            ),
            (
                "INSERT INTO k SELECT 1 a, extract(day from now()) b ON CONFLICT DO NOTHING",
                "INSERT INTO k SELECT 1 AS a, EXTRACT(DAY FROM now()) AS b WHERE true ON CONFLICT DO NOTHING",
            ),
            (
                "INSERT INTO k SELECT 1 FROM t ON CONFLICT DO NOTHING",
                "INSERT INTO k SELECT 1 FROM t ON CONFLICT DO NOTHING",
            ),
            ("INSERT INTO k VALUES (1) ON CONFLICT DO NOTHING", "INSERT INTO k VALUES (1) ON CONFLICT DO NOTHING"),
        ] {
            assert_eq!(read(sql), written);
        }
    }

    #[test]
    fn arguments_are_named_in_both_ways() {
        assert_eq!(read("SELECT f(a := 1, b => 2)"), "SELECT f(a => 1, b => 2)");
        assert_eq!(read("SELECT a := 1"), "syntax error at or near \":=\"");
    }
}
