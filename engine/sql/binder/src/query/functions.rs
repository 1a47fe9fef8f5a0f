//! Functions in FROM. Their arguments may read the relations before them, with or without LATERAL.

use super::from::{Item, column_aliases};
use super::selection;
use crate::expr::{BoundCall, Called, fields_of, populates};
use crate::scope::{Clause, Level, NamedColumn, Role};
use crate::{Binder, errors};
use proto::{Error, Result};
use std::rc::Rc;
use syntax::ast::{self, Alias, FuncArg};
use tree::signatures::Kind;
use tree::{Column, ColumnRef, DomainRef, Expr, FromItem, Rows, Select, SetCall};
use types::PgType;

/// One of the functions of a FROM item.
struct WrittenCall<'a> {
    name: &'a ast::QualifiedName,
    arguments: &'a [FuncArg],
    /// It may define the columns of a `record`.
    alias: Option<&'a Alias>,
}

/// Columns that a function fills without regard to their domains, or to those of their fields.
pub(super) type Unchecked = Vec<(ColumnRef, Option<DomainRef>)>;

impl Binder<'_> {
    pub(super) fn function_source(
        &mut self,
        written: &ast::QualifiedName,
        arguments: &[FuncArg],
        ordinality: bool,
        alias: Option<&Alias>,
    ) -> Result<Item> {
        let name = self.function_name(written)?;
        if let Some(item) =
            self.in_clause(Clause::Function, |it| it.populated_source(&name, arguments, ordinality, alias))?
        {
            return Ok(item);
        }
        let calls = self.unnested(WrittenCall { name: written, arguments, alias })?;
        self.in_clause(Clause::Function, |binder| binder.side_by_side(&calls, ordinality, alias))
    }

    /// `ROWS FROM (f(), g())`
    pub(super) fn rows_from(
        &mut self,
        written: &[ast::RangeFunction],
        ordinality: bool,
        alias: Option<&Alias>,
    ) -> Result<Item> {
        let (mut calls, ordinality) =
            (Vec::new(), ordinality || written[1..].iter().any(|function| function.ordinality));
        for ast::RangeFunction { call, alias, .. } in written {
            calls.extend(self.unnested(WrittenCall {
                name: &call.name,
                arguments: &call.args,
                alias: alias.as_ref(),
            })?);
        }
        if let [WrittenCall { name, arguments, alias: None }] = calls[..] {
            return self.function_source(name, arguments, ordinality, alias);
        }
        if alias.is_some_and(|alias| alias.columns.iter().any(|column| column.type_name.is_some())) {
            let error = errors::syntax("ROWS FROM() with multiple functions cannot have a column definition list");
            return Err(error.hint("Put a separate column definition list for each function inside ROWS FROM()."));
        }
        self.in_clause(Clause::Function, |binder| binder.side_by_side(&calls, ordinality, alias))
    }

    /// `unnest(a, b)` is one call for each array.
    fn unnested<'c>(&self, call: WrittenCall<'c>) -> Result<Vec<WrittenCall<'c>>> {
        Ok(match call.arguments.len() > 1 && self.function_name(call.name)? == "unnest" {
            true => call.arguments.chunks(1).map(|arguments| WrittenCall { arguments, ..call }).collect(),
            false => vec![call],
        })
    }

    fn side_by_side(&mut self, calls: &[WrittenCall], ordinality: bool, alias: Option<&Alias>) -> Result<Item> {
        let bare_name = |name: &ast::QualifiedName| name.last().value.clone();
        let bare = &bare_name(calls[0].name);
        let (mut sets, mut is_scalar) = (Vec::new(), calls.len() == 1 && !ordinality);
        let mut unchecked = Vec::new();
        for &WrittenCall { name: written, arguments, alias: definitions } in calls {
            // The one column of a single function's values is named after the relation.
            let own = alias.filter(|_| calls.len() == 1).map_or_else(|| bare_name(written), |it| it.name.value.clone());
            let name = &self.function_name(written)?;
            let arguments = self.arguments(arguments)?;
            let bound = match self.written_call(written, name, arguments)? {
                Called::Function(bound) if matches!(bound.call.function.kind, Kind::Rows | Kind::Scalar) => bound,
                _ if calls.len() > 1 => {
                    let error = Error::unsupported(format!("{name} beside other functions in ROWS FROM"))
                        .hint("Call each function WITH ORDINALITY, and join them on that number.");
                    return Err(error.hint("Write unnest(ARRAY[…]) around the call."));
                }
                other => {
                    let value = self.value_of_call(other)?;
                    return self.value_source(&own, value, ordinality, alias);
                }
            };
            is_scalar &= bound.columns.len() <= 1 && bound.ty != PgType::Record;
            let (set, own_unchecked) = self.columns_of_call(&own, bound, definitions)?;
            sets.push(set);
            unchecked.extend(own_unchecked);
        }
        let mut columns = sets.iter().flat_map(|set| set.columns.clone()).collect::<Vec<_>>();
        columns.extend(ordinality.then(|| self.new_column("ordinality", PgType::Int8, Role::Output)));
        let is_unchecked = sets.iter().any(|set| populates(&set.call));
        let (has_rows, rows) = (sets.iter().any(SetCall::shows_fields), Rows::Functions { calls: sets, ordinality });
        let (rows, columns) = self.checked_rows(bare, rows, columns, &unchecked)?;
        if has_rows {
            let alias_alone = alias.map(|alias| Alias { columns: Vec::new(), ..alias.clone() });
            return with_fields(self.source_of_query(bare, rows, &columns, alias_alone.as_ref())?, alias, is_unchecked);
        }
        let mut item = self.source_of_query(bare, rows, &columns, alias)?;
        item.names.relations[0].is_scalar = is_scalar;
        Ok(item)
    }

    /// A function that returns `record` has the columns that the alias defines.
    fn columns_of_call(&mut self, own: &str, bound: BoundCall, alias: Option<&Alias>) -> Result<(SetCall, Unchecked)> {
        let written = alias.map_or(&[][..], |alias| &alias.columns);
        let defined = written.iter().filter_map(|column| Some((column.name.value.clone(), column.type_name.as_ref()?)));
        let defined = defined.map(|(name, ty)| self.declared_type(ty).map(|(ty, domain)| ((name, ty), domain)));
        let (defined, domains): (Vec<_>, Vec<_>) = defined.collect::<Result<Vec<_>>>()?.into_iter().unzip();
        let columns = match (bound.ty == PgType::Record, defined.is_empty()) {
            (true, false) if defined.len() == written.len() => defined,
            (true, _) => {
                return Err(errors::syntax("a column definition list is required for functions returning \"record\""));
            }
            (false, false) if matches!(bound.ty, PgType::Composite(_)) && bound.call.function.name == "unnest" => {
                let error = Error::unsupported("a column definition list for an array of rows")
                    .hint("Leave the types out of the alias, and cast the columns in the select list.");
                return Err(error.hint("Name the columns without their types."));
            }
            (false, false) => {
                return Err(errors::syntax(
                    "a column definition list is only allowed for functions returning \"record\"",
                ));
            }
            (false, true) if bound.columns.is_empty() => vec![(own.to_owned(), bound.ty.clone())],
            (false, true) => bound.columns,
        };
        let set = self.set_call(bound.call, &bound.ty, columns, Role::Output);
        let unchecked = unchecked_columns(&set.columns, domains);
        Ok((set, unchecked))
    }

    /// The checks stand in a query around the functions, so that they do not see the NULLs of an outer join.
    pub(super) fn checked_rows(
        &mut self,
        name: &str,
        rows: Rows,
        columns: Vec<Column>,
        unchecked: &Unchecked,
    ) -> Result<(Rows, Vec<Column>)> {
        if unchecked.is_empty() {
            return Ok((rows, columns));
        }
        let query = self.in_level(Level::default(), |binder| {
            let Item { mut from, names } = binder.source_of_query(name, rows, &columns, None)?;
            if let FromItem::Source(source) = &mut from {
                source.presence = None;
            }
            let mut outputs = Vec::new();
            for (column, read) in columns.iter().zip(&names.columns) {
                let value = match unchecked.iter().find(|(id, _)| *id == column.id) {
                    Some((_, Some(domain))) => {
                        let domain = binder.stored_domain(*domain)?;
                        let value = binder.assign_through_text(read.value.clone(), &domain.base_type())?;
                        binder.constrained(value, Some(&domain))?
                    }
                    Some((_, None)) => read.value.clone().checked(None),
                    None => read.value.clone(),
                };
                outputs.push(binder.computed(&column.name, value));
            }
            Ok(selection(Select { from: Some(from), outputs, ..Select::default() }))
        })?;
        self.note_query(&query);
        let columns = query.columns.clone();
        Ok((Rows::Query(query), columns))
    }

    /// A form of SQL such as `coalesce(…)`, as a relation of one row.
    fn value_source(&mut self, name: &str, value: Expr, ordinality: bool, alias: Option<&Alias>) -> Result<Item> {
        let mut outputs = vec![self.computed(name, value)];
        outputs.extend(ordinality.then(|| self.computed("ordinality", Expr::integer(PgType::Int8, 1))));
        let query = selection(Select { outputs, ..Select::default() });
        let columns = query.columns.clone();
        if let PgType::Row(_) = columns[0].ty {
            let alias_alone = alias.map(|alias| Alias { columns: Vec::new(), ..alias.clone() });
            return with_fields(
                self.source_of_query(name, Rows::Query(query), &columns, alias_alone.as_ref())?,
                alias,
                false,
            );
        }
        let mut item = self.source_of_query(name, Rows::Query(query), &columns, alias)?;
        item.names.relations[0].is_scalar = !ordinality;
        Ok(item)
    }
}

