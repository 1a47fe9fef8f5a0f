//! Whether a GROUP BY can be computed from an aggregate's partials, and from which of their columns.

use super::calls::StoredCall;
use super::grouping::{Grouping, is_of_source, replaced};
use super::guards::Guard;
use super::layout::Layout;
use datafusion::common::float_semantics::has_float_leaf;
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, ident};
use exec::parameter::placeholder::with_values;
use functions::scalar::cast_to;
use optimizer::rewrites::meaning::equate_signed_zeros::may_show_sign;
use proto::TimeRanges;
use semantics::continuous::{bucket_in_session, bucket_of_truncation, compared_times, time_in_bucket};

const OTHER_COLUMNS: &str = "a row security policy or a security barrier reads a column that is not among its keys";

pub(super) struct Match {
    /// The grouping's `source_keys`, each with the same over the partials.
    pub keys: Vec<(Expr, Expr)>,
    /// Likewise the states that its calls need.
    pub stored: Vec<(Expr, Expr)>,
    /// One for each call.
    pub calls: Vec<StoredCall>,
    /// Its guards, over the partials.
    pub guards: Vec<Guard>,
    /// Its conditions on keys, over the partials.
    pub filters: Vec<Expr>,
    /// Its conditions on the time itself.
    pub time_filters: Vec<Expr>,
    /// It has the groups of the partials, but for how buckets are cut.
    pub has_same_groups: bool,
}

impl Match {
    /// The source has no rows at other `times`.
    ///
    /// # Errors
    /// Why not, for EXPLAIN.
    pub fn of(
        grouping: &Grouping,
        layout: &Layout,
        times: &TimeRanges,
        time_zone: &str,
    ) -> Result<Match, &'static str> {
        let columns = Columns { grouping, layout, times, time_zone };
        if !layout.filters.iter().all(|filter| grouping.filters.contains(filter)) {
            return Err("it has a condition that the query has not");
        }
        let guards = grouping.guards.iter().map(|guard| guard.translated(|condition| columns.translated(condition)));
        let guards = guards.collect::<Option<Vec<_>>>().ok_or(OTHER_COLUMNS)?;
        let (mut filters, mut time_filters) = (Vec::new(), Vec::new());
        for filter in grouping.filters.iter().filter(|filter| !layout.filters.contains(filter)) {
            match columns.translated(filter) {
                Some(filter) => filters.push(filter),
                None => time_filters.push(filter.clone()),
            }
        }
        let keys = grouping.source_keys().into_iter().map(|key| columns.translated(&key).map(|stored| (key, stored)));
        let keys = keys.collect::<Option<Vec<_>>>().ok_or("the groups are not made of its groups")?;
        // Grouped by nothing, no rows would become one.
        if keys.is_empty() && !(grouping.keys.is_empty() && grouping.steps.is_empty()) {
            return Err("the groups do not depend on the hypertable");
        }
        const NOT_STORED: &str = "it does not store an aggregate function of the query";
        let calls = StoredCall::all_of(grouping).map_err(|_| NOT_STORED)?;
        let mut stored = Vec::<(Expr, Expr)>::new();
        let needed = calls.iter().flat_map(StoredCall::stored).collect::<Vec<_>>();
        for call in &needed {
            let at = layout.states.iter().position(|state| state == call).ok_or(NOT_STORED)?;
            if stored.iter().all(|(known, _)| known != call) {
                stored.push((call.clone(), columns.column(layout.first_state() + at, call).ok_or(NOT_STORED)?));
            }
        }
        let has_all_keys = layout.keys.iter().chain([&layout.bucket_key]).all(|key| grouping.keys.contains(key));
        let has_same_groups = has_all_keys && grouping.steps.is_empty() && grouping.keys.iter().all(is_of_source);
        Ok(Match { keys, stored, calls, guards, filters, time_filters, has_same_groups })
    }
}

struct Columns<'a> {
    grouping: &'a Grouping,
    layout: &'a Layout,
    times: &'a TimeRanges,
    time_zone: &'a str,
}

impl Columns<'_> {
    /// In the type of the expression that it holds.
    fn column(&self, at: usize, holding: &Expr) -> Option<Expr> {
        let (name, ty) = &self.layout.columns[at];
        Some(cast_to(ident(name), &ty.arrow(), &holding.get_type(&self.grouping.schema).ok()?))
    }

    /// An expression over the source as one over the partials; `None` unless all rows of a partial agree in it.
    fn translated(&self, expr: &Expr) -> Option<Expr> {
        let Layout { bucket, time, bucket_key, keys, .. } = self.layout;
        let time_type = time.get_type(&self.grouping.schema).ok()?;
        let translated = replaced(expr.clone(), |part| {
            if let Some(at) = keys.iter().position(|key| key == part) {
                return self.column(Layout::FIRST_KEY + at, part);
            }
            if part == bucket_key && bucket.is_uncut() {
                return self.column(Layout::START, part);
            }
            let (own, of) = bucket_in_session(part, &time_type, Some(self.time_zone))
                .or_else(|| bucket_of_truncation(part, &time_type, self.time_zone))?;
            // Any time of a span tells its bucket then, and so does the first.
            let first = || self.column(Layout::START, time).map(|start| time_in_bucket(start, bucket));
            (of == time && own.suits(&time_type) && own.is_made_of(bucket, self.times))
                .then(|| replaced(part.clone(), |part| if part == time { first() } else { None }))
        });
        let is_whole = translated.column_refs().iter().all(|column| column.relation.is_none());
        // One partial holds the rows of both zeros.
        let is_float = |column: &Column| {
            self.layout.columns.iter().any(|(name, ty)| *name == column.name && has_float_leaf(&ty.arrow()))
        };
        (is_whole && !may_show_sign(&translated, is_float)).then_some(translated)
    }
}

/// Exactly the times at which all `filters` hold, where `values` are those of their parameters. `None` if one is about something else.
pub(super) fn window(filters: &[Expr], time: &Expr, values: &[ScalarValue]) -> Option<TimeRanges> {
    let filters = with_values(filters, values).ok()?;
    filters.iter().try_fold(TimeRanges::all(), |window, filter| Some(window.intersection(&times_of(filter, time)?)))
}

fn times_of(condition: &Expr, time: &Expr) -> Option<TimeRanges> {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if **left == *time => compared_times(*op, right.as_literal()?),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if **right == *time => {
            compared_times(op.swap()?, left.as_literal()?)
        }
        _ => None,
    }
}
