//! Array constructors, and subscripts of arrays and of `jsonb`.

use crate::Binder;
use crate::errors::{self, type_name};
use crate::scope::Role;
use proto::{Error, Result, SqlState};
use syntax::ast::{Expr as Written, ExprKind as Form, Indices, Selector};
use tree::signatures::cast_context;
use tree::{Coercion, Constant, Expr, ExprKind};
use types::{DIMENSIONS_MAX, PgType};

impl Binder<'_> {
    /// `element` is the type that a cast around the constructor asks for.
    pub(super) fn array(&mut self, written: &[Written], element: Option<&PgType>) -> Result<Expr> {
        let mut elements = Vec::with_capacity(written.len());
        for item in written {
            let value = match &item.kind {
                Form::ArrayExpr(inner) if !item.is_parenthesized => {
                    self.array(inner, element).and_then(|inner| self.typed(inner))?
                }
                _ => self.expression_for(item, element.unwrap_or(&PgType::Unknown))?,
            };
            elements.push(match (element, &value.ty) {
                (None, _) => value,
                (Some(ty), PgType::Array(_)) => self.cast(value, &PgType::Array(Box::new(ty.clone())))?,
                (Some(ty), _) => self.cast(value, ty)?,
            });
        }
        let (elements, ty) = match (elements.is_empty(), element) {
            (false, _) => self.unify("ARRAY", elements)?,
            (true, Some(ty)) => (elements, ty.clone()),
            // As an extension, it takes its type from its place, as `'{}'` does.
            (true, None) => return Ok(Expr::new(PgType::Unknown, ExprKind::Array(elements))),
        };
        Ok(Expr::new(array_of(ty)?, ExprKind::Array(elements)))
    }

    /// `root[1][2].b`. If `t` is no column, `(t).a` is `t.a`.
    pub(super) fn indirection(&mut self, root: &Written, path: &[Selector]) -> Result<Expr> {
        let (mut value, path) = match (root.as_name(), path) {
            (Some(name), [Selector::Field(field), rest @ ..]) if self.column_named(name)?.is_none() => {
                (self.name(vec![name.to_owned(), field.value.clone()])?, rest)
            }
            _ => (self.value(root)?, path),
        };
        for steps in path.chunk_by(|a, b| matches!((a, b), (Selector::Indices(_), Selector::Indices(_)))) {
            value = match steps {
                [Selector::Field(name)] => self.field(value, &name.value)?,
                [Selector::Star] if value.ty.row_fields().is_some() => value,
                [Selector::Star] => return Err(super::rows::not_composite("*", &value.ty)),
                _ => {
                    let subscripts = steps.iter().filter_map(|step| match step {
                        Selector::Indices(indices) => Some(indices),
                        Selector::Field(_) | Selector::Star => None,
                    });
                    self.subscripted(value, &subscripts.collect::<Vec<_>>())?
                }
            };
        }
        Ok(value)
    }

    pub(crate) fn subscripted(&mut self, value: Expr, subscripts: &[&Indices]) -> Result<Expr> {
        let value = self.vector_as_array(value)?;
        let indexes = subscripts.iter().map(|subscript| match subscript {
            Indices::Index(index) => Some(index),
            Indices::Slice(..) => None,
        });
        match (&value.ty, indexes.collect::<Option<Vec<_>>>()) {
            (PgType::Array(_), Some(indexes)) => self.element(value, &indexes),
            (PgType::Array(_), None) => self.slice(value, subscripts),
            (PgType::Name, Some(indexes)) if indexes.len() == 1 => self.character(value, indexes[0]),
            (PgType::Point, Some(indexes)) if indexes.len() == 1 => {
                let index = self.subscript(indexes[0])?;
                self.call_by_name("point_element", vec![value, index])
            }
            (PgType::Jsonb, Some(indexes)) => self.member(value, &indexes),
            (PgType::Jsonb, None) => Err(errors::mismatch("jsonb subscript does not support slices")),
            (ty, _) => Err(errors::mismatch(format!(
                "cannot subscript type {} because it does not support subscripting",
                type_name(ty)
            ))),
        }
    }

    fn element(&mut self, array: Expr, indexes: &[&Written]) -> Result<Expr> {
        let subscript = |index: &&Written| self.subscript(index).and_then(|index| self.counted_from_one(&array, index));
        let subscripts = indexes.iter().map(subscript).collect::<Result<Vec<_>>>()?;
        if let [only] = &subscripts[..]
            && only.as_constant() == Some(&Constant::Integer(1))
            && let Some(first) = self.first_collected(&array)?
        {
            return Ok(first);
        }
        let ty = self.element_type(&array, subscripts.len())?;
        Ok(Expr::new(ty, ExprKind::Element { array: Box::new(array), subscripts }))
    }

    /// An array of a domain over an array has the dimensions of both, but its subscripts reach only the outer ones.
    fn element_type(&self, array: &Expr, subscripts_count: usize) -> Result<PgType> {
        let (element, dimensions) = array.ty.innermost();
        let domain = if dimensions > 1 { self.domain_of(array) } else { None };
        let Some(domain) = domain.filter(|domain| (1..dimensions).contains(&domain.dimensions)) else {
            return Ok(element.clone());
        };
        if subscripts_count != domain.dimensions {
            return Err(Error::unsupported("this subscript of an array of a domain over an array")
                .hint("Cast it to an array of the base type, and give a subscript for each dimension."));
        }
        Ok(crate::coerce::with_dimensions(&array.ty, dimensions - domain.dimensions))
    }

    /// The characters of a `name` count from 0.
    fn character(&mut self, name: Expr, index: &Written) -> Result<Expr> {
        let (index, one) = (self.subscript(index)?, Expr::integer(PgType::Int4, 1));
        let position = self.operator("+", vec![index, one.clone()])?;
        let character = self.call_by_name("substr", vec![name, position, one])?;
        self.cast(character, &PgType::Char)
    }

    /// `(array_agg(x ORDER BY t))[1]` is the first value, for which no array is kept.
    fn first_collected(&mut self, array: &Expr) -> Result<Option<Expr>> {
        let depth = self.depth();
        let is_own = |column: &tree::ColumnRef| {
            (self.facts(*column).role, self.facts(*column).level) == (Role::Aggregate, depth)
        };
        let Some(column) = array.as_column().filter(is_own) else { return Ok(None) };
        let Some(found) = self.level().aggregates.iter().find(|it| it.column.id == column) else { return Ok(None) };
        let call = found.value.clone();
        if call.function.name != "array_agg" || call.distinct || call.order_by.is_empty() || array.ty.innermost().1 > 1
        {
            return Ok(None);
        }
        let first = self.builtin_call("first_value", call.args.clone())?;
        self.aggregate_column(
            tree::Aggregate { function: first.call.function, args: first.call.args, ..call },
            first.ty,
        )
        .map(Some)
    }

    /// Beside a slice, `[n]` is `[1:n]`.
    fn slice(&mut self, array: Expr, subscripts: &[&Indices]) -> Result<Expr> {
        let mut bounds = Vec::new();
        for subscript in subscripts {
            let (lower, upper) = match subscript {
                Indices::Index(index) => (Some(Expr::integer(PgType::Int4, 1)), Some(self.subscript(index)?)),
                Indices::Slice(lower_bound, upper_bound) => (
                    lower_bound.as_ref().map(|bound| self.subscript(bound)).transpose()?,
                    upper_bound.as_ref().map(|bound| self.subscript(bound)).transpose()?,
                ),
            };
            let mut counted = |bound: Option<Expr>| bound.map(|it| self.counted_from_one(&array, it)).transpose();
            bounds.push((counted(lower)?, counted(upper)?));
        }
        Ok(Expr::new(array.ty.clone(), ExprKind::Slice { array: Box::new(array), bounds }))
    }

    fn subscript(&mut self, written: &Written) -> Result<Expr> {
        let value = self.expression(written)?;
        let context = cast_context(&value.ty, &PgType::Int4);
        if !matches!(value.ty, PgType::Unknown | PgType::Int4) && context.is_none_or(|it| it == Coercion::Explicit) {
            return Err(errors::mismatch("array subscript must have type integer"));
        }
        self.convert(value, &PgType::Int4)
    }

    /// `document['a'][1]` is `document #> ARRAY['a', '1']`.
    fn member(&mut self, document: Expr, indexes: &[&Written]) -> Result<Expr> {
        let mut path = Vec::new();
        for index in indexes {
            let step = self.value(index)?;
            use PgType::{Bpchar, Int2, Int4, Int8, Name, Text, Varchar};
            if !matches!(step.ty, Int2 | Int4 | Int8 | Text | Varchar(_) | Bpchar(_) | Name) {
                let error = errors::mismatch(format!("subscript type {} is not supported", type_name(&step.ty)));
                return Err(error.hint("jsonb subscript must be coercible to either integer or text."));
            }
            path.push(self.cast(step, &Text)?);
        }
        let ty = PgType::Array(Box::new(PgType::Text));
        self.operator("#>", vec![document, Expr::new(ty, ExprKind::Array(path))])
    }
}

/// The type of an array that is made of such elements.
pub(super) fn array_of(element: PgType) -> Result<PgType> {
    let dimensions = element.innermost().1 + 1;
    if dimensions > DIMENSIONS_MAX {
        let message =
            format!("number of array dimensions ({dimensions}) exceeds the maximum allowed ({DIMENSIONS_MAX})");
        return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    // Functions would take the vectors for a further dimension.
    if element.vector_element().is_some() {
        return Err(Error::unsupported(format!("an array of {element}")).hint("Convert the elements to text or jsonb."));
    }
    Ok(PgType::Array(Box::new(element)))
}
