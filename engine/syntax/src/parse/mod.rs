//! SQL text to statements. The PostgreSQL grammar is sqlparser's; the few statements it refuses (a `GRANT` on a foreign
//! server, one role to another, …) are read from the same tokens by `utility`, and the few spellings by `spelling`. `into` makes
//! `CREATE TABLE AS` of `SELECT … INTO`. `sequence`, `database` and `like` read definitions whose options come in any order,
//! `backup` what reads the past, `relation` what changes names and owners. `frames`, `merge`, `trigger`, `domain`, `comment` and `element` (`SET a[1] = x`) turn
//! what sqlparser does not read into what it does, as do `clauses` and `grouping`. `table_action` reads the rest of ALTER TABLE.
//! `plpgsql` and `plpgsql_errors` read the blocks of `procedure`. `position` points errors at their place, `unsupported` names what is not served.
//! `cost` estimates the memory that a text needs. `secret` takes passwords out of texts that others may see. `values` reads long lists of
//! constants.

mod backup;
mod check_option;
mod clauses;
mod comment;
mod cost;
mod database;
mod domain;
mod element;
mod frames;
mod grant;
mod grouping;
mod into;
mod like;
mod materialized;
mod merge;
mod options;
mod overriding;
mod placeholders;
mod plpgsql;
mod plpgsql_errors;
mod position;
pub mod procedure;
mod relation;
mod rights;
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
pub use comment::Commented;
pub use database::DatabaseOption;
pub use grant::{Granted, Granting, Objects};
pub use like::{Copied, LikeTable};
pub use placeholders::with_placeholders;
pub use relation::{RelationChange, RelationKind, ViewChange, is_on};
pub use rights::DefaultPrivileges;
pub use secret::without_passwords;
pub use sequence::{SequenceChange, SequenceCommand, SequenceSetting};
pub use table_action::TableAction;

use super::notifications::ChannelCommand;
use cluster::ingest::copy::{Clauses, CopySetting};
use engine::plan::{Engine, Memory};
use engine::resources::interrupt;
use position::{byte_offset, named_token, near, parser_error, position, quoted_literal, slice, syntax, token_at};
use proto::{Error, Result, SqlState};
use spelling::{RelationName, Spelled};
use sqlparser::ast::{CreateFunction, CreateTable, Expr, Ident, Owner, Statement};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use std::sync::Arc;
use syntax::{SQL_BYTES_MAX, adapted};

/// To the column that is an identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IdentityChange {
    Sequence(Vec<SequenceSetting>),
    /// Or BY DEFAULT.
    Always(bool),
    Drop {
        if_exists: bool,
    },
}

