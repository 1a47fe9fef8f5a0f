//! From a statement to a logical plan. The [`Planner`] is the binder's catalog (`lookups`), and gives lowering the plan of each relation.
//! A view is bound and lowered by itself, once for each statement that reads it.

use super::inside::Inside;
use super::output::{OutputColumn, output_columns};
use super::sum_scales::sum_scales;
use crate::bindable::{Bindable, Written};
use crate::context::{Relation, Scope};
use crate::nesting::check_nesting;
use crate::parameters::position;
use crate::scans::catalog_table::catalog_plan;
use crate::scans::provider::{HypertableProvider, RowsProvider, holds_rows};
use crate::scans::references::reference;
use crate::scans::window;
use binder::{BoundQuery, Environment, Variables, Visibility, bind_stored};
use datafusion::catalog::TableProvider;
use datafusion::common::ScalarValue;
use datafusion::datasource::provider_as_source;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, SubqueryAlias};
use definitions::DateParsingContext;
use definitions::view::ViewQuery;
use functions::error::{from_datafusion, raise};
use lowering::lower::{self, for_client, lower};
use proto::{Error, Result, Shortcut, SqlState, TableId};
use resources::interrupt;
use semantics::security::{HiddenColumns, check_columns};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use tree::stack::with_large_stack;
use tree::{ExprKind, Reader, RelationName, Rows, Volatility};
use types::{PgType, TimeContext};

/// Views may name views this deep.
const VIEW_DEPTH_MAX: usize = 32;

pub(crate) struct Planner<'a> {
    state: &'a SessionState,
    pub(super) scope: &'a Scope,
    /// How constants are read.
    time: TimeContext,
    /// How many views are being bound.
    depth: Cell<usize>,
    sources: RefCell<HashMap<RelationName, Rc<PlannedRelation>>>,
    /// The columns that the reader may not see, of each relation that is restricted.
    hidden: RefCell<HashMap<RelationName, HiddenColumns>>,
    /// As [`Planned::reads_clock`], of the queries so far.
    reads_clock: Cell<bool>,
    /// The values of the parameters, if the plan is made for one run.
    parameters: Vec<ScalarValue>,
    reads_parameters: Cell<bool>,
    /// A view that counts as a continuous aggregate, whether it is one yet or not.
    aggregate: Option<TableId>,
    /// The continuous aggregate whose query is being lowered.
    lowered_aggregate: Cell<Option<TableId>>,
    is_for_client: Cell<bool>,
    /// The query of a continuous aggregate is being bound or inlined, or that of a view which it reads.
    pub(super) is_in_aggregate: Cell<bool>,
    /// Set if it only answers the lookups of a routine's body.
    pub(super) inside: Option<Inside<'a>>,
}

/// A relation that the statement reads.
pub(super) struct PlannedRelation {
    pub columns: Vec<(String, PgType)>,
    plan: LogicalPlan,
}

/// A plan that may still have parameters.
pub(crate) struct Planned {
    pub plan: LogicalPlan,
    pub params: Vec<PgType>,
    pub columns: Vec<OutputColumn>,
    /// The plan holds values that depend on the current time, such as `'today'`.
    pub reads_clock: bool,
    /// The plan holds values of parameters, or stand-ins for them. It may only be run if it was made [`Planner::with_parameters`].
    pub reads_parameters: bool,
}

