//! What PostgreSQL refuses and the table of casts cannot express. Each rule applies only to a statement that would otherwise be refused.
//!
//! The bodies of stored routines may rely on the rules for texts. No upgrade can add the casts to them, because the types in a body
//! are known only when it runs.

use crate::Binder;
use crate::expr::Given;
use crate::query::selection;
use crate::scope::Level;
use proto::Result;
use tree::signatures::common_type;
use tree::{Column, Expr, FromItem, Query, Select};
use types::PgType;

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

    /// Gives the default of `lag` and `lead` the type of the value, if one is a text and the other a number.
    pub(crate) fn third_argument(&mut self, function: &str, mut given: Vec<Given>) -> Result<Vec<Given>> {
        if let ("lag" | "lead", [first, _, Given { name: None, value: third, is_variadic: false }]) =
            (function, &mut given[..])
            && common_type(&[&first.value.ty, &third.ty]).is_err()
            && [&first.value.ty, &third.ty].into_iter().all(|ty| is_text(ty) || is_number(ty))
        {
            *third = self.cast(third.clone(), &first.value.ty.without_modifiers())?;
        }
        Ok(given)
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
