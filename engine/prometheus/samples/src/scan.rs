//! The statement that reads one table for one selector. In SQL it would be one of these:
//!
//! ```text
//! SELECT time, value, _series FROM prometheus
//! WHERE time BETWEEN $1 AND $2 AND _series BETWEEN $3 AND $4 AND series_matches(_series, $5)
//!
//! SELECT time, temp, _series, _nanos FROM climate WHERE time BETWEEN $1 AND $2 AND tags_match(_series, $5)
//! ```
//! Above that, a `SeriesExec` computes the task `$6`.

use crate::conditions::{self, KEY_MATCHES, LABELS_MATCH, METRIC_MATCHES, TAGS_MATCH};
use crate::measurements::Measurement;
use crate::operator::Mode;
use crate::selection::Compiled;
use crate::task::{Identity, Task};
use crate::{HISTOGRAM, KEY, LABELS, METRIC, TIME, VALUE};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, ident};
use definitions::measurement::{NANOS, SCHEMA};
use promql::{Comparison, NAME};
use proto::{Error, Result, SqlState};
use std::ops::RangeInclusive;
use std::sync::Arc;
use tree::{Body, Builder, Coercion, Computed, ExprKind, FromItem, Query, RelationName, Select};
use types::PgType;

/// Times within this distance from 1970 can be subtracted as microseconds.
const TIME_MS_MAX: i64 = 1 << 51;
/// Times within this distance can be counted in nanoseconds, as those of line protocol are.
const POINT_MS_MAX: i64 = i64::MAX / 1_000_000 - 1;
/// A store finds the last rows of all metrics together. For a time this short, reading the samples of one metric is less work.
const SHORT_MS_MAX: i64 = 30 * 60_000;

/// The table of samples, as the role of a statement may read it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct SampleTable {
    pub name: RelationName,
    /// The fastest that the table and the role's privileges allow.
    pub identity: Identity,
    /// It has the columns for the constraint on its key, but not the constraint.
    pub lacks_constraint: bool,
    /// It has the column of native histograms, and the role may read that.
    pub has_histograms: bool,
}

/// All that a plan depends on. The rest is in the parameters.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Scan {
    pub table: RelationName,
    pub mode: Mode,
    /// A label must have one value. A plan is run as its last runs suggest, so scans of few series get a plan of their own.
    is_selective: bool,
    layout: Layout,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Layout {
    Samples {
        /// The names of the metrics give a range.
        has_range: bool,
        reads_histograms: bool,
    },
    /// The columns of a measurement that are read beside its time and its key.
    Points(Vec<String>),
}

impl Scan {
    pub const PARAMETERS: [PgType; 6] =
        [PgType::Timestamptz, PgType::Timestamptz, PgType::Text, PgType::Text, PgType::Text, PgType::Text];

    /// Also returns the values of its parameters.
    pub(crate) fn of_samples(
        table: &SampleTable,
        identity: Identity,
        task: &Task,
        compiled: &Compiled,
        times_ms: &RangeInclusive<i64>,
    ) -> (Scan, Vec<ScalarValue>) {
        let metrics = compiled.metrics().unwrap_or_default();
        // The keys of a metric begin with its name and a brace, and `|` is the next character.
        let [first, last] = if identity == Identity::Key { ["{", "|"] } else { ["", ""] };
        let min = metrics.iter().map(|name| format!("{name}{first}")).min().unwrap_or_default();
        let max = metrics.iter().map(|name| format!("{name}{last}")).max().unwrap_or_default();
        let reads_much = metrics.is_empty() || times_ms.end().saturating_sub(*times_ms.start()) > SHORT_MS_MAX;
        let is_newest_only = compiled.is_listing() || (reads_much && task.goal.needs_newest_only());
        let mode = Mode { identity, is_newest_only, has_whole_series: true };
        let (has_range, reads_histograms) = (!metrics.is_empty(), table.has_histograms && !compiled.is_listing());
        let layout = Layout::Samples { has_range, reads_histograms };
        let scan = Scan { table: table.name.clone(), mode, is_selective: is_selective(task), layout };
        (scan, values(task, times_ms, TIME_MS_MAX, [min, max]))
    }

    /// The last row of a series may lack a field, so even an instant query reads its whole window.
    pub(crate) fn of_points(
        measurement: &Measurement,
        task: &Task,
        times_ms: &RangeInclusive<i64>,
    ) -> (Scan, Vec<ScalarValue>) {
        let fields = measurement.fields.iter().map(|field| field.column.clone());
        let scan = Scan {
            table: RelationName::written(Some(SCHEMA), &measurement.table),
            mode: Mode { identity: Identity::Key, is_newest_only: measurement.is_newest_only, has_whole_series: true },
            is_selective: is_selective(task),
            layout: Layout::Points(fields.chain(measurement.has_nanos.then(|| NANOS.to_owned())).collect()),
        };
        (scan, values(task, times_ms, POINT_MS_MAX, Default::default()))
    }

