//! The grammar of PL/pgSQL. This file reads blocks and conditions. `declarations`, `loops` and `cursors` read what their names say,
//! `errors` reads RAISE and ASSERT, and `sql` the expressions and SQL statements within all of them.

mod cursors;
mod declarations;
mod errors;
mod loops;
mod sql;
mod tree;

pub use sql::Sql;
pub(crate) use sql::statement_tokens;
pub use tree::*;

use crate::ast::{Expr, ExprKind, Location, QualifiedName};
use crate::diagnosis::syntax_error;
use crate::lexer::{Kind, Lexer, Token};
use crate::parser::Parser;
use errors::failure;
use proto::{Error, Result, SqlState};
use std::ops::Range;
use std::sync::Arc;

/// Blocks, loops and conditions within each other.
const DEPTH_MAX: usize = 50;

/// # Errors
/// `42601` for what is no block, `0A000` for what is not served.
pub fn parse_block(text: &str) -> Result<Block> {
    parse_block_at(text, Location::default())
}

/// As [`parse_block`], for a text that begins at `start` of a statement. An error points into that statement.
pub fn parse_block_at(text: &str, start: Location) -> Result<Block> {
    read_block(text).map(|(block, _)| block).map_err(|error| Error {
        location: error.location.zip(start.offset()).map(|(at, start)| at + start as u32),
        position: None,
        ..error
    })
}

/// The bytes of a block that are expressions, types and statements in SQL. A text that is no block has none.
pub(crate) fn sql_parts(text: &str) -> Vec<Range<usize>> {
    read_block(text).map(|(_, parts)| parts).unwrap_or_default()
}

fn read_block(text: &str) -> Result<(Block, Vec<Range<usize>>)> {
    let tokens = Lexer::new(text).collect::<Vec<_>>();
    // Other mistakes in tokens count only when their expression is reached.
    if tokens.last().is_some_and(|last| last.kind == Kind::Unterminated) {
        crate::script::tokenize(text)?;
    }
    let mut parser = BlockParser::new(text, &tokens);
    let preferred = parser.options()?;
    parser.read_label()?;
    let block = Block { preferred, ..parser.block()? };
    parser.cursor.eat(";");
    if parser.is_done() { Ok((block, parser.parts)) } else { Err(parser.unexpected()) }
}

struct BlockParser<'a> {
    cursor: Parser<'a>,
    depth: usize,
    /// Of the statement that begins.
    label: Option<String>,
    /// The labels of the blocks and loops around this place, the innermost last, each with whether it is a loop.
    around: Vec<(Option<String>, bool)>,
    /// See [`sql_parts`].
    parts: Vec<Range<usize>>,
}

