//! From a statement to a logical plan. The [`Planner`] is the binder's catalog, and gives lowering the plan of each relation.
//! A view is bound and lowered by itself, once for each statement that reads it.

use crate::error::{hide, reveal};
use crate::fragment::scan::RelationName;
use crate::lower::{self, for_client, lower};
use crate::plan::context::{Relation, Scope};
use crate::plan::output::{OutputColumn, output_columns, value_type};
use crate::plan::provider::{HypertableProvider, RowsProvider, holds_rows};
use crate::resources::interrupt;
use crate::resources::stack::roomy;
use crate::security::{HiddenColumns, check_columns};
use crate::semantics::Reading;
use binder::{BoundQuery, Catalog, Environment, RelationColumn, bind_query};
use datafusion::catalog::TableProvider;
use datafusion::common::TableReference;
use datafusion::datasource::provider_as_source;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, SubqueryAlias};
use proto::{Error, Result, SqlState};
use sqlparser::ast::Statement;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;
use tree::{ExprKind, Volatility};
use types::{Enumeration, PgType, TimeContext};

/// Views may name views this deep.
const VIEW_DEPTH_MAX: usize = 32;

pub(crate) struct Planner<'a> {
    state: &'a SessionState,
    scope: &'a Scope,
    /// How the query that is being bound reads its constants. A view that has no reading of its own inherits it.
    time: Cell<TimeContext>,
    /// How many views are being bound.
    depth: Cell<usize>,
    sources: RefCell<HashMap<RelationName, Rc<Source>>>,
    /// The columns that the reader may not see, of each relation that is restricted.
    hidden: RefCell<HashMap<tree::RelationName, HiddenColumns>>,
    /// As [`Planned::reads_clock`], of the queries so far.
    reads_clock: Cell<bool>,
}

/// A relation that the statement reads.
struct Source {
    columns: Vec<(String, PgType)>,
    plan: LogicalPlan,
}

/// A plan that may still have parameters.
pub(crate) struct Planned {
    pub plan: LogicalPlan,
    pub params: Vec<PgType>,
    pub columns: Vec<OutputColumn>,
    /// The binder's warnings about the statement itself, not about its views.
    pub warnings: Vec<Error>,
    /// The plan holds values that depend on the current time, such as `'today'`.
    pub reads_clock: bool,
}

impl<'a> Planner<'a> {
    /// Constants are read as `reading` says.
    ///
    /// # Errors
    /// For a time zone that is not known.
    pub fn new(state: &'a SessionState, scope: &'a Scope, reading: &Reading) -> Result<Planner<'a>> {
        let time = Cell::new(reading.context(scope.context.settings.now_us)?);
        let (depth, sources, hidden, reads_clock) = Default::default();
        Ok(Planner { state, scope, time, depth, sources, hidden, reads_clock })
    }

    /// Plans a query whose rows go to a client.
    ///
    /// # Errors
    /// Those of binding and lowering, and the analyzer's for gap filling and sub-queries that cannot be planned.
    pub fn plan(&self, statement: &Statement, declared: &[Option<PgType>]) -> Result<Planned> {
        let (bound, plan) = self.query(statement, declared)?;
        let plan = for_client(plan, &bound.query.columns).map_err(reveal)?;
        // A definition is only prepared, never run, so the analyzer's refusals must come now.
        let analyzed = self.state.analyzer().execute_and_check(plan.clone(), self.state.config_options(), |_, _| {});
        let columns = output_columns(&bound, analyzed.map_err(reveal)?.schema().as_arrow(), self.scope);
        let params = bound.parameters.iter().map(PgType::external).collect();
        Ok(Planned { plan, params, columns, warnings: bound.warnings, reads_clock: self.reads_clock.get() })
    }

    /// The plan of a view's query.
    ///
    /// # Errors
    /// Those of binding and lowering.
    pub fn view(&self, name: &RelationName, sql: &str) -> Result<LogicalPlan> {
        Ok(self.nested(name, &view_query(name, sql)?, None)?.plan)
    }

    fn query(&self, statement: &Statement, declared: &[Option<PgType>]) -> Result<(BoundQuery, LogicalPlan)> {
        let Statement::Query(query) = statement else { return Err(Error::internal("only queries are planned here")) };
        let settings = &self.scope.context.settings;
        let environment = Environment { catalog: self, time: self.time.get(), database: &settings.database };
        let bound = bind_query(query, declared, &environment)?;
        check_columns(&bound.query, &self.hidden.borrow())?;
        interrupt::check()?;
        let plan = lower(&bound.query, self, settings, self.state.config_options()).map_err(reveal)?;
        // The bounds of a series are computed as it is lowered, also from `now()`.
        if bound.reads_clock || (holds_rows(&plan) && calls_stable(&bound.query)) {
            self.reads_clock.set(true);
        }
        Ok((bound, plan))
    }

    /// The query that stands for a relation. It is not the statement's text, so its errors point nowhere.
    fn nested(&self, name: &RelationName, statement: &Statement, reading: Option<&Reading>) -> Result<Source> {
        let (depth, time) = (self.depth.get(), self.time.get());
        if depth >= VIEW_DEPTH_MAX {
            let message = format!("view \"{}\" is nested more than {VIEW_DEPTH_MAX} deep", name.1);
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        self.time.set(reading.map_or(Ok(time), |reading| reading.context(time.now_us))?);
        self.depth.set(depth + 1);
        let planned = roomy(|| self.query(statement, &[]));
        self.depth.set(depth);
        self.time.set(time);
        let (bound, plan) = planned.map_err(Error::without_location)?;
        Ok(Source { columns: bound.query.columns.into_iter().map(|column| (column.name, column.ty)).collect(), plan })
    }

    fn source(&self, name: &RelationName, relation: &Relation) -> Result<Rc<Source>> {
        if let Some(known) = self.sources.borrow().get(name) {
            return Ok(Rc::clone(known));
        }
        let source = Rc::new(match relation {
            Relation::Table { def, .. } => scan(name, HypertableProvider::new(name.clone(), Arc::clone(def)))?,
            Relation::Target { def, .. } => {
                scan(name, HypertableProvider::with_addresses(name.clone(), Arc::clone(def)))?
            }
            Relation::Changed { schema, .. } => scan(name, RowsProvider::new(name.clone(), Arc::clone(schema)))?,
            Relation::Rows(rows) => scan(name, RowsProvider::new(name.clone(), rows.schema()))?,
            Relation::View { sql, reading } => {
                named(name, self.nested(name, &view_query(name, sql)?, reading.as_ref())?)?
            }
            Relation::Restricted(part) => {
                let Source { columns, plan } = self.nested(name, &part.query, None)?;
                let hidden = part.hidden(columns.iter().map(|(name, _)| name));
                let plan = part.over(plan, &hidden).map_err(reveal)?;
                let (schema, bare) = name.clone();
                self.hidden.borrow_mut().insert(tree::RelationName { schema, name: bare }, hidden);
                named(name, Source { columns, plan })?
            }
        });
        self.sources.borrow_mut().insert(name.clone(), Rc::clone(&source));
        Ok(source)
    }
}

