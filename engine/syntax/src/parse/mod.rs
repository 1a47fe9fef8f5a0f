//! SQL text to statements. Queries, writes, tables and views go to the crate's own reader, and most other statements to sqlparser.
//! Those that sqlparser lacks are read from their tokens here: `utility` routes them to `grant`, `rights`, `sequence`, `database`,
//! `relation`, `table_action` and `materialized`. `routine` reads functions and procedures, `backup` what reads the past, `comment`
//! the comments on parts of a table, and `like` the LIKE of a new table. `spelling`, `clauses`, `trigger` and `domain` turn a few
//! tokens into ones that sqlparser knows, and `into` makes `CREATE TABLE AS` of `SELECT … INTO`.
//! `plpgsql` reads the blocks of `procedure`. `position` points errors at their place, `unsupported` names what is not served.
//! `copy` reads COPY's options, and `lists` the lists within options. The result is a `parsed` statement with its `command`;
//! `kinds` classifies it, `names` folds its names, and `placeholders` replaces its constants.
//! `secret` takes passwords out of texts that others may see. `values` reads long lists of
//! constants, and `compound` the statements that stand for several others.

mod backup;
mod clauses;
mod command;
mod comment;
mod compound;
mod copy;
mod database;
mod domain;
mod grant;
mod into;
mod kinds;
mod like;
pub mod lists;
mod materialized;
mod names;
mod options;
mod parsed;
mod partition;
mod placeholders;
mod plpgsql;
mod position;
pub mod procedure;
mod relation;
mod rights;
mod routine;
mod secret;
mod sequence;
mod spelling;
mod table_action;
mod trigger;
mod unsupported;
mod utility;
mod values;
mod words;

pub use backup::BackupCommand;
pub use clauses::deferrable;
pub use command::{ChannelCommand, Command, Direction, IdentityChange, TableOption};
pub use comment::Commented;
pub use copy::{CopySetting, SettingValue};
pub use database::{DatabaseOption, SettingChange};
pub use grant::{Granted, Granting, Objects};
pub use kinds::{StatementKind, statement_kinds};
pub use like::{Copied, LikeTable};
pub use names::{fold, list_value, object_name, qualified_name, setting_text};
pub use parsed::Parsed;
pub use partition::{DetachMode, PartitionCommand};
pub use placeholders::{Constant, normalize, with_placeholders};
pub use relation::{RelationChange, RelationKind, ViewChange, is_on};
pub use rights::DefaultPrivileges;
pub use secret::without_passwords;
pub use sequence::{SequenceChange, SequenceCommand, SequenceSetting};
pub use table_action::TableAction;
pub use values::plain_values;

use crate::reader::{cut_names, uncut_tokens};
use copy::Clauses;
use position::{byte_offset, near, parser_error, position, slice, syntax};
use proto::Result;
use sqlparser::ast::Statement;
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Splits at top-level semicolons and parses each part. Empty statements vanish.
///
/// # Errors
/// `SYNTAX_ERROR` with PostgreSQL's wording and a position in `sql`; `STATEMENT_TOO_COMPLEX` for absurd nesting.
pub fn parse(sql: &str) -> Result<Vec<Parsed>> {
    match values::parse(sql) {
        Some(parsed) => Ok(parsed),
        None => parse_whole(sql),
    }
}

fn parse_whole(sql: &str) -> Result<Vec<Parsed>> {
    parse_edited(sql, |_| {})
}

/// `edit` may change the tokens first, where PL/pgSQL's grammar differs from SQL's.
fn parse_edited(sql: &str, edit: impl FnOnce(&mut Vec<TokenWithSpan>)) -> Result<Vec<Parsed>> {
    crate::check_depth(sql)?;
    let mut tokens = uncut_tokens(sql).map_err(|error| unsupported::of_tokenizer(sql, error))?;
    let truncations = cut_names(&mut tokens);
    edit(&mut tokens);
    check_numbers(sql, &tokens)?;
    check_unicode_escapes(sql, &tokens)?;
    let located = |part: &[TokenWithSpan]| {
        let significant = significant(part);
        let (start, databases) = (Some(significant.first()?.span.start), names::databases(&significant));
        let parsed = parse_one(sql, part).map_err(|error| unsupported::diagnose(sql, part, error));
        let parsed = parsed.or_else(|error| match error.code == proto::SqlState::FEATURE_NOT_SUPPORTED {
            true => compound::parse(sql, &significant).ok_or(error),
            false => Err(error),
        });
        Some(parsed.map(|parsed| Parsed { start, databases, ..parsed }))
    };
    let mut all = statements(&tokens).filter_map(located).collect::<Result<Vec<_>>>()?;
    if let Some(first) = all.first_mut() {
        first.truncations = truncations;
    }
    Ok(all)
}

