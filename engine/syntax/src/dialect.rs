//! sqlparser's dialect for PostgreSQL, corrected where it cuts operators and ranks them differently from PostgreSQL. Its
//! hooks lead to our own reader.

use crate::read::{self, Cursor, Read};
use sqlparser::ast::{ColumnOption, Expr, Statement, UnaryOperator};
use sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;
use std::any::TypeId;

const BASE: PostgreSqlDialect = PostgreSqlDialect {};

/// The dialect in which all SQL is read.
#[derive(Debug)]
pub(super) struct Postgres;

macro_rules! delegate_flags {
    ($($flag:ident)*) => {
        $(fn $flag(&self) -> bool { BASE.$flag() })*
    };
}

impl Dialect for Postgres {
    /// The parser asks for the type of its dialect to enable PostgreSQL's syntax.
    fn dialect(&self) -> TypeId {
        BASE.dialect()
    }

    /// A sign or a comment ends an operator: `x>-5` compares with -5. The reader puts `-|-` together again.
    fn is_custom_operator_part(&self, ch: char) -> bool {
        !matches!(ch, '+' | '-' | '/') && BASE.is_custom_operator_part(ch)
    }

    /// A sign binds more tightly than `^`, and the other prefix operators more loosely than `+`.
    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        if is_at_keyword_as_name(parser) {
            return Some(parser.parse_identifier().map(Expr::Identifier));
        }
        let (op, operand_above) = match parser.peek_token_ref().token {
            Token::Minus => (UnaryOperator::Minus, Precedence::AtTz),
            Token::Plus => (UnaryOperator::Plus, Precedence::AtTz),
            Token::Tilde => (UnaryOperator::BitwiseNot, Precedence::PgOther),
            Token::AtSign => (UnaryOperator::PGAbs, Precedence::PgOther),
            Token::PGSquareRoot => (UnaryOperator::PGSquareRoot, Precedence::PgOther),
            Token::PGCubeRoot => (UnaryOperator::PGCubeRoot, Precedence::PgOther),
            _ => return read::prefix(parser),
        };
        parser.advance_token();
        let operand = parser.parse_subexpr(self.prec_value(operand_above));
        Some(operand.map(|operand| Expr::UnaryOp { op, expr: Box::new(operand) }))
    }

    fn parse_infix(&self, parser: &mut Parser<'_>, expr: &Expr, _precedence: u8) -> Option<Read<Expr>> {
        read::infix(parser, expr)
    }

    fn parse_statement(&self, parser: &mut Parser<'_>) -> Option<Read<Statement>> {
        read::statement(parser)
    }

    fn parse_column_option(&self, parser: &mut Parser<'_>) -> Read<Option<Read<Option<ColumnOption>>>> {
        read::skip_storage(parser).map(|()| None)
    }

    /// The operators that match patterns rank with `||`, not with `=`.
    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        if is_at_false_operator(parser) {
            return Some(Ok(self.prec_unknown()));
        }
        if parser.sees("ISNULL") {
            return Some(Ok(self.prec_value(Precedence::Is)));
        }
        let matches_pattern = matches!(
            parser.peek_token_ref().token,
            Token::Tilde
                | Token::TildeAsterisk
                | Token::ExclamationMarkTilde
                | Token::ExclamationMarkTildeAsterisk
                | Token::DoubleTilde
                | Token::DoubleTildeAsterisk
                | Token::ExclamationMarkDoubleTilde
                | Token::ExclamationMarkDoubleTildeAsterisk
        );
        match matches_pattern {
            true => Some(Ok(self.prec_value(Precedence::PgOther))),
            false => BASE.get_next_precedence(parser),
        }
    }

    fn supports_named_fn_args_with_assignment_operator(&self) -> bool {
        true
    }

    /// A subscript is read up to an operator that ranks with the colon, and may be any expression.
    fn prec_value(&self, precedence: Precedence) -> u8 {
        if matches!(precedence, Precedence::Colon) { self.prec_unknown() } else { BASE.prec_value(precedence) }
    }

    fn identifier_quote_style(&self, identifier: &str) -> Option<char> {
        BASE.identifier_quote_style(identifier)
    }

    fn is_delimited_identifier_start(&self, ch: char) -> bool {
        BASE.is_delimited_identifier_start(ch)
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        BASE.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        BASE.is_identifier_part(ch)
    }

    fn is_reserved_for_identifier(&self, keyword: Keyword) -> bool {
        BASE.is_reserved_for_identifier(keyword)
    }

    fn is_table_alias(&self, _keyword: &Keyword, parser: &mut Parser<'_>) -> bool {
        read::is_table_alias(parser)
    }

    fn is_column_alias(&self, _keyword: &Keyword, parser: &mut Parser<'_>) -> bool {
        read::is_label(parser)
    }

    // Every flag that `PostgreSqlDialect` sets, except those for XML. Compare the list with its source when sqlparser is upgraded.
    delegate_flags!(
        allow_extract_custom allow_extract_single_quotes
        supports_alter_column_type_using supports_alter_user_as_alter_role supports_array_typedef_with_brackets
        supports_bitwise_shift_operators supports_comma_separated_trim supports_comment_on
        supports_comment_optimizer_hint supports_create_index_with_clause supports_create_table_like_parenthesized
        supports_empty_projections supports_exclude_constraint supports_explain_with_utility_options
        supports_factorial_operator supports_filter_during_aggregation supports_geometric_types supports_group_by_expr
        supports_insert_table_alias supports_interval_options supports_left_associative_joins_without_parens
        supports_listen_notify supports_load_extension supports_named_fn_args_with_colon_operator
        supports_named_fn_args_with_expr_name supports_nested_comments supports_notnull_operator
        supports_numeric_literal_underscores supports_order_by_using_operator supports_select_wildcard_with_alias
        supports_set_names supports_string_escape_constant supports_unicode_string_literal
    );
}

/// Whether `exists`, `trim` or `interval` comes next and names a column. sqlparser would read `interval FROM` as an interval.
fn is_at_keyword_as_name(parser: &Parser<'_>) -> bool {
    let Token::Word(word) = &parser.peek_token_ref().token else { return false };
    match word.keyword {
        Keyword::EXISTS | Keyword::TRIM => parser.peek_nth_token_ref(1).token != Token::LParen,
        Keyword::INTERVAL => matches!(parser.peek_nth_token_ref(1).token, Token::Word(_) | Token::Plus | Token::Minus),
        _ => false,
    }
}

/// Whether sqlparser would take the next token for an operator although the expression ends there, as in `SELECT 1 like, …`.
fn is_at_false_operator(parser: &Parser<'_>) -> bool {
    let Token::Word(word) = &parser.peek_token_ref().token else {
        return parser.peek_token_ref().token == Token::Assignment;
    };
    match word.keyword {
        Keyword::DIV | Keyword::GLOB | Keyword::MATCH | Keyword::REGEXP | Keyword::RLIKE => true,
        Keyword::SIMILAR => !parser.sees_at(1, "TO"),
        Keyword::OPERATOR => !parser.sees_at(1, "("),
        _ if parser.sees_any(&["ISNULL", "NOTNULL"]) => false,
        _ => read::sees_last_word(parser),
    }
}
