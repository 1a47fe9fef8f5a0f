//! The expressions of definitions. Each is bound once, over the columns of its table, and becomes a [`Stored`].

use crate::errors::{self, type_name};
use crate::scope::{Clause, Level, NamedColumn, NamedRelation, Namespace, Role};
use crate::{Binder, Environment, Variables};
use proto::{ColumnId, Error, Result, SqlState};
use std::rc::Rc;
use syntax::ast;
use tree::{DomainRef, Expr, ExprKind, Stored, StoredColumn};
use types::{Collation, PgType};

/// Where an expression stands. Those with a column are converted to its type.
#[derive(Debug, Clone, Copy)]
pub enum Definition<'a> {
    Default {
        column: &'a str,
        ty: &'a PgType,
    },
    Generated {
        column: &'a str,
        ty: &'a PgType,
    },
    /// The USING of `ALTER COLUMN … TYPE`.
    Transform {
        column: &'a str,
        ty: &'a PgType,
    },
    Check,
    IndexExpression,
    IndexPredicate,
    /// It reads the rows OLD and NEW.
    TriggerCondition,
    Policy,
    /// The row filter of a publication.
    RowFilter,
    PartitionKey,
    PartitionBound {
        column: &'a str,
        ty: &'a PgType,
    },
}

/// The table that a definition belongs to. It need not be in the catalog yet. A domain is a table without a name, whose one
/// column is `value`.
#[derive(Debug, Clone, Default)]
pub struct DefinedTable<'a> {
    pub schema: &'a str,
    pub name: &'a str,
    pub columns: Vec<(ColumnId, &'a str, &'a PgType)>,
    /// Those of the `columns`. Missing entries mean none.
    pub domains: Vec<Option<DomainRef>>,
    /// As `domains`.
    pub collations: Vec<Option<Collation>>,
}

impl Definition<'_> {
    /// How PostgreSQL's messages name one such expression, and several.
    pub fn names(self) -> (&'static str, &'static str) {
        match self {
            Definition::Default { .. } => ("DEFAULT expression", "DEFAULT expressions"),
            Definition::Generated { .. } => ("column generation expression", "column generation expressions"),
            Definition::Transform { .. } => ("transform expression", "transform expressions"),
            Definition::Check => ("check constraint", "check constraints"),
            Definition::IndexExpression => ("index expression", "index expressions"),
            Definition::IndexPredicate => ("index predicate", "index predicates"),
            Definition::TriggerCondition => ("trigger WHEN condition", "trigger WHEN conditions"),
            Definition::Policy => ("policy expression", "policy expressions"),
            Definition::RowFilter => ("publication WHERE expression", "WHERE"),
            Definition::PartitionKey => ("partition key expression", "partition key expressions"),
            Definition::PartitionBound { .. } => ("partition bound expression", "partition bound"),
        }
    }
}

/// # Errors
/// Those of names and types; PostgreSQL's refusals of aggregates, window functions, set-returning functions, sub-queries and
/// parameters, and of columns in a default.
pub fn bind_definition(
    written: &ast::Expr,
    definition: Definition,
    table: &DefinedTable,
    environment: &Environment,
) -> Result<Stored> {
    let environment = Environment { variables: Variables::NONE, ..*environment };
    let mut binder = Binder::new(&environment, &[]);
    let level = Level { clause: Clause::Definition(definition.names().1), ..Level::default() };
    let mut columns = Vec::new();
    let bound = binder.in_level(level, |binder| {
        let rows: &[_] = match definition {
            Definition::TriggerCondition => &[("old", true), ("new", false)],
            _ => &[(table.name, false)],
        };
        for (name, old) in rows {
            let row = binder.defined_row(table, name);
            binder.level().namespace.extend(row)?;
            columns.extend(table.columns.iter().map(|(id, ..)| StoredColumn { id: *id, old: *old }));
        }
        let value = binder.expression(written)?;
        binder.defined_value(value, definition).map_err(|error| binder.located(error, written))
    });
    let has_no_row = matches!(definition, Definition::Default { .. } | Definition::PartitionBound { .. });
    let misplaced_column = || {
        errors::not_allowed(format!("cannot use column reference in {}", definition.names().0))
            .hint("Use a constant, or compute the value in a generated column or a BEFORE trigger.")
    };
    let names_column = |error: &Error| has_no_row && error.code == SqlState::UNDEFINED_COLUMN;
    let mut expr = bound.map_err(|error| {
        if names_column(&error) { Error { location: error.location, ..misplaced_column() } } else { error }
    })?;
    if !binder.parameters.is_empty() {
        let message = format!("there is no parameter ${}", binder.parameters.len());
        return Err(Error::new(SqlState::UNDEFINED_PARAMETER, message));
    }

    binder.collate_expression(&mut expr)?;
    binder.store_expression(&mut expr)?;
    // The table's columns were the first that the binder made.
    expr.rewrite::<Error>(&mut |part| {
        if let Some(at) = part.as_column().map(|column| column.0 as usize).filter(|at| *at < columns.len()) {
            part.kind = ExprKind::Parameter(at);
        }
        Ok(true)
    })?;
    let stored = Stored::new(expr, &columns)?;
    if stored.has_subquery() && !matches!(definition, Definition::Policy | Definition::RowFilter) {
        let error = errors::not_allowed(format!("cannot use subquery in {}", definition.names().0))
            .hint("Put the subquery into a function, and call that.");
        return Err(first_part(written, |kind| matches!(kind, ast::ExprKind::SubLink { .. })).mark(error));
    }
    if has_no_row && !stored.columns().is_empty() {
        return Err(first_part(written, |kind| matches!(kind, ast::ExprKind::ColumnRef(_))).mark(misplaced_column()));
    }
    Ok(stored)
}

