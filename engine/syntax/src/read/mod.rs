//! Our own reader of queries, writes, tables and views. It builds sqlparser's trees, and leaves operators, types and
//! constraints to sqlparser, whose dialect hooks lead back here. sqlparser has no hooks within a query, and lacks many of
//! PostgreSQL's clauses there.
//!
//! `query`, `from` and `write` read statements, and `expr` and `call` the expressions that have queries or clauses in them.
//! `table` and `view` read definitions. `cursor` looks ahead, so that nothing is read twice.
//! `foreign` skips clauses of other databases.
//!
//! An error only says where the reader stopped. `grammar` then decides whether the text is wrong or unsupported.

mod call;
mod cursor;
mod expr;
mod foreign;
mod from;
mod query;
mod table;
mod view;
mod write;

pub(crate) use cursor::{Cursor, Read, set_once};
pub(crate) use expr::{infix, prefix};
pub(crate) use from::is_table_alias;
pub(crate) use query::{is_label, is_select_item_end, sees_last_word};
pub(crate) use table::{partition_bound, skip_storage, table_command};

use sqlparser::ast::{ContextModifier, CopySource, Declare, DeclareType, Ident, ObjectName, Set, Statement};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// `None`: sqlparser reads it.
pub(crate) fn statement(parser: &mut Parser<'_>) -> Option<Read<Statement>> {
    let read: fn(&mut Parser<'_>) -> Read<Statement> = if parser.sees_any(&["SELECT", "WITH", "VALUES", "TABLE", "("]) {
        |parser| query::query(parser).map(Statement::Query)
    } else if write::is_next(parser) {
        write::write
    } else if parser.sees("CREATE") {
        definition(parser)?
    } else if parser.sees("COPY (") {
        copy_query
    } else if parser.sees("DECLARE") {
        declare
    } else if parser.sees("SET") {
        return setting(parser);
    } else if parser.sees("ALTER AGGREGATE") || parser.sees("DROP COLLATION") {
        // sqlparser would read these as statements about objects that we have.
        return Some(parser.stop());
    } else if parser.sees("CALL") {
        call::statement
    } else {
        return None;
    };
    Some(read(parser))
}

fn definition(parser: &Parser<'_>) -> Option<fn(&mut Parser<'_>) -> Read<Statement>> {
    const MODIFIERS: &[&str] =
        &["OR", "REPLACE", "GLOBAL", "LOCAL", "TEMP", "TEMPORARY", "UNLOGGED", "RECURSIVE", "MATERIALIZED", "UNIQUE"];
    let kind = parser.ahead().skip(1).find(|token| !cursor::is_any(token, MODIFIERS))?;
    if cursor::is(kind, "TABLE") {
        Some(table::create)
    } else if cursor::is(kind, "INDEX") {
        Some(table::create_index)
    } else if cursor::is(kind, "VIEW") {
        Some(view::create)
    } else {
        None
    }
}

/// sqlparser reads what follows the query as it would after the name of a table.
fn copy_query(parser: &mut Parser<'_>) -> Read<Statement> {
    parser.require("COPY")?;
    let query = query::subquery(parser)?;
    if !parser.sees("TO") {
        return parser.stop();
    }
    let mut rest = vec![TokenWithSpan::wrap(Token::make_word("query", None))];
    while !parser.is_at_end() {
        rest.push(parser.next_token());
    }
    let mut rest = crate::parser_of(rest);
    let mut statement = rest.parse_copy()?;
    if let Statement::Copy { source, .. } = &mut statement {
        *source = CopySource::Query(query);
    }
    if rest.is_at_end() { Ok(statement) } else { rest.stop() }
}

/// `SET ROLE TO r` and `SET SCHEMA 's'`. `None` for any other SET.
fn setting(parser: &mut Parser<'_>) -> Option<Read<Statement>> {
    let scope = parser.sees("SET LOCAL").then_some(ContextModifier::Local);
    let at = 1 + usize::from(scope.is_some() || parser.sees("SET SESSION"));
    if parser.sees_at(at, "ROLE TO") {
        (0..at + 2).for_each(|_| parser.advance_token());
        let resets = parser.eat("DEFAULT") || parser.eat("NONE");
        let role = (!resets).then(|| parser.parse_identifier()).transpose();
        return Some(role.map(|role_name| Statement::Set(Set::SetRole { context_modifier: scope, role_name })));
    }
    let has_text = matches!(parser.peek_nth_token_ref(at + 1).token, Token::SingleQuotedString(_));
    (has_text && parser.sees_at(at, "SCHEMA")).then_some(())?;
    (0..=at).for_each(|_| parser.advance_token());
    let variable = ObjectName::from(vec![Ident::new("search_path")]);
    let values = parser.parse_expr().map(|schema| vec![schema]);
    Some(values.map(|values| Statement::Set(Set::SingleAssignment { scope, hivevar: false, variable, values })))
}

fn declare(parser: &mut Parser<'_>) -> Read<Statement> {
    parser.require("DECLARE")?;
    let names = vec![parser.parse_identifier()?];
    let (mut binary, mut sensitive, mut scroll) = (false, None, None);
    while !parser.eat("CURSOR") {
        if parser.eat("BINARY") {
            binary = true;
        } else if let Some(chosen) = parser.choose([("INSENSITIVE", true), ("ASENSITIVE", false)]) {
            set_once(&mut sensitive, chosen)?;
        } else if let Some(chosen) = parser.choose([("SCROLL", true), ("NO SCROLL", false)]) {
            set_once(&mut scroll, chosen)?;
        } else {
            return parser.stop();
        }
    }
    let hold = parser.choose([("WITH HOLD", true), ("WITHOUT HOLD", false)]);
    parser.require("FOR")?;
    let declare = Declare {
        names,
        data_type: None,
        assignment: None,
        declare_type: Some(DeclareType::Cursor),
        binary: Some(binary),
        sensitive,
        scroll,
        hold,
        for_query: Some(query::query(parser)?),
    };
    Ok(Statement::Declare { stmts: vec![declare] })
}
