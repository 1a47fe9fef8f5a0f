//! What a change of a column's type means for the rows that are there, and so how much of the table it must read or write.

use crate::{Context, validation};
use binder::Violation;
use catalog::Gate;
use definitions::{ColumnDef, TableDef};
use proto::Result;
use tree::{DomainRef, ExprKind, Stored, StoredColumn};
use types::PgType;

#[derive(Clone, Copy, PartialEq)]
pub enum Effect {
    /// The values stay, and so does which of them are equal.
    Nothing,
    /// The values stay, but keys and foreign keys compare them otherwise.
    NewEquality,
    NewValues,
}

/// The values stay if `using` only casts the column, and each type on the way to `ty` holds all of them. Only a shorter limit for
/// texts makes it look at the rows.
pub async fn of(
    session: &mut dyn Context,
    table: &TableDef,
    column: &ColumnDef,
    ty: &PgType,
    domain: Option<DomainRef>,
    using: Option<&Stored>,
) -> Result<Effect> {
    let Some(mut casts) = using.map_or(Some(Vec::new()), |using| casts_of(using, column, domain)) else {
        return Ok(Effect::NewValues);
    };
    let (old, zone) = (&column.ty, session.times()?.zone);
    if ty.arrow() != old.arrow() && !session.catalog().await.allows(Gate::WiderColumns) {
        return Ok(Effect::NewValues);
    }
    let is_utc = zone.is_constant() && zone.offset_at_utc(0) == 0;
    casts.retain(|step| *step != ty);
    casts.push(ty);
    for step in casts {
        let holds = match step {
            _ if step.holds(old) || is_utc && step.holds_in_utc(old) => true,
            PgType::Varchar(Some(longest)) if PgType::Text.holds(old) => {
                validation::find(session, table, Violation::Longer(column.id, *longest)).await?.is_none()
            }
            _ => false,
        };
        if !holds {
            return Ok(Effect::NewValues);
        }
    }
    let ignores_case = |ty: &PgType| *ty.innermost().0 == PgType::Citext;
    Ok(if ignores_case(ty) == ignores_case(old) { Effect::Nothing } else { Effect::NewEquality })
}

/// The types to which `using` casts the column. `None` if it does anything else. It may also cast to the column's new
/// `domain`, against which the rows are checked anyway.
fn casts_of<'a>(using: &'a Stored, column: &ColumnDef, domain: Option<DomainRef>) -> Option<Vec<&'a PgType>> {
    let (mut value, mut casts) = (using.expr().ok()?, Vec::new());
    loop {
        match &value.kind {
            ExprKind::Cast(inner, _) => {
                casts.push(&value.ty);
                value = inner;
            }
            ExprKind::Checked(inner, checked @ Some(_)) if *checked == domain => value = inner,
            ExprKind::Parameter(at) if using.columns()[*at] == StoredColumn::of(column.id) => return Some(casts),
            _ => return None,
        }
    }
}
