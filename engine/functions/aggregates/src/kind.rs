//! The table of aggregates and window functions. Rules ask for a function's [`Kind`] or for a [`Property`], never for its name.
//!
//! Invariants
//! - A name never changes: plans carry it to other nodes, and continuous aggregates store it.
//! - A wrapper that keeps the name has the kind of its function. One that computes something else has a name of its own.

use datafusion::execution::SessionStateDefaults;
use datafusion::logical_expr::{AggregateUDF, WindowFunctionDefinition, WindowUDF};
use std::sync::Arc;

/// The names of users' aggregates begin with this in a plan, so none is taken for a built-in one.
pub const USER_PREFIX: &str = "state of ";

/// An entry must have the first three if they apply. The others only allow something, so it is safe to leave them out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Property {
    /// Its accumulator is given the call's ORDER BY. Other accumulators do not expect sort keys.
    TakesOrder,
    /// Its result shows the order of its rows, so a sort below it stays.
    ShowsOrder,
    /// It is lowered to the `string_agg` of its elements as JSON, in brackets.
    Json,
    /// It has one argument and a small state, skips NULLs, and ignores the order of rows but for the rounding of floats.
    Simple,
    /// It ignores a row whose first argument is NULL.
    SkipsNulls,
    /// A repeated row does not change its result.
    Idempotent,
    /// It may be computed in part below a join: its states merge exactly, but for the rounding of floats.
    Splits,
    /// Applied to its results for the parts of a group, it gives exactly the result for the group.
    MergesResults,
    /// Its state is a count and sums of powers or products.
    Moments,
    /// It gives NULL for no rows.
    NullIfEmpty,
    /// It takes the row at one end of an order, so a scan may answer it from the first or last row of each series.
    PicksEnd,
    /// As a window function over a ROWS frame, it does not ask which rows are peers.
    IgnoresPeers,
}

macro_rules! kinds {
    (
        aggregates { $($kind:ident = $name:literal, $make:path, [$($property:ident),*] $(, $groups:path)*;)* }
        others { $($other:ident = $other_name:literal, [$($other_property:ident),*];)* }
    ) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Kind {
            $($kind,)*
            $($other,)*
            /// A user's aggregate. It has no properties, but its result may show the order of its rows.
            User,
            /// A function without an entry. It has no properties.
            Unknown,
        }

        impl Kind {
            /// Resolves a name from the typed tree or from a stored layout.
            pub fn named(name: &str) -> Kind {
                match name {
                    $($name => Kind::$kind,)*
                    $($other_name => Kind::$other,)*
                    _ if name.starts_with(USER_PREFIX) => Kind::User,
                    _ => Kind::Unknown,
                }
            }

            /// It is empty for a kind without an entry.
            pub fn name(self) -> &'static str {
                match self {
                    $(Kind::$kind => $name,)*
                    $(Kind::$other => $other_name,)*
                    Kind::User | Kind::Unknown => "",
                }
            }

            pub fn has(self, property: Property) -> bool {
                let properties: &[Property] = match self {
                    $(Kind::$kind => &[$(Property::$property),*],)*
                    $(Kind::$other => &[$(Property::$other_property),*],)*
                    Kind::User | Kind::Unknown => &[],
                };
                properties.contains(&property)
            }
        }
    };
}

