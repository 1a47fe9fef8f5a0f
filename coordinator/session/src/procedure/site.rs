//! An expression of a body, and how it is bound.

use super::body::{Body, Visible};
use super::values::Bound;
use binder::{BoundQuery, Environment, Variables, bind_expression};
use parking_lot::Mutex;
use proto::{Error, Result, SqlState};
use std::sync::Arc;
use syntax::parse::procedure::{parse_expression, parse_typed_null};
use syntax::parse::qualified_name;
use tree::program::{assigned, field, output_text};
use tree::{Expr, ExprKind, RelationName};
use types::PgType;

pub(super) struct Site {
    pub source: Source,
    pub wanted: Wanted,
    pub visible: Visible,
    /// What a session has bound it to most recently.
    pub bound: Mutex<Option<Arc<Bound>>>,
}

pub(super) enum Source {
    /// As the body has it.
    Text(String),
    Constant(Expr),
    Null,
    Slot(usize),
    /// A field of the record in the slot `row`, or NULL if that has too few.
    Column {
        row: usize,
        position: usize,
    },
    /// The record in this slot if a record is wanted, and else its first field.
    Row(usize),
}

/// The type that the value is converted to.
pub(super) enum Wanted {
    /// That of a slot, or of a field of it.
    Target(usize, Option<String>),
    Condition,
    /// The text that its type's output function gives.
    Text,
    /// As a declaration writes it. The target gets this type.
    Declared(String),
    /// The target gets the value's type.
    Own,
}

pub(super) enum Meaning {
    /// With whether a constant was `'now'` or the like.
    Expression(Expr, bool),
    /// It needs a query, with these variables as its parameters.
    Query(Box<BoundQuery>, Variables),
}

impl Site {
    pub fn new(source: Source, wanted: Wanted, visible: Visible) -> Site {
        Site { source, wanted, visible, bound: Mutex::default() }
    }

    pub fn sets_type(&self) -> bool {
        matches!(self.wanted, Wanted::Declared(_) | Wanted::Own)
    }

    /// The slots on whose types its meaning depends, even where the bound expression does not read them.
    pub fn shaping_slots(&self) -> impl Iterator<Item = usize> + use<> {
        let source = match self.source {
            Source::Column { row, .. } | Source::Row(row) => Some(row),
            _ => None,
        };
        source.into_iter().chain(if let Wanted::Target(slot, _) = self.wanted { Some(slot) } else { None })
    }

    /// `types` are those that the slots have now.
    ///
    /// # Errors
    /// Of its syntax, names and types.
    pub fn bind(&self, body: &Body, types: &[PgType], environment: &Environment) -> Result<Meaning> {
        let wanted = match &self.wanted {
            Wanted::Target(slot, None) => Some(types[*slot].clone()),
            Wanted::Target(slot, Some(name)) => Some(field_type(&body.slots[*slot].name, &types[*slot], name)?),
            Wanted::Condition => Some(PgType::Bool),
            Wanted::Declared(written) => Some(self.declared_type(written, body, types, environment)?),
            Wanted::Text | Wanted::Own => None,
        };
        let slot = |slot: usize| Expr::new(types[slot].clone(), ExprKind::Parameter(slot));
        let null = || Expr::null(wanted.clone().unwrap_or(PgType::Text));
        let value = match &self.source {
            Source::Text(text) => return self.bind_text(text, wanted.as_ref(), body, types, environment),
            Source::Constant(value) => value.clone(),
            Source::Null => null(),
            Source::Slot(own) => slot(*own),
            Source::Row(row) if matches!(wanted, None | Some(PgType::Composite(_))) => slot(*row),
            Source::Row(row) => field(&slot(*row), 0).unwrap_or_else(null),
            Source::Column { row, position } => field(&slot(*row), *position).unwrap_or_else(null),
        };
        Ok(Meaning::Expression(wanted.iter().fold(value, assigned), false))
    }

