//! An expression of a body, and how it is bound.

use crate::plpgsql::body::{Body, SlotType, Visible};
use binder::{BoundQuery, Domains, Environment, Variables, bind_assignment, bind_expression, bind_type, constrain};
use proto::{Error, Result, SqlState};
use syntax::ast;
use syntax::plpgsql::{Expression, VariableType};
use tree::program::{assigned, field, output_text, with_field};
use tree::{Expr, ExprKind, RelationName};
use types::PgType;

pub struct Site {
    pub source: Operand,
    pub wanted: Wanted,
    /// The value must meet the constraints of the target's domains.
    pub is_checked: bool,
    pub visible: Visible,
}

pub enum Operand {
    /// As the body has it.
    Written(Expression),
    /// The variable of `target` with `value` in that part of it.
    Part {
        target: Expression,
        value: Expression,
    },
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

    /// `types` are those that the slots have now. It also gives the domains that the target gets if the site [`Site::sets_type`].
    ///
    /// # Errors
    /// Of its syntax, names and types.
    pub fn bind(&self, body: &Body, types: &[SlotType], environment: &Environment) -> Result<(Meaning, Domains)> {
        let wanted = match &self.wanted {
            Wanted::Target(slot, None) => types[*slot].clone(),
            Wanted::Target(slot, Some(name)) => field_type(&body.slots[*slot].name, &types[*slot], name)?,
            Wanted::Condition => PgType::Bool.into(),
            Wanted::Declared(written) => self.declared_type(written, body, types, environment)?,
            Wanted::Text | Wanted::Own => return self.bind_value(None, body, types, environment),
        };
        let (mut meaning, given) = self.bind_value(Some(&wanted.base), body, types, environment)?;
        let mut unmet = if self.is_checked { wanted.domains.unmet_by(&given) } else { Domains::default() };
        if given.whole == unmet.whole && matches!(&meaning, Meaning::Expression(value, _) if has_passed(value, types)) {
            unmet.whole = None;
        }
        match &mut meaning {
            Meaning::Expression(value, _) => *value = self.completed(value.clone(), &unmet, types, environment)?,
            Meaning::Query(bound, _) => {
                let tree::Body::Select(select) = &mut bound.query.body else {
                    return Err(Error::internal("an expression was not bound as a SELECT"));
                };
                let output = &mut select.outputs[0];
                output.value = self.completed(output.value.clone(), &unmet, types, environment)?;
                (output.column.ty, bound.query.columns[0].ty) = (output.value.ty.clone(), output.value.ty.clone());
            }
        }
        Ok((meaning, wanted.domains))
    }

    /// Adds the constraints of the target. For a field of a named composite type, the value becomes the whole new row.
    fn completed(&self, value: Expr, unmet: &Domains, types: &[SlotType], environment: &Environment) -> Result<Expr> {
        let value = constrain(value, unmet, matches!(self.source, Operand::Row(_)), environment)?;
        if let Wanted::Target(slot, Some(name)) = &self.wanted
            && let SlotType { base: ty @ PgType::Row(own), domains } = &types[*slot]
            && let Some(at) = own.attributes().iter().position(|(field, _)| field == name)
        {
            let row = Expr::new(ty.clone(), ExprKind::Parameter(*slot));
            return constrain(with_field(&row, at, value), domains, false, environment);
        }
        Ok(value)
    }

    /// The value as a `wanted`, and the domains that it had before.
    fn bind_value(
        &self,
        wanted: Option<&PgType>,
        body: &Body,
        types: &[SlotType],
        environment: &Environment,
    ) -> Result<(Meaning, Domains)> {
        let slot = |slot: usize| Expr::new(types[slot].base.clone(), ExprKind::Parameter(slot));
        let null = || Expr::null(wanted.cloned().unwrap_or(PgType::Text));
        let column = |row: usize, position: usize| {
            (field(&slot(row), position).unwrap_or_else(null), Domains::of(types[row].domains.field(position)))
        };
        let (value, domains) = match &self.source {
            Operand::Written(written) => {
                let written = written.clone()?;
                return self.bind_written(&|it| bind_expression(&written, wanted, it), body, types, environment);
            }
            Operand::Part { target, value } => {
                let (target, value) = (target.clone()?, value.clone()?);
                return self.bind_written(&|it| bind_assignment(&target, &value, wanted, it), body, types, environment);
            }
            Operand::Constant(value) => (value.clone(), Domains::default()),
            Operand::Null => (null(), Domains::default()),
            Operand::Row(row) if !matches!(wanted, None | Some(PgType::Composite(_) | PgType::Row(_))) => {
                column(*row, 0)
            }
            Operand::Slot(own) | Operand::Row(own) => (slot(*own), types[*own].domains.clone()),
            Operand::Column { row, position } => column(*row, *position),
        };
        if let (given @ 1.., Some(declared @ 1..)) = (value.ty.innermost().1, wanted.map(|ty| ty.innermost().1))
            && given > declared
        {
            return Err(types::other_dimensions(given, declared));
        }
        let value = wanted.into_iter().try_fold(value, |value, ty| binder::with_user_cast(value, ty, environment))?;
        Ok((Meaning::Expression(wanted.into_iter().fold(value, assigned), false), domains))
    }

