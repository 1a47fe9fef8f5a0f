//! The clauses of a SELECT. Most reserved words can also name a column or be a label, so the tokens after a word decide what it is.

use super::CONTINUATIONS;
use crate::ast::{DistinctClause, Expr, ExprKind, GroupClause, GroupingSet, ResTarget, SelectInto, SimpleSelect};
use crate::lexer::{Kind, Token};
use crate::parser::Parser;
use proto::Result;

/// The words that end a select list, besides [`CONTINUATIONS`].
const CLAUSES: &[&str] = &["FROM", "INTO", "WHERE", "GROUP", "HAVING", "WINDOW", "ON", "RETURNING", "WITH"];

fn is_clause(token: &Token) -> bool {
    token.is_any(CLAUSES) || token.is_any(CONTINUATIONS)
}

fn is_separator(token: &Token) -> bool {
    token.kind == Kind::End || token.is_any(&[",", ")", ";"])
}

fn ends_target(token: &Token) -> bool {
    is_separator(token) || is_clause(token)
}

impl Parser<'_> {
    pub(super) fn simple_select(&mut self) -> Result<Box<SimpleSelect>> {
        let mut select = Box::new(SimpleSelect { location: self.location(), ..SimpleSelect::default() });
        self.require("SELECT")?;
        select.distinct = self.distinct_clause()?;
        if !ends_target(self.peek()) || self.sees_reserved_column() {
            select.targets = self.list(Self::res_target)?;
        }
        select.into = self.after("INTO", Self::select_into)?;
        select.from = self.list_after("FROM", Self::table_ref)?;
        select.condition = self.expr_after("WHERE")?;
        select.group_by = self.after("GROUP BY", Self::group_clause)?;
        select.having = self.expr_after("HAVING")?;
        select.qualify = self.expr_after("QUALIFY")?;
        select.windows =
            self.list_after("WINDOW", |parser| Ok((parser.ident()?, parser.expect("AS", Self::window)?)))?;
        if select.qualify.is_none() {
            select.qualify = self.expr_after("QUALIFY")?;
        }
        Ok(select)
    }

    fn distinct_clause(&mut self) -> Result<Option<DistinctClause>> {
        if self.sees_any(&["ALL DISTINCT", "DISTINCT ALL"]) {
            self.stop()
        } else if self.eat("DISTINCT ON") {
            Ok(Some(DistinctClause::On(if self.eat("( )") { Vec::new() } else { self.enclosed(Self::expr)? })))
        } else {
            Ok((!self.eat("ALL") && self.eat("DISTINCT")).then_some(DistinctClause::Rows))
        }
    }

    /// `SELECT offset, …`
    fn sees_reserved_column(&self) -> bool {
        let continues_column = match self.peek_at(1) {
            next if next.is_any(&["+", "-"]) => !self.sees_any(&["WHERE", "HAVING"]),
            next if next.kind == Kind::Operator => !self.may_begin_operand(1) && !is_separator(self.peek_at(2)),
            next => next.is_any(&[",", ".", "::", "[", "AS", "FROM", "IS", "IN"]),
        };
        is_clause(self.peek()) && continues_column
    }

    pub(super) fn res_target(&mut self) -> Result<ResTarget> {
        let (location, begins_with_from) = (self.location(), self.sees("FROM"));
        let value =
            if self.eat_any(&["*", "( * )"]) { Expr::new(ExprKind::Star(None), location) } else { self.expr()? };
        if begins_with_from && value.as_name().is_some() {
            return self.stop();
        }
        let name = (self.eat("AS") || self.sees_label()).then(|| self.ident()).transpose()?;
        // A label after `*` names nothing.
        let is_list = matches!(value.kind, ExprKind::Star(_)) && !value.is_parenthesized;
        Ok(ResTarget { value, name: name.filter(|_| !is_list) })
    }

    /// Whether the next token names what stands before it, although there is no AS.
    pub(super) fn sees_label(&self) -> bool {
        let (word, next) = (self.peek(), self.peek_at(1));
        match word.kind {
            Kind::Word if word.is_any(&["WINDOW", "FOR", "ON"]) => is_separator(next) || next.is("FROM"),
            Kind::Word if word.is("QUALIFY") => ends_target(next),
            // The next element of a CREATE SCHEMA begins here.
            Kind::Word if word.is_any(&["CREATE", "GRANT"]) => {
                !(self.tokens[0].is("CREATE") && self.tokens[1].is("SCHEMA"))
            }
            Kind::Word => !is_clause(word),
            kind => matches!(kind, Kind::QuotedName | Kind::String),
        }
    }

    /// Whether the next word is the last of a select item, so that it is a label even if it could be an operator: `SELECT 1 like`.
    pub(in crate::parser) fn sees_last_word(&self) -> bool {
        let (next, after) = (self.peek_at(1), self.peek_at(2));
        if !is_clause(next) {
            return is_separator(next);
        }
        match next.text.to_ascii_uppercase().as_str() {
            "GROUP" | "ORDER" => after.is("BY"),
            "LIMIT" | "OFFSET" => {
                matches!(after.kind, Kind::Number | Kind::Parameter) || after.is_any(&["ALL", "NULL", "("])
            }
            "FETCH" => after.is_any(&["FIRST", "NEXT"]),
            "FOR" => after.is_any(&["UPDATE", "NO", "SHARE", "KEY", "READ"]),
            "WINDOW" => self.sees_at(3, "AS ("),
            "ON" => after.is("CONFLICT"),
            "WITH" => after.is_any(&["DATA", "NO", "CHECK", "CASCADED", "LOCAL"]),
            "UNION" | "INTERSECT" | "EXCEPT" => after.is_any(&["ALL", "DISTINCT", "SELECT", "VALUES", "TABLE", "("]),
            _ => true,
        }
    }

    fn select_into(&mut self) -> Result<SelectInto> {
        let mut temporary = false;
        // The table may be named `temp`.
        if !ends_target(self.peek_at(1)) && !self.sees_at(1, ".") {
            self.eat_any(&["LOCAL", "GLOBAL"]);
            temporary = self.eat_any(&["TEMP", "TEMPORARY"]);
            self.eat("UNLOGGED");
        }
        self.eat("TABLE");
        Ok(SelectInto { name: self.qualified_name()?, temporary })
    }

    fn group_clause(&mut self) -> Result<GroupClause> {
        if self.eat("ALL") && (ends_target(self.peek()) || self.sees("QUALIFY")) {
            return Ok(GroupClause::All);
        }
        Ok(GroupClause::Items { distinct: self.eat("DISTINCT"), items: self.list(Self::grouping_set)? })
    }

    fn grouping_set(&mut self) -> Result<GroupingSet> {
        if self.eat("( )") {
            Ok(GroupingSet::Empty)
        } else if self.eat("GROUPING SETS") {
            self.nested(|parser| parser.enclosed(Self::grouping_set)).map(GroupingSet::Sets)
        } else if self.sees_at(1, "(") && self.eat("ROLLUP") {
            self.enclosed(Self::expr).map(GroupingSet::Rollup)
        } else if self.sees_at(1, "(") && self.eat("CUBE") {
            self.enclosed(Self::expr).map(GroupingSet::Cube)
        } else {
            self.expr().map(GroupingSet::Simple)
        }
    }
}