    fn bind_text(
        &self,
        text: &str,
        wanted: Option<&PgType>,
        body: &Body,
        types: &[PgType],
        environment: &Environment,
    ) -> Result<Meaning> {
        let written = parse_expression(text)?;
        let bind = |variables: &Variables| {
            let bound = bind_expression(&written, wanted, &Environment { variables, ..*environment });
            let mut bound = bound.map_err(Error::without_location)?;
            if let (Wanted::Text, tree::Body::Select(select)) = (&self.wanted, &mut bound.query.body) {
                select.outputs[0].value = output_text(select.outputs[0].value.clone());
                (select.outputs[0].column.ty, bound.query.columns[0].ty) = (PgType::Text, PgType::Text);
            }
            Ok::<_, Error>(bound)
        };
        let bound = bind(&body.variables(self.visible, |slot| types[slot].clone()))?;
        if let Some(expr) = bound.as_expression() {
            return Ok(Meaning::Expression(expr.clone(), bound.reads_clock));
        }
        let variables = body.variables(self.visible, |slot| parameter_type(&types[slot]));
        Ok(Meaning::Query(Box::new(bind(&variables)?), variables))
    }

    /// A type's name, a table's name, `table%ROWTYPE`, `table.column%TYPE` or `variable%TYPE`.
    fn declared_type(&self, written: &str, body: &Body, types: &[PgType], environment: &Environment) -> Result<PgType> {
        let Some((source, attribute)) = written.rsplit_once('%').map(|(a, b)| (a.trim(), b.trim())) else {
            return match named_type(written, environment) {
                Err(error) if error.code == SqlState::UNDEFINED_OBJECT => row_type(written, environment).or(Err(error)),
                found => found,
            };
        };
        if attribute.eq_ignore_ascii_case("rowtype") {
            return row_type(source, environment);
        }
        let unknown = || Error::new(SqlState::SYNTAX_ERROR, format!("invalid type name \"{written}\""));
        let (qualifier, name) =
            qualified_name(source).ok().filter(|_| attribute.eq_ignore_ascii_case("type")).ok_or_else(unknown)?;
        if let Some(slot) = body.find(self.visible, qualifier.as_ref(), &name) {
            return Ok(types[slot].clone());
        }
        let (owner, _) = source.rsplit_once('.').ok_or_else(unknown)?;
        let record = qualifier.and_then(|record| body.find(self.visible, None, &record));
        field_type(owner, &record.map_or_else(|| row_type(owner, environment), |slot| Ok(types[slot].clone()))?, &name)
    }
}

/// The built-in or user-defined type of this name.
pub(super) fn named_type(written: &str, environment: &Environment) -> Result<PgType> {
    let null = bind_expression(&parse_typed_null(written)?, None, environment).map_err(Error::without_location)?;
    Ok(null.query.columns[0].ty.clone())
}

fn row_type(written: &str, environment: &Environment) -> Result<PgType> {
    let (schema, name) = qualified_name(written)?;
    let missing = || Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"));
    let relation =
        environment.catalog.relation(&RelationName::written(schema.as_deref(), &name))?.ok_or_else(missing)?;
    let shown = relation.columns.into_iter().filter(|column| !column.hidden);
    Ok(PgType::Composite(shown.map(|column| (column.name, column.ty)).collect()))
}

fn field_type(record: &str, ty: &PgType, name: &str) -> Result<PgType> {
    match ty {
        PgType::Composite(fields) => {
            let missing =
                || Error::new(SqlState::UNDEFINED_COLUMN, format!("record \"{record}\" has no field \"{name}\""));
            fields.iter().find(|(own, _)| own == name).map(|(_, ty)| ty.clone()).ok_or_else(missing)
        }
        PgType::Record => Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("record \"{record}\" is not assigned yet"),
        )),
        _ => Err(Error::new(SqlState::SYNTAX_ERROR, format!("\"{record}.{name}\" is not a known variable"))),
    }
}

/// The type of a variable as a parameter of a plan, which holds every `numeric` in one form.
pub(super) fn parameter_type(ty: &PgType) -> PgType {
    if matches!(ty.innermost().0, PgType::Numeric(_)) { ty.without_modifiers() } else { ty.clone() }
}
