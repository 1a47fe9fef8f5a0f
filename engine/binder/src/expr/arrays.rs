//! Array constructors, and subscripts of arrays and of `jsonb`.

use crate::Binder;
use crate::errors::{self, type_name};
use crate::names::folded;
use crate::scope::Role;
use proto::{Error, Result, SqlState};
use sqlparser::ast::{self, AccessExpr, Expr as Written, Subscript};
use syntax::marks::ALL_FIELDS;
use tree::signatures::cast_context;
use tree::{Coercion, Constant, Expr, ExprKind};
use types::{DIMENSIONS_MAX, PgType};

impl Binder<'_> {
    /// `element` is the type that a cast around the constructor asks for.
    pub(super) fn array(&mut self, written: &ast::Array, element: Option<&PgType>) -> Result<Expr> {
        let mut elements = Vec::with_capacity(written.elem.len());
        for item in &written.elem {
            let value = match item {
                Written::Array(inner) => self.array(inner, element).and_then(|inner| self.typed(inner))?,
                other => self.expression(other)?,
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

    /// `root.a[1][2].b`. The names that follow a name, or a relation's name in parentheses, continue it.
    pub(super) fn access(&mut self, root: &Written, mut chain: &[AccessExpr]) -> Result<Expr> {
        let mut names = match root {
            Written::Identifier(name) => vec![folded(name)],
            Written::Nested(inner) => match (&**inner, chain.first()) {
                (Written::Identifier(name), Some(AccessExpr::Dot(_)))
                    if self.column_named(&folded(name))?.is_none() =>
                {
                    vec![folded(name)]
                }
                _ => Vec::new(),
            },
            _ => Vec::new(),
        };
        let names_max = if matches!(root, Written::Nested(_)) { 2 } else { usize::MAX };
        while let [AccessExpr::Dot(Written::Identifier(name)), rest @ ..] = chain
            && (1..names_max).contains(&names.len())
            && name.value != ALL_FIELDS
        {
            names.push(folded(name));
            chain = rest;
        }
        let mut value = if names.is_empty() { self.value(root)? } else { self.name(names)? };
        for steps in chain.chunk_by(|a, b| matches!((a, b), (AccessExpr::Subscript(_), AccessExpr::Subscript(_)))) {
            value = match steps {
                [AccessExpr::Dot(Written::Identifier(name))] => self.field(value, &folded(name))?,
                [AccessExpr::Dot(other)] => return Err(errors::syntax(format!("syntax error at or near \"{other}\""))),
                _ => {
                    let subscripts = steps.iter().filter_map(|step| match step {
                        AccessExpr::Subscript(subscript) => Some(subscript),
                        AccessExpr::Dot(_) => None,
                    });
                    self.subscripted(value, &subscripts.collect::<Vec<_>>())?
                }
            };
        }
        Ok(value)
    }

    fn subscripted(&mut self, value: Expr, subscripts: &[&Subscript]) -> Result<Expr> {
        let value = self.vector_as_array(value)?;
        let indexes = subscripts.iter().map(|subscript| match subscript {
            Subscript::Index { index } => Some(index),
            Subscript::Slice { .. } => None,
        });
        match (&value.ty, indexes.collect::<Option<Vec<_>>>()) {
            (PgType::Array(_), Some(indexes)) => self.element(value, &indexes),
            (PgType::Array(_), None) => self.slice(value, subscripts),
            (PgType::Name, Some(indexes)) if indexes.len() == 1 => self.character(value, indexes[0]),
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
        Ok(Expr::new(array.ty.innermost().0.clone(), ExprKind::Element { array: Box::new(array), subscripts }))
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
            tree::Aggregate {
                function: first.call.function.builtin().expect("aggregates are built in"),
                args: first.call.args,
                ..call
            },
            first.ty,
        )
        .map(Some)
    }

    /// Beside a slice, `[n]` is `[1:n]`.
    fn slice(&mut self, array: Expr, subscripts: &[&Subscript]) -> Result<Expr> {
        let mut bounds = Vec::new();
        for subscript in subscripts {
            bounds.push(match subscript {
                Subscript::Index { index } => (Some(Expr::integer(PgType::Int4, 1)), Some(self.subscript(index)?)),
                Subscript::Slice { stride: Some(_), .. } => {
                    return Err(errors::syntax("syntax error at or near \":\""));
                }
                Subscript::Slice { lower_bound, upper_bound, .. } => (
                    lower_bound.as_ref().map(|bound| self.subscript(bound)).transpose()?,
                    upper_bound.as_ref().map(|bound| self.subscript(bound)).transpose()?,
                ),
            });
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
