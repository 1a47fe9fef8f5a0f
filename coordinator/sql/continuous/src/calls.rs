//! What the query of a continuous aggregate calls, as far as that decides what the aggregate stores.

use arrow::datatypes::DataType;
use catalog::{CatalogState, ViewDef};
use definitions::continuous::Shape;
use proto::Result;
use std::collections::BTreeSet;
use tree::stack::with_large_stack;
use tree::{Expr, ExprKind, Volatility};
use types::PgType;

#[derive(Default)]
pub struct Calls {
    /// The user's functions, aggregates and operators.
    pub routines: BTreeSet<u32>,
    /// One of those is not declared IMMUTABLE.
    pub has_mutable_routine: bool,
    /// A built-in function is volatile, or reads the clock or the session.
    pub has_mutable_builtin: bool,
    /// A stable function or a cast works on times, and so may follow the session's zone and styles.
    pub may_follow_zone: bool,
}

impl Calls {
    /// Those of the whole query.
    ///
    /// # Errors
    /// For a view whose stored text has not been bound.
    pub fn of(catalog: &CatalogState, view: &ViewDef) -> Result<Calls> {
        let routines = view.query.dependencies().routines.iter().copied().collect();
        Ok(Calls::among(catalog, view.query.bound()?.query.expressions(), routines))
    }

    /// Those on which the states of its groups depend.
    pub fn per_row(catalog: &CatalogState, shape: &Shape<'_>) -> Calls {
        let aggregates = shape.grouping.aggregates.iter().filter_map(|call| call.value.function.routine());
        Calls::among(catalog, shape.per_row(), aggregates.map(|routine| routine.oid).collect())
    }

    pub fn is_mutable(&self) -> bool {
        self.has_mutable_routine || self.has_mutable_builtin
    }

    fn among(catalog: &CatalogState, exprs: Vec<&Expr>, routines: BTreeSet<u32>) -> Calls {
        let mut calls = Calls { routines, ..Calls::default() };
        with_large_stack(|| exprs.iter().for_each(|expr| expr.visit(&mut |part| calls.note(part))));
        let named = calls.routines.iter().filter_map(|oid| catalog.function(*oid));
        let called = named.flat_map(|own| own.derived_from().routines.into_iter().chain([own.oid]));
        let has_mutable_routine = called.filter_map(|oid| catalog.function(oid)).any(|own| own.volatility != 'i');
        Calls { has_mutable_routine, ..calls }
    }

    /// Stable functions of other values, such as `concat`, only follow settings for output, and do not count.
    fn note(&mut self, part: &Expr) {
        let has_times = |expr: &Expr| expr.ty.innermost().0.arrow().is_temporal();
        match &part.kind {
            ExprKind::Call(call) => match (call.function.routine(), call.function.volatility) {
                (Some(routine), _) => self.routines.extend([routine.oid]),
                (None, Volatility::Immutable) => {}
                (None, Volatility::Stable) if !call.args.is_empty() && call.function.name != "current_setting" => {
                    self.may_follow_zone |= has_times(part) || call.args.iter().any(has_times);
                }
                (None, _) => self.has_mutable_builtin = true,
            },
            ExprKind::Cast(value, _) => {
                let types = [&value.ty, &part.ty].map(|ty| ty.innermost().0.unlimited());
                let follows = |ty: &&PgType| {
                    **ty == PgType::Timestamptz || matches!(ty.arrow(), DataType::Utf8 | DataType::Utf8View)
                };
                self.may_follow_zone |=
                    types[0] != types[1] && (has_times(value) || has_times(part)) && types.iter().any(follows);
            }
            _ => {}
        }
    }
}
