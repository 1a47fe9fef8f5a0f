//! Guesses of how many time slices a query needs. Slices do not overlap, so each row of the newest ones is newer than all others.

use super::{Guesser, growing, position, row_wise_input};
use aggregates::Kind;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, Sort};
use definitions::Slices;
use exec::widening::{Enough, SLICES_RATIO_MIN, Widening};
use functions::ScalarKind;
use functions::effects::{Rewrite, may};
use semantics::plans::{TreeWalk, projected};
use std::sync::Arc;

/// A column that follows the time of a hypertable. The key of range partitions is one too, and that of a plain table has one slice.
#[derive(Clone, Copy)]
struct Time {
    slices_count: usize,
    /// Each row is a bucket, and the last one of a guess may have rows in further slices.
    is_bucket: bool,
}

impl Guesser<'_> {
    pub(super) fn first_in_time(&self, sort: &Sort, count: usize) -> Result<Option<Widening>> {
        let Some(key) = sort.expr.first() else { return Ok(None) };
        let Some(time) = self.time(&key.expr, &sort.input) else { return Ok(None) };
        let wanted = count + usize::from(time.is_bucket);
        let guesses =
            self.by_slices(&LogicalPlan::Sort(Sort { fetch: Some(wanted), ..sort.clone() }), time, !key.asc)?;
        Ok(Some(Widening { guesses, plain: LogicalPlan::Sort(sort.clone()), enough: Enough::Rows(wanted) }))
    }

    /// Each end of time is searched by itself, because a best-first scan has one direction.
    pub(super) fn ends_of_time(&self, aggregate: &Aggregate) -> Result<Option<LogicalPlan>> {
        let ends = aggregate.aggr_expr.iter().map(|call| self.end(call, &aggregate.input)).collect::<Option<Vec<_>>>();
        let Some(ends) = ends.filter(|_| aggregate.group_expr.is_empty()) else { return Ok(None) };
        if ends.iter().all(|(time, is_newest)| time.slices_count < SLICES_RATIO_MIN && *is_newest == ends[0].1) {
            return Ok(None);
        }
        let mut parts = Vec::new();
        for are_newest in [false, true] {
            let calls = aggregate.aggr_expr.iter().zip(&ends).filter(|(_, (_, end))| *end == are_newest);
            let calls = calls.map(|(call, _)| call.clone()).collect::<Vec<_>>();
            if !calls.is_empty() {
                let plain =
                    LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(&aggregate.input), Vec::new(), calls)?);
                let guesses = self.by_slices(&plain, ends[0].0, are_newest)?;
                parts.push(if guesses.is_empty() {
                    plain
                } else {
                    Widening { guesses, plain, enough: Enough::Values }.node()
                });
            }
        }
        let [oldest, newest] = &parts[..] else { return Ok(parts.pop()) };
        let both = LogicalPlanBuilder::from(oldest.clone()).cross_join(newest.clone())?.build()?;
        projected(both, aggregate.schema.columns().into_iter().map(Expr::Column).collect()).map(Some)
    }

    /// For an aggregate that takes the row at one end of time: that time, and whether it is the newest.
    fn end(&self, call: &Expr, input: &LogicalPlan) -> Option<(Time, bool)> {
        let (time, is_newest) = match call {
            Expr::Alias(alias) => return self.end(&alias.expr, input),
            Expr::AggregateFunction(call) => match (Kind::of(&call.func), &call.params.args[..]) {
                (Kind::Max, [time]) | (Kind::Last, [_, time]) => (time, true),
                (Kind::Min, [time]) | (Kind::First, [_, time]) => (time, false),
                _ => return None,
            },
            _ => return None,
        };
        Some((self.time(time, input).filter(|time| !time.is_bucket)?, is_newest))
    }

    fn by_slices(&self, plan: &LogicalPlan, time: Time, are_newest: bool) -> Result<Vec<LogicalPlan>> {
        let guess = |count| {
            let sliced = plan.clone().transform_up(|node| {
                let LogicalPlan::TableScan(scan) = node else { return Ok(Transformed::no(node)) };
                Ok(Transformed::yes(LogicalPlan::TableScan(self.sources.sliced(scan, Slices { count, are_newest }))))
            });
            sliced.data()
        };
        growing(1).take_while(|count| *count <= time.slices_count / SLICES_RATIO_MIN).map(guess).collect()
    }

    fn time(&self, expr: &Expr, input: &LogicalPlan) -> Option<Time> {
        self.time_at(position(expr, input)?, input)
    }

    fn time_at(&self, at: usize, plan: &LogicalPlan) -> Option<Time> {
        match plan {
            LogicalPlan::TableScan(scan) if scan.fetch.is_none() => {
                let column = plan.schema().field(at).name();
                let count = self.sources.slices_count(scan, column).filter(|count| *count >= SLICES_RATIO_MIN);
                let slices_count = count.or_else(|| self.sources.is_sorted_by(scan, column).then_some(1))?;
                Some(Time { slices_count, is_bucket: false })
            }
            LogicalPlan::Projection(own) => self.time(&own.expr[at], &own.input),
            LogicalPlan::Aggregate(own) => {
                let key = own.group_expr.get(at)?;
                let bucketed =
                    bucketed(key, &own.input, self.sources.is_in_utc()).filter(|_| own.group_expr.len() == 1);
                let time = self.time(bucketed.unwrap_or(key), &own.input).filter(|time| !time.is_bucket)?;
                Some(Time { is_bucket: bucketed.is_some(), ..time })
            }
            _ => self.time_at(at, row_wise_input(plan)?),
        }
    }
}

/// The time whose bucket `key` is. Buckets in a time zone are left out, because they need not rise with the time.
fn bucketed<'a>(key: &'a Expr, input: &LogicalPlan, is_in_utc: bool) -> Option<&'a Expr> {
    match key {
        Expr::Alias(alias) => bucketed(&alias.expr, input, is_in_utc),
        Expr::ScalarFunction(call) if may(Rewrite::Move, key, input.schema()) => {
            match (ScalarKind::of(&call.func), &call.args[..], is_in_utc) {
                (ScalarKind::TimeBucket, [_, time], _)
                | (ScalarKind::DateBin, [_, time, _], _)
                | (ScalarKind::DateTrunc, [_, time], true) => Some(time),
                _ => None,
            }
        }
        _ => None,
    }
}
