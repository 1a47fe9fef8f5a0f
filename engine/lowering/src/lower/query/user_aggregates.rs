//! Calls of users' aggregates. The arguments of each row become one value, which is NULL if the row does not count. Then either an
//! accumulator keeps a state, or the rows are collected and folded afterwards. The second way is always right.

use super::aggregates::{Accumulation, Finish, distinct_order, result_of};
use crate::lower::context::Context;
use crate::lower::expression::scalar::{expression, expressions};
use crate::lower::host;
use crate::lower::value::Value;
use crate::routine::{FoldResult, UserAggregate};
use aggregates::Kind;
use datafusion::common::Result;
use functions::options::SqlOptions;
use functions::raise;
use proto::Error;
use semantics::host::{Callee, HostFunction, Target};
use std::sync::Arc;
use tree::derived::{self, Fold, Stage};
use tree::{Case, Exclusion, Expr, ExprKind, Routine, Test};
use types::PgType;

#[derive(Clone, Copy)]
pub(super) enum Over {
    Groups,
    /// FILTER becomes a part of the argument.
    Frames(Option<Exclusion>),
}

pub(super) fn accumulation(
    call: &tree::Aggregate,
    routine: &Routine,
    over: Over,
    ty: &PgType,
    context: &Context,
) -> Result<Accumulation> {
    let fold = routine.fold().ok_or_else(|| raise(Error::internal(format!("{} was not compiled", routine.name))))?;
    let is_window = matches!(over, Over::Frames(_));
    if call.ignore_nulls || (call.distinct && is_window) {
        let clause = if call.ignore_nulls { "IGNORE NULLS" } else { "DISTINCT over a window" };
        return Err(raise(
            Error::unsupported(format_args!("{} with {clause}", routine.name))
                .hint("Leave the unwanted rows out with FILTER, or in a subquery."),
        ));
    }
    let (direct, aggregated) = call.direct_and_aggregated();
    let row = row_of(aggregated, fold);
    let row = call.filter.iter().filter(|_| is_window).fold(row, |row, filter| when(filter.clone(), row));
    let mut args = vec![expression(&row, context)?];
    let may_accumulate = match over {
        Over::Groups => fold.combine.is_some() && call.order_by.is_empty(),
        Over::Frames(exclusion) => exclusion.is_none(),
    };
    let function = if call.distinct {
        args.push(distinct_order(call, &row.ty, Some));
        Kind::DistinctValues.function()
    } else if may_accumulate && !fold.steps_need_session && !fold.appends {
        let SqlOptions { time_zone, styles, shortcuts, .. } =
            context.config.extensions.get::<SqlOptions>().cloned().unwrap_or_default();
        let fold = Arc::clone(fold);
        UserAggregate::function(derived::Accumulation {
            fold,
            stage: Stage::Whole,
            time_zone,
            styles,
            shortcuts: shortcuts.0,
        })
    } else {
        Kind::ArrayAgg.function()
    };
    Ok(Accumulation { function, args, finish: finish(routine, fold, direct.to_vec(), is_window, ty) })
}

fn row_of(args: Vec<Expr>, fold: &Fold) -> Expr {
    let fields = if fold.has_arguments { args } else { vec![Expr::boolean(true)] };
    let types = fields.iter().zip(1..).map(|(field, at)| (format!("f{at}"), field.ty.without_modifiers())).collect();
    let presence = fold.step.strict.then(|| {
        let has_values = Expr::all(fields.iter().map(|field| field.clone().is(Test::Null, true)).collect());
        Box::new(when(has_values, Expr::boolean(true)))
    });
    Expr::new(PgType::Composite(types), ExprKind::Row { fields, presence })
}

fn when(condition: Expr, value: Expr) -> Expr {
    let ty = value.ty.clone();
    Expr::new(ty, ExprKind::Case(Box::new(Case { operand: None, branches: vec![(condition, value)], otherwise: None })))
}

fn finish(routine: &Routine, fold: &Arc<Fold>, direct: Vec<Expr>, is_window: bool, ty: &PgType) -> Finish {
    let function =
        if is_window && fold.steps_need_session { FoldResult::of_frames(fold) } else { FoldResult::function(fold) };
    let typed = result_of(ty);
    let in_session = (fold.steps_need_session || fold.finish_needs_session).then(|| {
        let target = Target {
            callee: Callee::Routine(routine.oid),
            name: routine.name.clone(),
            volatility: routine.volatility,
            strict: false,
            returns_rows: false,
            types: Vec::new(),
        };
        HostFunction::new(target, Vec::new(), &fold.finish.slots[fold.finish.result], false)
            .computed_by(function.clone())
    });
    Box::new(move |column, context| {
        let args = [vec![column], expressions(&direct, context)?].concat();
        let result = match &in_session {
            Some(function) => host::called(function.clone(), args),
            None => Value::new(function.call(args.into_iter().map(|arg| arg.expr).collect()), context.schema())?,
        };
        typed(result, context)
    })
}
