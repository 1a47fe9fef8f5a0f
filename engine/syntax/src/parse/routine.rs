//! CREATE, ALTER, DROP and COMMENT ON of functions and procedures, which share one grammar.

use super::position::DUPLICATE_BODY;
use super::position::byte_offset;
use super::words::Words;
use super::{Command, Commented};
use crate::read::{Cursor, Read, set_once};
use sqlparser::ast::{
    AlterFunctionKind, ArgMode, CreateFunction, CreateFunctionBody, DropBehavior, DropFunction, Expr, FunctionBehavior,
    FunctionCalledOnNull, FunctionDefinitionSetParam, FunctionDesc, FunctionParallel, FunctionReturnType,
    FunctionSecurity, FunctionSetValue, Ident, OperateFunctionArg, Statement, Value,
};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::TokenWithSpan;

pub(super) fn is_about_routine(tokens: &[&TokenWithSpan]) -> bool {
    const VERBS: &[&[&str]] = &[&["CREATE", "OR", "REPLACE"], &["CREATE"], &["ALTER"], &["DROP"], &["COMMENT", "ON"]];
    let mut words = Words { tokens, next: 0 };
    VERBS.iter().any(|verb| words.take_all(verb))
        && ["FUNCTION", "PROCEDURE", "ROUTINE"].iter().any(|kind| words.take(kind))
}

/// `sql` is the text that the parser's tokens point into.
pub(super) fn command(parser: &mut Parser<'_>, sql: &str) -> Read<Command> {
    if parser.eat("CREATE") {
        let or_replace = parser.eat("OR REPLACE");
        if parser.eat("PROCEDURE") {
            return Ok(Command::Procedure(Box::new(create(parser, sql, or_replace)?)));
        }
        parser.require("FUNCTION")?;
        Ok(Command::Sql(Statement::CreateFunction(create(parser, sql, or_replace)?)))
    } else if parser.eat("ALTER") {
        parser.advance_token();
        parser.parse_alter_function(AlterFunctionKind::Function).map(Command::Sql)
    } else if parser.eat("COMMENT ON") {
        parser.advance_token();
        let object = Commented::Function(signature(parser)?);
        parser.require("IS")?;
        Ok(Command::Comment { object, text: (!parser.eat("NULL")).then(|| parser.parse_literal_string()).transpose()? })
    } else if parser.eat("DROP FUNCTION") {
        Ok(Command::Sql(Statement::DropFunction(dropped(parser)?)))
    } else if parser.eat("DROP PROCEDURE") {
        let DropFunction { if_exists, func_desc, drop_behavior } = dropped(parser)?;
        Ok(Command::Sql(Statement::DropProcedure { if_exists, proc_desc: func_desc, drop_behavior }))
    } else {
        parser.require("DROP ROUTINE")?;
        dropped(parser).map(Command::DropRoutine)
    }
}

fn dropped(parser: &mut Parser<'_>) -> Read<DropFunction> {
    Ok(DropFunction {
        if_exists: parser.eat("IF EXISTS"),
        func_desc: parser.list(signature)?,
        drop_behavior: parser.choose([("CASCADE", DropBehavior::Cascade), ("RESTRICT", DropBehavior::Restrict)]),
    })
}

fn signature(parser: &mut Parser<'_>) -> Read<FunctionDesc> {
    let name = parser.parse_object_name(false)?;
    Ok(FunctionDesc { name, args: parser.sees("(").then(|| parameters(parser)).transpose()? })
}

fn parameters(parser: &mut Parser<'_>) -> Read<Vec<OperateFunctionArg>> {
    if parser.eat("( )") { Ok(Vec::new()) } else { parser.enclosed(parameter) }
}

/// The name is optional, and the mode may stand before or after it.
fn parameter(parser: &mut Parser<'_>) -> Read<OperateFunctionArg> {
    use ArgMode::{In, InOut, Out, Variadic};
    const MODES: [(&str, ArgMode); 5] =
        [("IN OUT", InOut), ("INOUT", InOut), ("IN", In), ("OUT", Out), ("VARIADIC", Variadic)];
    let mode = parser.choose(MODES);
    let unnamed = parser.maybe_parse(|parser| {
        let data_type = parser.parse_data_type()?;
        if parser.sees_any(&[",", ")", "=", "DEFAULT"]) { Ok(data_type) } else { parser.stop() }
    })?;
    let (name, mode, data_type) = match unnamed {
        Some(data_type) => (None, mode, data_type),
        None => (Some(parser.parse_identifier()?), mode.or_else(|| parser.choose(MODES)), parser.parse_data_type()?),
    };
    let default_expr = (parser.eat("DEFAULT") || parser.eat("=")).then(|| parser.parse_expr()).transpose()?;
    Ok(OperateFunctionArg { mode, name, data_type, default_expr })
}