    pub fn is_of_measurement(&self) -> bool {
        matches!(self.layout, Layout::Points(_))
    }

    /// The statement without its condition, given the columns of the table.
    ///
    /// # Errors
    /// `42703` if the table of samples lacks a column.
    pub fn query(&self, columns: impl Iterator<Item = (String, PgType)>) -> Result<Query> {
        let (mut builder, mut wanted) = (Builder::default(), self.columns());
        let row = columns.map(|(name, ty)| builder.column(name, ty)).collect::<Vec<_>>();
        // In the table's order, the columns need no projection.
        let mut outputs = Vec::new();
        for column in &row {
            let Some(position) = wanted.iter().position(|(name, _)| *name == column.name) else { continue };
            let (name, ty) = wanted.remove(position);
            // The operator converts all types of line protocol itself.
            let is_decimal = matches!(column.ty, PgType::Numeric(limits) if limits != Some((20, 0)));
            let ty = ty.unwrap_or_else(|| if is_decimal { PgType::Float8 } else { column.ty.clone() });
            let value = match column.ty.same_as(&ty) {
                true => column.read(),
                false => tree::Expr::new(ty.clone(), ExprKind::Cast(Box::new(column.read()), Coercion::Explicit)),
            };
            outputs.push(Computed { column: builder.column(name, ty), value });
        }
        if let Some((name, _)) = wanted.first() {
            let text = format!("the table of samples has no column \"{name}\"");
            return Err(Error::new(SqlState::UNDEFINED_COLUMN, text));
        }
        let columns = outputs.iter().map(|output| output.column.clone()).collect();
        let from = Some(FromItem::relation("samples", self.table.clone(), row));
        Ok(Query::new(Body::Select(Box::new(Select { from, outputs, ..Select::default() })), columns))
    }

    pub fn condition(&self) -> Expr {
        let between =
            |name: &str, first: usize| ident(name).gt_eq(parameter(first)).and(ident(name).lt_eq(parameter(first + 1)));
        let tests: &[(&str, &str)] = match self.mode.identity {
            _ if self.is_of_measurement() => &[(KEY, TAGS_MATCH)],
            Identity::Key => &[(KEY, KEY_MATCHES)],
            Identity::MetricAndLabels => &[(METRIC, METRIC_MATCHES), (LABELS, LABELS_MATCH)],
        };
        let mut condition = between(TIME, 1);
        if let Layout::Samples { has_range: true, .. } = self.layout {
            condition = condition.and(between(tests[0].0, 3));
        }
        for (column, name) in tests {
            let function = conditions::function(name).expect("the names are those of its functions");
            condition = condition.and(function.call(vec![ident(*column), parameter(5)]));
        }
        condition
    }

    pub fn task() -> Expr {
        parameter(6)
    }

    /// The columns that are read, each with the type that it must have.
    fn columns(&self) -> Vec<(&str, Option<PgType>)> {
        let mut columns = vec![(TIME, Some(PgType::Timestamptz))];
        match &self.layout {
            Layout::Samples { reads_histograms, .. } => {
                columns.push((VALUE, Some(PgType::Float8)));
                columns.extend(reads_histograms.then_some((HISTOGRAM, Some(PgType::Bytea))));
            }
            Layout::Points(names) => columns.extend(names.iter().map(|name| (name.as_str(), None))),
        }
        match self.mode.identity {
            Identity::Key => columns.push((KEY, Some(PgType::Text))),
            Identity::MetricAndLabels => columns.extend([(METRIC, Some(PgType::Text)), (LABELS, Some(PgType::Jsonb))]),
        }
        columns
    }
}

fn is_selective(task: &Task) -> bool {
    task.selection.matchers.iter().any(|it| it.name != NAME && it.comparison == Comparison::Equal)
}

fn values(task: &Task, times_ms: &RangeInclusive<i64>, time_ms_max: i64, [min, max]: [String; 2]) -> Vec<ScalarValue> {
    let us = |ms: i64| ms.clamp(-time_ms_max, time_ms_max) * 1000;
    let times = [us(*times_ms.start()), us(*times_ms.end()) + 999].map(ScalarValue::from);
    let texts = [min, max, task.selection.encode(), task.encode()].map(ScalarValue::from);
    times.into_iter().chain(texts).collect()
}

fn parameter(number: usize) -> Expr {
    let field = Arc::new(Scan::PARAMETERS[number - 1].field("", true));
    Expr::Placeholder(Placeholder::new_with_field(format!("${number}"), Some(field)))
}
