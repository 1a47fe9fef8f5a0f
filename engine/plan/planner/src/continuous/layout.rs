//! What an aggregate's partials hold, as its definition implies it. It is derived anew by each process, and so it is a format on
//! disk: the same definition must give the same columns in every later version.
//!
//! ```text
//! bucket | late | keys, in the order of GROUP BY and then of the joins | count(*) | states, in the order of the calls
//! ```
//! `TableDef::layout` tells the keys from the states by their names.
//! The table may have further columns for imported and finished rows. The layout of an aggregate without partials only tells its bucket.

use super::calls::{StoredCall, stored_type};
use super::grouping::{Grouping, is_of_source};
use super::immutable::is_immutable;
use arrow::datatypes::{DataType, Fields};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::{Expr, ExprSchemable, ident};
use definitions::continuous::{Bucket, ContinuousDef};
use functions::error::raise;
use proto::{Error, SqlState, TimeRanges};
use semantics::continuous::{bucket_of, rows_count};
use semantics::plans::has_part;
use types::PgType;

#[derive(Debug, PartialEq)]
pub struct Layout {
    pub bucket: Bucket,
    /// As `ContinuousDef::bucket_column`.
    pub bucket_column: Option<usize>,
    /// The same, whatever else the rows of the view depend on. `None`: no aggregate can be built on it.
    pub shown_bucket: Option<usize>,
    /// Of the partials. A key that is a column of the source has its name.
    pub columns: Vec<(String, PgType)>,
    pub(super) time: Expr,
    pub(super) bucket_key: Expr,
    pub(super) filters: Vec<Expr>,
    pub(super) keys: Vec<Expr>,
    pub(super) states: Vec<Expr>,
    /// The calls that read nothing but the source.
    pub(super) own_calls: Vec<Expr>,
    /// The source's columns, by whose names the expressions go.
    pub(super) source: Fields,
}

impl Layout {
    /// Positions among `columns`.
    pub const START: usize = 0;
    pub const LATE: usize = 1;
    pub const FIRST_KEY: usize = 2;

    /// The position of `count(*)`.
    pub fn first_state(&self) -> usize {
        Layout::FIRST_KEY + self.keys.len()
    }

    /// The condition that a row of the table is a partial, and no imported or finished row.
    pub(super) fn is_partial(&self) -> Expr {
        ident(&self.columns[self.first_state()].0).is_not_null()
    }

    /// Whether the partials of one are those of the other.
    pub fn stores_as(&self, other: &Layout) -> bool {
        (&self.bucket_key, &self.filters, &self.keys, &self.states)
            == (&other.bucket_key, &other.filters, &other.keys, &other.states)
    }

    /// For each column, where the partials of `former` have it. `None`: they are of other groups.
    pub fn columns_in(&self, former: &Layout) -> Option<Vec<Option<usize>>> {
        let find =
            |exprs: &[Expr], first: usize, wanted: &Expr| Some(first + exprs.iter().position(|expr| expr == wanted)?);
        let keys = self.keys.iter().map(|key| find(&former.keys, Layout::FIRST_KEY, key)).collect::<Vec<_>>();
        let states = self.states.iter().map(|state| find(&former.states, former.first_state(), state));
        let same_groups = (&self.bucket_key, &self.filters, self.keys.len())
            == (&former.bucket_key, &former.filters, former.keys.len());
        (same_groups && !keys.contains(&None))
            .then(|| (0..Layout::FIRST_KEY).map(Some).chain(keys).chain(states).collect())
    }

    /// The spans whose live partials an earlier release may have computed from other buckets than `time_bucket` gives now. They
    /// count as dirty, also in a view that is `materialized_only`. `stored` has the times of the chunks of partials.
    pub fn outdated(&self, aggregate: &ContinuousDef, stored: &TimeRanges) -> TimeRanges {
        let former_rule = &aggregate.coverage.former_rule;
        if *former_rule != TimeRanges::all() {
            return former_rule.clone();
        }
        // Such a call may be about any column, so that no span is known to be unaffected.
        let has_zoned_call = |expr: &Expr| {
            has_part(expr, |part| bucket_of(part, &DataType::Null).is_some_and(|(bucket, _)| bucket.is_zoned()))
        };
        if self.keys.iter().chain(&self.filters).chain(&self.states).any(has_zoned_call) {
            return self.bucket.starts_of(stored);
        }
        let rows = self.bucket.buckets_around(stored);
        let below = aggregate.lower_buckets.iter().fold(TimeRanges::default(), |changed, lower| {
            lower.starts_of(&changed.union(&lower.changed_by_rule(&rows)))
        });
        self.bucket.spans_around(&below).union(&self.bucket.changed_by_rule(stored))
    }

    pub(super) fn of(grouping: &Grouping, time: Expr) -> Result<Layout> {
        let (schema, mut keys) = (&grouping.schema, grouping.source_keys());
        let time_type = time.get_type(schema)?;
        let bucket_of = |key| {
            bucket_of(key, &time_type)
                .filter(|(bucket, of)| **of == time && bucket.suits(&time_type))
                .map(|(bucket, _)| bucket)
        };
        // Earlier releases took a bucket with a calendar offset for an ordinary key.
        let buckets = grouping.keys.iter().filter_map(|key| Some((key.clone(), bucket_of(key)?)));
        let Some((bucket_key, bucket)) = buckets.min_by_key(|(_, bucket)| bucket.calendar.is_some()) else {
            let error = Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "continuous aggregate view must include a valid time bucket function",
            );
            return Err(raise(error.hint("Group by time_bucket() of the time column, with constant arguments.")));
        };
        keys.retain(|key| *key != bucket_key);
        let mut states = vec![rows_count()];
        for state in StoredCall::all_of(grouping)?.iter().flat_map(StoredCall::stored) {
            if !states.contains(&state) {
                states.push(state);
            }
        }
        let own_calls = grouping.calls.iter().filter(|call| is_of_source(call)).cloned().collect::<Vec<_>>();
        if ![&keys, &grouping.filters, &own_calls, &states].into_iter().flatten().all(|expr| is_immutable(expr, schema))
        {
            return Err(mutable());
        }
        let mut columns = vec![
            ("bucket".to_owned(), stored_type(&time, schema)?.unlimited().clone()),
            ("late".to_owned(), PgType::Bool),
        ];
        for (at, expr) in keys.iter().chain(&states).enumerate() {
            let kind = if at < keys.len() { "key" } else { "state" };
            let mut name = expr.try_as_col().map_or_else(|| format!("{kind}_{}", at + 1), |column| column.name.clone());
            while columns.iter().any(|(other, _)| *other == name) {
                name.push('_');
            }
            columns.push((name, stored_type(expr, schema)?));
        }
        let (filters, source) = (grouping.filters.clone(), schema.fields().clone());
        Ok(Layout {
            bucket,
            bucket_column: None,
            shown_bucket: None,
            columns,
            time,
            bucket_key,
            filters,
            keys,
            states,
            own_calls,
            source,
        })
    }
}

pub(super) fn mutable() -> DataFusionError {
    let error =
        Error::new(SqlState::FEATURE_NOT_SUPPORTED, "only immutable functions supported in continuous aggregate view");
    raise(error.hint("Name a time zone with AT TIME ZONE, or write one SELECT without window functions, DISTINCT and LIMIT, whose rows can be stored."))
}
