//! LOOP, WHILE, FOR and FOREACH, and the statements that leave them.

use super::BlockParser;
use super::sql::{constant, read_expression};
use super::tree::{LoopControl, Name, StmtKind};
use crate::ast::Const;
use crate::diagnosis::syntax_error;
use proto::Result;

impl BlockParser<'_> {
    pub(super) fn repetition(&mut self) -> Result<StmtKind> {
        let head = Box::new(match () {
            () if self.cursor.eat("WHILE") => LoopControl::While(Some(self.expression(&["LOOP"])?)),
            () if self.cursor.eat("FOR") => self.for_head()?,
            () if self.cursor.eat("FOREACH") => {
                let into = self.list(Self::variable)?;
                let slice = if self.cursor.eat("SLICE") { self.cursor.integer().ok() } else { Some(0) };
                let slice = slice.ok_or_else(|| self.unexpected())?;
                self.expect("IN ARRAY")?;
                LoopControl::ForEachA { into, slice, array: self.expression(&["LOOP"])? }
            }
            () => LoopControl::While(None),
        });
        self.expect("LOOP")?;
        self.descend()?;
        let label = self.label.take();
        self.around.push((label.clone(), true));
        let body = self.stmts(&["END"])?;
        self.around.pop();
        self.depth -= 1;
        self.expect("END LOOP")?;
        self.skip_label(label.as_deref());
        Ok(StmtKind::Loop { label, head, body })
    }

    fn for_head(&mut self) -> Result<LoopControl> {
        let into = self.list(Self::variable)?;
        self.expect("IN")?;
        let (reverse, start) = (self.cursor.eat("REVERSE"), self.cursor.next);
        self.skip(|parser| parser.cursor.sees_any(&["LOOP", ".."]));
        let first = self.part_since(start);
        if self.cursor.eat("..") {
            let last = self.expression(&["BY", "LOOP"])?;
            let by = if self.cursor.eat("BY") {
                self.expression(&["LOOP"])?
            } else {
                constant(Const::Number("1".to_owned()))
            };
            let bounds = Box::new([read_expression(first), last, by]);
            return Ok(LoopControl::ForI { variable: only(&into, "integer")?, reverse, bounds });
        }
        self.cursor.next = start;
        if !self.cursor.sees_any(&["SELECT", "VALUES", "EXECUTE", "EXPLAIN"])
            && let Ok(call) = self.cursor_call()
            && self.cursor.sees("LOOP")
            && !reverse
        {
            return Ok(LoopControl::ForC { record: only(&into, "cursor")?, call });
        }
        if reverse {
            return Err(syntax_error("cannot specify REVERSE in query FOR loop"));
        }
        self.cursor.next = start;
        Ok(LoopControl::ForS { into, query: self.query(&["LOOP"])? })
    }

    pub(super) fn leave(&mut self, exits: bool) -> Result<StmtKind> {
        let label = if self.cursor.sees("WHEN") { None } else { self.optional_name() };
        let meant = self.around.iter().rfind(|(own, is_loop)| if label.is_some() { *own == label } else { *is_loop });
        match (meant.map(|(_, is_loop)| *is_loop), &label) {
            (None, None) if exits => Err(syntax_error("EXIT cannot be used outside a loop, unless it has a label")),
            (None, None) => Err(syntax_error("CONTINUE cannot be used outside a loop")),
            (None, Some(label)) => Err(syntax_error(format!(
                "there is no label \"{label}\" attached to any block or loop enclosing this statement"
            ))),
            (Some(false), Some(label)) if !exits => {
                Err(syntax_error(format!("block label \"{label}\" cannot be used in CONTINUE")))
            }
            _ => {
                let when = if self.cursor.eat("WHEN") { Some(self.expression(&[])?) } else { None };
                Ok(StmtKind::Exit { exits, label, when })
            }
        }
    }
}

/// The variable that a loop of this kind declares.
fn only(targets: &[Name], kind: &str) -> Result<String> {
    match <[String; 1]>::try_from(targets.concat()) {
        Ok([name]) => Ok(name),
        Err(_) => Err(syntax_error(format!("{kind} FOR loop must have only one target variable"))),
    }
}
