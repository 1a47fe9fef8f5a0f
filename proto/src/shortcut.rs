//! Shortcuts: the caches, rewrites, operators and ways to write that exist only for speed. Each has a plain equivalent with the same
//! result, and the setting `seriatim.disable_shortcuts` turns it off.
//!
//! Whatever is needed for a right answer or for row security is not a shortcut.

use crate::{Error, Result, SqlState};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

macro_rules! shortcuts {
    ($(#[doc = $description:literal] $variant:ident = $name:literal gains $gain:literal,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Shortcut {
            $(#[doc = $description] $variant,)*
        }

        impl Shortcut {
            pub const ALL: &[Shortcut] = &[$(Shortcut::$variant,)*];

            /// Its name in the setting.
            pub fn name(self) -> &'static str {
                [$($name,)*][self as usize]
            }

            /// What the manual says of it.
            pub fn description(self) -> &'static str {
                [$($description,)*][self as usize].trim()
            }

            /// The processor time without it over the time with it, on the workload of `bench shortcuts` that it helps most.
            pub fn gain(self) -> f64 {
                [$($gain,)*][self as usize]
            }

            /// Marks it as taken or declined. The methods of [`Shortcuts`] that decide do this themselves.
            pub fn note(self, is_taken: bool) {
                match (self, is_taken) {
                    $((Shortcut::$variant, true) => { crate::mark!(concat!("shortcut: ", $name, " taken")); })*
                    $((Shortcut::$variant, false) => { crate::mark!(concat!("shortcut: ", $name, " declined")); })*
                }
            }
        }
    };
}