/// A semicolon ends no statement among the actions of a rule, or between BEGIN ATOMIC and its END.
fn statements(tokens: &[TokenWithSpan]) -> impl Iterator<Item = &[TokenWithSpan]> {
    let (mut parentheses, mut blocks, mut before, mut has_body) = (0, 0, Keyword::NoKeyword, false);
    tokens.split(move |token| {
        match &token.token {
            Token::SemiColon if !has_body || (parentheses <= 0 && blocks == 0) => {
                (has_body, parentheses) = (false, 0);
                return true;
            }
            Token::LParen => parentheses += 1,
            Token::RParen => parentheses -= 1,
            Token::Word(word) if parentheses == 0 => match (std::mem::replace(&mut before, word.keyword), word.keyword)
            {
                (Keyword::CREATE | Keyword::REPLACE, Keyword::FUNCTION | Keyword::PROCEDURE | Keyword::RULE) => {
                    has_body = true
                }
                (Keyword::BEGIN, _) if has_body && word.value.eq_ignore_ascii_case("atomic") => blocks += 1,
                (_, Keyword::CASE) if blocks > 0 => blocks += 1,
                (_, Keyword::END) if blocks > 0 => blocks -= 1,
                _ => {}
            },
            _ => {}
        }
        false
    })
}

/// `0b101` is no 0 with the name `b101`. A keyword may follow a number at once, as before PostgreSQL 15.
fn check_numbers(sql: &str, tokens: &[TokenWithSpan]) -> Result<()> {
    for pair in tokens.windows(2) {
        if let (Token::Number(digits, _), Token::Word(word)) = (&pair[0].token, &pair[1].token)
            && (word.quote_style, word.keyword) == (None, Keyword::NoKeyword)
        {
            let text = format!("trailing junk after numeric literal at or near \"{digits}{word}\"");
            return Err(syntax(text, position(sql, pair[0].span.start)));
        }
    }
    Ok(())
}

/// No text may contain NUL, which marks internal names. The tokenizer refuses it in `E'…'`, but not in `U&'…'`.
fn check_unicode_escapes(sql: &str, tokens: &[TokenWithSpan]) -> Result<()> {
    for token in tokens {
        if matches!(&token.token, Token::SingleQuotedString(text) if text.contains('\0')) {
            return Err(syntax("invalid Unicode escape value", position(sql, token.span.start)));
        }
    }
    Ok(())
}

fn significant(tokens: &[TokenWithSpan]) -> Vec<&TokenWithSpan> {
    tokens.iter().filter(|token| !matches!(token.token, Token::Whitespace(_) | Token::EOF)).collect()
}

