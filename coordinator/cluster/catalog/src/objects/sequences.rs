//! Sequences: their definitions, and which number comes next.

use proto::{ColumnId, Error, Result, SqlState, TableId};
use serde::{Deserialize, Serialize};
use tree::signatures::{Argument, CallForm, resolve_function};
use tree::{Call, Coercion, Expr, ExprKind, Stored};
use types::PgType;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SequenceDef {
    pub id: TableId,
    pub database: String,
    pub schema: String,
    pub name: String,
    pub owner: String,
    /// One of the integers.
    pub ty: PgType,
    pub start: i64,
    pub increment: i64,
    pub min: i64,
    pub max: i64,
    pub cycle: bool,
    /// Shown only: numbers are kept ready for all sessions together.
    pub cache: i64,
    /// The sequence goes with this column, and belongs to whoever owns the table.
    pub owned_by: Option<(TableId, ColumnId)>,
    /// `owned_by` is an identity column: whoever may insert gets its numbers.
    pub is_identity: bool,
    /// Numbers up to here may have been given; which were, the coordinator that leads knows.
    pub position: SequencePosition,
    pub comment: Option<String>,
}

impl SequenceDef {
    /// What comes behind a position; `None` at the end.
    pub fn following(&self, position: SequencePosition) -> Option<i64> {
        if !position.is_called {
            return Some(position.last);
        }
        let next = i128::from(position.last) + i128::from(self.increment);
        if next > i128::from(self.max) {
            return self.cycle.then_some(self.min);
        }
        if next < i128::from(self.min) {
            return self.cycle.then_some(self.max);
        }
        i64::try_from(next).ok()
    }

    /// Moves the position on to the next number, and returns that.
    ///
    /// # Errors
    /// `2200H` at the end.
    pub fn advance(&self, position: &mut SequencePosition) -> Result<i64> {
        let last = self.following(*position).ok_or_else(|| self.exhausted())?;
        *position = SequencePosition { last, is_called: true };
        Ok(last)
    }

    /// # Errors
    /// `2200H`, which names the bound that was reached.
    pub fn exhausted(&self) -> Error {
        let (which, bound) = if self.increment > 0 { ("maximum", self.max) } else { ("minimum", self.min) };
        let text = format!("nextval: reached {which} value of sequence \"{}\" ({bound})", self.name);
        Error::new(SqlState::SEQUENCE_GENERATOR_LIMIT_EXCEEDED, text)
    }

    /// The default of a column of type `ty` that takes its values from here.
    ///
    /// # Errors
    /// None that a build with `nextval` has.
    pub fn default(&self, ty: &PgType) -> Result<Stored> {
        let argument = Argument { name: None, ty: &PgType::Regclass };
        let resolved = resolve_function("nextval", &[argument], CallForm::default());
        let function = resolved.map_err(|_| Error::internal("there is no nextval(regclass)"))?.function.into();
        let args = vec![Expr::constant(PgType::Regclass, self.id.0.to_string())];
        let mut value = Expr::new(PgType::Int8, ExprKind::Call(Call { function, args, variadic: false }));
        if *ty != PgType::Int8 {
            value = Expr::new(ty.clone(), ExprKind::Cast(Box::new(value), Coercion::Assignment));
        }
        Stored::new(value, &[])
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequencePosition {
    pub last: i64,
    /// Else `last` itself comes next.
    pub is_called: bool,
}

/// The sequence of a default that is `nextval` of a constant and nothing else, but for the cast to its column's type.
pub fn sequence_of(default: &Stored) -> Option<TableId> {
    let mut value = default.expr().ok()?;
    if let ExprKind::Cast(inner, Coercion::Assignment) = &value.kind {
        value = inner;
    }
    let ExprKind::Call(call) = &value.kind else { return None };
    let is_next = call.function.name == "nextval" && matches!(&call.args[..], [only] if only.as_constant().is_some());
    default.dependencies().named.first().copied().filter(|_| is_next)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sequence(increment: i64, min: i64, max: i64, cycle: bool) -> SequenceDef {
        let start = if increment > 0 { min } else { max };
        SequenceDef {
            id: TableId(16384),
            database: "postgres".to_owned(),
            schema: "public".to_owned(),
            name: "s".to_owned(),
            owner: "postgres".to_owned(),
            ty: PgType::Int8,
            start,
            increment,
            min,
            max,
            cycle,
            cache: 1,
            owned_by: None,
            is_identity: false,
            position: SequencePosition { last: start, is_called: false },
            comment: None,
        }
    }

    fn first(sequence: &SequenceDef, count: usize) -> Vec<i64> {
        let mut position = sequence.position;
        let following = std::iter::from_fn(|| {
            let last = sequence.following(position)?;
            position = SequencePosition { last, is_called: true };
            Some(last)
        });
        following.take(count).collect()
    }

    /// As PostgreSQL 15 gives them.
    #[test]
    fn numbers_follow_each_other_up_to_the_bounds() {
        assert_eq!(first(&sequence(1, 1, i64::MAX, false), 3), [1, 2, 3]);
        assert_eq!(first(&sequence(3, 1, 7, false), 9), [1, 4, 7]);
        assert_eq!(first(&sequence(3, 1, 8, true), 5), [1, 4, 7, 1, 4]);
        assert_eq!(first(&sequence(-4, -10, -1, true), 5), [-1, -5, -9, -1, -5]);
        assert_eq!(first(&sequence(i64::MAX, 1, i64::MAX, false), 9), [1]);
        assert_eq!(sequence_of(&sequence(1, 1, 2, false).default(&PgType::Int4).unwrap()), Some(TableId(16384)));
        assert_eq!(sequence_of(&Stored::new(Expr::integer(PgType::Int4, 1), &[]).unwrap()), None);
    }
}