    fn bind_written(
        &self,
        bind: &dyn Fn(&Environment) -> Result<BoundQuery>,
        body: &Body,
        types: &[SlotType],
        environment: &Environment,
    ) -> Result<(Meaning, Domains)> {
        let bind = |variables: &Variables| {
            let mut bound = bind(&Environment { variables, ..*environment }).map_err(Error::without_location)?;
            if let (Wanted::Text, tree::Body::Select(select)) = (&self.wanted, &mut bound.query.body) {
                select.outputs[0].value = output_text(select.outputs[0].value.clone());
                (select.outputs[0].column.ty, bound.query.columns[0].ty) = (PgType::Text, PgType::Text);
            }
            Ok::<_, Error>(bound)
        };
        let bound = bind(&body.variables(self.visible, types, PgType::clone))?;
        let mut domains = Domains::of(bound.domains.first().copied().flatten());
        if let Some(expr) = bound.as_expression() {
            let source = if let ExprKind::Cast(inner, _) = &expr.kind { &**inner } else { expr };
            if let ExprKind::Parameter(slot) = source.kind {
                domains.fields.clone_from(&types[slot].domains.fields);
                domains.collations.clone_from(&types[slot].domains.collations);
            }
            return Ok((Meaning::Expression(expr.clone(), bound.reads_clock), domains));
        }
        let variables = body.variables(self.visible, types, parameter_type);
        Ok((Meaning::Query(Box::new(bind(&variables)?), variables), domains))
    }

    fn declared_type(
        &self,
        written: &VariableType,
        body: &Body,
        types: &[SlotType],
        environment: &Environment,
    ) -> Result<SlotType> {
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
                (Ok((PgType::Row(own), None)), ast::TypeName { name, .. })
                    if own.is_of_relation() && name.last().value == own.name =>
                {
                    let collations = environment.catalog.field_collations(proto::TableId(own.oid));
                    let domains = Domains::of_fields(own.domains.iter().copied()).with_collations(collations);
                    Ok(SlotType { base: PgType::Row(own).unpacked(), domains })
                }
                (found, _) => found.map(|(base, domain)| SlotType {
                    domains: Domains::of(domain).called_in(body.collation, &base),
                    base,
                }),
            },
            VariableType::Collated(bare, name) => {
                let SlotType { base, domains } = self.declared_type(bare, body, types, environment)?;
                let collation = binder::bind_collation_of(name, &base)?;
                Ok(SlotType { base, domains: domains.with_collations([collation]) })
            }
            VariableType::RowOf(name) => table(name),
            VariableType::Like(name) => match (variable(name), name.split_last()) {
                (Some(ty), _) => Ok(ty),
                (None, Some((field, owner))) if !owner.is_empty() => {
                    field_type(&owner.join("."), &variable(owner).map_or_else(|| table(owner), Ok)?, field)
                }
                _ => Err(Error::new(SqlState::SYNTAX_ERROR, format!("invalid type name \"{}%TYPE\"", name.join(".")))),
            },
            VariableType::Record | VariableType::Inferred => Ok(PgType::Record.into()),
        }
    }
}

/// Whether the value is read from a variable or a field that was checked when it was set.
fn has_passed(value: &Expr, types: &[SlotType]) -> bool {
    match &value.kind {
        ExprKind::Parameter(_) => true,
        ExprKind::Field(row, _) => {
            matches!(row.kind, ExprKind::Parameter(slot) if types[slot].domains.have_fields_passed)
        }
        _ => false,
    }
}

fn row_type(schema: Option<&str>, name: &str, environment: &Environment) -> Result<SlotType> {
    let missing = || Error::new(SqlState::UNDEFINED_TABLE, format!("relation \"{name}\" does not exist"));
    let written = RelationName::written(schema, name);
    let Some(relation) = environment.catalog.relation(&written)? else {
        let own = environment.catalog.user_type(schema, name)?.filter(|ty| ty.row_fields().is_some());
        return own.map(SlotType::from).ok_or_else(missing);
    };
    let shown = relation.columns.into_iter().filter(|column| !column.hidden);
    let base = PgType::Composite(shown.map(|column| (column.name, column.ty)).collect());
    let domains = binder::relation_domains(&written, environment);
    Ok(SlotType { base, domains: domains.with_collations(environment.catalog.collations(&written)) })
}

fn field_type(record: &str, ty: &SlotType, name: &str) -> Result<SlotType> {
    match &ty.base {
        base if let Some(fields) = base.row_fields() => {
            let missing =
                || Error::new(SqlState::UNDEFINED_COLUMN, format!("record \"{record}\" has no field \"{name}\""));
            let at = fields.iter().position(|(own, _)| own == name).ok_or_else(missing)?;
            let domain = if let PgType::Row(own) = base { own.domain_of(at) } else { ty.domains.field(at) };
            let domains = Domains::of(domain).with_collations(ty.domains.collations.get(at).copied());
            Ok(SlotType { base: fields[at].1.clone(), domains })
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