fn parse_one(sql: &str, tokens: &[TokenWithSpan]) -> Result<Parsed> {
    let significant = significant(tokens);
    let text = slice(sql, &significant);
    let offset = significant.first().map_or(0, |first| position(sql, first.span.start) - 1);
    if let Some(command) = partition::command(sql, &significant) {
        return Ok(Parsed::new(command?, text, offset));
    }
    if let Some(command) = utility::command(&significant).or_else(|| backup::command(&significant).map(Command::Backup))
    {
        return Ok(Parsed::new(command, text, offset));
    }
    let rewritten = clauses::rewritten(&significant);
    let (tokens, significant) = match &rewritten {
        Some(rewritten) => (&rewritten[..], rewritten.iter().collect()),
        None => (tokens, significant),
    };
    if let Some(clause) = comment::clause(&significant)
        && let Some(object) = clause.part()
    {
        return Ok(Parsed::new(Command::Comment { object, text: clause.text }, text, offset));
    }
    if let Some(table) = materialized::as_alter_table(&significant) {
        let statement = read(sql, &table, |parser| parser.parse_statement())?;
        return Ok(Parsed::new(Command::MaterializedColumns(Box::new(statement)), text, offset));
    }
    if let Some(table) = domain::as_table(&significant) {
        let statement = read(sql, &table, |parser| parser.parse_statement())?;
        let Statement::CreateTable(create) = statement else { return Err(syntax("this is no domain", offset)) };
        return Ok(Parsed::new(Command::Domain(Box::new(create)), text, offset));
    }
    if routine::is_about_routine(&significant) {
        let command = read(sql, tokens, |parser| routine::command(parser, sql))?;
        return Ok(Parsed::new(command, text, offset));
    }
    if let Some(Clauses { rest, settings, condition }) = Clauses::of(tokens) {
        let statement = read(sql, &rest, |parser| parser.parse_statement())?;
        let condition = condition.map(|condition| read(sql, condition, |parser| parser.parse_expr())).transpose()?;
        let command = Command::Copy { statement, settings, condition };
        return Ok(Parsed::new(command, text, offset));
    }
    if let Some((rest, options, with_data)) = materialized::create(tokens) {
        let create = read(sql, &rest, |parser| parser.parse_statement())?;
        let command = Command::MaterializedView { create, options, with_data };
        return Ok(Parsed::new(command, text, offset));
    }
    if is_table_as_execute(&significant) {
        return Ok(Parsed::new(read(sql, tokens, crate::read::table_command)?, text, offset));
    }
    let rewritten = trigger::with_named_arguments(tokens);
    let mut statement = read(sql, rewritten.as_deref().unwrap_or(tokens), |parser| parser.parse_statement())?;
    into::rewrite(&mut statement);
    Ok(Parsed::new(Command::Sql(statement), text, offset))
}

fn is_table_as_execute(tokens: &[&TokenWithSpan]) -> bool {
    let has = |next: usize, keywords: &[&str]| words::Words { tokens, next }.take_all(keywords);
    has(0, &["CREATE"])
        && (1..4).any(|at| has(at, &["TABLE"]))
        && (3..tokens.len()).any(|at| has(at, &["AS", "EXECUTE"]))
}

/// What sqlparser makes of all of the tokens.
fn read<T>(
    sql: &str,
    tokens: &[TokenWithSpan],
    parse: impl FnOnce(&mut Parser<'_>) -> std::result::Result<T, ParserError>,
) -> Result<T> {
    let mut parser = crate::parser_of(spelling::spelled(tokens));
    let read = parse(&mut parser).map_err(|error| parser_error(sql, tokens, error))?;
    match parser.peek_token() {
        TokenWithSpan { token: Token::EOF, .. } => Ok(read),
        extra => Err(near(sql, &extra)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::{Error, SqlState};

    #[test]
    fn statements_are_split_outside_quotes_only() {
        let parsed = parse("select ';'; select $$ a;b $$ ;; ; -- ;\n select 3").unwrap();
        let texts = parsed.iter().map(|p| p.text.as_str()).collect::<Vec<_>>();
        assert_eq!(texts, ["select ';'", "select $$ a;b $$", "select 3"]);
        assert!(parse(" ; -- nothing").unwrap().is_empty());
    }

    #[test]
    fn a_location_of_the_binder_becomes_a_position_in_the_query_string() {
        let second = parse("SELECT 'é'; SELECT a  + b,\n  c").unwrap().remove(1);
        let position = |line, column| second.locate_bound(Error::internal("").location(line, column)).position;
        assert_eq!([position(1, 20), position(1, 21), position(2, 3)], [Some(20), Some(23), Some(30)]);
        // In the first statement, within a word, and nowhere.
        assert_eq!([position(1, 8), position(1, 14), position(0, 0)], [None; 3]);
    }

    #[test]
    fn syntax_errors_speak_as_postgres_does() {
        for (sql, message, position) in [
            ("selec 1", "syntax error at or near \"selec\"", 1),
            ("select 1; select * form t", "syntax error at or near \"form\"", 20),
            ("select (1", "syntax error at end of input", 10),
            ("select 1 1", "syntax error at or near \"1\"", 10),
        ] {
            let error = parse(sql).unwrap_err();
            assert_eq!(
                (error.code, error.message.as_str(), error.position),
                (SqlState::SYNTAX_ERROR, message, Some(position)),
                "{sql}"
            );
        }
    }
}