/// Passes the table to a macro. Its paths begin at the root of the crate.
macro_rules! table { ($reader:ident) => { $reader! {
    // An entry has the kind, the name, the constructor, the properties, and any accumulators for all groups at once.
    aggregates {
        Count = "count", kind::upstream, [Simple, SkipsNulls, Splits];
        Sum = "sum", sums::sum::function, [Simple, SkipsNulls, Splits, NullIfEmpty];
        Avg = "avg", sums::avg::function, [Simple, SkipsNulls, Splits, Moments, NullIfEmpty];
        Min = "min", extremes::function,
            [Simple, SkipsNulls, Idempotent, Splits, MergesResults, NullIfEmpty, PicksEnd], extremes::groups::Extremes;
        Max = "max", extremes::function,
            [Simple, SkipsNulls, Idempotent, Splits, MergesResults, NullIfEmpty, PicksEnd], extremes::groups::Extremes;
        BoolAnd = "bool_and", kind::upstream, [SkipsNulls, Idempotent, Splits, MergesResults];
        BoolOr = "bool_or", kind::upstream, [SkipsNulls, Idempotent, Splits, MergesResults, NullIfEmpty];
        BitAnd = "bit_and", kind::upstream, [SkipsNulls, Idempotent, MergesResults];
        BitOr = "bit_or", kind::upstream, [SkipsNulls, Idempotent, MergesResults];
        BitXor = "bit_xor", kind::upstream, [SkipsNulls, MergesResults];
        First = "first", bookend::function, [TakesOrder, Idempotent, NullIfEmpty, PicksEnd];
        Last = "last", bookend::function, [TakesOrder, Idempotent, NullIfEmpty, PicksEnd];
        // These three are also window functions.
        FirstValue = "first_value", kind::upstream,
            [TakesOrder, ShowsOrder, Idempotent, PicksEnd, IgnoresPeers], first_values::FirstValues, first_in_order::FirstInOrder;
        LastValue = "last_value", kind::upstream, [TakesOrder, ShowsOrder, PicksEnd, IgnoresPeers];
        NthValue = "nth_value", kind::upstream, [TakesOrder, ShowsOrder, IgnoresPeers];
        ArrayAgg = "array_agg", array_agg::function, [TakesOrder, ShowsOrder, NullIfEmpty];
        FilteredArrayAgg = "filtered_array_agg", array_agg::filtered, [];
        StringAgg = "string_agg", string_agg::function, [TakesOrder, ShowsOrder, SkipsNulls, NullIfEmpty];
        DistinctValues = "distinct_values", distinct_values::function, [];
        Histogram = "histogram", histogram::function, [];
        Extent = "st_extent", extent::function, [SkipsNulls, Idempotent, NullIfEmpty];
        Mode = "mode", ordered_set::function, [TakesOrder];
        PercentileDisc = "percentile_disc", ordered_set::function, [TakesOrder];
        PercentileContList = "percentile_cont_list", ordered_set::function, [TakesOrder];
        PercentileCont = "percentile_cont", floats::function, [];
        Variance = "variance", sums::variance::function, [SkipsNulls, Moments];
        VarPop = "var_pop", sums::variance::function, [SkipsNulls, Moments];
        Stddev = "stddev", sums::variance::function, [SkipsNulls, Moments];
        StddevPop = "stddev_pop", sums::variance::function, [SkipsNulls, Moments];
        Corr = "corr", floats::function, [SkipsNulls, Moments];
        CovarPop = "covar_pop", floats::function, [SkipsNulls, Moments];
        CovarSamp = "covar_samp", floats::function, [SkipsNulls, Moments];
        RegrAvgx = "regr_avgx", floats::function, [SkipsNulls, Moments];
        RegrAvgy = "regr_avgy", floats::function, [SkipsNulls, Moments];
        RegrCount = "regr_count", floats::function, [SkipsNulls, Moments];
        RegrIntercept = "regr_intercept", floats::function, [SkipsNulls, Moments];
        RegrR2 = "regr_r2", floats::function, [SkipsNulls, Moments];
        RegrSlope = "regr_slope", floats::function, [SkipsNulls, Moments];
        RegrSxx = "regr_sxx", floats::function, [SkipsNulls, Moments];
        RegrSxy = "regr_sxy", floats::function, [SkipsNulls, Moments];
        RegrSyy = "regr_syy", floats::function, [SkipsNulls, Moments];
    }
    others {
        // DataFusion's window functions.
        RowNumber = "row_number", [IgnoresPeers];
        Rank = "rank", [];
        DenseRank = "dense_rank", [];
        PercentRank = "percent_rank", [];
        CumeDist = "cume_dist", [];
        Ntile = "ntile", [IgnoresPeers];
        Lag = "lag", [IgnoresPeers];
        Lead = "lead", [IgnoresPeers];
        // No plan has these.
        JsonAgg = "json_agg", [Json];
        JsonbAgg = "jsonb_agg", [Json];
        JsonObjectAgg = "json_object_agg", [Json];
        JsonbObjectAgg = "jsonb_object_agg", [Json];
        // The crate `hyperfunctions` has these, and its own table.
        CounterAgg = "counter_agg", [];
        GaugeAgg = "gauge_agg", [];
    }
} } }
pub(crate) use table;

table!(kinds);

impl Kind {
    pub fn of(function: &AggregateUDF) -> Kind {
        Kind::named(function.name())
    }

    pub fn of_window(function: &WindowUDF) -> Kind {
        Kind::named(function.name())
    }

    pub fn over_window(function: &WindowFunctionDefinition) -> Kind {
        Kind::named(function.name())
    }

    /// # Panics
    /// If the kind is no window function.
    pub fn window(self) -> Arc<WindowUDF> {
        let mut functions = SessionStateDefaults::default_window_functions().into_iter();
        functions.find(|function| function.name() == self.name()).expect("DataFusion has this window function")
    }
}

/// DataFusion's aggregate of this kind.
pub(crate) fn upstream(kind: Kind) -> AggregateUDF {
    let mut functions = SessionStateDefaults::default_aggregate_functions().into_iter();
    let function = functions.find(|function| function.name() == kind.name()).expect("DataFusion has this aggregate");
    let function = Arc::unwrap_or_clone(function);
    if kind == Kind::BoolAnd { function.with_aliases(["every"]) } else { function }
}
