//! The domain of a column. The column has the domain's base type and a copy of its default. Writes look its constraints up.

use proto::Result;
use serde::{Deserialize, Serialize};
use tree::{Coercion, DomainRef, Expr, ExprKind, Stored};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColumnDomain {
    /// As for all columns from before format 21. Their tables have copies of the constraints.
    #[default]
    Unrecorded,
    None,
    Of {
        domain: DomainRef,
        /// `None` if there is nothing to check. It changes with each new constraint, so that writers with an older catalog fail.
        #[serde(default)]
        revision: Option<u32>,
    },
}

impl ColumnDomain {
    pub fn is_unrecorded(&self) -> bool {
        *self == ColumnDomain::Unrecorded
    }

    pub fn get(self) -> Option<DomainRef> {
        if let ColumnDomain::Of { domain, .. } = self { Some(domain) } else { None }
    }
}

/// A column's copy of its domain's default. It is marked by an assignment to its own type, which the binder never makes.
///
/// # Errors
/// As [`Stored::expr`].
pub fn inherited_default(default: &Stored) -> Result<Stored> {
    let value = default.expr()?.clone();
    Stored::new(Expr::new(value.ty.clone(), ExprKind::Cast(Box::new(value), Coercion::Assignment)), &[])
}

pub(crate) fn is_inherited(default: &Stored) -> bool {
    matches!(default.expr(), Ok(Expr { ty, kind: ExprKind::Cast(value, Coercion::Assignment), .. }) if value.ty == *ty)
}
