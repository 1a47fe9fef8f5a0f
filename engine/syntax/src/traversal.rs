//! The SEARCH and CYCLE clauses of a recursive query. sqlparser has no place for them, so their text travels as the name that
//! Hive writes after `FROM` there.

use crate::marks::TRAVERSAL;
use sqlparser::ast::{Cte, Expr, Ident};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

pub struct Traversal {
    pub search: Option<Search>,
    pub cycle: Option<Cycle>,
}

/// `SEARCH DEPTH FIRST BY a, b SET sequence`
pub struct Search {
    pub is_breadth_first: bool,
    pub by: Vec<Ident>,
    pub sequence: Ident,
}

/// `CYCLE a, b SET mark [TO 'Y' DEFAULT 'N'] USING path`
pub struct Cycle {
    pub by: Vec<Ident>,
    pub mark: Ident,
    pub values: Option<[Expr; 2]>,
    pub path: Ident,
}

impl Traversal {
    /// Reads the clauses that come next, if any.
    ///
    /// # Errors
    /// For a clause that is incomplete.
    pub fn parse(parser: &mut Parser<'_>) -> Result<Traversal, ParserError> {
        let search = take(parser, "search").then(|| search(parser)).transpose()?;
        Ok(Traversal { search, cycle: take(parser, "cycle").then(|| cycle(parser)).transpose()? })
    }

    /// The clauses of a query in WITH.
    ///
    /// # Errors
    /// `42601` if something else follows the query.
    pub fn of(cte: &Cte) -> proto::Result<Option<Traversal>> {
        let read = |name: &Ident| {
            let tokens = crate::bare_tokens(name.value.strip_prefix(TRAVERSAL)?).ok()?;
            Traversal::parse(&mut crate::parser_of(tokens.into_iter().map(TokenWithSpan::wrap).collect())).ok()
        };
        let error = || proto::Error::new(proto::SqlState::SYNTAX_ERROR, "syntax error at or near \"FROM\"");
        cte.from.as_ref().map(|name| read(name).ok_or_else(error)).transpose()
    }
}

fn search(parser: &mut Parser<'_>) -> Result<Search, ParserError> {
    let is_breadth_first = take(parser, "breadth");
    if !is_breadth_first && !take(parser, "depth") {
        return parser.expected("DEPTH or BREADTH", parser.peek_token());
    }
    parser.expect_keywords(&[Keyword::FIRST, Keyword::BY])?;
    let (by, sequence) = columns_and_name(parser)?;
    Ok(Search { is_breadth_first, by, sequence })
}

fn cycle(parser: &mut Parser<'_>) -> Result<Cycle, ParserError> {
    let ((by, mark), mut values) = (columns_and_name(parser)?, None);
    if parser.parse_keyword(Keyword::TO) {
        let marked = parser.parse_prefix()?;
        parser.expect_keyword_is(Keyword::DEFAULT)?;
        values = Some([marked, parser.parse_prefix()?]);
    }
    parser.expect_keyword_is(Keyword::USING)?;
    Ok(Cycle { by, mark, values, path: parser.parse_identifier()? })
}

fn columns_and_name(parser: &mut Parser<'_>) -> Result<(Vec<Ident>, Ident), ParserError> {
    let columns = parser.parse_comma_separated(Parser::parse_identifier)?;
    parser.expect_keyword_is(Keyword::SET)?;
    Ok((columns, parser.parse_identifier()?))
}

/// Not all of these words are keywords of sqlparser.
fn take(parser: &mut Parser<'_>, wanted: &str) -> bool {
    let is_next = matches!(&parser.peek_token_ref().token, Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted));
    if is_next {
        parser.advance_token();
    }
    is_next
}