#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "nearly every command is a statement, and each is kept behind one Arc")]
pub enum Command {
    Sql(Statement),
    Grant(Granting),
    /// `ALTER GROUP g ADD USER u`.
    Members(Granting),
    /// `SET CONSTRAINTS`; without names, of all.
    Constraints {
        names: Option<Vec<RelationName>>,
        deferred: bool,
    },
    TableAction {
        table: (Option<String>, String),
        if_exists: bool,
        action: TableAction,
    },
    /// `ALTER TABLE t SET (name = value, …)`, whose names may have a dot.
    TableOptions {
        table: (Option<String>, String),
        if_exists: bool,
        options: Vec<TableOption>,
    },
    /// `ALTER TABLE t ALTER c SET STATISTICS 100` and its like: settings of files and estimates that there are none of.
    ColumnStorage {
        table: (Option<String>, String),
        if_exists: bool,
        columns: Vec<String>,
    },
    /// `CREATE MATERIALIZED VIEW v AS … [WITH [NO] DATA]`, whose statement is a CREATE VIEW.
    MaterializedView {
        create: Statement,
        /// TimescaleDB's.
        options: Vec<TableOption>,
        with_data: bool,
    },
    /// `ALTER MATERIALIZED VIEW v SET (…)`.
    AggregateOptions {
        view: (Option<String>, String),
        if_exists: bool,
        options: Vec<TableOption>,
    },
    /// `REFRESH MATERIALIZED VIEW [CONCURRENTLY] v [WITH [NO] DATA]`.
    Refresh {
        view: (Option<String>, String),
        concurrently: bool,
        with_data: bool,
    },
    /// `SECURITY LABEL [FOR provider] ON TABLE t IS 'label'`.
    Label {
        provider: Option<String>,
        table: (Option<String>, String),
        label: String,
    },
    /// `ALTER TABLE t ALTER c RESTART`, and the like.
    Identity {
        table: (Option<String>, String),
        if_exists: bool,
        column: String,
        changes: Vec<IdentityChange>,
    },
    /// COMMENT, without a text to take one away.
    Comment {
        object: Commented,
        text: Option<String>,
    },
    CreateDatabase {
        name: String,
        if_not_exists: bool,
        options: Vec<DatabaseOption>,
    },
    /// `ALTER DATABASE d OWNER TO r`.
    DatabaseOwner {
        name: String,
        owner: Owner,
    },
    /// CREATE DOMAIN, read as a table with one column.
    Domain(Box<CreateTable>),
    /// CREATE PROCEDURE, read as a function.
    Procedure(Box<CreateFunction>),
    /// `DO $$ … $$`.
    Do {
        block: String,
    },
    /// CREATE and ALTER SEQUENCE.
    Sequence {
        name: (Option<String>, String),
        command: SequenceCommand,
    },
    /// `ALTER VIEW v RENAME TO w`, also for indexes; `ALTER TABLE t SET SCHEMA s`.
    AlterView {
        name: (Option<String>, String),
        if_exists: bool,
        change: ViewChange,
    },
    AlterRelation {
        kind: RelationKind,
        name: (Option<String>, String),
        if_exists: bool,
        change: RelationChange,
    },
    /// `CREATE TABLE t (LIKE other INCLUDING ALL)`.
    CreateLike(LikeTable),
    /// `COPY` without what is in `setting_statements` and `condition`.
    Copy {
        statement: Statement,
        settings: Vec<CopySetting>,
        condition: Option<Expr>,
    },
    /// `FETCH`, or `MOVE`, which only passes rows.
    Fetch {
        cursor: String,
        direction: Direction,
        moves: bool,
    },
    /// LISTEN, UNLISTEN, NOTIFY.
    Channel(ChannelCommand),
    /// Nothing to do here: CHECKPOINT, VACUUM, REINDEX, … with the tag PostgreSQL answers.
    Maintenance {
        tag: &'static str,
        /// Tables that must exist.
        relations: Vec<RelationName>,
    },
    DefaultPrivileges(DefaultPrivileges),
    Backup(BackupCommand),
    /// REASSIGN OWNED; without `to` DROP OWNED.
    Owned {
        roles: Vec<String>,
        to: Option<String>,
        cascade: bool,
    },
    /// `PREPARE TRANSACTION`, …: known, and not served.
    Refused {
        what: &'static str,
    },
}

/// Which rows of a cursor are wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// So many more; `u64::MAX` is all. 0 is the row it stands on.
    Forward(u64),
    /// The one at a place counted from 1, or from the end.
    Absolute(i64),
    /// The one so many rows away.
    Relative(i64),
    /// So many that were passed, the last one first.
    Backward(u64),
}

/// `timescaledb.compress_segmentby = 'device'`; without a value it is switched on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableOption {
    pub name: String,
    pub value: Option<String>,
}

/// One statement and the text it was read from.
#[derive(Debug, Clone)]
pub struct Parsed {
    pub command: Command,
    pub text: String,
    /// Characters before it in the query string.
    pub offset: u32,
    /// Where it begins in the text that the spans of `command` point into; `None` when they are not to be used.
    pub start: Option<Location>,
    /// Relations that it named with ONLY.
    pub only: Vec<RelationName>,
    /// The memory that working on it takes, if it is part of a long text.
    pub memory_bytes: Option<usize>,
    /// Those of the routine that it belongs to. They are its parameters.
    pub variables: Arc<binder::Variables>,
}

impl Parsed {
    pub fn new(command: Command, text: String, offset: u32, only: Vec<RelationName>) -> Parsed {
        Parsed { command, text, offset, start: None, only, memory_bytes: None, variables: Arc::default() }
    }

    /// To be held while it is prepared or runs. A statement that only waits holds nothing, or a pool of idle connections would
    /// keep everybody else out.
    ///
    /// # Errors
    /// `53200` when there is not enough.
    pub fn reserve(&self, engine: &Engine) -> Result<Option<Memory>> {
        self.memory_bytes.map(|bytes| engine.statement_memory(bytes)).transpose()
    }