impl<'a> Planner<'a> {
    /// # Errors
    /// For a time zone that is not known.
    pub fn new(state: &'a SessionState, scope: &'a Scope) -> Result<Planner<'a>> {
        Planner::reading_as(state, scope, &DateParsingContext::of(&scope.context.settings))
    }

    /// Constants are read as `reading` says, and not as the session reads them.
    ///
    /// # Errors
    /// As `new`.
    pub fn reading_as(state: &'a SessionState, scope: &'a Scope, reading: &DateParsingContext) -> Result<Planner<'a>> {
        Ok(Planner::with_time(state, scope, reading.context(scope.context.settings.now_us)?))
    }

    pub(super) fn for_body<'b>(&'b self, inside: Inside<'b>) -> Planner<'b> {
        Planner { inside: Some(inside), ..Planner::with_time(self.state, self.scope, self.time) }
    }

    fn with_time(state: &'a SessionState, scope: &'a Scope, time: TimeContext) -> Planner<'a> {
        Planner {
            state,
            scope,
            time,
            depth: Cell::new(0),
            sources: RefCell::default(),
            hidden: RefCell::default(),
            reads_clock: Cell::new(false),
            parameters: Vec::new(),
            reads_parameters: Cell::new(false),
            aggregate: None,
            lowered_aggregate: Cell::new(None),
            is_for_client: Cell::new(false),
            is_in_aggregate: Cell::new(false),
            inside: None,
        }
    }

    /// For a plan that runs once, with these values.
    pub fn with_parameters(self, values: &[ScalarValue]) -> Planner<'a> {
        Planner { parameters: values.to_vec(), ..self }
    }

    pub fn environment(&self) -> Environment<'_> {
        let settings = &self.scope.context.settings;
        let visibility = if settings.builtins_only { Visibility::Builtins } else { Visibility::All };
        Environment {
            catalog: self,
            time: self.time,
            database: &settings.database,
            variables: Variables::NONE,
            visibility,
        }
    }

    /// # Errors
    /// Those of binding and lowering, and the analyzer's for gap filling and sub-queries that cannot be planned.
    pub fn plan(&self, query: &dyn Bindable) -> Result<Planned> {
        let config = self.state.config_options();
        self.is_for_client.set(query.is_for_client());
        let bound = query.bind(&self.environment())?;
        let (mut plan, mut params) = (query.above(self.lowered(&bound)?)?, bound.parameters.clone());
        if query.is_for_client() {
            plan = for_client(plan, &bound.query, self, config).map_err(from_datafusion)?;
            params = params.iter().map(PgType::external).collect();
        }
        // A definition is only prepared, never run, so the analyzer's refusals must come now.
        let analyzed = self.state.analyzer().execute_and_check(plan.clone(), config, |_, _| {});
        let mut columns = output_columns(&bound, analyzed.map_err(from_datafusion)?.schema().as_arrow(), self.scope);
        for (column, own) in columns.iter_mut().zip(&bound.query.columns) {
            if !query.is_for_client() && own.ty.has_fields() {
                column.ty = own.ty.clone();
            }
        }
        if query.is_for_client() {
            for (column, scale) in columns.iter_mut().zip(sum_scales(&plan, self.scope)) {
                column.sum_scale = scale.filter(|_| column.ty == PgType::Numeric(None));
            }
        }
        Ok(Planned {
            plan,
            params,
            columns,
            reads_clock: self.reads_clock.get(),
            reads_parameters: self.reads_parameters.get(),
        })
    }

    /// The plan of a view that is, or is to become, a continuous aggregate.
    ///
    /// # Errors
    /// Those of binding and lowering.
    pub fn view(self, id: TableId, query: &ViewQuery) -> Result<LogicalPlan> {
        Ok(Planner { aggregate: Some(id), ..self }.view_source(id, query, false)?.plan)
    }

    fn view_source(&self, id: TableId, query: &ViewQuery, is_locked: bool) -> Result<PlannedRelation> {
        let name = self.scope.context.relations.aggregates().map(|all| all.name(id)).unwrap_or_default();
        self.nested(|environment| {
            let stored = query.bound_as(&name)?;
            let bound =
                self.in_aggregate(self.is_aggregate(id), || bind_stored(stored, Reader::OwnerOf(id), environment))?;
            if is_locked { binder::with_addresses(bound, environment) } else { Ok(bound) }
        })
    }

    fn in_aggregate<T>(&self, is_aggregate: bool, work: impl FnOnce() -> T) -> T {
        let outer = self.is_in_aggregate.get();
        self.is_in_aggregate.set(outer || is_aggregate);
        let done = work();
        self.is_in_aggregate.set(outer);
        done
    }

    fn is_aggregate(&self, view: TableId) -> bool {
        let aggregates = self.scope.context.relations.aggregates();
        self.aggregate == Some(view) || aggregates.is_some_and(|known| known.all().contains_key(&view))
    }

    pub(super) fn lowered(&self, bound: &BoundQuery) -> Result<LogicalPlan> {
        // What a continuous aggregate stores must not depend on a setting.
        let is_aggregate = self.aggregate_of(&bound.query).is_some();
        let inlines = self.scope.shortcuts().takes_always(Shortcut::FunctionInlining) || is_aggregate;
        let bound = self.in_aggregate(is_aggregate, || binder::inline(bound, &self.environment(), !inlines))?;
        self.check_sources(&bound.query)?;
        let bound = binder::with_lock_calls(&bound, &self.environment())?;
        check_columns(&bound.query, &self.hidden.borrow())?;
        interrupt::check()?;
        let outer = self.lowered_aggregate.replace(self.aggregate_of(&bound.query));
        let plan = lower(&bound.query, self, self.state.config_options()).map_err(from_datafusion)?;
        self.lowered_aggregate.set(outer);
        check_nesting(&plan).map_err(from_datafusion)?;
        // The bounds of a series are computed as it is lowered, also from `now()`.
        if bound.reads_clock || (holds_rows(&plan) && calls_stable(&bound.query)) {
            self.reads_clock.set(true);
        }
        Ok(plan)
    }

    /// The aggregate that has this query. A view's query reads its relations as the owner of that view.
    fn aggregate_of(&self, query: &tree::Query) -> Option<TableId> {
        let mut found = None;
        query.visit_queries(&mut |query| {
            for source in query.sources() {
                if let Rows::Relation(RelationName::Id { reader: Reader::OwnerOf(view), .. }) = &source.rows
                    && self.is_aggregate(*view)
                {
                    found = Some(*view);
                }
            }
        });
        found
    }

    /// Looks up the relations of a query that may have been bound earlier.
    fn check_sources(&self, query: &tree::Query) -> Result<()> {
        let mut checked = Ok(());
        query.visit_queries(&mut |query| {
            for source in query.sources() {
                if let (Rows::Relation(name), true) = (&source.rows, checked.is_ok()) {
                    checked = self.check_source(name, source);
                }
            }
        });
        checked
    }

    fn check_source(&self, name: &RelationName, source: &tree::FromEntry) -> Result<()> {
        let found = self.source(name)?;
        // A view of an earlier release reads the positions of system views as text.
        let is_same = |((_, ty), column): (&(String, PgType), &tree::Column)| {
            ty.same_as(&column.ty) || (*ty == PgType::Lsn && column.ty == PgType::Text)
        };
        let has_types = matches!(name, RelationName::Rows(_)) || found.columns.iter().zip(&source.columns).all(is_same);
        match has_types && found.columns.len() == source.columns.len() {
            true => Ok(()),
            false => Err(redefined()),
        }
    }

    /// The query that stands for a relation. It is not the statement's text, so its errors point nowhere.
    fn nested(&self, bind: impl FnOnce(&Environment) -> Result<BoundQuery>) -> Result<PlannedRelation> {
        let depth = self.depth.get();
        if depth >= VIEW_DEPTH_MAX {
            let message = format!("views are nested more than {VIEW_DEPTH_MAX} deep");
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        self.depth.set(depth + 1);
        let planned =
            with_large_stack(|| bind(&self.environment()).and_then(|bound| Ok((self.lowered(&bound)?, bound))));
        self.depth.set(depth);
        let (plan, bound) = planned.map_err(Error::without_location)?;
        Ok(PlannedRelation {
            columns: bound.query.columns.into_iter().map(|column| (column.name, column.ty)).collect(),
            plan,
        })
    }

    pub(super) fn source(&self, name: &RelationName) -> Result<Rc<PlannedRelation>> {
        if let Some(known) = self.sources.borrow().get(name) {
            return Ok(Rc::clone(known));
        }
        let source = Rc::new(match self.scope.relation(name).ok_or_else(redefined)? {
            Relation::Window { def, .. } if name.is_of_past() => {
                let PlannedRelation { mut columns, plan } = scan(name, HypertableProvider::new(name.clone(), def))?;
                let plan = window::for_users(plan, &mut columns).map_err(from_datafusion)?;
                PlannedRelation { columns, plan }
            }
            Relation::Table { def, .. } | Relation::Past { def, .. } | Relation::Window { def, .. } => {
                scan(name, HypertableProvider::new(name.clone(), def))?
            }
            Relation::Target { def, .. } => scan(name, HypertableProvider::with_addresses(name.clone(), def))?,
            Relation::Changed { schema, .. } | Relation::Spooled { schema, .. } => {
                scan(name, RowsProvider::new(name.clone(), schema))?
            }
            Relation::Catalog(table) => {
                let plan = catalog_plan(name, reference(name), &*table).map_err(from_datafusion)?;
                PlannedRelation { columns: typed_columns(&table.schema())?, plan }
            }
            Relation::Rows(rows) => scan(name, RowsProvider::new(name.clone(), rows.schema()))?,
            Relation::View { id, query } => {
                let view = self.view_source(id, &query, matches!(name, RelationName::Locked(_)))?;
                let plan = self.with_imported(id, view.plan).map_err(from_datafusion)?;
                named(name, PlannedRelation { columns: view.columns, plan })?
            }
            Relation::Query(text) => {
                let parsed = syntax::parse(text)?.pop().expect("a system view is one query");
                let query = Written { statement: Arc::new(parsed.statement), parameters: Vec::new() };
                named(name, self.nested(|environment| query.bind(&environment.seeing(Visibility::Builtins)))?)?
            }
            Relation::Restricted(part) => {
                let PlannedRelation { columns, plan } = self.nested(|environment| part.bind(environment))?;
                let hidden = part.hidden(columns.iter().map(|(name, _)| name));
                let plan = part.over(plan, &hidden).map_err(from_datafusion)?;
                self.hidden.borrow_mut().insert(name.clone(), hidden);
                named(name, PlannedRelation { columns, plan })?
            }
        });
        self.sources.borrow_mut().insert(name.clone(), Rc::clone(&source));
        Ok(source)
    }
}

