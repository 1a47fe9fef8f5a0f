//! Conversions between types. An untyped literal is read here, once its type is known, and a parameter gets its type here.

use crate::Binder;
use crate::errors::{self, type_name};
use proto::{Error, Result, SqlState};
use tree::signatures::{cast_context, common_type};
use tree::{Coercion, Constant, Expr, ExprKind};
use types::{Category, ColumnBuilder, DIMENSIONS_MAX, Formatter, PgType, dimensions_of};

/// Words for times that are not the same tomorrow.
const CLOCK_WORDS: [&str; 4] = ["now", "today", "tomorrow", "yesterday"];

impl Binder<'_> {
    /// `value` as a `ty`, where the rules of types have called for that. Modifiers are neither applied nor removed.
    pub(crate) fn convert(&mut self, value: Expr, ty: &PgType) -> Result<Expr> {
        if value.ty == PgType::Unknown {
            return self.give_type(value, &ty.without_modifiers());
        }
        let value = self.by_user_cast(value, ty, Coercion::Assignment)?;
        match (value, ty) {
            (Expr { kind: ExprKind::Row { fields, presence }, .. }, PgType::Composite(wanted))
                if fields.len() == wanted.len() =>
            {
                let fields = fields.into_iter().zip(wanted).map(|(field, (_, ty))| self.convert(field, ty));
                let fields = fields.collect::<Result<Vec<_>>>()?;
                let own = wanted.iter().zip(&fields).map(|((name, _), field)| (name.clone(), field.ty.clone()));
                Ok(Expr::new(PgType::Composite(own.collect()), ExprKind::Row { fields, presence }))
            }
            (value, ty) if value.ty.same_as(ty) && !has_more_labels(ty, &value.ty) => Ok(value),
            (value, PgType::Row(_)) if value.ty.has_fields() => self.packed(value, ty, Coercion::Implicit),
            (value, ty) => Ok(self.cast_node(value, ty.without_modifiers(), Coercion::Implicit)),
        }
    }

    /// `value` as an argument or a result of a routine, which is declared as a `ty`. Only its type tells the blanks of a
    /// `character(n)`, so that needs a cast to lose its length.
    pub(crate) fn passed_as(&mut self, value: Expr, ty: &PgType) -> Expr {
        if !loses_length(&value.ty, ty) {
            return value;
        }
        let ty = value.ty.without_modifiers();
        self.cast_node(value, ty, Coercion::Implicit)
    }

    /// `CAST(value AS ty)`.
    pub(crate) fn cast(&mut self, value: Expr, ty: &PgType) -> Result<Expr> {
        let value = self.typed_for(value, ty)?;
        let value = self.by_user_cast(value, ty, Coercion::Explicit)?;
        let ty = &with_dimensions(ty, value.ty.innermost().1);
        // A computed numeric may have a scale that the plan knows, which this cast takes away.
        if value.ty == *ty && *ty != PgType::Numeric(None) {
            return Ok(value);
        }
        if !value.ty.same_as(ty) && cast_context(&value.ty, ty).is_none() {
            let message = format!("cannot cast type {} to {}", type_name(&value.ty), type_name(ty));
            return Err(Error::new(SqlState::CANNOT_COERCE, message));
        }
        if value.ty.has_fields() && matches!(ty, PgType::Row(_)) {
            return self.packed(value, ty, Coercion::Explicit);
        }
        Ok(self.cast_node(value, ty.clone(), Coercion::Explicit))
    }

    /// `value` as it is stored in a place of type `ty`, with its modifiers. `refused` words the error for a value of a type
    /// that does not fit.
    pub(crate) fn assign(&mut self, value: Expr, ty: &PgType, refused: impl FnOnce(&PgType) -> Error) -> Result<Expr> {
        let value = self.typed_for(value, ty)?;
        let value = self.by_user_cast(value, ty, Coercion::Assignment)?;
        if value.ty == *ty {
            return Ok(value);
        }
        match value.ty.same_as(ty) || cast_context(&value.ty, ty).is_some_and(|context| context <= Coercion::Assignment)
        {
            _ if matches!((&value.ty, ty), (PgType::Composite(_), PgType::Row(_))) => {
                self.packed(value, ty, Coercion::Assignment)
            }
            true => Ok(self.cast_node(value, ty.clone(), Coercion::Assignment)),
            false => Err(refused(&value.ty)),
        }
    }

    /// As PL/pgSQL assigns: where there is no cast, the value's text is read as the type.
    pub(crate) fn assign_through_text(&mut self, value: Expr, ty: &PgType) -> Result<Expr> {
        let value = self.read_as_row(value, ty)?;
        let value = self.typed_for(value, ty)?;
        let value = self.by_user_cast(value, ty, Coercion::Assignment)?;
        let is_named = |ty: &PgType| matches!(ty, PgType::Row(_));
        if let (Some(given), Some(wanted)) = (value.ty.row_fields(), ty.row_fields())
            && (is_named(ty) || is_named(&value.ty))
            && given.len() != wanted.len()
            && value.volatility() != tree::Volatility::Volatile
        {
            return Ok(tree::program::assigned(value, ty));
        }
        let fits =
            value.ty.same_as(ty) || cast_context(&value.ty, ty).is_some_and(|context| context <= Coercion::Assignment);
        if let ((_, given @ 1..), (_, declared @ 1..)) = (value.ty.innermost(), ty.innermost())
            && given > declared
        {
            return Err(types::other_dimensions(given, declared));
        }
        let value = if fits { value } else { tree::program::output_text(value) };
        Ok(if value.ty == *ty { value } else { self.cast_node(value, ty.clone(), Coercion::Assignment) })
    }

    /// Reads a literal for a variable or an argument that is the row of a table, whose type has no name there.
    pub(crate) fn read_as_row(&mut self, value: Expr, ty: &PgType) -> Result<Expr> {
        let (PgType::Unknown, Some(Constant::Text(text)), PgType::Composite(types)) =
            (&value.ty, value.as_constant(), ty)
        else {
            return Ok(value);
        };
        let texts = types::UserType { fields: Some(types.clone()), ..types::UserType::default() }.field_texts(text)?;
        let fields = texts.iter().zip(types).map(|(text, (_, ty))| match text {
            Some(text) => self.read(text, ty),
            None => Ok(Expr::null(ty.clone())),
        });
        Ok(tree::program::row_of(ty, fields.collect::<Result<_>>()?, None))
    }

    /// An untyped value as a `ty`, still without its length or scale.
    fn typed_for(&mut self, value: Expr, ty: &PgType) -> Result<Expr> {
        match (&value.ty, ty) {
            // The fields of an interval decide what a lone number counts.
            (PgType::Unknown, PgType::Limited(..)) if value.as_constant().is_some() => self.give_type(value, ty),
            _ => self.typed_as(value, ty),
        }
    }

    /// `value` as the `ty` that a clause such as WHERE or LIMIT takes.
    pub(crate) fn argument_of(&mut self, clause: &str, value: Expr, ty: &PgType) -> Result<Expr> {
        let value = self.typed_as(value, ty)?;
        let value = self.by_user_cast(value, ty, Coercion::Assignment)?;
        // As an extension, these two take an integer other than 0 for true.
        if matches!(clause, "CASE/WHEN" | "FILTER") && value.ty.is_integer() {
            return self.cast(value, ty);
        }
        if !value.ty.same_as(ty) && cast_context(&value.ty, ty).is_none_or(|context| context == Coercion::Explicit) {
            let given = type_name(&value.ty);
            return Err(errors::mismatch(format!("argument of {clause} must be type {ty}, not type {given}")));
        }
        self.convert(value, ty)
    }

    /// An `int2vector` or `oidvector` as an array. Other values stay as they are.
    pub(crate) fn vector_as_array(&mut self, value: Expr) -> Result<Expr> {
        match value.ty.vector_element() {
            Some(element) => self.convert(value, &PgType::Array(Box::new(element.clone()))),
            None => Ok(value),
        }
    }

    /// An untyped value is text where nothing says otherwise.
    pub(crate) fn typed(&mut self, value: Expr) -> Result<Expr> {
        match value.kind {
            ExprKind::Array(_) => self.typed_as(value, &PgType::Array(Box::new(PgType::Text))),
            _ => self.typed_as(value, &PgType::Text),
        }
    }

    fn typed_as(&mut self, value: Expr, ty: &PgType) -> Result<Expr> {
        match value.ty {
            PgType::Unknown => self.convert(value, ty),
            _ => Ok(value),
        }
    }

    /// The values in their common type, and that type. `construct` names them in an error.
    pub(crate) fn unify(&mut self, construct: &str, values: Vec<Expr>) -> Result<(Vec<Expr>, PgType)> {
        let values = self.beside_texts(construct, values)?;
        let types = values.iter().map(|value| &value.ty).collect::<Vec<_>>();
        let ty = common_of(construct, &types)?;
        let values = values.into_iter().map(|value| self.convert(value, &ty)).collect::<Result<Vec<_>>>()?;
        Ok((values, ty))
    }

    /// A row as a value of the named composite type `ty`.
    fn packed(&mut self, row: Expr, ty: &PgType, context: Coercion) -> Result<Expr> {
        let refused = |detail: String| {
            Error::new(SqlState::CANNOT_COERCE, format!("cannot cast type record to {ty}")).detail(detail)
        };
        let (given, wanted) = (row.ty.row_fields().unwrap_or_default(), ty.row_fields().unwrap_or_default());
        if given.len() != wanted.len() {
            return Err(refused(format!(
                "Input has too {} columns.",
                if given.len() < wanted.len() { "few" } else { "many" }
            )));
        }
        let ExprKind::Row { fields, presence } = row.kind else {
            cast_context(&row.ty, ty).ok_or_else(|| refused("The types of the columns differ.".to_owned()))?;
            return Ok(self.cast_node(row, ty.clone(), context));
        };
        let mut converted = Vec::with_capacity(fields.len());
        for ((mut field, (_, to)), number) in fields.into_iter().zip(wanted).zip(1..) {
            // A literal or a parameter in a row has become text before its place was known.
            match field.kind {
                ExprKind::Constant(_) if field.ty == PgType::Text => field.ty = PgType::Unknown,
                ExprKind::Parameter(_) if field.ty == PgType::Text => {
                    field = self.cast(field, &to.without_modifiers())?
                }
                _ => {}
            }
            converted.push(match context {
                Coercion::Explicit => self.cast(field, to)?,
                _ => self.assign(field, to, |from| {
                    refused(format!("Cannot cast type {from} to {to} in column {number}."))
                })?,
            });
        }
        Ok(tree::program::row_of(ty, converted, presence).checked(None))
    }

    fn cast_node(&mut self, value: Expr, ty: PgType, context: Coercion) -> Expr {
        if let Some(Constant::Text(text)) = value.as_constant() {
            self.note_constant(text, &ty);
        }
        Expr::new(ty, ExprKind::Cast(Box::new(value), context)).checked(None)
    }

    fn give_type(&mut self, value: Expr, ty: &PgType) -> Result<Expr> {
        // A type that has no collation drops the clause.
        if let Some((untyped, name)) = value.as_collation_call(tree::COLLATE) {
            let mut typed = self.give_type(untyped.clone(), ty)?;
            if typed.ty.is_collatable() {
                typed.apply_collation(tree::COLLATE, name);
            }
            return Ok(typed);
        }
        match value.kind {
            ExprKind::Parameter(at) => {
                let own = self.parameters[at].get_or_insert_with(|| parameter_type(ty)).clone();
                if !own.same_as(ty) && cast_context(&own, ty).is_none() {
                    let message = format!("inconsistent types deduced for parameter ${}", at + 1);
                    let error = Error::new(SqlState::AMBIGUOUS_PARAMETER, message);
                    return Err(error.detail(format!("{} versus {}", type_name(&own), type_name(ty))));
                }
                self.convert(Expr::new(own, ExprKind::Parameter(at)).checked(None), ty)
            }
            ExprKind::Constant(Constant::Text(text)) => self
                .read(&text, ty)
                .map(|value| value.checked(None))
                .inspect_err(|_| self.unreadable_literal = Some(text)),
            // `ARRAY[]`.
            ExprKind::Array(_) => self.read("{}", ty),
            _ => Ok(Expr::null(ty.clone())),
        }
    }

    /// The constant that `text` spells. An array has as many dimensions as its text.
    pub(crate) fn read(&mut self, text: &str, ty: &PgType) -> Result<Expr> {
        let has_elements = text.contains(|c: char| !matches!(c, '{' | '}' | ' '));
        let ty = match ty {
            PgType::Text | PgType::Varchar(None) => return Ok(Expr::constant(ty.clone(), text)),
            ty if ty.innermost().0.is_object() => return self.object_constant(text, ty),
            PgType::Composite(_) | PgType::Record => {
                return Err(errors::not_allowed("input of anonymous composite types is not implemented")
                    .hint("Build the value with ROW(…), or pass it as jsonb."));
            }
            PgType::Array(_) if has_elements => with_dimensions(ty, dimensions_of(text).min(DIMENSIONS_MAX)),
            ty => ty.external(),
        };
        self.note_constant(text, &ty);
        let mut builder = ColumnBuilder::new(&ty, self.environment.time, 1);
        builder.append_text(text.as_bytes())?;
        if let Some(message) = types::pg_type::shapes::notice_for(text, &ty) {
            self.environment.catalog.notice(message);
        }
        let mut written = Vec::new();
        Formatter::UTC.format(&builder.finish(), 0, &ty, &mut written)?;
        Ok(constant(ty, String::from_utf8_lossy(&written).into_owned()))
    }

    fn note_constant(&mut self, text: &str, ty: &PgType) {
        if matches!(ty.innermost().0.category(), Category::DateTime | Category::Timespan | Category::Composite)
            || ty.has_time_ranges()
        {
            let text = text.to_ascii_lowercase();
            self.reads_zone = true;
            self.reads_clock |= CLOCK_WORDS.iter().any(|word| text.contains(word));
        }
    }
}

