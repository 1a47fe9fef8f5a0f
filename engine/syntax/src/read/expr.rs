//! The expressions that contain a query, and those that sqlparser reads differently from PostgreSQL or not at all.

use super::call::call;
use super::cursor::{Cursor, Read, is_any};
use super::from::name_length;
use super::query::{sees_subquery, subquery};
use crate::dialect::Postgres;
use crate::marks::{SYMMETRIC, function_of};
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Expr, FunctionArguments, SetExpr, TrimWhereField, TypedString, UnaryOperator,
};
use sqlparser::dialect::{Dialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

/// `None`: sqlparser reads the operand that comes next.
pub(crate) fn prefix(parser: &mut Parser<'_>) -> Option<Read<Expr>> {
    use Keyword::{
        ARRAY, CASE, CAST, EXISTS, EXTRACT, FALSE, INTERVAL, NOT, NULL, OVERLAY, POSITION, SAFE_CAST, SUBSTR,
        SUBSTRING, TRIM, TRUE, TRY_CAST,
    };
    let keyword = match &parser.peek_token_ref().token {
        Token::Word(word) => word.keyword,
        Token::LParen if sees_subquery(parser) => return Some(subquery(parser).map(Expr::Subquery)),
        _ => return None,
    };
    let is_call = parser.sees_at(1, "(");
    let read: fn(&mut Parser<'_>) -> Read<Expr> = match keyword {
        NOT if parser.sees("NOT EXISTS (") => exists,
        NOT if parser.sees("NOT EXISTS") => negated_column,
        EXISTS if is_call => exists,
        ARRAY if is_call => array,
        TRIM if is_call => trim,
        SUBSTRING if is_call => substring,
        INTERVAL if !is_call || !sees_typed_literal(parser) => return None,
        CASE | NOT | NULL | TRUE | FALSE => return None,
        CAST | TRY_CAST | SAFE_CAST | EXTRACT | OVERLAY | POSITION | SUBSTR => return None,
        _ if is_call && parser.sees("XMLPARSE") => return Some(parser.stop()),
        _ if sees_typed_literal(parser) => typed_literal,
        _ if parser.sees_at(name_length(parser), "(") => |parser| call(parser).map(Expr::Function),
        _ => return None,
    };
    Some(read(parser))
}

fn exists(parser: &mut Parser<'_>) -> Read<Expr> {
    let negated = parser.eat("NOT");
    parser.require("EXISTS")?;
    Ok(Expr::Exists { negated, subquery: subquery(parser)? })
}

/// `NOT exists`, where `exists` is a column.
fn negated_column(parser: &mut Parser<'_>) -> Read<Expr> {
    parser.require("NOT")?;
    let operand = parser.parse_subexpr(Postgres.prec_value(Precedence::UnaryNot))?;
    Ok(Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(operand) })
}

fn array(parser: &mut Parser<'_>) -> Read<Expr> {
    let name = parser.parse_object_name(false)?;
    Ok(Expr::Function(function_of(name, FunctionArguments::Subquery(subquery(parser)?))))
}

fn trim(parser: &mut Parser<'_>) -> Read<Expr> {
    use TrimWhereField::{Both, Leading, Trailing};
    parser.require("TRIM (")?;
    let trim_where = parser.choose([("BOTH", Both), ("LEADING", Leading), ("TRAILING", Trailing)]);
    parser.eat("FROM");
    let first = Box::new(parser.parse_expr()?);
    let (expr, trim_what) = match parser.expr_after("FROM")? {
        Some(text) => (Box::new(text), Some(first)),
        None => (first, None),
    };
    let trim_characters = parser.eat(",").then(|| parser.list(Parser::parse_expr)).transpose()?;
    parser.require(")")?;
    Ok(Expr::Trim { expr, trim_where, trim_what, trim_characters })
}

fn substring(parser: &mut Parser<'_>) -> Read<Expr> {
    parser.require("SUBSTRING (")?;
    let (expr, special) = (Box::new(parser.parse_expr()?), parser.sees(","));
    let (mut substring_from, mut substring_for) = (None, None);
    while !parser.eat(")") {
        let part = if substring_from.is_none() && parser.sees_any(&[",", "FROM", "SIMILAR"]) {
            &mut substring_from
        } else if substring_for.is_none() && parser.sees_any(&[",", "FOR", "ESCAPE"]) {
            &mut substring_for
        } else {
            return parser.stop();
        };
        parser.advance_token();
        *part = Some(Box::new(parser.parse_expr()?));
    }
    Ok(Expr::Substring { expr, substring_from, substring_for, special, shorthand: false })
}

/// `inet '10.0.0.1'`, `public.mood 'sad'` or `timestamp(3) with time zone '…'`.
fn sees_typed_literal(parser: &Parser<'_>) -> bool {
    let mut at = name_length(parser);
    if parser.sees_at(at, "(") {
        let is_modifier = |token: &&Token| matches!(token, Token::Number(..) | Token::Comma);
        let count = parser.ahead().skip(at + 1).take_while(is_modifier).count();
        if count == 0 || !parser.sees_at(at + 1 + count, ")") {
            return false;
        }
        at += count + 2;
    }
    matches!(parser.peek_nth_token_ref(at).token, Token::SingleQuotedString(_))
        || parser.sees_at(at, "WITH TIME ZONE")
        || parser.sees_at(at, "WITHOUT TIME ZONE")
}