shortcuts! {
    // Caches
    /// Statements that differ only in constants are parsed and bound once. So are the scans of PromQL.
    StatementCache = "statement_cache" gains 17.0,
    /// A repeated statement keeps its optimized plan.
    PlanCache = "plan_cache" gains 18.0,
    /// A cached plan also keeps its operators and fragments.
    PlanTemplates = "plan_templates" gains 9.8,
    /// A cached plan that has read few rows runs in one stream, and its answer comes in one message.
    SmallQueries = "small_queries" gains 3.8,
    /// Data nodes keep decoded fragments and compiled writes by key.
    NodeCache = "node_cache" gains 2.1,
    /// A simple, cached fragment or step of a recursion runs over few rows without operators.
    Pipelines = "pipelines" gains 2.0,
    /// Routines keep their bound expressions and prepared statements.
    RoutineCache = "routine_cache" gains 3.4,
    /// A subquery that runs for each row keeps its plan, the rows of small tables, and its results for equal values.
    SubqueryCache = "subquery_cache" gains 1.7,
    /// The prepared defaults and rules of a table, and the queries of its constraints, are kept.
    WriteCaches = "write_caches" gains 1.9,
    /// A foreign key needs no query for a key that was written or found before.
    KeyCache = "key_cache" gains 2.1,
    /// Remote write keeps the texts of the labels that it has seen.
    LabelCache = "label_cache" gains 1.3,
    /// Scans keep the pages of segments in memory, decoded or in a compact form.
    PageCache = "page_cache" gains 1.5,

    // Plans
    /// Data nodes compute as much of a query as they can, instead of sending bare rows.
    PushDown = "push_down" gains 3.0,
    /// The small side of a join is sent to the nodes of the other side.
    BroadcastJoins = "broadcast_joins" gains 1.8,
    /// Data nodes send each other the rows of a large join.
    ShuffleJoins = "shuffle_joins" gains 1.2,
    /// Scans skip rows by the keys of a join's other side, and by the results of subqueries.
    RuntimeFilters = "runtime_filters" gains 3.3,
    /// Chunks and partitions that cannot match a query's conditions are not read.
    ChunkExclusion = "chunk_exclusion" gains 13.0,
    /// Scans skip rows by statistics, dictionaries and indexes.
    ScanPredicates = "scan_predicates" gains 4.4,
    /// System catalogs make only the rows that conditions, join keys and the arguments of functions ask for.
    CatalogLookups = "catalog_lookups" gains 10.0,
    /// A query for the first or last row of each series skips the other rows.
    LastPoints = "last_points" gains 16.0,
    /// A sort with a limit, `min`, `max` and the first groups skip the rows that cannot be wanted.
    TimeLimits = "time_limits" gains 12.0,
    /// A query for its first rows tries the newest chunks or the first rows of a table, and more only if these were too few.
    Widening = "widening" gains 13.0,
    /// Data nodes drop the rows that rank too low for a condition on `row_number()` or `rank()`.
    RankedRows = "ranked_rows" gains 13.0,
    /// Subqueries become joins.
    Unnest = "unnest" gains 37.0,
    /// A subquery that is no join runs once for a batch of outer rows.
    SubqueryBatches = "subquery_batches" gains 7.2,
    /// Joins are reordered by statistics.
    JoinOrder = "join_order" gains 27.0,
    /// The conditions on one side of a join also apply below the aggregates, windows and subqueries of the other side.
    JoinRestrictions = "join_restrictions" gains 3.9,
    /// The smaller side of a join becomes its hash table, instead of the left one.
    BuildSides = "build_sides" gains 4.3,
    /// Conditions move below joins, groups and subqueries even if no expression there can fail.
    FilterPushDown = "filter_push_down" gains 18.0,
    /// A large input is grouped before it is joined.
    EagerAggregation = "eager_aggregation" gains 1.2,
    /// A `WITH` query, a view or a subquery that a statement reads several times is computed once.
    SharedSubplans = "shared_subplans" gains 1.5,
    /// A join that finds its estimates wrong builds or broadcasts its other side.
    AdaptiveJoins = "adaptive_joins" gains 2.1,
    /// A query of a hypertable is answered from its continuous aggregates.
    ContinuousAggregates = "continuous_aggregates" gains 12.0,
    /// A query computes a user-defined function itself, instead of calling the session for each row.
    FunctionInlining = "function_inlining" gains 7.4,
    /// The optimizer applies its optional rules, such as those for common subexpressions, `DISTINCT` and long lists.
    OptimizerRules = "optimizer_rules" gains 1.9,

    // Operators
    /// Seriatim's aggregation runs instead of DataFusion's.
    OwnAggregates = "own_aggregates" gains 3.0,
    /// Seriatim's sorts run instead of DataFusion's.
    OwnSorts = "own_sorts" gains 1.3,
    /// Seriatim's window functions run instead of DataFusion's.
    OwnWindows = "own_windows" gains 3.5,
    /// Seriatim's hash join runs instead of DataFusion's.
    OwnJoins = "own_joins" gains 3.1,
    /// A join by inequalities searches sorted rows, instead of comparing all pairs.
    RangeJoins = "range_joins" gains 96.0,
    /// A recursive query keeps the rows that each of its steps is joined with.
    KeptSides = "kept_sides" gains 23.0,
    /// Filters, select lists and PL/pgSQL use special code for comparisons, arithmetic, regular expressions and functions of time.
    OwnExpressions = "own_expressions" gains 14.0,
    /// `count`, `min`, `max`, `first` and `last` use the metadata of segments.
    MetadataAggregates = "metadata_aggregates" gains 11.0,
    /// Text columns stay dictionary-encoded after the scan.
    Dictionaries = "dictionaries" gains 4.1,
    /// A trigger function without SQL runs over many rows at once.
    BatchTriggers = "batch_triggers" gains 17.0,
    /// Arrow Flight clients fetch large results from the data nodes.
    FlightEndpoints = "flight_endpoints" gains 1.8,
    /// Results and `COPY TO` use special code for common numbers, times and texts. `COPY TO` searches many rows at once for bytes to escape.
    ColumnFormatting = "column_formatting" gains 1.6,

    // Writes
    /// A write's `VALUES` and `unnest` of constants go straight into columns, and share their plans.
    ConstantInserts = "constant_inserts" gains 4.5,
    /// Runs of one `INSERT`, or of one `UPDATE` or `DELETE` by key, in a pipeline, a loop or triggers are written together.
    PipelinedInserts = "pipelined_inserts" gains 7.3,
    /// Concurrent small writes of one server commit as one transaction.
    GroupedWrites = "grouped_writes" gains 2.0,
    /// An `INSERT` of one row computes its expressions without a query.
    SingleRowInserts = "single_row_inserts" gains 4.4,
    /// An `UPDATE`, `DELETE` or upsert of one row by a unique key runs on the row's node, without a query.
    WritesByKey = "writes_by_key" gains 1.4,
    /// Data nodes replace the rows of simple upserts and of agents, without a join.
    Overwrites = "overwrites" gains 3.0,
    /// New rows go to all data nodes at once, in one call for all tables and replicas of a node.
    CombinedWrites = "combined_writes" gains 3.0,
    /// The series keys that the server has made for an agent's points are not computed again.
    TrustedSeriesKeys = "trusted_series_keys" gains 1.7,
    /// Statements that want the same row queue for it. `SKIP LOCKED` does not try each row that is held.
    RowQueues = "row_queues" gains 3.4,
    /// A data node stages a small write on the thread that receives it.
    InPlaceWrites = "in_place_writes" gains 1.2,
    /// A few rows are sent together with their commit, which may also take the lock of their table.
    RowsWithCommit = "rows_with_commit" gains 1.2,
    /// A write by key is sent together with its commit.
    KeyedCommits = "keyed_commits" gains 1.3,
    /// A transaction that wrote to one node commits without a vote.
    OnePhaseCommits = "one_phase_commits" gains 2.3,
    /// A restore of a whole cluster sends the backup's segments to the data nodes, instead of loading their rows.
    RestoredSegments = "restored_segments" gains 12.0,
}

