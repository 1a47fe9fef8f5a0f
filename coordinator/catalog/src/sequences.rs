//! Sequences: their definitions, and which number comes next.

use super::dependents::Object;
use super::errors;
use super::state::CatalogState;
use proto::{ColumnId, Error, Result, SqlState, TableId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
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

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequencePosition {
    pub last: i64,
    /// Else `last` itself comes next.
    pub is_called: bool,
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
        Error::new(SqlState::new("2200H"), text)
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

impl CatalogState {
    pub fn sequences(&self) -> impl Iterator<Item = &Arc<SequenceDef>> {
        self.sequences.values()
    }

    pub fn sequence(&self, id: TableId) -> Option<&Arc<SequenceDef>> {
        self.sequences.get(&id)
    }

    /// Those that go with a table, or with a column of it.
    pub fn owned_sequences(&self, table: TableId, column: Option<ColumnId>) -> Vec<Arc<SequenceDef>> {
        let owned = |(of, at): (TableId, ColumnId)| of == table && column.is_none_or(|column| column == at);
        self.sequences.values().filter(|sequence| sequence.owned_by.is_some_and(owned)).cloned().collect()
    }

    pub(super) fn edit_sequence(&mut self, id: TableId) -> Result<&mut SequenceDef> {
        let sequence = Arc::make_mut(&mut self.sequences).get_mut(&id);
        sequence.map(Arc::make_mut).ok_or_else(|| errors::no_relation(id))
    }

    pub(super) fn create_sequence(&mut self, sequence: &SequenceDef) -> Result<()> {
        assert!(self.relation_by_id(sequence.id).is_none(), "oid {} was given twice", sequence.id);
        self.role(&sequence.owner)?;
        self.check_owning_column(sequence)?;
        self.add_relation(&sequence.database, &sequence.schema, &sequence.name, sequence.id)?;
        Arc::make_mut(&mut self.sequences).insert(sequence.id, Arc::new(sequence.clone()));
        self.oid_taken(sequence.id.0);
        Ok(())
    }

    /// Keeps the position, which is `move_sequence`'s.
    pub(super) fn alter_sequence(&mut self, sequence: &SequenceDef) -> Result<()> {
        self.check_owning_column(sequence)?;
        let known = self.edit_sequence(sequence.id)?;
        *known = SequenceDef { position: known.position, ..sequence.clone() };
        Ok(())
    }

    /// Does nothing when the sequence is gone.
    pub(super) fn move_sequence(&mut self, id: TableId, position: SequencePosition) {
        if let Ok(sequence) = self.edit_sequence(id) {
            sequence.position = position;
        }
    }

    pub(super) fn drop_sequence(&mut self, id: TableId) -> Result<()> {
        let sequence = Arc::clone(self.sequence(id).ok_or_else(|| errors::no_relation(id))?);
        self.check_unused(Object::Relation(id), &format!("sequence {}", sequence.name), Vec::new())?;
        self.forget_sequence(id);
        Ok(())
    }

    pub(super) fn forget_sequence(&mut self, id: TableId) {
        Arc::make_mut(&mut self.grants).remove(&id);
        if let Some(sequence) = Arc::make_mut(&mut self.sequences).remove(&id) {
            self.remove_relation(&sequence.database, &sequence.schema, &sequence.name);
        }
    }

    fn check_owning_column(&self, sequence: &SequenceDef) -> Result<()> {
        let Some((table, column)) = sequence.owned_by else { return Ok(()) };
        let table = self.existing_table(table)?;
        let known = table.column_by_id(column).map(drop);
        known.ok_or_else(|| errors::changed_meanwhile(&format!("table \"{}\"", table.name)))
    }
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