fn typed_literal(parser: &mut Parser<'_>) -> Read<Expr> {
    let (data_type, value) = (parser.parse_data_type()?, parser.parse_value()?);
    Ok(match data_type {
        DataType::Custom(..) | DataType::Regclass | DataType::Interval { .. } => {
            Expr::Cast { kind: CastKind::DoubleColon, expr: Box::new(Expr::Value(value)), data_type, format: None }
        }
        _ => Expr::TypedString(TypedString { data_type, value, uses_odbc_syntax: false }),
    })
}

/// `None`: sqlparser reads the operator that comes next.
pub(crate) fn infix(parser: &mut Parser<'_>, left: &Expr) -> Option<Read<Expr>> {
    let left = || Box::new(left.clone());
    let at = usize::from(parser.sees("NOT"));
    Some(if parser.eat("ISNULL") {
        Ok(Expr::IsNull(left()))
    } else if parser.eat("COLLATE") {
        parser.parse_object_name(false).map(|collation| Expr::Collate { expr: left(), collation })
    } else if parser.sees_at(at, "IN (") {
        membership(parser, left())
    } else if parser.sees_at(at, "BETWEEN SYMMETRIC") || parser.sees_at(at, "BETWEEN ASYMMETRIC") {
        between(parser, *left())
    } else {
        let op = quantified_operator(parser)?;
        quantified(parser, left(), op)
    })
}

fn membership(parser: &mut Parser<'_>, expr: Box<Expr>) -> Read<Expr> {
    let negated = parser.eat("NOT");
    parser.require("IN")?;
    Ok(match sees_subquery(parser) {
        true => Expr::InSubquery { expr, subquery: subquery(parser)?, negated },
        false => Expr::InList { expr, list: parser.enclosed(Parser::parse_expr)?, negated },
    })
}

fn between(parser: &mut Parser<'_>, value: Expr) -> Read<Expr> {
    let negated = parser.eat("NOT");
    let is_symmetric = !parser.eat("BETWEEN ASYMMETRIC") && parser.eat("BETWEEN SYMMETRIC");
    Ok(match parser.parse_between(value, negated)? {
        Expr::Between { expr, negated, low, high } if is_symmetric => {
            Expr::Between { expr, negated, low: Box::new(Expr::UnaryOp { op: SYMMETRIC, expr: low }), high }
        }
        other => other,
    })
}

/// Reads the next operator if ANY, SOME or ALL follows it.
fn quantified_operator(parser: &mut Parser<'_>) -> Option<BinaryOperator> {
    // Where the symbol is, and how many tokens the operator has.
    let forms = [("OPERATOR ( pg_catalog .", (4, 6)), ("OPERATOR (", (2, 4)), ("NOT", (1, 2))];
    let (at, length) = forms.into_iter().find(|(start, _)| parser.sees(start)).map_or((0, 1), |(_, form)| form);
    if !is_any(&parser.peek_nth_token_ref(length).token, &["ANY", "SOME", "ALL"]) || !parser.sees_at(length + 1, "(") {
        return None;
    }
    let op = match &parser.peek_nth_token_ref(at).token {
        Token::Word(word) => match (word.keyword, parser.sees("NOT")) {
            (Keyword::LIKE, false) => BinaryOperator::PGLikeMatch,
            (Keyword::LIKE, true) => BinaryOperator::PGNotLikeMatch,
            (Keyword::ILIKE, false) => BinaryOperator::PGILikeMatch,
            (Keyword::ILIKE, true) => BinaryOperator::PGNotILikeMatch,
            _ => return None,
        },
        Token::Eq | Token::DoubleEq => BinaryOperator::Eq,
        Token::Neq => BinaryOperator::NotEq,
        Token::Lt => BinaryOperator::Lt,
        Token::LtEq => BinaryOperator::LtEq,
        Token::Gt => BinaryOperator::Gt,
        Token::GtEq => BinaryOperator::GtEq,
        other => BinaryOperator::Custom(other.to_string()),
    };
    (0..length).for_each(|_| parser.advance_token());
    Some(op)
}

fn quantified(parser: &mut Parser<'_>, left: Box<Expr>, compare_op: BinaryOperator) -> Read<Expr> {
    use BinaryOperator::{PGILikeMatch, PGLikeMatch, PGNotILikeMatch, PGNotLikeMatch};
    let (is_all, is_some) = (parser.sees("ALL"), parser.sees("SOME"));
    parser.advance_token();
    let right = Box::new(if sees_subquery(parser) {
        let (is_doubled, query) = (parser.sees("( ("), subquery(parser)?);
        // As an extension, the query of `LIKE ANY ((SELECT …))` gives the array.
        let is_like = matches!(compare_op, PGLikeMatch | PGNotLikeMatch | PGILikeMatch | PGNotILikeMatch);
        match is_like && is_doubled && matches!(*query.body, SetExpr::Select(_)) {
            true => Expr::Nested(Box::new(Expr::Subquery(query))),
            false => Expr::Subquery(query),
        }
    } else {
        parser.require("(")?;
        let array = parser.parse_expr()?;
        parser.require(")")?;
        array
    });
    Ok(if is_all { Expr::AllOp { left, compare_op, right } } else { Expr::AnyOp { left, compare_op, right, is_some } })
}