/// `domains` has an entry for each column that the statement defines.
pub(super) fn unchecked_columns(columns: &[Column], domains: impl IntoIterator<Item = Option<DomainRef>>) -> Unchecked {
    let defined = columns.iter().zip(domains).filter(|(column, domain)| domain.is_some() || column.ty.has_domains());
    defined.map(|(column, domain)| (column.id, domain)).collect()
}

/// Shows the fields of the rows that a function returns as columns.
fn with_fields(mut item: Item, alias: Option<&Alias>, is_unchecked: bool) -> Result<Item> {
    let mut columns = Vec::new();
    for column in &item.names.columns {
        match &column.value.ty {
            ty if let Some(types) = ty.row_fields() => {
                let row = if is_unchecked { column.value.clone().checked(None) } else { column.value.clone() };
                columns.extend(types.iter().map(|(name, _)| name.clone()).zip(fields_of(row)));
            }
            _ => columns.push((column.name.clone(), column.value.clone())),
        }
    }
    let mut aliases = column_aliases("table", alias, columns.len())?;
    let named = |(name, value)| Rc::new(NamedColumn::new(aliases.next().unwrap_or(name), value));
    item.names.columns = columns.into_iter().map(named).collect();
    item.names.relations[0].columns.clone_from(&item.names.columns);
    Ok(item)
}