fn create(parser: &mut Parser<'_>, sql: &str, or_replace: bool) -> Read<CreateFunction> {
    let mut create = CreateFunction {
        or_alter: false,
        or_replace,
        temporary: false,
        if_not_exists: false,
        name: parser.parse_object_name(false)?,
        args: Some(parameters(parser)?),
        return_type: None,
        function_body: None,
        behavior: None,
        called_on_null: None,
        parallel: None,
        security: None,
        set_params: Vec::new(),
        using: None,
        language: None,
        determinism_specifier: None,
        options: None,
        remote_connection: None,
    };
    if parser.eat("RETURNS SETOF") {
        create.return_type = Some(FunctionReturnType::SetOf(parser.parse_data_type()?));
    } else if !parser.sees("RETURNS NULL") && parser.eat("RETURNS") {
        create.return_type = Some(FunctionReturnType::DataType(parser.parse_data_type()?));
    }
    let mut implied_language = None;
    while !parser.is_at_end() {
        if parser.eat("RETURN") {
            // A body is stored as its author wrote it.
            let start = byte_offset(sql, parser.peek_token_ref().span.start);
            parser.parse_expr()?;
            parser.prev_token();
            let written = sql.get(start..byte_offset(sql, parser.next_token().span.end)).unwrap_or_default();
            if create.function_body.is_some() {
                return Err(sqlparser::parser::ParserError::ParserError(DUPLICATE_BODY.to_owned()));
            }
            set_body(&mut create, format!("SELECT {written}"))?;
            implied_language = Some(Ident::new("sql"));
        } else {
            option(parser, &mut create)?;
        }
    }
    Ok(CreateFunction { language: create.language.or(implied_language), ..create })
}

fn set_body(create: &mut CreateFunction, text: String) -> Read<()> {
    let body = Expr::value(Value::SingleQuotedString(text));
    set_once(&mut create.function_body, CreateFunctionBody::AsBeforeOptions { body, link_symbol: None })
}

fn option(parser: &mut Parser<'_>, create: &mut CreateFunction) -> Read<()> {
    use FunctionBehavior::{Immutable, Stable, Volatile};
    use FunctionCalledOnNull::{CalledOnNullInput, Strict};
    use FunctionParallel::{Restricted, Safe, Unsafe};
    use FunctionSecurity::{Definer, Invoker};
    let volatilities = [("IMMUTABLE", Immutable), ("STABLE", Stable), ("VOLATILE", Volatile)];
    let on_null =
        [("CALLED ON NULL INPUT", CalledOnNullInput), ("RETURNS NULL ON NULL INPUT", Strict), ("STRICT", Strict)];
    let safeties = [("PARALLEL SAFE", Safe), ("PARALLEL RESTRICTED", Restricted), ("PARALLEL UNSAFE", Unsafe)];
    if parser.sees("EXTERNAL SECURITY") {
        parser.advance_token();
    }
    if parser.eat("AS") {
        set_body(create, parser.parse_literal_string()?)
    } else if parser.eat("LANGUAGE") {
        set_once(&mut create.language, parser.parse_identifier()?)
    } else if let Some(volatility) = parser.choose(volatilities) {
        set_once(&mut create.behavior, volatility)
    } else if let Some(called) = parser.choose(on_null) {
        set_once(&mut create.called_on_null, called)
    } else if let Some(safety) = parser.choose(safeties) {
        set_once(&mut create.parallel, safety)
    } else if let Some(security) = parser.choose([("SECURITY DEFINER", Definer), ("SECURITY INVOKER", Invoker)]) {
        set_once(&mut create.security, security)
    } else if parser.eat("SET") {
        setting(parser).map(|setting| create.set_params.push(setting))
    } else if parser.eat("COST") || parser.eat("ROWS") {
        // Estimates for PostgreSQL's planner.
        parser.parse_number_value().map(drop)
    } else {
        parser.require("NOT LEAKPROOF")
    }
}

fn setting(parser: &mut Parser<'_>) -> Read<FunctionDefinitionSetParam> {
    let is_zone = parser.eat("TIME ZONE");
    let name = if is_zone { vec![Ident::new("timezone")].into() } else { parser.parse_object_name(false)? };
    let value = if parser.eat("FROM CURRENT") {
        FunctionSetValue::FromCurrent
    } else if !(is_zone || parser.eat("TO") || parser.eat("=")) {
        return parser.stop();
    } else if parser.eat("DEFAULT") {
        FunctionSetValue::Default
    } else {
        FunctionSetValue::Values(parser.list(Parser::parse_expr)?)
    };
    Ok(FunctionDefinitionSetParam { name, value })
}
