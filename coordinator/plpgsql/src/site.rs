//! An expression of a body, and how it is bound.

use crate::body::{Body, Visible};
use binder::{BoundQuery, DeclaredType, Environment, Variables, bind_expression, bind_type, constrain};
use proto::{Error, Result, SqlState};
use syntax::ast;
use syntax::plpgsql::{Expression, VariableType};
use tree::program::{assigned, field, output_text, with_field};
use tree::{Expr, ExprKind, RelationName};
use types::PgType;

pub struct Site {
    pub source: Operand,
    pub wanted: Wanted,
    /// The value must meet the constraints of this type.
    pub declared: Option<DeclaredType>,
    pub visible: Visible,
}

pub enum Operand {
    /// As the body has it.
    Written(Expression),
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
pub enum Wanted {
    /// That of a slot, or of a field of it.
    Target(usize, Option<String>),
    Condition,
    /// The text that its type's output function gives.
    Text,
    /// As a declaration writes it. The target gets this type.
    Declared(VariableType),
    /// The target gets the value's type.
    Own,
}

pub enum Meaning {
    /// With whether a constant was `'now'` or the like.
    Expression(Expr, bool),
    /// It needs a query, with these variables as its parameters.
    Query(Box<BoundQuery>, Variables),
}

impl Site {
    pub fn sets_type(&self) -> bool {
        matches!(self.wanted, Wanted::Declared(_) | Wanted::Own)
    }

    /// The slots on whose types its meaning depends, even where the bound expression does not read them.
    pub fn shaping_slots(&self) -> impl Iterator<Item = usize> + use<> {
        let source = match self.source {
            Operand::Column { row, .. } | Operand::Row(row) => Some(row),
            _ => None,
        };
        source.into_iter().chain(if let Wanted::Target(slot, _) = self.wanted { Some(slot) } else { None })
    }

    /// `types` are those that the slots have now.
    ///
    /// # Errors
    /// Of its syntax, names and types.
    pub fn bind(&self, body: &Body, types: &[PgType], environment: &Environment) -> Result<Meaning> {
        let mut meaning = self.bind_value(body, types, environment)?;
        match &mut meaning {
            Meaning::Expression(value, _) => self.complete(value, types, environment)?,
            Meaning::Query(bound, _) => {
                let tree::Body::Select(select) = &mut bound.query.body else {
                    return Err(Error::internal("an expression was not bound as a SELECT"));
                };
                let output = &mut select.outputs[0];
                self.complete(&mut output.value, types, environment)?;
                (output.column.ty, bound.query.columns[0].ty) = (output.value.ty.clone(), output.value.ty.clone());
            }
        }
        Ok(meaning)
    }

    /// Adds the constraints of the target. For a field of a named composite type, the value becomes the whole new row.
    fn complete(&self, value: &mut Expr, types: &[PgType], environment: &Environment) -> Result<()> {
        if let Wanted::Target(slot, Some(name)) = &self.wanted
            && let PgType::Row(own) = &types[*slot]
            && let Some(at) = own.attributes().iter().position(|(field, _)| field == name)
        {
            let row = Expr::new(types[*slot].clone(), ExprKind::Parameter(*slot));
            *value = with_field(&row, at, value.clone().checked(own.domain_of(at)));
        } else if let Wanted::Target(_, Some(_)) = self.wanted {
            return Ok(());
        }
        if let Some(declared) = &self.declared {
            *value = constrain(value.clone(), declared, environment)?;
        }
        Ok(())
    }

    fn bind_value(&self, body: &Body, types: &[PgType], environment: &Environment) -> Result<Meaning> {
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
            Operand::Written(Err(error)) => return Err(error.clone()),
            Operand::Written(Ok(written)) => {
                return self.bind_written(written, wanted.as_ref(), body, types, environment);
            }
            Operand::Constant(value) => value.clone(),
            Operand::Null => null(),
            Operand::Slot(own) => slot(*own),
            Operand::Row(row) if matches!(wanted, None | Some(PgType::Composite(_) | PgType::Row(_))) => slot(*row),
            Operand::Row(row) => field(&slot(*row), 0).unwrap_or_else(null),
            Operand::Column { row, position } => field(&slot(*row), *position).unwrap_or_else(null),
        };
        if let (given @ 1.., Some(declared @ 1..)) =
            (value.ty.innermost().1, wanted.as_ref().map(|ty| ty.innermost().1))
            && given > declared
        {
            return Err(types::other_dimensions(given, declared));
        }
        let value = wanted.iter().try_fold(value, |value, ty| binder::with_user_cast(value, ty, environment))?;
        Ok(Meaning::Expression(wanted.iter().fold(value, assigned), false))
    }

    fn bind_written(
        &self,
        written: &ast::Expr,
        wanted: Option<&PgType>,
        body: &Body,
        types: &[PgType],
        environment: &Environment,
    ) -> Result<Meaning> {
        let bind = |variables: &Variables| {
            let bound = bind_expression(written, wanted, &Environment { variables, ..*environment });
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

    fn declared_type(
        &self,
        written: &VariableType,
        body: &Body,
        types: &[PgType],
        environment: &Environment,
    ) -> Result<PgType> {
        let table = |parts: &[String]| {
            row_type(parts.iter().nth_back(1).map(String::as_str), &parts[parts.len() - 1], environment)
        };
        let variable = |parts: &[String]| {
            body.find(self.visible, parts.iter().nth_back(1), parts.last()?).map(|slot| types[slot].clone())
        };
        match written {
            VariableType::Named(Err(error)) => Err(error.clone()),
            VariableType::Named(Ok(ty)) => match (bind_type(ty, environment).map_err(Error::without_location), &**ty) {
                (Err(error), ast::TypeName { name, dimensions: 0, .. }) => {
                    let (schema, name) = name.schema_and_name();
                    row_type(schema.as_deref(), &name, environment).or(Err(error))
                }
                // The fields of a table's row are kept apart, as those of its triggers' and functions' rows are.
                (Ok(PgType::Row(own)), ast::TypeName { name, .. })
                    if own.is_of_relation() && name.last().value == own.name =>
                {
                    Ok(PgType::Row(own).unpacked())
                }
                (found, _) => found,
            },
            VariableType::RowOf(name) => table(name),
            VariableType::Like(name) => match (variable(name), name.split_last()) {
                (Some(ty), _) => Ok(ty),
                (None, Some((field, owner))) if !owner.is_empty() => {
                    field_type(&owner.join("."), &variable(owner).map_or_else(|| table(owner), Ok)?, field)
                }
                _ => Err(Error::new(SqlState::SYNTAX_ERROR, format!("invalid type name \"{}%TYPE\"", name.join(".")))),
            },
            VariableType::Record | VariableType::Inferred => Ok(PgType::Record),
        }
    }
}

fn row_type(schema: Option<&str>, name: &str, environment: &Environment) -> Result<PgType> {
    let missing = || Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"));
    let Some(relation) = environment.catalog.relation(&RelationName::written(schema, name))? else {
        return environment.catalog.user_type(schema, name)?.filter(|ty| ty.row_fields().is_some()).ok_or_else(missing);
    };
    let shown = relation.columns.into_iter().filter(|column| !column.hidden);
    Ok(PgType::Composite(shown.map(|column| (column.name, column.ty)).collect()))
}

fn field_type(record: &str, ty: &PgType, name: &str) -> Result<PgType> {
    match ty {
        _ if let Some(fields) = ty.row_fields() => {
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
pub fn parameter_type(ty: &PgType) -> PgType {
    if matches!(ty.innermost().0, PgType::Numeric(_)) { ty.without_modifiers() } else { ty.clone() }
}