impl Catalog for Planner<'_> {
    fn relation(&self, name: &tree::RelationName) -> Result<Option<binder::Relation>> {
        let name = scope_name(name);
        let Some(relation) = self.scope.relation(&name) else { return Ok(None) };
        let is_changed = matches!(relation, Relation::Changed { .. });
        let column = |(name, ty): &(String, PgType)| {
            // The columns of changed rows are named as `target::changed_column` says.
            let (relation, name) = match name.split_once('\0') {
                Some((relation, name)) if is_changed => (Some(relation.to_owned()), name),
                _ => (None, name.as_str()),
            };
            RelationColumn { name: name.to_owned(), ty: ty.clone(), hidden: name.starts_with('\0'), relation }
        };
        let columns = self.source(&name, &relation)?.columns.iter().map(column).collect();
        let table = relation.table().filter(|_| !is_changed);
        let primary_key = table.and_then(|table| {
            let position = |id: &proto::ColumnId| table.columns.iter().position(|column| column.id == *id);
            table.primary_key()?.columns.iter().map(position).collect::<Option<Vec<_>>>()
        });
        let schema = table.map(|table| table.schema.clone());
        Ok(Some(binder::Relation { schema, columns, primary_key: primary_key.unwrap_or_default() }))
    }

    /// The session has replaced the name of an enum by its whole definition.
    fn user_type(&self, _: Option<&str>, name: &str) -> Option<PgType> {
        Enumeration::parse(name).map(|enumeration| PgType::Enum(Box::new(enumeration)))
    }

    fn check_interrupt(&self) -> Result<()> {
        interrupt::check()
    }
}

impl lower::Relations for Planner<'_> {
    fn plan(&self, name: &tree::RelationName) -> datafusion::common::Result<LogicalPlan> {
        let plan = self.sources.borrow().get(&scope_name(name)).map(|source| source.plan.clone());
        plan.ok_or_else(|| hide(Error::internal(format!("relation \"{}\" was not bound", name.name))))
    }
}

/// `$1` → 0.
pub(crate) fn position(id: &str) -> Option<usize> {
    id.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)
}

pub(super) fn scope_name(name: &tree::RelationName) -> RelationName {
    (name.schema.clone(), name.name.clone())
}

fn view_query(name: &RelationName, sql: &str) -> Result<Statement> {
    let statement = syntax::statements(sql).ok().and_then(|statements| <[Statement; 1]>::try_from(statements).ok());
    let [statement] = statement.ok_or_else(|| Error::internal(format!("view \"{}\" is not one query", name.1)))?;
    Ok(statement)
}

fn reference((schema, name): &RelationName) -> TableReference {
    match schema {
        Some(schema) => TableReference::partial(schema.as_str(), name.as_str()),
        None => TableReference::bare(name.as_str()),
    }
}

fn scan(name: &RelationName, provider: impl TableProvider + 'static) -> Result<Source> {
    let schema = provider.schema();
    let columns = schema.fields().iter().map(|field| match value_type(field) {
        Some(ty) => Ok((field.name().clone(), ty)),
        None => Err(Error::unsupported(format!("a column of type {}", field.data_type()))),
    });
    let columns = columns.collect::<Result<_>>()?;
    let scan = LogicalPlanBuilder::scan(reference(name), provider_as_source(Arc::new(provider)), None);
    Ok(Source { columns, plan: scan.and_then(LogicalPlanBuilder::build).map_err(reveal)? })
}

/// Continuous aggregates find their views in a plan by this alias.
fn named(name: &RelationName, source: Source) -> Result<Source> {
    let alias = SubqueryAlias::try_new(Arc::new(source.plan), reference(name)).map_err(reveal)?;
    Ok(Source { columns: source.columns, plan: LogicalPlan::SubqueryAlias(alias) })
}

fn calls_stable(query: &tree::Query) -> bool {
    let mut found = false;
    query.visit(&mut |expr| {
        found |= matches!(&expr.kind, ExprKind::Call(call) if call.function.volatility == Volatility::Stable);
    });
    found
}
