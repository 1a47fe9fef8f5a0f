//! The constraints of columns, tables and domains.

use crate::ast::{
    ConstrType, Constraint, ConstraintAttributes, Exclusion, ExprKind, ForeignKey, Ident, KeyAction, KeyMatch,
};
use crate::parser::{Parser, ignored};
use proto::{Error, Result};

impl Parser<'_> {
    pub(super) fn column_constraints(&mut self, column: &Ident) -> Result<Vec<Constraint>> {
        let mut constraints = Vec::new();
        loop {
            self.skip_bytewise_collation();
            self.eat_any(&["COMPRESSION pglz", "COMPRESSION lz4", "COMPRESSION DEFAULT"]);
            self.skip_key_storage()?;
            let (location, name) = (self.location(), self.after("CONSTRAINT", Self::ident)?);
            self.skip_bytewise_collation();
            if self.skip_ignored("COLLATE") {
                self.qualified_name()?;
            } else if let Some(kind) = self.column_constraint(column)? {
                let attributes = self.attributes_of(&kind)?;
                if attributes.not_valid {
                    return self.stop();
                }
                constraints.push(Constraint { name, kind, attributes, location });
            } else if name.is_some() {
                return self.stop();
            } else {
                self.skip_clauses(ignored::AFTER_COLUMN)?;
                if !self.sees("GENERATED") {
                    return Ok(constraints);
                }
            }
        }
    }

    fn column_constraint(&mut self, column: &Ident) -> Result<Option<ConstrType>> {
        let key =
            |is_primary, nulls_distinct| ConstrType::Key { is_primary, columns: vec![column.clone()], nulls_distinct };
        Ok(Some(match () {
            () if self.eat("NOT NULL") => ConstrType::NotNull,
            () if self.eat("NULL") => ConstrType::Null,
            () if self.eat("DEFAULT") => ConstrType::Default(self.default_expr()?),
            () if self.eat("PRIMARY KEY") => key(true, true),
            () if self.eat("UNIQUE") => key(false, self.nulls_distinct()),
            () if self.eat("CHECK") => ConstrType::Check(self.parenthesized(Self::expr)?),
            () if self.sees("REFERENCES") => self.references(vec![column.clone()])?,
            () if self.eat("GENERATED ALWAYS AS (") => {
                let value = self.expr()?;
                self.require(") STORED")?;
                ConstrType::Generated(value)
            }
            () if self.eat("GENERATED") => {
                ConstrType::Identity { always: self.generated_when()?, options: self.identity_options()? }
            }
            () => return Ok(None),
        }))
    }

    /// Whether it says ALWAYS rather than BY DEFAULT.
    pub(super) fn generated_when(&mut self) -> Result<bool> {
        self.one_of([("ALWAYS", true), ("BY DEFAULT", false)])
    }

    pub(super) fn sees_table_constraint(&self) -> bool {
        self.sees_any(&["CONSTRAINT", "PRIMARY", "UNIQUE", "FOREIGN", "CHECK", "EXCLUDE USING", "EXCLUDE ("])
    }

    pub(super) fn table_constraint(&mut self) -> Result<Constraint> {
        let (location, name) = (self.location(), self.after("CONSTRAINT", Self::ident)?);
        let kind = match () {
            () if self.eat("CHECK") => ConstrType::Check(self.parenthesized(Self::expr)?),
            () if self.eat("PRIMARY KEY") => self.table_key(true)?,
            () if self.eat("UNIQUE") => self.table_key(false)?,
            () if self.eat("FOREIGN KEY") => {
                self.skip_index_name()?;
                let columns = self.enclosed(Self::ident)?;
                self.references(columns)?
            }
            () => ConstrType::Exclusion(self.expect("EXCLUDE", Self::exclusion)?),
        };
        Ok(Constraint { name, attributes: self.attributes_of(&kind)?, kind, location })
    }

    fn table_key(&mut self, is_primary: bool) -> Result<ConstrType> {
        let nulls_distinct = is_primary || self.nulls_distinct();
        if self.sees("USING INDEX") {
            return Err(Error::unsupported("a constraint USING INDEX")
                .hint("Drop the index, and list the columns in the constraint."));
        }
        self.skip_index_name()?;
        let columns = self.enclosed(Self::key_column)?;
        self.include()?;
        while !self.sees("USING INDEX") && self.skip_clause(ignored::OF_INDEX)? {}
        Ok(ConstrType::Key { is_primary, columns, nulls_distinct })
    }

    /// As an extension, it may have an order, like an element of an index.
    fn key_column(&mut self) -> Result<Ident> {
        if self.peek().is_name() && self.peek_at(1).is_any(&[",", ")"]) {
            return self.ident();
        }
        match self.index_element()?.expr.kind {
            ExprKind::ColumnRef(name) if name.0.len() == 1 => Ok(name.last().clone()),
            _ => Err(Error::unsupported("a unique key over an expression")
                .hint("Use CREATE UNIQUE INDEX, which takes expressions.")),
        }
    }

    /// MySQL names the index of a key before its columns.
    fn skip_index_name(&mut self) -> Result<()> {
        if !self.sees_any(&["(", "KEY", "INDEX"]) {
            self.ident()?;
            self.ignored("the name of a key's index");
        }
        self.skip_clauses(ignored::OF_INDEX)
    }

    fn skip_key_storage(&mut self) -> Result<()> {
        self.eat("NULLS DISTINCT");
        if self.sees("WITH (") {
            self.storage_options()?;
        }
        self.eat("USING INDEX TABLESPACE pg_default");
        Ok(())
    }

    pub(super) fn nulls_distinct(&mut self) -> bool {
        self.eat("NULLS DISTINCT") || !self.eat("NULLS NOT DISTINCT")
    }

    pub(super) fn include(&mut self) -> Result<Vec<Ident>> {
        if self.eat("INCLUDE") { self.enclosed(Self::ident) } else { Ok(Vec::new()) }
    }

    fn references(&mut self, columns: Vec<Ident>) -> Result<ConstrType> {
        let (table, referred_columns) =
            (self.expect("REFERENCES", Self::object_name)?, self.enclosed_if_any(Self::ident)?);
        let mut key =
            ForeignKey { columns, table, referred_columns, match_kind: None, on_delete: None, on_update: None };
        loop {
            if key.match_kind.is_none() && self.eat("MATCH") {
                key.match_kind = Some(self.one_of(KeyMatch::PHRASES)?);
            } else if key.on_delete.is_none() && self.eat("ON DELETE") {
                key.on_delete = Some(self.one_of(KeyAction::PHRASES)?);
            } else if key.on_update.is_none() && self.eat("ON UPDATE") {
                key.on_update = Some(self.one_of(KeyAction::PHRASES)?);
            } else {
                return Ok(ConstrType::Foreign(key));
            }
        }
    }

    fn exclusion(&mut self) -> Result<Exclusion> {
        let method = self.after("USING", Self::ident)?;
        let elements = self.enclosed(|parser| Ok((parser.index_element()?, parser.expect("WITH", Self::operator)?)))?;
        let include = self.include()?;
        self.skip_key_storage()?;
        let predicate = self.after("WHERE", |parser| parser.parenthesized(Self::expr))?;
        Ok(Exclusion { method, elements, include, predicate })
    }

    fn attributes_of(&mut self, kind: &ConstrType) -> Result<ConstraintAttributes> {
        self.skip_key_storage()?;
        let attributes = self.constraint_attributes();
        let is_possible = match kind {
            ConstrType::Check(_) => !attributes.may_be_deferred(),
            ConstrType::Key { .. } | ConstrType::Foreign(_) | ConstrType::Exclusion(_) => !attributes.no_inherit,
            _ => attributes == ConstraintAttributes::default(),
        };
        if is_possible { Ok(attributes) } else { self.stop() }
    }

    pub(super) fn constraint_attributes(&mut self) -> ConstraintAttributes {
        let (mut deferrable, mut deferred, mut not_valid, mut no_inherit) = (None, None, false, false);
        loop {
            let start = self.next;
            deferrable = deferrable.or_else(|| self.choose([("DEFERRABLE", true), ("NOT DEFERRABLE", false)]));
            deferred = deferred.or_else(|| self.choose([("INITIALLY DEFERRED", true), ("INITIALLY IMMEDIATE", false)]));
            not_valid |= self.eat("NOT VALID");
            no_inherit |= self.eat("NO INHERIT");
            self.eat("ENFORCED");
            self.skip_ignored("NOT ENFORCED");
            if self.next == start {
                let (deferrable, initially_deferred) = (deferrable == Some(true), deferred == Some(true));
                return ConstraintAttributes { deferrable, initially_deferred, not_valid, no_inherit };
            }
        }
    }
}
