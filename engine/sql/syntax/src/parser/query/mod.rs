//! Queries and writes. This file has WITH, set operations, and the clauses that sort, limit and lock. `select` has the
//! clauses of a SELECT, `from` its relations, `values` has VALUES, and `write` has INSERT, UPDATE, DELETE and MERGE.

mod from;
mod select;
pub(super) mod values;
mod write;

use super::Parser;
use crate::ast::{
    CommonTableExpr, Const, CteCycleClause, CteSearchClause, Expr, ExprKind, Location, LockClauseStrength,
    LockWaitPolicy, LockingClause, SelectClause, SelectStmt, SetOperation, SetOperator, Statement, WithClause,
};
use proto::{Error, Result};

/// These may follow a query in parentheses, and make a larger query of it.
const CONTINUATIONS: &[&str] = &["UNION", "INTERSECT", "EXCEPT", "ORDER", "LIMIT", "OFFSET", "FETCH", "FOR"];
const WRITES: &[&str] = &["INSERT", "UPDATE", "DELETE", "MERGE"];

impl Parser<'_> {
    pub fn sees_preparable(&self) -> bool {
        self.peek().is_any(&["SELECT", "WITH", "VALUES", "TABLE", "("]) || self.peek().is_any(WRITES)
    }

    /// A query or a write. As an extension, a write may stand in parentheses too.
    pub fn preparable(&mut self) -> Result<Statement> {
        self.nested(|parser| {
            let (location, with) = (parser.location(), parser.with_clause()?);
            if parser.peek().is_any(WRITES) {
                return parser.write(with, location);
            }
            let first = match with.is_none() && parser.sees("(") {
                true => match parser.parenthesized(Self::preparable)? {
                    Statement::Select(query) => SelectClause::Parenthesized(query),
                    write => return Ok(write),
                },
                false => parser.select_clause()?,
            };
            parser.rest_of_query(with, first, location).map(Statement::Select)
        })
    }

    pub fn select_stmt(&mut self) -> Result<Box<SelectStmt>> {
        self.nested(|parser| {
            let (location, with, first) = (parser.location(), parser.with_clause()?, parser.select_clause()?);
            parser.rest_of_query(with, first, location)
        })
    }

    pub(super) fn subquery(&mut self) -> Result<Box<SelectStmt>> {
        self.parenthesized(Self::select_stmt)
    }

    /// Whether a query in parentheses comes next. `((SELECT 1) UNION …)` is one, and `((SELECT 1) + 1)` is not.
    pub(super) fn sees_subquery(&self) -> bool {
        let mut open = (0..).take_while(|at| self.sees_at(*at, "(")).count();
        // Unless a name follows, `table` and `with` are columns.
        let starts: &[&str] = match self.peek_at(open + 1).is_name() {
            true => &["SELECT", "WITH", "TABLE", "VALUES ROW"],
            false => &["SELECT", "VALUES ("],
        };
        if open == 0 || !starts.iter().any(|start| self.sees_at(open, start)) {
            return false;
        }
        let (mut at, mut depth) = (open, open);
        while open > 1 {
            match self.peek_at(at).text {
                "(" => depth += 1,
                ")" => depth -= 1,
                "" => return false,
                _ => {}
            }
            at += 1;
            if depth < open && !self.sees_at(at, ")") && !self.peek_at(at).is_any(CONTINUATIONS) {
                return false;
            }
            open = open.min(depth);
        }
        true
    }

    fn with_clause(&mut self) -> Result<Option<WithClause>> {
        let location = self.location();
        self.after("WITH", |parser| {
            let recursive = !parser.sees_any(&["RECURSIVE AS", "RECURSIVE ("]) && parser.eat("RECURSIVE");
            Ok(WithClause { recursive, ctes: parser.list(Self::common_table_expr)?, location })
        })
    }

    fn common_table_expr(&mut self) -> Result<CommonTableExpr> {
        let (name, columns) = (self.ident()?, self.enclosed_if_any(|parser| Ok(parser.alias_column()?.name))?);
        self.require("AS")?;
        let materialized = self.choose([("MATERIALIZED", true), ("NOT MATERIALIZED", false)]);
        let query = self.parenthesized(Self::preparable)?;
        let (search, cycle) = (self.after("SEARCH", Self::search_clause)?, self.after("CYCLE", Self::cycle_clause)?);
        Ok(CommonTableExpr { name, columns, materialized, query, search, cycle })
    }

    fn search_clause(&mut self) -> Result<CteSearchClause> {
        let is_breadth_first = self.eat("BREADTH");
        self.require(if is_breadth_first { "FIRST BY" } else { "DEPTH FIRST BY" })?;
        Ok(CteSearchClause {
            is_breadth_first,
            by: self.list(Self::ident)?,
            sequence: self.expect("SET", Self::ident)?,
        })
    }

    fn cycle_clause(&mut self) -> Result<CteCycleClause> {
        let (by, mark) = (self.list(Self::ident)?, self.expect("SET", Self::ident)?);
        let values = self.after("TO", |parser| Ok([parser.expr()?, parser.expect("DEFAULT", Self::expr)?]))?;
        Ok(CteCycleClause { by, mark, values, path: self.expect("USING", Self::ident)? })
    }

    /// An operand of a set operation.
    fn select_clause(&mut self) -> Result<SelectClause> {
        if self.sees("SELECT") {
            self.simple_select().map(SelectClause::Select)
        } else if self.sees("VALUES") {
            self.values().map(SelectClause::Values)
        } else if self.eat("TABLE") {
            self.relation_expr().map(SelectClause::all_of)
        } else {
            self.refuse_clause(&["VALUE"], "Write VALUES.")?;
            self.subquery().map(SelectClause::Parenthesized)
        }
    }

    fn rest_of_query(
        &mut self,
        with: Option<WithClause>,
        first: SelectClause,
        location: Location,
    ) -> Result<Box<SelectStmt>> {
        let mut query = Box::new(SelectStmt { with, ..SelectStmt::new(self.set_operations(first, false)?, location) });
        query.order_by = self.list_after("ORDER BY", Self::sort_by)?;
        self.limits_and_locks(&mut query)?;
        // Further parentheses around a query mean nothing.
        if query.is_bare()
            && let SelectClause::Parenthesized(inner) = query.body
        {
            return Ok(inner);
        }
        Ok(query)
    }

    /// INTERSECT binds more tightly than UNION and EXCEPT.
    fn set_operations(&mut self, mut left: SelectClause, only_intersections: bool) -> Result<SelectClause> {
        while (!only_intersections || self.sees("INTERSECT"))
            && let (location, Some(op)) = (self.location(), self.choose(SetOperator::PHRASES))
        {
            self.grow()?;
            let all = !self.eat("DISTINCT") && self.eat("ALL");
            let (by_name, mut right) = (op == SetOperator::Union && self.eat("BY NAME"), self.select_clause()?);
            if op != SetOperator::Intersect {
                right = self.set_operations(right, true)?;
            }
            left = SelectClause::SetOperation(Box::new(SetOperation { left, op, all, by_name, right, location }));
        }
        Ok(left)
    }

    fn limits_and_locks(&mut self, query: &mut SelectStmt) -> Result<()> {
        loop {
            let location = self.location();
            if query.limit.is_none() && self.eat("LIMIT") {
                query.limit = (!self.eat("ALL")).then(|| self.expr()).transpose()?;
            } else if query.limit.is_none() && self.eat("FETCH") {
                query.limit = Some(self.fetched_count()?);
                query.with_ties = !self.eat("ONLY") && self.eat("WITH TIES");
                self.eat("LIMIT ALL");
            } else if query.offset.is_none() && self.eat("OFFSET") {
                query.offset = Some(self.expr()?);
                self.eat_any(&["ROW", "ROWS"]);
            } else if let Some(strength) = self.choose(LockClauseStrength::PHRASES) {
                let (relations, wait) =
                    (self.list_after("OF", Self::qualified_name)?, self.choose(LockWaitPolicy::PHRASES));
                query.locks.push(LockingClause { strength, relations, wait, location });
            } else if !self.eat_any(&["FOR READ ONLY", "FOR BROWSE"]) {
                return Ok(());
            }
        }
    }

    fn fetched_count(&mut self) -> Result<Expr> {
        self.eat_any(&["FIRST", "NEXT"]);
        let count = match self.sees_any(&["ROW", "ROWS"]) {
            true => Expr::new(ExprKind::Const(Const::Number("1".to_owned())), self.location()),
            false => self.expr()?,
        };
        if self.sees("PERCENT") {
            return Err(Error::unsupported("FETCH FIRST with PERCENT")
                .hint("Compute the number of rows in a subquery: LIMIT (SELECT count(*) / 10 FROM …)."));
        }
        self.eat_any(&["ROW", "ROWS"]);
        Ok(count)
    }
}
