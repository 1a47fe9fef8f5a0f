//! INSERT, UPDATE, DELETE and MERGE.

use crate::ast::{
    Alias, DeleteStmt, Expr, ExprKind, Indices, InferClause, InsertStmt, Location, MergeAction, MergeStmt,
    MergeWhenClause, OnConflictClause, OverridingKind, RangeVar, SetClause, SetTarget, Statement, UpdateStmt,
    WithClause,
};
use crate::parser::Parser;
use proto::{Error, Result};

impl Parser<'_> {
    pub(super) fn write(&mut self, with: Option<WithClause>, location: Location) -> Result<Statement> {
        if self.eat("INSERT") {
            self.insert(with, location).map(Statement::Insert)
        } else if self.eat("UPDATE") {
            self.update(with, location).map(Statement::Update)
        } else if self.eat("DELETE FROM") {
            self.delete(with, location).map(Statement::Delete)
        } else {
            self.expect("MERGE", |parser| parser.merge(with, location)).map(Statement::Merge)
        }
    }

    fn insert(&mut self, with: Option<WithClause>, location: Location) -> Result<Box<InsertStmt>> {
        self.refuse_clause(&["OR"], "Write ON CONFLICT after the rows.")?;
        self.eat("INTO");
        self.next += usize::from(self.sees("TABLE") && !self.sees_at(1, "("));
        let mut relation = RangeVar::named(self.qualified_name()?);
        if self.eat("AS") || !self.sees_any(&["(", "VALUES", "SELECT", "WITH", "TABLE", "DEFAULT", "OVERRIDING"]) {
            relation.alias = Some(Alias { name: self.ident()?, columns: Vec::new() });
        }
        let columns = if self.sees_subquery() { Vec::new() } else { self.enclosed_if_any(Self::set_target)? };
        let overriding = self.choose(OverridingKind::PHRASES);
        let source = if columns.is_empty() && self.eat("DEFAULT VALUES") { None } else { Some(self.select_stmt()?) };
        let on_conflict = self.sees("ON CONFLICT").then(|| self.on_conflict()).transpose()?;
        let returning = self.list_after("RETURNING", Self::res_target)?;
        Ok(Box::new(InsertStmt { with, relation, columns, overriding, source, on_conflict, returning, location }))
    }

    fn on_conflict(&mut self) -> Result<OnConflictClause> {
        let location = self.location();
        self.require("ON CONFLICT")?;
        let infer = match self.sees("(") {
            true => Some(InferClause::Index {
                items: self.enclosed(Self::conflict_item)?,
                condition: self.expr_after("WHERE")?,
            }),
            false => self.after("ON CONSTRAINT", Self::qualified_name)?.map(InferClause::Constraint),
        };
        if self.eat("DO NOTHING") {
            return Ok(OnConflictClause { infer, set: Vec::new(), condition: None, location });
        }
        let set = self.expect("DO UPDATE", Self::set_clauses)?;
        Ok(OnConflictClause { infer, set, condition: self.expr_after("WHERE")?, location })
    }

    /// A single word is a column, even `user`.
    fn conflict_item(&mut self) -> Result<Expr> {
        let location = self.location();
        match self.peek_at(1).is_any(&[",", ")"]) {
            true => Ok(Expr::new(ExprKind::ColumnRef(self.qualified_name()?), location)),
            false => self.expr(),
        }
    }

    fn set_clauses(&mut self) -> Result<Vec<SetClause>> {
        self.require("SET")?;
        self.list(|parser| match parser.sees("(") {
            true => Ok(SetClause::Multiple(parser.enclosed(Self::qualified_name)?, parser.expect("=", Self::expr)?)),
            false => Ok(SetClause::Single(parser.set_target()?, parser.expect("=", Self::expr)?)),
        })
    }

    fn set_target(&mut self) -> Result<SetTarget> {
        let (name, mut subscripts) = (self.qualified_name()?, Vec::new());
        while self.sees("[") {
            // As an extension, DEFAULT stands for a bound that is left out.
            let is_given = |bound: &Expr| bound.kind != ExprKind::SetToDefault;
            subscripts.push(match self.indices()? {
                Indices::Slice(lower, upper) => Indices::Slice(lower.filter(is_given), upper.filter(is_given)),
                index => index,
            });
        }
        let mut fields = Vec::new();
        while !subscripts.is_empty() && self.eat(".") {
            fields.push(self.ident()?);
        }
        Ok(SetTarget { name, subscripts, fields })
    }

    /// The table of an UPDATE, DELETE or MERGE. `clause` is the word that follows it, and so is no alias.
    fn changed_relation(&mut self, clause: &str) -> Result<RangeVar> {
        let mut relation = self.relation_expr()?;
        self.refuse_partition_list()?;
        if !self.sees(clause) {
            relation.alias = self.alias()?;
        }
        self.skip_table_hints()?;
        self.refuse_clause(&["TABLESAMPLE"], "Choose the rows with a condition such as random() < 0.1.")?;
        Ok(relation)
    }

    fn where_or_current(&mut self) -> Result<Option<Expr>> {
        let location = self.location();
        match self.after("WHERE CURRENT OF", Self::ident)? {
            Some(cursor) => Ok(Some(Expr::new(ExprKind::CurrentOfExpr(cursor), location))),
            None => self.expr_after("WHERE"),
        }
    }

    fn update(&mut self, with: Option<WithClause>, location: Location) -> Result<Box<UpdateStmt>> {
        let (relation, set) = (self.changed_relation("SET")?, self.set_clauses()?);
        let (from, condition) = (self.list_after("FROM", Self::table_ref)?, self.where_or_current()?);
        let returning = self.list_after("RETURNING", Self::res_target)?;
        Ok(Box::new(UpdateStmt { with, relation, set, from, condition, returning, location }))
    }

    fn delete(&mut self, with: Option<WithClause>, location: Location) -> Result<Box<DeleteStmt>> {
        let (relation, using) = (self.changed_relation("USING")?, self.list_after("USING", Self::table_ref)?);
        let (condition, returning) = (self.where_or_current()?, self.list_after("RETURNING", Self::res_target)?);
        self.eat("LIMIT ALL");
        Ok(Box::new(DeleteStmt { with, relation, using, condition, returning, location }))
    }

    fn merge(&mut self, with: Option<WithClause>, location: Location) -> Result<Box<MergeStmt>> {
        self.eat("INTO");
        let (relation, source) = (self.changed_relation("USING")?, self.expect("USING", Self::table_ref)?);
        let (condition, mut clauses) = (self.expect("ON", Self::expr)?, Vec::new());
        while clauses.is_empty() || self.sees("WHEN") {
            clauses.push(self.merge_when_clause()?);
        }
        if self.sees("RETURNING") {
            return Err(Error::unsupported("RETURNING of a MERGE")
                .hint("Use INSERT … ON CONFLICT or UPDATE, which have RETURNING."));
        }
        Ok(Box::new(MergeStmt { with, relation, source, condition, clauses, location }))
    }

    fn merge_when_clause(&mut self) -> Result<MergeWhenClause> {
        if self.sees("WHEN NOT MATCHED BY SOURCE") {
            return Err(Error::unsupported("WHEN NOT MATCHED BY SOURCE")
                .hint("Change those rows with a separate UPDATE or DELETE … WHERE NOT EXISTS (…)."));
        }
        let (location, matched) = (self.location(), self.eat("WHEN MATCHED"));
        if !matched {
            self.require("WHEN NOT MATCHED")?;
            self.eat("BY TARGET");
        }
        let condition = self.expr_after("AND")?;
        let action = match matched {
            _ if self.eat("THEN DO NOTHING") => MergeAction::Nothing,
            true if self.eat("THEN DELETE") => MergeAction::Delete,
            true => MergeAction::Update(self.expect("THEN UPDATE", Self::set_clauses)?),
            false => self.expect("THEN INSERT", Self::merge_insert)?,
        };
        Ok(MergeWhenClause { matched, condition, action, location })
    }

    fn merge_insert(&mut self) -> Result<MergeAction> {
        let (columns, overriding) = (self.enclosed_if_any(Self::set_target)?, self.choose(OverridingKind::PHRASES));
        let values = match self.eat_any(&["VALUES ROW", "VALUES"]) {
            true => self.enclosed(Self::expr)?,
            false => self.require("DEFAULT VALUES").map(|()| Vec::new())?,
        };
        Ok(MergeAction::Insert { columns, overriding, values })
    }
}