    /// As [`Parsed::locate`], for an error of preparing this very statement: the binder may have said where it is.
    pub fn locate_bound(&self, error: Error) -> Error {
        let position = error.location.zip(self.start).and_then(|(at, start)| token_at(&self.text, start, at));
        match position {
            Some(position) => error.without_location().position(self.offset + position),
            None => self.locate(error.without_location()),
        }
    }

    /// Points an error at the name or the literal it is about, as PostgreSQL does, where that is a token of the statement.
    pub fn locate(&self, error: Error) -> Error {
        if error.position.is_some() {
            return error;
        }
        let position = match error.code {
            SqlState::UNDEFINED_COLUMN | SqlState::UNDEFINED_TABLE | SqlState::UNDEFINED_FUNCTION => {
                named_token(&self.text, &error.message)
            }
            SqlState::INVALID_TEXT_REPRESENTATION
            | SqlState::INVALID_DATETIME_FORMAT
            | SqlState::DATETIME_FIELD_OVERFLOW
            | SqlState::NUMERIC_VALUE_OUT_OF_RANGE => quoted_literal(&self.text, &error.message),
            _ => None,
        };
        match position {
            Some(position) => error.position(self.offset + position),
            None => error,
        }
    }
}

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

/// As [`parse`], for a text whose length a client decides: the memory for a long one is reserved first.
///
/// # Errors
/// Also `53200` when there is not enough.
pub fn parse_counted(engine: &Engine, sql: &str) -> Result<Vec<Parsed>> {
    let Some(bytes) = cost::memory_bytes(sql).filter(|_| sql.len() <= SQL_BYTES_MAX) else { return parse(sql) };
    let _memory = engine.statement_memory(bytes)?;
    let mut statements = interrupt::blocking(|| parse(sql))?;
    statements.iter_mut().for_each(|parsed| parsed.memory_bytes = Some(bytes));
    Ok(statements)
}

fn parse_whole(sql: &str) -> Result<Vec<Parsed>> {
    syntax::check_depth(sql)?;
    let tokens = syntax::tokens(sql).map_err(|e| syntax(e.message, position(sql, e.location)))?;
    check_numbers(sql, &tokens)?;
    check_unicode_escapes(sql, &tokens)?;
    let parts = tokens.split(|token| token.token == Token::SemiColon);
    let located = |part: &[TokenWithSpan]| {
        let first = part.iter().find(|token| !matches!(token.token, Token::Whitespace(_) | Token::EOF))?;
        Some(parse_one(sql, part).map(|parsed| Parsed { start: Some(first.span.start), ..parsed }))
    };
    parts.filter_map(located).collect()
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
        if matches!(&token.token, Token::UnicodeStringLiteral(text) if text.contains('\0')) {
            return Err(syntax("invalid Unicode escape value", position(sql, token.span.start)));
        }
    }
    Ok(())
}