impl Shortcut {
    fn named(name: &str) -> Option<Shortcut> {
        Shortcut::ALL.iter().copied().find(|shortcut| shortcut.name().eq_ignore_ascii_case(name))
    }

    /// The shortcuts that rely on this one, and so are disabled with it.
    fn dependents(self) -> &'static [Shortcut] {
        match self {
            Shortcut::PushDown => &[Shortcut::LastPoints, Shortcut::TimeLimits, Shortcut::RankedRows],
            Shortcut::ScanPredicates => {
                &[Shortcut::LastPoints, Shortcut::TimeLimits, Shortcut::MetadataAggregates, Shortcut::RuntimeFilters]
            }
            Shortcut::NodeCache => &[Shortcut::Pipelines],
            _ => &[],
        }
    }
}

/// The shortcuts that a statement may take. The default allows all.
///
/// Other processes are told the names of the disabled ones, so releases need not agree on the list or on its order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Shortcuts {
    /// One bit for each of [`Shortcut::ALL`].
    disabled: [u64; WORDS],
}

const WORDS: usize = Shortcut::ALL.len().div_ceil(64);

impl Shortcuts {
    pub const NONE: Shortcuts = Shortcuts { disabled: [u64::MAX; WORDS] };

    /// Reads what `to_string` has written in another process. A name that this release lacks needs no disabling.
    pub fn from_peer(disabled: &str) -> Shortcuts {
        match disabled {
            "" => Shortcuts::default(),
            "all" => Shortcuts::NONE,
            names => names.split(',').filter_map(Shortcut::named).fold(Shortcuts::default(), Shortcuts::without),
        }
    }

    pub fn without(mut self, shortcut: Shortcut) -> Shortcuts {
        self.disabled[shortcut as usize / 64] |= 1 << (shortcut as usize % 64);
        shortcut.dependents().iter().copied().fold(self, Shortcuts::without)
    }

    /// Those that both allow.
    pub fn intersection(self, other: Shortcuts) -> Shortcuts {
        Shortcuts { disabled: std::array::from_fn(|at| self.disabled[at] | other.disabled[at]) }
    }

