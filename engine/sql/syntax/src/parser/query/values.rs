//! VALUES. Programs send thousands of rows of constants, so such rows are built straight from the lexer, and their tokens are never
//! stored. That halves the time. The parser finds the rows when it comes to their keyword.

use crate::ast::{Const, Expr, ExprKind, Location};
use crate::lexer::{Kind, Lexer};
use crate::parser::Parser;
use proto::Result;
use std::collections::BTreeMap;

/// The first rows of each VALUES, by the offset of that word. A list is empty once the parser has taken it.
pub(crate) type LeadingRows = BTreeMap<usize, Vec<Vec<Expr>>>;

/// Takes rows from the lexer for as long as they have only constants and a comma follows them.
pub(crate) fn constant_rows(lexer: &mut Lexer) -> Vec<Vec<Expr>> {
    let (mut rows, mut ahead) = (Vec::new(), lexer.clone());
    while let Some(row) = constant_row(&mut ahead, rows.last().map_or(0, Vec::len)) {
        rows.push(row);
        lexer.clone_from(&ahead);
    }
    rows
}

fn constant_row(lexer: &mut Lexer, width: usize) -> Option<Vec<Expr>> {
    let mut row = Vec::with_capacity(width);
    while lexer.eat(if row.is_empty() { b'(' } else { b',' }) {
        let token = lexer.next()?;
        let constant = match token.kind {
            Kind::Number => Const::Number(token.digits()),
            Kind::String => Const::String(token.value().ok()?),
            _ if token.is("-") => {
                Const::Number(["-", &lexer.next().filter(|it| it.kind == Kind::Number)?.digits()].concat())
            }
            _ if token.is("NULL") => Const::Null,
            _ if token.is("TRUE") || token.is("FALSE") => Const::Boolean(token.is("TRUE")),
            _ => return None,
        };
        row.push(Expr::new(ExprKind::Const(constant), Location::at(token.start)));
    }
    (!row.is_empty() && lexer.eat(b')') && lexer.eat(b',')).then_some(row)
}

impl Parser<'_> {
    pub(super) fn values(&mut self) -> Result<Vec<Vec<Expr>>> {
        let keyword = self.advance();
        let mut rows = match self.leading_rows.get_mut(&keyword.start).map(std::mem::take) {
            Some(taken_before) if taken_before.is_empty() => return self.stop(),
            rows => rows.unwrap_or_default(),
        };
        rows.append(&mut self.list(|parser| {
            parser.eat("ROW");
            parser.enclosed(Self::expr)
        })?);
        Ok(rows)
    }
}
