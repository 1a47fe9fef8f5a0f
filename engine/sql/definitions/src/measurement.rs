//! The tables that PromQL reads as measurements of line protocol. They are known by their columns and carry no mark, so it does not
//! matter which release, dump or statement has made one.

use crate::{ColumnDef, TableDef};
use proto::Result;
use tree::signatures::Place;
use tree::{ExprKind, Stored};
use types::PgType;

pub const SCHEMA: &str = "public";
pub const TIME: &str = "time";
/// All tags of a point as one text.
pub const SERIES: &str = "_series";
/// The nanoseconds that `time` is too coarse for. A table need not have this column.
pub const NANOS: &str = "_nanos";

impl TableDef {
    /// A table of samples has the same key, but is no measurement. Neither is a partition, whose rows are read through its parent.
    pub fn is_measurement(&self) -> bool {
        let has = |name: &str, ty: PgType| self.column(name).is_some_and(|column| column.ty == ty);
        self.schema == SCHEMA
            && has(TIME, PgType::Timestamptz)
            && has(SERIES, PgType::Text)
            && (self.column(NANOS).is_some() || self.column("metric").is_none() || self.column("labels").is_none())
            && self.query.is_none()
            && self.partition.parent().is_none()
    }

    /// Whether reading the table under its policies may call a function that the session runs.
    pub fn policies_may_call_session(&self) -> bool {
        self.security.is_enabled && self.security.policies.iter().flat_map(|policy| &policy.using).any(may_call_session)
    }
}

/// What a routine, a subquery or a domain calls can change without the expression.
fn may_call_session(stored: &Stored) -> bool {
    let Ok(expr) = stored.expr() else { return true };
    let mut found = !stored.dependencies().routines.is_empty();
    expr.visit(&mut |node| {
        found |= match &node.kind {
            ExprKind::Call(call) => call.function.place == Place::Session,
            kind => matches!(kind, ExprKind::Subquery(_) | ExprKind::Checked(..)),
        };
    });
    found
}

impl ColumnDef {
    /// Whether this column of a measurement holds the values of a metric.
    pub fn is_metric(&self) -> bool {
        use PgType::{Bool, Float4, Float8, Int2, Int4, Int8, Numeric};
        matches!(self.ty, Float4 | Float8 | Int2 | Int4 | Int8 | Numeric(_) | Bool) && self.name != NANOS
    }
}

/// The measurements of a database, as one statement sees them while it runs.
pub trait Measurements: Sync {
    fn named(&self, name: &str) -> Option<&TableDef>;

    fn starting_with(&self, prefix: &str) -> Vec<&TableDef>;

    /// Such a table is treated as if it did not exist, so that it can neither add series nor make a query fail.
    fn belongs_to_stranger(&self, table: &TableDef) -> bool;

    /// The columns that the role may not read.
    ///
    /// # Errors
    /// `42501` if it may read none, or must not run the table's policies.
    fn hidden_columns<'a>(&self, table: &'a TableDef) -> Result<Vec<&'a str>>;

    /// Comes between the planning of a scan and its start. The statement's own check of privileges is over by then.
    ///
    /// # Errors
    /// Those of that check, for the relations that have been looked up since, such as the ones that a policy reads.
    fn check_new_reads(&self) -> Result<()>;
}
