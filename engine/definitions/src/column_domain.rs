//! The domain of a column. Only DDL reads it: writes find the domain's default and constraints among those of the table.

use serde::{Deserialize, Serialize};
use tree::DomainRef;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ColumnDomain {
    /// As for all columns from before format 21. The table's checks, or the view's query, may still tell.
    #[default]
    Unrecorded,
    None,
    /// The domain may have been dropped since.
    Of {
        domain: DomainRef,
        /// The column would be NOT NULL without the domain.
        is_required: bool,
    },
}

impl ColumnDomain {
    pub fn is_unrecorded(&self) -> bool {
        *self == ColumnDomain::Unrecorded
    }
}
