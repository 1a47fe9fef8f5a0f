//! The constraint `CHECK (is_prometheus_series(_series, metric, labels))`. Writes to a table that has it compute `_series`, and PromQL
//! relies on that column only in such a table. As a constraint it is validated, dumped, restored and dropped like any other.

use crate::{CheckDef, ColumnDef, ColumnSource, TableDef};
use proto::ColumnId;
use tree::ExprKind;

/// The function that the constraint calls.
pub const FUNCTION: &str = "is_prometheus_series";

/// The columns that the constraint names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SeriesKey {
    pub key: ColumnId,
    pub metric: ColumnId,
    pub labels: ColumnId,
}

impl CheckDef {
    /// `None` unless the condition is a call of [`FUNCTION`] with three columns.
    pub fn series_key(&self) -> Option<SeriesKey> {
        let ExprKind::Call(call) = &self.condition.expr().ok()?.kind else { return None };
        if call.function.routine().is_some() || call.function.implementation != FUNCTION {
            return None;
        }
        let column = |argument: usize| match call.args[argument].kind {
            ExprKind::Parameter(at) => Some(self.condition.columns()[at].id),
            _ => None,
        };
        Some(SeriesKey { key: column(0)?, metric: column(1)?, labels: column(2)? })
    }
}

impl TableDef {
    pub fn series_key(&self) -> Option<SeriesKey> {
        self.checks.iter().find_map(CheckDef::series_key)
    }

    /// Whether an update of the columns `set` may give `column` a new value, even without triggers.
    pub fn may_change(&self, column: &ColumnDef, set: &[ColumnId]) -> bool {
        let follows = |it: SeriesKey| it.key == column.id && (set.contains(&it.metric) || set.contains(&it.labels));
        set.contains(&column.id)
            || matches!(column.source, ColumnSource::Computed(_))
            || self.series_key().is_some_and(follows)
    }
}
