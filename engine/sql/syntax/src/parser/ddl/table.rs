//! CREATE TABLE, CREATE INDEX and TRUNCATE. Clauses about PostgreSQL's files mean nothing here, and are skipped.

use crate::ast::{
    ColumnDef, ConstrType, CreateStmt, DefElem, ForValues, IndexStmt, Location, OnCommitAction, PartitionBoundSpec,
    PartitionRangeDatum, PartitionSpec, SortBy, SortByDir, TableElement, TableLikeClause, TableLikeOption,
    TruncateStmt,
};
use crate::parser::Parser;
use crate::parser::statement::set_once;
use proto::Result;

impl Parser<'_> {
    pub(super) fn create_table(&mut self, temporary: bool) -> Result<CreateStmt> {
        let if_not_exists = self.eat("IF NOT EXISTS");
        let mut table = CreateStmt { if_not_exists, ..CreateStmt::new(self.object_name()?, temporary) };
        let parent = self.after("PARTITION OF", Self::object_name)?;
        let has_only_names = self.sees("(") && self.peek_at(2).is_any(&[",", ")"]);
        let needs_query = parent.is_none() && (has_only_names || !(self.sees("(") || self.is_at_end()));
        if needs_query {
            let names = self.enclosed_if_any(Self::ident)?.into_iter();
            table.elements.extend(names.map(|name| TableElement::ColumnOptions { name, constraints: Vec::new() }));
        } else if self.sees("(") {
            self.enclosed_or_empty(|parser| parser.table_element(&mut table, parent.is_some()))?;
        }
        if let Some(parent) = parent {
            table.partition_of = Some((parent, self.partition_bound()?));
        } else if self.eat("INHERITS") {
            table.inherits = self.enclosed(Self::qualified_name)?;
        }
        if self.eat("PARTITION BY") {
            table.partition_by =
                Some(PartitionSpec { strategy: self.unqualified_name()?, keys: self.enclosed(Self::expr)? });
        }
        table.options = self.storage_options()?;
        table.on_commit = self.after("ON COMMIT", |parser| parser.one_of(OnCommitAction::PHRASES))?;
        self.skip_tablespace()?;
        if needs_query || (self.sees("AS") && may_describe_query(&table)) {
            self.require("AS")?;
            table.query = Some(if self.eat("EXECUTE") { self.execute()? } else { self.preparable()? });
            table.with_data = self.with_data();
        }
        Ok(table)
    }

    fn table_element(&mut self, table: &mut CreateStmt, is_partition: bool) -> Result<()> {
        if self.sees_table_constraint() {
            table.constraints.push(self.table_constraint()?);
        } else if is_partition {
            let name = self.ident()?;
            self.eat("WITH OPTIONS");
            table
                .elements
                .push(TableElement::ColumnOptions { constraints: self.column_constraints(&name, &mut None)?, name });
        } else if self.eat("LIKE") {
            table.elements.push(TableElement::Like(self.table_like()?));
        } else {
            table.elements.push(TableElement::Column(self.column_def()?));
        }
        Ok(())
    }

    pub(super) fn column_def(&mut self) -> Result<ColumnDef> {
        let (name, type_name, mut collation) = (self.ident()?, self.bare_type_name()?, None);
        let constraints = self.column_constraints(&name, &mut collation)?;
        Ok(ColumnDef { name, type_name, collation, constraints })
    }

    fn table_like(&mut self) -> Result<TableLikeClause> {
        let (source, mut including) = (self.qualified_name()?, Vec::new());
        while let Some(includes) = self.choose([("INCLUDING", true), ("EXCLUDING", false)]) {
            let named = match self.eat("ALL") {
                true => TableLikeOption::PHRASES.map(|(_, option)| option).to_vec(),
                false => vec![self.one_of(TableLikeOption::PHRASES)?],
            };
            including.retain(|option| !named.contains(option));
            if includes {
                including.extend(named);
            }
        }
        Ok(TableLikeClause { source, including })
    }

    fn skip_tablespace(&mut self) -> Result<()> {
        if !self.eat("TABLESPACE pg_default") && self.after("TABLESPACE", Self::ident)?.is_some() {
            self.ignored("TABLESPACE");
        }
        Ok(())
    }

    pub(super) fn partition_bound(&mut self) -> Result<PartitionBoundSpec> {
        let location = Location::at(self.peek_at(if self.sees("FOR") { 2 } else { 0 }).start);
        Ok(PartitionBoundSpec { values: self.for_values()?, location })
    }

    fn for_values(&mut self) -> Result<ForValues> {
        if self.eat("FOR VALUES IN") {
            self.enclosed(Self::expr).map(ForValues::List)
        } else if self.eat("FOR VALUES FROM") {
            Ok(ForValues::Range { from: self.range_datums()?, to: self.expect("TO", Self::range_datums)? })
        } else if self.eat("FOR VALUES WITH") {
            let (mut modulus, mut remainder) = (None, None);
            self.enclosed(|parser| {
                let location = parser.location();
                let number = parser.one_of([("MODULUS", &mut modulus), ("REMAINDER", &mut remainder)])?;
                set_once(number, parser.integer()?, location)
            })?;
            let (Some(modulus), Some(remainder)) = (modulus, remainder) else { return self.stop() };
            Ok(ForValues::Hash { modulus, remainder })
        } else {
            self.require("DEFAULT").map(|()| ForValues::Default)
        }
    }

    fn range_datums(&mut self) -> Result<Vec<PartitionRangeDatum>> {
        use PartitionRangeDatum::{MaxValue, MinValue, Value};
        self.enclosed(|parser| {
            let infinite = [("MINVALUE", MinValue(parser.location())), ("MAXVALUE", MaxValue(parser.location()))];
            parser.choose(infinite).map_or_else(|| parser.expr().map(Value), Ok)
        })
    }

    /// `[USING heap] [WITH (…) | WITHOUT OIDS]`
    pub(super) fn storage_options(&mut self) -> Result<Vec<DefElem>> {
        self.eat("USING heap");
        if !self.eat("WITHOUT OIDS") && self.eat("WITH") {
            self.enclosed_or_empty(Self::relation_option)
        } else {
            Ok(Vec::new())
        }
    }

    /// The prefix `tsdb` is given as `timescaledb`.
    pub(super) fn relation_option(&mut self) -> Result<DefElem> {
        let (location, mut parts) = (self.location(), vec![self.name()?]);
        while self.eat(".") {
            parts.push(self.name()?);
        }
        if parts.len() > 1 && parts[0] == "tsdb" {
            parts[0] = "timescaledb".to_owned();
        }
        Ok(DefElem { name: parts.join("."), value: self.after("=", Self::option_value)?, location })
    }

    pub(super) fn with_data(&mut self) -> bool {
        self.eat("WITH DATA") || !self.eat("WITH NO DATA")
    }

    pub(super) fn create_index(&mut self, unique: bool) -> Result<IndexStmt> {
        let concurrently = self.eat("CONCURRENTLY");
        let if_not_exists = self.eat("IF NOT EXISTS");
        let name = (if_not_exists || !self.sees("ON")).then(|| self.unqualified_name()).transpose()?;
        // As an extension, the method may come before the table.
        let method = self.after("USING", Self::ident)?;
        let table = self.expect("ON", Self::table_with_descendants)?;
        let method = self.after("USING", Self::ident)?.or(method);
        let (elements, classes) = self.enclosed(Self::element_with_class)?.into_iter().unzip();
        let (include, nulls_distinct) = (self.include()?, self.nulls_distinct());
        if self.sees("WITH (") {
            self.expect("WITH", Self::skip_parentheses)?;
        }
        self.eat("TABLESPACE pg_default");
        let predicate = self.expr_after("WHERE")?;
        Ok(IndexStmt {
            name,
            table: table.name,
            only: table.only,
            unique,
            concurrently,
            if_not_exists,
            method,
            elements,
            classes,
            include,
            nulls_distinct,
            predicate,
        })
    }

    /// Its operator class is skipped.
    pub(super) fn index_element(&mut self) -> Result<SortBy> {
        Ok(self.element_with_class()?.0)
    }

    /// The options of the class are skipped.
    fn element_with_class(&mut self) -> Result<(SortBy, Option<crate::ast::QualifiedName>)> {
        let expr = self.expr()?;
        let has_class = self.peek().is_name() && !self.sees_any(&["ASC", "DESC", "NULLS", "WITH"]);
        let class = has_class.then(|| self.qualified_name()).transpose()?;
        if has_class && self.sees("(") {
            self.skip_parentheses()?;
        }
        let direction = self.choose([("ASC", SortByDir::Asc), ("DESC", SortByDir::Desc)]);
        let nulls_first = self.choose([("NULLS FIRST", true), ("NULLS LAST", false)]);
        Ok((SortBy { expr, direction, nulls_first }, class))
    }

    pub(in crate::parser) fn refuse_partition_list(&self) -> Result<()> {
        let hint = "Name the partition in the place of its table, or choose the rows with WHERE.";
        self.refuse_clause(&["PARTITION (", "SUBPARTITION ("], hint)
    }

    pub(super) fn truncate(&mut self) -> Result<TruncateStmt> {
        self.eat("TABLE");
        let (if_exists, relations) = (self.eat("IF EXISTS"), self.list(Self::table_with_descendants)?);
        self.refuse_partition_list()?;
        let restarts_identity = !self.eat("CONTINUE IDENTITY") && self.eat("RESTART IDENTITY");
        let cascade = self.cascade();
        Ok(TruncateStmt { relations, if_exists, restarts_identity, cascade })
    }
}

/// As an extension, CREATE TABLE AS may repeat the names and types of its query's columns.
fn may_describe_query(table: &CreateStmt) -> bool {
    let is_plain = |element: &TableElement| match element {
        TableElement::Column(column) => column.constraints.iter().all(|own| own.kind == ConstrType::Null),
        TableElement::ColumnOptions { .. } | TableElement::Like(_) => false,
    };
    table.partition_of.is_none() && table.constraints.is_empty() && table.elements.iter().all(is_plain)
}