    /// Unless `nodes_compute`, data nodes only scan and store rows.
    pub fn with_push_down(self, nodes_compute: bool) -> Shortcuts {
        match nodes_compute {
            true => self,
            false => self.without(Shortcut::PushDown).without(Shortcut::WritesByKey).without(Shortcut::Overwrites),
        }
    }

    pub fn allows(self, shortcut: Shortcut) -> bool {
        self.disabled[shortcut as usize / 64] & (1 << (shortcut as usize % 64)) == 0
    }

    /// Whether it is allowed and `applies`.
    pub fn takes(self, shortcut: Shortcut, applies: bool) -> bool {
        self.attempt(shortcut, || applies.then_some(())).is_some()
    }

    /// For a shortcut that applies wherever it is asked for, so that only the setting declines it.
    pub fn takes_always(self, shortcut: Shortcut) -> bool {
        shortcut.note(self.allows(shortcut));
        self.allows(shortcut)
    }

    /// Tries it if it is allowed. With `None`, the caller takes the plain way.
    pub fn attempt<T>(self, shortcut: Shortcut, attempt: impl FnOnce() -> Option<T>) -> Option<T> {
        self.allows(shortcut).then(attempt).inspect(|outcome| shortcut.note(outcome.is_some()))?
    }

    /// As [`Shortcuts::attempt`].
    ///
    /// # Errors
    /// Those of `attempt`.
    pub fn try_attempt<T, E>(
        self,
        shortcut: Shortcut,
        attempt: impl FnOnce() -> Result<Option<T>, E>,
    ) -> Result<Option<T>, E> {
        self.attempt(shortcut, || attempt().transpose()).transpose()
    }
}

/// Reads a list of the shortcuts to disable, or `all`.
impl FromStr for Shortcuts {
    type Err = Error;

    fn from_str(disabled: &str) -> Result<Shortcuts> {
        let mut names = disabled.split(',').map(str::trim).filter(|name| !name.is_empty());
        names.try_fold(Shortcuts::default(), |allowed, name| match Shortcut::named(name) {
            Some(shortcut) => Ok(allowed.without(shortcut)),
            None if name.eq_ignore_ascii_case("all") => Ok(Shortcuts::NONE),
            None => {
                let known = Shortcut::ALL.iter().map(|shortcut| shortcut.name()).collect::<Vec<_>>().join(", ");
                Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("unrecognized shortcut \"{name}\""))
                    .hint(format!("Available values: all, {known}.")))
            }
        })
    }
}

/// Writes the names of the disabled shortcuts, as the setting takes them.
impl fmt::Display for Shortcuts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Every write and fragment carries this text, and it is nearly always empty.
        if *self == Shortcuts::default() {
            return Ok(());
        } else if *self == Shortcuts::NONE {
            return f.write_str("all");
        }
        let disabled = Shortcut::ALL.iter().filter(|shortcut| !self.allows(**shortcut));
        f.write_str(&disabled.map(|shortcut| shortcut.name()).collect::<Vec<_>>().join(","))
    }
}

impl Serialize for Shortcuts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.to_string())
    }
}

impl<'de> Deserialize<'de> for Shortcuts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Shortcuts, D::Error> {
        String::deserialize(deserializer).map(|disabled| Shortcuts::from_peer(&disabled))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shortcut_gains_at_least_a_tenth() {
        assert_eq!(Shortcut::ALL.iter().find(|shortcut| shortcut.gain() < 1.1), None);
    }

    #[test]
    fn a_peer_disables_the_same_shortcuts_and_passes_over_those_that_it_lacks() {
        let singles = Shortcut::ALL.iter().map(|shortcut| Shortcuts::default().without(*shortcut));
        for shortcuts in singles.chain([Shortcuts::default(), Shortcuts::NONE]) {
            assert_eq!(Shortcuts::from_peer(&shortcuts.to_string()), shortcuts);
        }
        assert_eq!(Shortcuts::from_peer("of_the_future,plan_cache").to_string(), "plan_cache");
    }
}
