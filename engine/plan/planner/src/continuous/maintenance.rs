//! The queries of a refresh. What becomes of their rows is the coordinator's business.

use super::answer::{grouped, numbered};
use super::answer_from_aggregates::Rewriter;
use super::derivation::derive_in;
use super::keys;
use super::layout::Layout;
use super::series::Series;
use crate::context::{QueryContext, Scope};
use crate::scans::provider::HypertableProvider;
use crate::state::session_state;
use crate::target::ADDRESS;
use datafusion::common::{Result, internal_err};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, ident, lit, not};
use definitions::continuous::ContinuousDef;
use functions::error::from_datafusion;
use functions::options::QueryMemory;
use functions::scalar::cast_to;
use optimizer::rewrites::stages;
use proto::{ChunkId, TimeRanges};
use semantics::continuous::{in_ranges, span_start, time_of_label};
use semantics::plans::{filtered, projected};
use std::collections::BTreeSet;
use tree::stack::with_large_stack;

pub enum Maintenance {
    /// New partials, with all their columns and then the number of their rows.
    Compute {
        /// Of the source's rows that count.
        times: TimeRanges,
        /// And their chunks; `None`: any.
        chunks: Option<BTreeSet<ChunkId>>,
        /// Where `late` is set.
        late: TimeRanges,
    },
    /// The addresses of the live partials in some spans, and of the history in some.
    Locate { live: TimeRanges, history: TimeRanges },
    /// The addresses of the imported and finished rows of these buckets.
    LocateRows(TimeRanges),
    /// A time in the bucket of each such row.
    Rows(TimeRanges),
    /// All columns of all history and of all imported buckets.
    History,
    /// All columns of all partials in these spans.
    Stored(TimeRanges),
    /// The start of the newest partial in these spans, if they have any.
    Newest(TimeRanges),
    /// The live `partials` of some spans and the history of some, or else all imported and finished rows. Each has its address, its
    /// start, whether that is in `shown`, and then the columns of the view at [`Maintenance::key_positions`].
    Keys { partials: Option<(TimeRanges, TimeRanges)>, shown: TimeRanges },
    /// A `Compute` or a `Locate` for these series only.
    Only(Series, Box<Maintenance>),
}

impl Maintenance {
    /// Which columns of the aggregate's view are its bucket or its keys.
    ///
    /// # Errors
    /// When the definition cannot be planned.
    pub fn key_positions(aggregate: &ContinuousDef, context: &QueryContext) -> proto::Result<Vec<usize>> {
        let (scope, state) = (Scope::new(context), session_state(&context.settings, QueryMemory::default()));
        with_large_stack(|| keys::positions(aggregate, &state, &scope)).map_err(from_datafusion)
    }

    /// Analyzed.
    pub(crate) fn plan(&self, aggregate: &ContinuousDef, state: &SessionState, scope: &Scope) -> Result<LogicalPlan> {
        let rewriter = Rewriter::for_refresh(state, scope)?;
        let (layout, source) = rewriter.stored_layout(aggregate)?;
        let (query, series) = match self {
            Maintenance::Only(series, query) => (&**query, Some(series)),
            query => (query, None),
        };
        let addresses = || ADDRESS.iter().map(|(name, _)| ident(*name)).collect::<Vec<_>>();
        let is_partial = || if aggregate.has_states() { layout.is_partial() } else { lit(false) };
        match query {
            Maintenance::Compute { times, chunks, late } => {
                let mut conditions = [vec![in_ranges(layout.time.clone(), times)], layout.filters.clone()].concat();
                if let Some(series) = series {
                    conditions.push(series.condition(layout.keys[series.key.position].clone(), &layout)?);
                }
                // Joined tables are read as a query of the view would read them.
                let source = match aggregate.has_untracked_source(rewriter.aggregates.all()) {
                    true => derive_in(aggregate.view, aggregate.source, false, state, scope)?.1,
                    false => source,
                };
                let rows = filtered(rewriter.source(&source, chunks.as_ref())?, conditions)?;
                stages::after_analysis(computed(rows, &layout, late)?, state.config_options())
            }
            Maintenance::Locate { live, history } => {
                let all = rewriter.partials(aggregate, &layout, (live, history), HypertableProvider::with_addresses)?;
                let mut partials = filtered(all, vec![is_partial()])?;
                if let Some(series) = series {
                    let key = ident(&layout.columns[Layout::FIRST_KEY + series.key.position].0);
                    partials = filtered(partials, vec![series.condition(key, &layout)?])?;
                }
                projected(partials, addresses())
            }
            Maintenance::LocateRows(buckets) => {
                let all =
                    rewriter.partials(aggregate, &layout, (buckets, buckets), HypertableProvider::with_addresses)?;
                projected(filtered(all, vec![not(is_partial())])?, addresses())
            }
            Maintenance::Rows(buckets) => {
                let all = rewriter.partials(aggregate, &layout, (buckets, buckets), HypertableProvider::new)?;
                let time = time_of_label(ident(&layout.columns[Layout::START].0), &aggregate.bucket);
                projected(filtered(all, vec![not(is_partial())])?, vec![time])
            }
            Maintenance::Stored(spans) => {
                let all = rewriter.partials(aggregate, &layout, (spans, spans), HypertableProvider::new)?;
                filtered(all, vec![is_partial()])
            }
            Maintenance::Newest(spans) => {
                let all = rewriter.partials(aggregate, &layout, (spans, spans), HypertableProvider::new)?;
                let start = ident(&layout.columns[Layout::START].0);
                let starts = projected(filtered(all, vec![is_partial()])?, vec![start.clone()])?;
                LogicalPlanBuilder::from(starts).sort([start.sort(false, true)])?.limit(0, Some(1))?.build()
            }
            Maintenance::Keys { partials, shown } => {
                let keys = keys::plan(aggregate, &layout, (partials.as_ref(), shown), state, scope)?;
                stages::after_analysis(keys, state.config_options())
            }
            Maintenance::Only(..) => internal_err!("a query of a refresh is limited twice"),
            Maintenance::History => rewriter.partials(
                aggregate,
                &layout,
                (&aggregate.closed_spans(), &aggregate.coverage.archived.union(&aggregate.coverage.imported.buckets)),
                HypertableProvider::new,
            ),
        }
    }
}

fn computed(rows: LogicalPlan, layout: &Layout, late: &TimeRanges) -> Result<LogicalPlan> {
    // Nodes group by plain buckets without computing one for each row.
    let start = if layout.bucket.is_uncut() {
        layout.bucket_key.clone()
    } else {
        span_start(layout.time.clone(), &layout.bucket)
    };
    let groups = grouped(rows, "partial", [vec![start], layout.keys.clone()].concat(), layout.states.clone())?;
    let types = layout.columns.iter().enumerate().filter(|(at, _)| *at != Layout::LATE).map(|(_, (_, ty))| ty.arrow());
    let columns = groups
        .schema()
        .fields()
        .iter()
        .zip(types)
        .map(|(field, ty)| cast_to(ident(field.name()), field.data_type(), &ty));
    let mut columns = columns.collect::<Vec<_>>();
    columns.insert(Layout::LATE, in_ranges(columns[Layout::START].clone(), late));
    columns.push(columns[layout.first_state()].clone());
    projected(groups, numbered("column", columns))
}