fn first_part(written: &ast::Expr, is_wanted: impl Fn(&ast::ExprKind) -> bool) -> ast::Location {
    let found = ast::Node::Expr(written).find_map(|node| match node {
        ast::Node::Expr(part) if is_wanted(&part.kind) => Some(part.location),
        _ => None,
    });
    found.unwrap_or_default()
}

impl Binder<'_> {
    /// The table's columns under the name of a row.
    fn defined_row(&mut self, table: &DefinedTable, name: &str) -> Namespace {
        let columns = table.columns.iter().enumerate().map(|(at, (_, name, ty))| {
            let column = self.new_column(*name, (*ty).clone(), Role::Input);
            self.collations.note(std::slice::from_ref(&column), table.collations.get(at..).unwrap_or_default());
            if let (Some(trace), Some(Some(domain))) = (&mut self.trace, table.domains.get(at)) {
                trace.get_mut().note_column(column.id, *domain);
            }
            Rc::new(NamedColumn::new((*name).to_owned(), column.read()))
        });
        Namespace::of(NamedRelation {
            schema: Some(table.schema.to_owned()),
            name: name.to_owned(),
            takes_schema: true,
            columns: columns.collect(),
            ..NamedRelation::default()
        })
    }

    /// `value` in the type that its place takes.
    fn defined_value(&mut self, value: Expr, definition: Definition) -> Result<Expr> {
        let clause = match definition {
            Definition::Default { column, ty } | Definition::Generated { column, ty } => {
                return self.assign(value, ty, |given| {
                    let (ty, given) = (type_name(ty), type_name(given));
                    errors::mismatch(format!(
                        "column \"{column}\" is of type {ty} but default expression is of type {given}"
                    ))
                    .hint("You will need to rewrite or cast the expression.")
                });
            }
            // As an extension, any cast will do.
            Definition::Transform { column, ty } => {
                let is_assignable = |from: &PgType| {
                    let context = tree::signatures::cast_context(from, ty);
                    *from == PgType::Unknown || context.is_none_or(|context| context != tree::Coercion::Explicit)
                };
                let value = if is_assignable(&value.ty) { value } else { self.cast(value, &ty.without_modifiers())? };
                return self.assign(value, ty, |_| {
                    let of = format!("result of USING clause for column \"{column}\"");
                    errors::mismatch(format!("{of} cannot be cast automatically to type {}", type_name(ty)))
                        .hint("You might need to add an explicit cast.")
                });
            }
            Definition::PartitionBound { column, ty } => {
                let text = format!("specified value cannot be cast to type {} for column \"{column}\"", type_name(ty));
                return self.assign(value, ty, |_| errors::mismatch(text.clone()));
            }
            Definition::IndexExpression | Definition::PartitionKey => return self.typed(value),
            Definition::Check => "CHECK",
            Definition::IndexPredicate => "WHERE",
            Definition::TriggerCondition => "WHEN",
            Definition::Policy => "POLICY",
            Definition::RowFilter => "PUBLICATION WHERE",
        };
        self.argument_of(clause, value, &PgType::Bool)
    }
}
