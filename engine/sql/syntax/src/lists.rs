//! Lists that stand in the text of an option, such as `timescaledb.compress_orderby`. Each function fails on a syntax error.

use crate::ast::{Ident, SortBy};
use crate::parser::Parser;
use proto::Result;

/// `a, b`
pub fn names(text: &str) -> Result<Vec<Ident>> {
    list(text, |parser| parser.ident())
}

/// `a DESC, b NULLS FIRST`
pub fn orderings(text: &str) -> Result<Vec<SortBy>> {
    list(text, |parser| parser.sort_by())
}

/// `minmax(a), bloom(b, c)`
pub fn calls(text: &str) -> Result<Vec<(String, Vec<Ident>)>> {
    list(text, |parser| Ok((parser.ident()?.folded(), parser.enclosed(Parser::ident)?)))
}

fn list<T>(text: &str, item: fn(&mut Parser) -> Result<T>) -> Result<Vec<T>> {
    if text.trim().is_empty() { Ok(Vec::new()) } else { crate::script::read(text, |parser| parser.list(item)) }
}