fn parse_one(sql: &str, tokens: &[TokenWithSpan]) -> Result<Parsed> {
    let significant = tokens.iter().filter(|t| !matches!(t.token, Token::Whitespace(_) | Token::EOF));
    let significant = significant.collect::<Vec<_>>();
    let text = slice(sql, &significant);
    let offset = significant.first().map_or(0, |first| position(sql, first.span.start) - 1);
    if let Some(command) = utility::command(&significant).or_else(|| backup::command(&significant).map(Command::Backup))
    {
        return Ok(Parsed::new(command, text, offset, Vec::new()));
    }
    let rewritten = clauses::rewritten(&significant);
    let (tokens, significant) = match &rewritten {
        Some(rewritten) => (&rewritten[..], rewritten.iter().collect()),
        None => (tokens, significant),
    };
    if let Some(clause) = comment::clause(&significant) {
        let object = match (clause.part(), clause.as_drop()) {
            (None, Some(drop)) => match read(sql, &drop, |parser| parser.parse_statement())?.0 {
                Statement::DropFunction(mut drop) => drop.func_desc.pop().map(Commented::Function),
                _ => None,
            },
            (part, _) => part,
        };
        if let Some(object) = object {
            let command = Command::Comment { object, text: clause.text };
            return Ok(Parsed::new(command, text, offset, Vec::new()));
        }
    }
    if let Some(table) = domain::as_table(&significant) {
        let (statement, only) = read(sql, &table, |parser| parser.parse_statement())?;
        let Statement::CreateTable(create) = statement else { return Err(syntax("this is no domain", offset)) };
        return Ok(Parsed::new(Command::Domain(Box::new(create)), text, offset, only));
    }
    if let Some(function) = utility::procedure_as_function(tokens) {
        let (statement, only) = read(sql, &function, |parser| parser.parse_statement())?;
        let command = match statement {
            Statement::CreateFunction(create) => Command::Procedure(Box::new(create)),
            other => Command::Sql(other),
        };
        return Ok(Parsed::new(command, text, offset, only));
    }
    if let Some(Clauses { rest, settings, condition }) = Clauses::of(tokens) {
        let (statement, only) = read(sql, &rest, |parser| parser.parse_statement())?;
        let condition = condition.map(|condition| read(sql, condition, |parser| parser.parse_expr())).transpose()?;
        let condition = condition.map(|(condition, _)| condition);
        let command = Command::Copy { statement, settings, condition };
        return Ok(Parsed::new(command, text, offset, only));
    }
    if let Some((rest, options, with_data)) = materialized::create(tokens) {
        let (create, only) = read(sql, &rest, |parser| parser.parse_statement())?;
        let command = Command::MaterializedView { create, options, with_data };
        return Ok(Parsed::new(command, text, offset, only));
    }
    let trigger = trigger::with_named_arguments(tokens);
    let rewritten = trigger.or_else(|| element::rewritten(tokens)).or_else(|| comment::with_plain_quotes(&significant));
    let (mut statement, only) = read(sql, rewritten.as_deref().unwrap_or(tokens), |parser| parser.parse_statement())
        .map_err(|error| unsupported::refusal(&significant).unwrap_or(error))?;
    into::rewrite(&mut statement);
    overriding::keep(&mut statement, tokens)?;
    Ok(Parsed::new(Command::Sql(statement), text, offset, only))
}

/// What sqlparser makes of all of the tokens, and the relations that were named with ONLY.
fn read<T>(
    sql: &str,
    tokens: &[TokenWithSpan],
    parse: impl FnOnce(&mut Parser<'_>) -> std::result::Result<T, ParserError>,
) -> Result<(T, Vec<RelationName>)> {
    let Spelled { tokens: spelled, only } = spelling::spelled(tokens);
    let mut parser = syntax::parser_of(merge::read_merges(frames::read_frames(adapted(spelled))));
    let read = parse(&mut parser).map_err(|error| parser_error(sql, tokens, error))?;
    match parser.peek_token() {
        TokenWithSpan { token: Token::EOF, .. } => Ok((read, only)),
        extra => Err(near(sql, &extra)),
    }
}

/// An identifier as PostgreSQL folds it: lower case unless quoted.
pub fn fold(ident: &Ident) -> String {
    match ident.quote_style {
        Some(_) => ident.value.clone(),
        None => ident.value.to_lowercase(),
    }
}

/// What a statement is and whether it reads or writes rows, for those who only need to know that.
pub(crate) struct StatementKind {
    pub words: String,
    pub touches_rows: bool,
}

/// # Errors
/// As [`parse`].
pub(crate) fn statement_kinds(sql: &str) -> Result<Vec<StatementKind>> {
    let kinds = parse(sql)?.into_iter().map(|parsed| StatementKind {
        touches_rows: matches!(
            parsed.command,
            Command::Sql(
                Statement::Query(_)
                    | Statement::Insert(_)
                    | Statement::Update(_)
                    | Statement::Delete(_)
                    | Statement::Truncate(_)
            ) | Command::Copy { .. }
        ),
        words: parsed.text.split_whitespace().next().unwrap_or_default().to_uppercase(),
    });
    Ok(kinds.collect())
}

/// Schema and name out of the text of a `regclass`.
///
/// # Errors
/// `42602 invalid name syntax`.
pub(crate) fn qualified_name(text: &str) -> Result<(Option<String>, String)> {
    let invalid = || Error::new(SqlState::new("42602"), "invalid name syntax");
    let mut parser = syntax::parser(text).map_err(|_| invalid())?;
    let name = parser.parse_object_name(false).map_err(|_| invalid())?;
    match parser.peek_token().token {
        Token::EOF => Ok(super::ddl::object_name(&name)),
        _ => Err(invalid()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
            ("select 1; select * form t", "syntax error at or near \"t\"", 25),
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
