//! Enums, ranges, composite types, domains and sequences.

use crate::ast::{
    AttributeChange, AttributeType, CreateDomainStmt, DdlStmt, DefElem, DomainChange, EnumChange, QualifiedName,
    SeqOptElem, SeqOptions,
};
use crate::parser::Parser;
use proto::Result;
use types::PgType;

impl Parser<'_> {
    pub(super) fn create_type(&mut self) -> Result<DdlStmt> {
        let name = self.object_name()?;
        if self.eat("AS ENUM") {
            return Ok(DdlStmt::CreateEnum { name, labels: self.enclosed_or_empty(Self::text)? });
        }
        if self.sees("AS (") {
            self.require("AS")?;
            let attributes = self.enclosed_or_empty(|parser| Ok((parser.ident()?, parser.attribute_type()?)))?;
            return Ok(DdlStmt::CompositeType { name, attributes });
        }
        self.require("AS RANGE")?;
        let options = self.enclosed_or_empty(|parser| {
            Ok(DefElem {
                location: parser.location(),
                name: parser.name()?,
                value: parser.expect("=", Self::type_name)?,
            })
        })?;
        Ok(DdlStmt::CreateRange { name, options })
    }

    fn attribute_type(&mut self) -> Result<AttributeType> {
        Ok(AttributeType { type_name: self.bare_type_name()?, collation: self.after("COLLATE", Self::qualified_name)? })
    }

    pub(super) fn alter_type(&mut self, name: QualifiedName) -> Result<DdlStmt> {
        Ok(match self.sees_at(1, "ATTRIBUTE") {
            true => DdlStmt::AlterCompositeType { name, changes: self.list(Self::attribute_change)? },
            false => DdlStmt::AlterEnum { name, change: self.enum_change()? },
        })
    }

    fn attribute_change(&mut self) -> Result<AttributeChange> {
        let change = match () {
            () if self.eat("ADD ATTRIBUTE") => AttributeChange::Add(self.ident()?, self.attribute_type()?),
            () if self.eat("DROP ATTRIBUTE") => {
                AttributeChange::Drop { if_exists: self.eat("IF EXISTS"), name: self.ident()? }
            }
            () if self.eat("RENAME ATTRIBUTE") => {
                AttributeChange::Rename { old: self.ident()?, new: self.expect("TO", Self::ident)? }
            }
            () => {
                let name = self.expect("ALTER ATTRIBUTE", Self::ident)?;
                self.eat("SET DATA");
                AttributeChange::SetType(name, self.expect("TYPE", Self::attribute_type)?)
            }
        };
        // It concerns typed tables, which do not exist.
        self.cascade();
        Ok(change)
    }

    pub(super) fn domain_change(&mut self) -> Result<DomainChange> {
        Ok(match () {
            () if self.eat("SET DEFAULT") => DomainChange::Default(Some(Box::new(self.expr()?))),
            () if self.eat("DROP DEFAULT") => DomainChange::Default(None),
            () if self.eat("ADD") => DomainChange::AddConstraint(Box::new(self.table_constraint()?)),
            () if self.eat("DROP CONSTRAINT") => {
                let (if_exists, name) = (self.eat("IF EXISTS"), self.ident()?);
                // Nothing can depend on it.
                self.cascade();
                DomainChange::DropConstraint { name, if_exists }
            }
            () if self.eat("VALIDATE CONSTRAINT") => DomainChange::ValidateConstraint(self.ident()?),
            () if self.eat("RENAME CONSTRAINT") => {
                DomainChange::RenameConstraint { old: self.ident()?, new: self.expect("TO", Self::ident)? }
            }
            () => DomainChange::NotNull(self.one_of([("SET NOT NULL", true), ("DROP NOT NULL", false)])?),
        })
    }

    fn enum_change(&mut self) -> Result<EnumChange> {
        if self.eat("RENAME VALUE") {
            return Ok(EnumChange::Rename { old: self.text()?, new: self.expect("TO", Self::text)? });
        }
        self.require("ADD VALUE")?;
        let (if_not_exists, label) = (self.eat("IF NOT EXISTS"), self.text()?);
        let is_after = self.choose([("BEFORE", false), ("AFTER", true)]);
        let neighbor = is_after.map(|_| self.text()).transpose()?.zip(is_after);
        Ok(EnumChange::Add { label, if_not_exists, neighbor })
    }

    pub(super) fn create_domain(&mut self) -> Result<DdlStmt> {
        let name = self.object_name()?;
        self.eat("AS");
        let (type_name, mut collation) = (self.bare_type_name()?, None);
        let mut constraints = self.column_constraints(name.last(), &mut collation)?;
        // As an extension, commas may separate the constraints.
        while self.eat(",") {
            constraints.extend(self.column_constraints(name.last(), &mut collation)?);
        }
        Ok(DdlStmt::CreateDomain(CreateDomainStmt { name, type_name, collation, constraints }))
    }

    pub(super) fn alter_sequence(&mut self, name: QualifiedName, if_exists: bool) -> Result<DdlStmt> {
        let options = match () {
            () if self.is_at_end() => return self.stop(),
            // All sequences are logged.
            () if self.eat_any(&["SET LOGGED", "SET UNLOGGED"]) => SeqOptions::default(),
            () => self.sequence_options()?,
        };
        Ok(DdlStmt::AlterSeq { name, if_exists, options })
    }

    pub(super) fn sequence_options(&mut self) -> Result<SeqOptions> {
        let mut options = SeqOptions::default();
        while !self.is_at_end() && !self.sees_schema_element() {
            if self.eat("OWNED BY") {
                options.owned_by = Some(self.column_name()?);
            } else {
                options.settings.push(self.sequence_setting()?);
            }
        }
        Ok(options)
    }

    /// `AS IDENTITY [(…)]`.
    pub(super) fn identity_options(&mut self) -> Result<Vec<SeqOptElem>> {
        self.require("AS IDENTITY")?;
        let mut settings = Vec::new();
        if self.eat("(") {
            settings.extend(self.after("SEQUENCE NAME", Self::qualified_name)?.map(SeqOptElem::Name));
            while !self.sees_any(&[")", "AS", "RESTART"]) {
                settings.push(self.sequence_setting()?);
            }
            self.require(")")?;
        }
        Ok(settings)
    }

    pub(super) fn sequence_setting(&mut self) -> Result<SeqOptElem> {
        use SeqOptElem::{As, Cache, Cycle, Increment, Max, Min, Restart, Start};
        Ok(match () {
            () if self.eat("AS") => As(PgType::parse(&self.name()?).unwrap_or(PgType::Unknown)),
            () if self.eat_any(&["INCREMENT BY", "INCREMENT"]) => Increment(self.integer()?),
            () if self.eat_any(&["START WITH", "START"]) => Start(self.integer()?),
            () if self.eat_any(&["RESTART WITH", "RESTART"]) => {
                Restart(self.sees_number().then(|| self.integer()).transpose()?)
            }
            () if self.eat("MINVALUE") => Min(Some(self.integer()?)),
            () if self.eat("MAXVALUE") => Max(Some(self.integer()?)),
            () if self.eat("CACHE") => Cache(self.integer()?),
            () if self.eat("CYCLE") => Cycle(true),
            () => self.one_of([("NO MINVALUE", Min(None)), ("NO MAXVALUE", Max(None)), ("NO CYCLE", Cycle(false))])?,
        })
    }
}