pub(crate) fn loses_length(from: &PgType, to: &PgType) -> bool {
    matches!((from.innermost().0, to.innermost().0), (PgType::Bpchar(Some(_)), PgType::Bpchar(None)))
}

/// The type of a parameter that is used as a `ty`. Clients send an object by its name, which only the statement can look up.
fn parameter_type(ty: &PgType) -> PgType {
    match ty {
        PgType::Array(element) => PgType::Array(Box::new(parameter_type(element))),
        ty if ty.is_object() => PgType::Text,
        ty => ty.external(),
    }
}

/// The constant for a text that the type itself has written.
pub(crate) fn constant(ty: PgType, text: String) -> Expr {
    match (&ty, text.parse::<i64>()) {
        (PgType::Int2 | PgType::Int4 | PgType::Int8, Ok(value)) => Expr::integer(ty, value),
        (PgType::Bool, _) => Expr::boolean(text == "t"),
        _ => Expr::constant(ty, text),
    }
}

pub(crate) fn common_of(construct: &str, types: &[&PgType]) -> Result<PgType> {
    common_type(types).map_err(|(a, b)| {
        errors::mismatch(format!("{construct} types {} and {} cannot be matched", type_name(&a), type_name(&b)))
    })
}

/// An array type with so many dimensions. Other types stay as they are, and so does any type for none.
pub(crate) fn with_dimensions(ty: &PgType, dimensions: usize) -> PgType {
    match ty.innermost() {
        (element, 1..) if dimensions > 0 => (0..dimensions).fold(element.clone(), |ty, _| PgType::Array(Box::new(ty))),
        _ => ty.clone(),
    }
}

/// A stored definition may know an enum from before it got another label.
fn has_more_labels(ty: &PgType, other: &PgType) -> bool {
    matches!((ty, other), (PgType::Enum(own), PgType::Enum(other)) if own.labels.len() > other.labels.len())
}
