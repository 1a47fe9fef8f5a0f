//! The conditions of row-level policies in a statement. The session chooses the policies that apply to a role.

use crate::scope::Level;
use crate::{Binder, Environment};
use proto::Result;
use tree::{Expr, Reader, Stored, StoredColumn};

/// One expression for each group of conditions. It holds if one of them holds, so an empty group is false. `column` gives the
/// table's columns, and `reader` reads what the sub-queries name.
///
/// # Errors
/// When a condition or one of its relations cannot be read.
pub fn bind_policies(
    groups: &[Vec<Stored>],
    reader: Reader,
    column: &dyn Fn(StoredColumn) -> Expr,
    environment: &Environment,
) -> Result<Vec<Expr>> {
    Binder::new(environment, &[]).in_level(Level::default(), |binder| {
        let any = |group: &Vec<Stored>| {
            let conditions = group.iter().map(|condition| binder.instantiate_as(condition, reader, column));
            conditions.collect::<Result<_>>().map(Expr::any)
        };
        groups.iter().map(any).collect()
    })
}
