//! The collations that the items of an index have by themselves, as `pg_index` shows them.

use crate::{IndexItem, TableDef};
use proto::ColumnId;
use tree::{Expr, ExprKind, Stored};
use types::{Collation, PgType};

impl TableDef {
    /// The collation that an item has without a COLLATE clause after it. `None` unless it is collatable.
    pub fn implied_collation(&self, item: &IndexItem) -> Option<Collation> {
        match item {
            IndexItem::Column { column, .. } => self.collation_of_column(*column),
            IndexItem::Expression(stored) => Some(self.derived_collation(stored, stored.expr().ok()?)?.0),
        }
    }

    pub fn collation_of_column(&self, id: ColumnId) -> Option<Collation> {
        let column = self.column_by_id(id).filter(|column| column.ty.is_collatable())?;
        column.collation.or_else(|| collation_of_type(&column.ty))
    }

    /// Also says whether it is explicit. Such a one prevails over that of a column, and that over the default.
    fn derived_collation(&self, stored: &Stored, expr: &Expr) -> Option<(Collation, bool)> {
        if let Some((_, name)) = expr.as_collation_call(tree::COLLATE) {
            return Some((Collation::named(name)?, true));
        }
        match expr.kind {
            _ if !expr.ty.is_collatable() => None,
            ExprKind::Parameter(at) => Some((self.collation_of_column(stored.columns().get(at)?.id)?, false)),
            _ => {
                let operands = expr.children().into_iter().filter_map(|child| self.derived_collation(stored, child));
                let strongest = operands.max_by_key(|(own, is_explicit)| (*is_explicit, !own.is_default()));
                strongest.or_else(|| Some((collation_of_type(&expr.ty)?, false)))
            }
        }
    }
}

fn collation_of_type(ty: &PgType) -> Option<Collation> {
    Collation::named(if *ty.innermost().0 == PgType::Name { "C" } else { "default" })
}