impl<'a> BlockParser<'a> {
    fn new(text: &'a str, tokens: &'a [Token<'a>]) -> BlockParser<'a> {
        BlockParser { cursor: Parser::new(text, tokens), depth: 0, label: None, around: Vec::new(), parts: Vec::new() }
    }

    fn unexpected(&self) -> Error {
        let found = if self.is_done() { "end of input".to_owned() } else { format!("\"{}\"", self.cursor.peek().text) };
        self.cursor.location().mark(syntax_error(format!("syntax error at or near {found} in a PL/pgSQL block")))
    }

    fn is_done(&self) -> bool {
        self.cursor.peek().kind == Kind::End
    }

    fn expect(&mut self, phrase: &str) -> Result<()> {
        phrase.split(' ').try_for_each(|word| self.cursor.require(word)).map_err(|_| self.unexpected())
    }

    fn take_assignment(&mut self) -> bool {
        self.cursor.eat(":=") || self.cursor.eat("=")
    }

    /// One or more, with commas between them.
    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.cursor.eat(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn name(&mut self) -> Result<String> {
        self.optional_name().ok_or_else(|| self.unexpected())
    }

    fn optional_name(&mut self) -> Option<String> {
        self.cursor.peek().is_name().then(|| self.cursor.name().ok())?
    }

    /// `a`, `r.b` or `$1`.
    fn variable(&mut self) -> Result<Name> {
        let mut parts = match self.cursor.peek().kind {
            Kind::Parameter => vec![self.cursor.advance().text.to_owned()],
            _ => vec![self.name()?],
        };
        while self.cursor.eat(".") {
            parts.push(self.name()?);
        }
        Ok(parts)
    }

    fn diagnostics_target(&mut self) -> Result<Name> {
        let variable = self.variable()?;
        self.take_assignment();
        Ok(variable)
    }

    /// The options that begin with `#`.
    fn options(&mut self) -> Result<Option<Preferred>> {
        let mut preferred = None;
        while self.cursor.eat("#") {
            match (self.name()?.as_str(), self.name()?.as_str()) {
                ("variable_conflict", "use_variable") => preferred = Some(Preferred::Variable),
                ("variable_conflict", "use_column") => preferred = Some(Preferred::Column),
                ("variable_conflict", "error") => preferred = None,
                (option, value) => {
                    return Err(Error::unsupported(format!("the option #{option} {value} of PL/pgSQL"))
                        .hint("Leave the line out. Only #variable_conflict has an effect."));
                }
            }
        }
        Ok(preferred)
    }

    fn descend(&mut self) -> Result<()> {
        self.depth += 1;
        match self.depth > DEPTH_MAX {
            true => Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, "a block with too many levels")),
            false => Ok(()),
        }
    }

    /// `<<name>>`.
    fn read_label(&mut self) -> Result<()> {
        self.label = None;
        if self.cursor.eat("<<") {
            self.label = Some(self.name()?);
            self.expect(">>")?;
        }
        Ok(())
    }

    /// END may repeat it.
    fn skip_label(&mut self, label: Option<&str>) {
        let start = self.cursor.next;
        if self.optional_name().as_deref() != label {
            self.cursor.next = start;
        }
    }

    fn block(&mut self) -> Result<Block> {
        self.descend()?;
        let label = self.label.take();
        let mut block = Block { label: label.clone(), ..Block::default() };
        if self.cursor.eat("DECLARE") {
            while !self.cursor.sees("BEGIN") {
                if !self.cursor.eat("DECLARE") {
                    block.declared.push(self.declaration()?);
                }
            }
        }
        self.around.push((label.clone(), false));
        self.expect("BEGIN")?;
        block.body = self.stmts(&["EXCEPTION", "END"])?;
        if self.cursor.eat("EXCEPTION") {
            while self.cursor.eat("WHEN") {
                let mut names = Vec::new();
                while names.is_empty() || self.cursor.eat("OR") {
                    let name = if self.cursor.eat("SQLSTATE") { self.constant() } else { self.optional_name() };
                    names.push(name.ok_or_else(|| self.unexpected())?);
                }
                self.expect("THEN")?;
                block.handlers.push((names, self.stmts(&["WHEN", "END"])?));
            }
        }
        self.expect("END")?;
        self.around.pop();
        self.skip_label(label.as_deref());
        self.depth -= 1;
        Ok(block)
    }

    fn stmts(&mut self, stops: &[&str]) -> Result<Vec<Stmt>> {
        let mut stmts = Vec::new();
        while !self.cursor.sees_any(stops) {
            if self.is_done() {
                return Err(self.unexpected());
            }
            self.read_label()?;
            let location = self.cursor.location();
            let kind = self.stmt().map_err(|error| location.mark(error))?;
            stmts.extend(kind.map(|kind| Stmt { kind, location }));
        }
        Ok(stmts)
    }

    /// `None` does nothing.
    fn stmt(&mut self) -> Result<Option<StmtKind>> {
        if self.cursor.sees_any(&["DECLARE", "BEGIN"]) {
            let block = self.block()?;
            self.expect(";")?;
            return Ok(Some(StmtKind::Block(block)));
        }
        let stmt = match () {
            // A variable may be called `open` or `close`.
            () if self.is_assignment() => Some(self.assignment()?),
            () if self.cursor.eat("NULL") => None,
            () if self.cursor.eat("IF") => return self.condition().map(Some),
            () if self.cursor.eat("CASE") => return self.case().map(Some),
            () if self.cursor.eat("ASSERT") => Some(self.assertion()?),
            () if self.cursor.sees_any(&["LOOP", "WHILE", "FOR", "FOREACH"]) => Some(self.repetition()?),
            () if self.cursor.eat("EXIT") => Some(self.leave(true)?),
            () if self.cursor.eat("CONTINUE") => Some(self.leave(false)?),
            () if self.cursor.eat("RETURN QUERY") => Some(StmtKind::ReturnQuery(self.query(&[])?)),
            () if self.cursor.eat("RETURN") => {
                let is_next = self.cursor.eat("NEXT");
                let has_value = !self.cursor.sees(";");
                let value = if has_value { Some(self.expression(&[])?) } else { None };
                Some(if is_next { StmtKind::ReturnNext(value) } else { StmtKind::Return(value) })
            }
            () if self.cursor.eat("RAISE") => Some(self.raise()?),
            () if self.cursor.eat("EXECUTE") => {
                let text = self.expression(&["INTO", "USING"])?;
                let (before, (into, strict)) = (self.using()?, self.targets()?);
                let using = if before.is_empty() { self.using()? } else { before };
                Some(StmtKind::ExecSql { query: Query::Text(text, using), into, strict })
            }
            () if self.cursor.eat("GET STACKED DIAGNOSTICS") => {
                Some(StmtKind::GetStackedDiag(self.list(|parser| Ok((parser.diagnostics_target()?, parser.name()?)))?))
            }
            () if self.cursor.eat("GET DIAGNOSTICS") || self.cursor.eat("GET CURRENT DIAGNOSTICS") => {
                let variable = self.diagnostics_target()?;
                if self.cursor.sees("PG_CONTEXT") {
                    return Err(Error::unsupported("PG_CONTEXT in GET DIAGNOSTICS")
                        .hint("Pass the caller's name as an argument."));
                }
                self.expect("ROW_COUNT")?;
                Some(StmtKind::GetDiag(variable))
            }
            () if self.cursor.sees_any(&["COMMIT", "ROLLBACK"]) => {
                let commits = self.cursor.eat("COMMIT") || !self.cursor.eat("ROLLBACK");
                let chain = !self.cursor.eat("AND NO CHAIN") && self.cursor.eat("AND CHAIN");
                Some(StmtKind::EndTransaction { commits, chain })
            }
            () if self.cursor.eat("OPEN") => Some(self.open()?),
            () if self.cursor.eat("FETCH") => Some(self.fetch(false)?),
            () if self.cursor.eat("MOVE") => Some(self.fetch(true)?),
            () if self.cursor.eat("CLOSE") => Some(StmtKind::Close(self.variable()?)),
            () => Some(self.statement()?),
        };
        self.expect(";")?;
        Ok(stmt)
    }

    fn condition(&mut self) -> Result<StmtKind> {
        self.descend()?;
        let mut branches = Vec::new();
        while branches.is_empty() || self.cursor.eat_any(&["ELSIF", "ELSEIF"]) {
            let condition = Some(self.expression(&["THEN"])?);
            self.expect("THEN")?;
            branches.push((condition, self.stmts(&["ELSIF", "ELSEIF", "ELSE", "END"])?));
        }
        if self.cursor.eat("ELSE") {
            branches.push((None, self.stmts(&["END"])?));
        }
        self.expect("END IF ;")?;
        self.depth -= 1;
        Ok(StmtKind::If(branches))
    }

    /// As IF; a value that is compared goes into a variable first.
    fn case(&mut self) -> Result<StmtKind> {
        self.descend()?;
        let location = self.cursor.location();
        let name = format!("operand of CASE {}", self.cursor.next);
        let value = if self.cursor.sees("WHEN") { None } else { Some(self.expression(&["WHEN"])?) };
        let mut branches = Vec::new();
        while self.cursor.eat("WHEN") {
            let condition = match value {
                Some(_) => is_among(&name, self.list(|parser| parser.item(&["THEN"]))?),
                None => self.expression(&["THEN"])?,
            };
            self.expect("THEN")?;
            branches.push((Some(condition), self.stmts(&["WHEN", "ELSE", "END"])?));
        }
        let none = || vec![failure(SqlState::CASE_NOT_FOUND, None, "case not found", location)];
        branches.push((None, if self.cursor.eat("ELSE") { self.stmts(&["END"])? } else { none() }));
        self.expect("END CASE ;")?;
        self.depth -= 1;
        let variable =
            value.map(|value| DeclKind::Variable { ty: VariableType::Inferred, value: Some(value), not_null: false });
        let declared = variable.map(|kind| DeclStmt { name, kind, location });
        Ok(StmtKind::Block(Block {
            declared: declared.into_iter().collect(),
            body: vec![Stmt { kind: StmtKind::If(branches), location }],
            ..Block::default()
        }))
    }
}

fn is_among(variable: &str, values: Vec<Expression>) -> Expression {
    let list = values.into_iter().map(|value| value.map(Arc::unwrap_or_clone)).collect::<Result<_>>()?;
    let arg = Box::new(Expr::new(ExprKind::ColumnRef(QualifiedName::of(&[variable])), Location::default()));
    Ok(Arc::new(Expr::new(ExprKind::In { arg, list, negated: false }, Location::default())))
}
