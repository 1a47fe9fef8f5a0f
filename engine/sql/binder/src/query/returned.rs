//! The query whose rows a function in SQL returns.

use super::selection;
use crate::coerce::loses_length;
use crate::domains::lacking_modifiers;
use crate::errors::type_name;
use crate::expr::{constructed, fields_of};
use crate::scope::Level;
use crate::{Binder, Routine};
use proto::{Error, Result, SqlState};
use syntax::ast;
use tree::program::assigned;
use tree::signatures::cast_context;
use tree::{Body, Coercion, Column, Distinct, Expr, FromItem, Query, Select};
use types::PgType;

impl Binder<'_> {
    /// Its columns are converted as by an assignment. One column that is a row may stand for all of them.
    pub(crate) fn returned(&mut self, written: &ast::SelectStmt, routine: &Routine) -> Result<Query> {
        let query = self.outermost_query(written)?;
        match &routine.result {
            ty @ PgType::Row(own) if are_fields(query.columns.iter().map(|column| &column.ty), ty) => {
                let query =
                    self.converted_result(query, &Routine { columns: own.attributes().to_vec(), ..routine.clone() })?;
                self.over(query, |binder, columns| {
                    Ok(vec![binder.convert(constructed(columns.iter().map(Column::read).collect()), ty)?])
                })
            }
            _ => self.converted_result(query, routine),
        }
    }

    fn converted_result(&mut self, mut query: Query, routine: &Routine) -> Result<Query> {
        let (types, is_row) = (routine.column_types(), |ty: &PgType| ty.row_fields().is_some());
        if matches!(&query.columns[..], [only] if is_row(&only.ty))
            && is_row(&routine.result)
            && !matches!(&types[..], [only] if is_row(only))
        {
            query = self.in_level(Level::default(), |binder| {
                let source = binder.derived(query);
                let fields = fields_of(source.columns[0].read()).into_iter();
                let outputs = fields.map(|field| binder.computed("field", field)).collect();
                Ok(selection(Select { from: Some(FromItem::Source(Box::new(source))), outputs, ..Select::default() }))
            })?;
        }
        let mismatch = |detail: String| {
            let message = format!("return type mismatch in function declared to return {}", type_name(&routine.result));
            Error::new(SqlState::INVALID_FUNCTION_DEFINITION, message).detail(detail)
        };
        if query.columns.len() != types.len() {
            let amount = if query.columns.len() < types.len() { "few" } else { "many" };
            return Err(mismatch(format!("Final statement returns too {amount} columns.")));
        }
        let mut first_types = types.clone();
        for (column, ty) in query.columns.iter().zip(&mut first_types) {
            let is_assignable = cast_context(&column.ty, ty).is_some_and(|context| context <= Coercion::Assignment)
                || self.user_cast(&column.ty, ty, Coercion::Assignment).is_some();
            if column.ty != PgType::Unknown && !column.ty.same_as(ty) && !is_assignable {
                return Err(mismatch(format!("Actual return type is {}.", type_name(&column.ty))));
            }
            if let (given @ 1.., declared @ 1..) = (column.ty.innermost().1, ty.innermost().1)
                && given != declared
            {
                if routine.is_instance {
                    return Err(types::other_dimensions(given, declared));
                }
                // Reading its text lets NULL and an empty array pass, and refuses any other value.
                *ty = PgType::Text;
            }
        }
        let query = self.with_types(query, &first_types)?;
        let query = self.with_types(query, &types)?;
        let query = self.with_modifiers(query, routine)?;
        if !query.columns.iter().zip(&types).any(|(column, ty)| loses_length(&column.ty, ty)) {
            return Ok(query);
        }
        self.over(query, |binder, columns| {
            Ok(columns.iter().zip(&types).map(|(own, ty)| binder.passed_as(own.read(), ty)).collect())
        })
    }

    /// Applies the lengths, precisions and scales that the result has by its domains, or as the row of a table.
    fn with_modifiers(&mut self, mut query: Query, routine: &Routine) -> Result<Query> {
        let (types, catalog) = (routine.column_types(), self.environment.catalog);
        let limits = query.columns.iter().zip(&types).enumerate().map(|(at, (column, ty))| {
            let domain = routine.column_domains.get(at).copied().flatten();
            let domain = domain.and_then(|own| catalog.domain_by_oid(own.oid));
            lacking_modifiers(&column.ty, domain.as_ref().map_or(ty, |own| &own.ty))
        });
        let limits = limits.collect::<Vec<_>>();
        if limits.iter().all(Option::is_none) {
            return Ok(query);
        }
        let limited = |at: usize, value: Expr| match &limits[at] {
            Some(ty) => assigned(assigned(value, ty), &types[at]),
            None => value,
        };
        // Sorting and DISTINCT compare the values as they were.
        if let Body::Select(select) = &mut query.body
            && select.distinct == Distinct::No
            && query.order_by.is_empty()
        {
            for (at, (output, column)) in select.outputs.iter_mut().zip(&mut query.columns).enumerate() {
                output.value = limited(at, output.value.clone());
                (output.column.ty, column.ty) = (output.value.ty.clone(), output.value.ty.clone());
            }
            return Ok(query);
        }
        self.over(query, |_, columns| Ok(columns.iter().enumerate().map(|(at, own)| limited(at, own.read())).collect()))
    }
}

/// Whether the columns of a function's query are the fields of its composite `result`, and not one whole row.
pub fn are_fields<'a>(mut columns: impl Iterator<Item = &'a PgType>, result: &PgType) -> bool {
    match (columns.next(), columns.next()) {
        (Some(only), None) => only.row_fields().is_none() || cast_context(only, result).is_none(),
        _ => true,
    }
}
