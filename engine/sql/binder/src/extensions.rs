//! What earlier releases accepted and PostgreSQL refuses, where the table of casts cannot express it. Each rule applies only
//! to a statement that would otherwise be refused, except those for the parameters of `time_bucket`.

use crate::Binder;
use crate::expr::Given;
use crate::query::selection;
use crate::scope::Level;
use proto::Result;
use tree::signatures::common_type;
use tree::{Case, Column, Expr, ExprKind, FromItem, Query, Select};
use types::PgType;

/// Texts that begin like this are times, and no zone has such a name.
const DATE_PATTERN: &str = r"^\s*\d{4}-\d\d?-\d";

fn is_text(ty: &PgType) -> bool {
    matches!(ty, PgType::Text | PgType::Varchar(_))
}

fn is_number(ty: &PgType) -> bool {
    use PgType::{Float4, Float8, Int2, Int4, Int8, Numeric};
    matches!(ty, Int2 | Int4 | Int8 | Numeric(_) | Float4 | Float8)
}

impl Binder<'_> {
    /// Reads texts as numbers, if some of the values are numbers.
    pub(crate) fn texts_as_numbers(&mut self, values: Vec<Expr>) -> Result<Vec<Expr>> {
        let numbers = values.iter().map(|value| &value.ty).filter(|ty| is_number(ty)).collect::<Vec<_>>();
        let Some(ty) = common_type(&numbers).ok().filter(is_number) else { return Ok(values) };
        let ty = ty.without_modifiers();
        values.into_iter().map(|value| if is_text(&value.ty) { self.cast(value, &ty) } else { Ok(value) }).collect()
    }

    /// [`Self::texts_as_numbers`] for two values.
    pub(crate) fn text_as_number(&mut self, left: Expr, right: Expr) -> Result<(Expr, Expr)> {
        let mut both = self.texts_as_numbers(vec![left, right])?;
        Ok((both.remove(0), both.remove(0)))
    }

    /// The values of a `construct` such as CASE, some of which may be texts beside values of another type. GREATEST and LEAST
    /// stay refused, because their result would depend on which type is meant.
    pub(crate) fn beside_texts(&mut self, construct: &str, values: Vec<Expr>) -> Result<Vec<Expr>> {
        if matches!(construct, "GREATEST" | "LEAST") || !values.iter().any(|value| is_text(&value.ty)) {
            return Ok(values);
        }
        let shown = values.into_iter().map(|value| match &value.ty {
            ty if ty.canonical_text().is_some() || matches!(ty, PgType::Enum(_)) => self.convert(value, &PgType::Text),
            ty if is_number(ty) && construct == "CASE" => self.cast(value, &PgType::Text),
            _ => Ok(value),
        });
        let values = shown.collect::<Result<_>>()?;
        self.texts_as_numbers(values)
    }

    /// Adapts the third argument of a call to the other two.
    pub(crate) fn third_argument(&mut self, function: &str, mut given: Vec<Given>) -> Result<Vec<Given>> {
        let [first, second, Given { name: None, value: third, is_variadic: false }, rest @ ..] = &mut given[..] else {
            return Ok(given);
        };
        // TimescaleDB takes an untyped parameter after the time for a zone.
        let is_parameter = second.value.ty.same_as(&PgType::Timestamptz)
            && matches!(third.kind, ExprKind::Parameter(at) if at >= self.environment.variables.all.len());
        match (function, rest.len()) {
            ("lag" | "lead", 0)
                if common_type(&[&first.value.ty, &third.ty]).is_err()
                    && [&first.value.ty, &third.ty].into_iter().all(|ty| is_text(ty) || is_number(ty)) =>
            {
                *third = self.cast(third.clone(), &first.value.ty.without_modifiers())?;
            }
            ("time_bucket_gapfill", 1) if is_parameter && third.ty == PgType::Unknown && rest[0].is_plain() => {
                *third = self.convert(third.clone(), &PgType::Timestamptz)?;
            }
            ("time_bucket", 0) if is_parameter && matches!(third.ty, PgType::Unknown | PgType::Text) => {
                let (zone, origin) = self.zone_or_origin(third.clone())?;
                *third = zone;
                given.push(Given::unnamed(origin));
            }
            _ => {}
        }
        Ok(given)
    }

    /// The zone and the origin that a text stands for: it is either of them.
    fn zone_or_origin(&mut self, parameter: Expr) -> Result<(Expr, Expr)> {
        let text = self.typed(parameter)?;
        let is_time = self.operator("~", vec![text.clone(), Expr::constant(PgType::Text, DATE_PATTERN)])?;
        let if_time = |then: Expr, otherwise: Option<Expr>| {
            let (ty, branches) = (then.ty.clone(), vec![(is_time.clone(), then)]);
            Expr::new(ty, ExprKind::Case(Box::new(Case { operand: None, branches, otherwise })))
        };
        let origin = self.cast(if_time(text.clone(), None), &PgType::Timestamptz)?;
        Ok((if_time(Expr::constant(PgType::Text, "UTC"), Some(text)), origin))
    }

    /// The sides of UNION BY NAME, each with the columns of both. Those that a side lacks are NULL.
    pub(crate) fn aligned_by_name(&mut self, left: Query, right: Query) -> Result<(Query, Query)> {
        let mut names = Vec::new();
        for side in [&left, &right] {
            for (at, column) in side.columns.iter().enumerate() {
                if side.columns[..at].iter().any(|before| before.name == column.name) {
                    let message = format!("column name \"{}\" is ambiguous in UNION BY NAME", column.name);
                    return Err(crate::errors::ambiguous_column(message));
                }
                if !names.contains(&column.name) {
                    names.push(column.name.clone());
                }
            }
        }
        Ok((self.with_columns(left, &names)?, self.with_columns(right, &names)?))
    }

    fn with_columns(&mut self, query: Query, names: &[String]) -> Result<Query> {
        let known = |column: &Column| if column.ty == PgType::Unknown { PgType::Text } else { column.ty.clone() };
        let types = query.columns.iter().map(known).collect::<Vec<_>>();
        let query = self.with_types(query, &types)?;
        self.in_level(Level::default(), |binder| {
            let source = binder.derived(query);
            let outputs = names.iter().map(|name| {
                let column = source.columns.iter().find(|column| column.name == *name);
                binder.computed(name, column.map_or_else(|| Expr::null(PgType::Unknown), Column::read))
            });
            let outputs = outputs.collect();
            Ok(selection(Select { from: Some(FromItem::Source(Box::new(source))), outputs, ..Select::default() }))
        })
    }
}