impl lower::Relations for Planner<'_> {
    fn plan(&self, name: &RelationName) -> datafusion::common::Result<LogicalPlan> {
        self.source(name).map(|source| source.plan.clone()).map_err(raise)
    }

    fn promql(&self, function: &str, arguments: LogicalPlan) -> datafusion::common::Result<LogicalPlan> {
        self.promql_call(function, arguments).map_err(raise)
    }

    fn defines_aggregate(&self) -> bool {
        self.lowered_aggregate.get().is_some()
    }

    fn offset_zone(&self) -> Option<String> {
        self.scope.offset_zone(self.lowered_aggregate.get()?)
    }

    fn extracts_decimals(&self) -> bool {
        self.is_for_client.get() && self.scope.context.settings.decimal_extract
    }

    fn parameter(&self, id: &str) -> Option<ScalarValue> {
        self.reads_parameters.set(true);
        self.parameters.get(position(id)?).cloned()
    }
}

fn redefined() -> Error {
    Error::new(SqlState::SERIALIZATION_FAILURE, "a relation was changed or dropped while the statement was planned")
}

fn typed_columns(schema: &arrow::datatypes::Schema) -> Result<Vec<(String, PgType)>> {
    let columns = schema.fields().iter().map(|field| match PgType::from_field(field) {
        Some(ty) => Ok((field.name().clone(), ty)),
        None => {
            Err(Error::unsupported(format!("a column of type {}", field.data_type())).hint("Cast the column to text."))
        }
    });
    columns.collect()
}

fn scan(name: &RelationName, provider: impl TableProvider + 'static) -> Result<PlannedRelation> {
    let columns = typed_columns(&provider.schema())?;
    let scan = LogicalPlanBuilder::scan(reference(name), provider_as_source(Arc::new(provider)), None);
    Ok(PlannedRelation { columns, plan: scan.and_then(LogicalPlanBuilder::build).map_err(from_datafusion)? })
}

/// Continuous aggregates find their views in a plan by this alias.
fn named(name: &RelationName, source: PlannedRelation) -> Result<PlannedRelation> {
    let alias = SubqueryAlias::try_new(Arc::new(source.plan), reference(name)).map_err(from_datafusion)?;
    Ok(PlannedRelation { columns: source.columns, plan: LogicalPlan::SubqueryAlias(alias) })
}

fn calls_stable(query: &tree::Query) -> bool {
    let mut found = false;
    query.visit(&mut |expr| {
        found |= match &expr.kind {
            ExprKind::Call(call) => call.function.volatility == Volatility::Stable,
            // The text may be 'today'.
            ExprKind::Cast(text, _) => text.ty.arrow().is_string() && expr.ty.arrow().is_temporal(),
            _ => false,
        };
    });
    found
}
