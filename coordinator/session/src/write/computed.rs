//! What happens to each row before it is stored: triggers, then generated columns, then `CHECK` constraints. Rows go through
//! them batch by batch.

use super::assign::RowCoercion;
use super::expressions::RowExpressions;
use super::foreign_keys::columns_of;
use super::partition_rules::PartitionRules;
use super::pending_keys::{KeyEvent, PendingKeys};
use super::target::Writing;
use super::triggers::{Event, Fired, Left, Triggers};
use crate::Session;
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use catalog::FunctionDef;
use definitions::{ColumnDef, ColumnSource, TableDef, TriggerDef};
use parking_lot::Mutex;
use proto::{ColumnId, Error, Result, SqlState};
use resources::Spool;
use std::sync::Arc;
use types::TimeContext;

/// Of tables and events, whose rules a session keeps.
const KEPT_MAX: usize = 8;

/// The generated columns, constraints and triggers of a table, ready to be held against rows.
pub(crate) struct RowRules {
    table: Arc<TableDef>,
    /// The role that the expressions were prepared for.
    role: String,
    /// Generated columns are computed as the previous release does, because that may still write.
    has_former_case: bool,
    /// What fires triggers, and their functions.
    event: Option<Event>,
    functions: Vec<Arc<FunctionDef>>,
    triggers: Triggers,
    context: TimeContext,
    /// With the places of the columns.
    computed: Option<(Vec<usize>, RowExpressions)>,
    checks: Option<RowExpressions>,
    /// If there are any, rows pass these, and the table itself has only its statement triggers.
    partitions: Option<PartitionRules>,
    pending: Arc<Mutex<PendingKeys>>,
    fired: Arc<Mutex<Fired>>,
    /// Keys and rows are kept in spools like it.
    empty: Spool,
}

impl RowRules {
    /// `None`: rows may be stored as they are. Without an event no trigger fires.
    ///
    /// # Errors
    /// Of names and types, for a table that was changed since.
    pub async fn of(
        session: &mut Session,
        table: &Arc<TableDef>,
        event: Option<&Event>,
    ) -> Result<Option<Arc<RowRules>>> {
        if table.foreign_keys.is_empty() && !RowRules::exist(table, event) {
            return Ok(None);
        }
        let fired = table.triggers.iter().filter(|trigger| event.is_some_and(|event| event.fires(trigger)));
        let fired = fired.filter(|trigger| trigger.is_enabled(session.variables.raw("session_replication_role")));
        // Each partition has copies of the row triggers.
        let fired = fired.filter(|trigger| trigger.each_statement || !table.is_partitioned());
        let fired = fired.collect::<Vec<_>>();
        let functions = match fired.is_empty() {
            true => Vec::new(),
            false => {
                let catalog = session.catalog().await;
                let find = |trigger: &&TriggerDef| catalog.function(trigger.function).cloned();
                let functions = fired.iter().map(find).collect::<Option<Vec<_>>>();
                functions.ok_or_else(|| Error::internal("a trigger has lost its function"))?
            }
        };
        let context = session.times()?;
        let role = session.current_user();
        let is_upgraded = session.rules.iter().any(|known| known.has_former_case) && !has_former_case(session);
        let is_same = |known: &Arc<RowRules>| {
            let functions_are_same = known.functions.iter().eq(functions.iter());
            (Arc::ptr_eq(&known.table, table) || known.table == *table)
                && known.event.as_ref() == event
                && functions_are_same
                && known.triggers.are(&fired)
                && known.role == role
                && !(known.has_former_case && is_upgraded)
        };
        let known = session.rules.iter().find(|known| is_same(known)).cloned();
        let rules = match known {
            Some(known) if known.has_only_keys() => return Ok(Some(known)),
            Some(known) => Box::pin(known.again(session, context)).await?,
            None => {
                let fired = fired.into_iter().cloned().zip(functions).collect();
                Box::pin(RowRules::prepare(session, table, (event, fired), context)).await?
            }
        };
        let rules = Arc::new(RowRules { partitions: PartitionRules::of(session, table, event).await, ..rules });
        session.rules.retain(|known| known.table.id != table.id || known.event.as_ref() != event);
        session.rules.truncate(KEPT_MAX - 1);
        session.rules.insert(0, Arc::clone(&rules));
        Ok(Some(rules))
    }

    /// Whether anything is to be done with the table's rows besides storing them and checking their foreign keys.
    pub(super) fn exist(table: &TableDef, event: Option<&Event>) -> bool {
        let is_computed = |column: &ColumnDef| matches!(column.source, ColumnSource::Computed(_));
        let fires = |trigger: &TriggerDef| event.is_some_and(|event| event.fires(trigger));
        let has_constraints = table.partition.has_rules_below() || !table.checks.is_empty();
        has_constraints || table.triggers.iter().any(fires) || table.columns.iter().any(is_computed)
    }

    async fn prepare(
        session: &mut Session,
        table: &Arc<TableDef>,
        (event, fired): (Option<&Event>, Vec<(TriggerDef, Arc<FunctionDef>)>),
        context: TimeContext,
    ) -> Result<RowRules> {
        let has_former_case = has_former_case(session);
        let (mut places, mut items) = (Vec::new(), Vec::new());
        for (place, column) in table.columns.iter().enumerate() {
            if let ColumnSource::Computed(expression) = &column.source {
                places.push(place);
                let former = has_former_case.then(|| ddl::former_keys::with_former_case(expression)).flatten();
                items.push(former.unwrap_or_else(|| expression.clone()));
            }
        }
        let items = items.iter().collect::<Vec<_>>();
        let computed = match items.is_empty() {
            true => None,
            false => Some((places, RowExpressions::of_table(session, table, &items).await?)),
        };
        let conditions = table.checks.iter().map(|check| &check.condition).collect::<Vec<_>>();
        let checks = match conditions.is_empty() {
            true => None,
            false => Some(RowExpressions::of_table(session, table, &conditions).await?),
        };
        let triggers = match event {
            Some(event) => Box::pin(Triggers::prepare(session, table, event, &fired)).await?,
            None => Triggers::default(),
        };
        Ok(RowRules {
            table: Arc::clone(table),
            role: session.current_user().to_owned(),
            has_former_case,
            event: event.cloned(),
            functions: fired.into_iter().map(|(_, function)| function).collect(),
            triggers,
            context,
            computed,
            checks,
            partitions: None,
            pending: Arc::clone(&session.pending_keys),
            fired: Arc::clone(&session.fired),
            empty: session.spool(),
        })
    }

    async fn again(&self, session: &mut Session, context: TimeContext) -> Result<RowRules> {
        let computed = match &self.computed {
            Some((places, expressions)) => Some((places.clone(), expressions.again(session).await?)),
            None => None,
        };
        let checks = match &self.checks {
            Some(checks) => Some(checks.again(session).await?),
            None => None,
        };
        Ok(RowRules {
            table: Arc::clone(&self.table),
            role: self.role.clone(),
            has_former_case: self.has_former_case,
            event: self.event.clone(),
            functions: self.functions.clone(),
            triggers: self.triggers.again(session).await?,
            context,
            computed,
            checks,
            partitions: None,
            pending: Arc::clone(&self.pending),
            fired: Arc::clone(&self.fired),
            empty: session.spool(),
        })
    }

    /// Then nothing in it belongs to one statement.
    fn has_only_keys(&self) -> bool {
        self.computed.is_none() && self.checks.is_none() && self.functions.is_empty() && self.partitions.is_none()
    }

    /// Whether they may read tables while rows are on their way.
    pub(super) fn run_queries(&self) -> bool {
        let mut expressions = self.computed.iter().map(|(_, expressions)| expressions).chain(&self.checks);
        self.triggers.runs_before_rows() || self.partitions.is_some() || expressions.any(RowExpressions::run_queries)
    }

    pub(super) fn triggers(&self) -> &Triggers {
        &self.triggers
    }

    /// The statement begins to write.
    ///
    /// # Errors
    /// Of triggers BEFORE it.
    pub(super) async fn begin(self: &Arc<Self>, session: &mut Session) -> Result<()> {
        RowRules::begin_all(session, &[self]).await
    }

    /// Of a statement with several events. They end in the opposite order.
    ///
    /// # Errors
    /// As `begin`.
    pub(super) async fn begin_all(session: &mut Session, all: &[&Arc<RowRules>]) -> Result<()> {
        for rules in all {
            rules.triggers.begin(session).await?;
        }
        session.fired.lock().has_unstored_rows = false;
        for rules in all.iter().rev().filter(|rules| rules.triggers.has_end()) {
            rules.fired.lock().note_statement(rules);
        }
        Ok(())
    }

    /// As `begin`, of a COPY.
    ///
    /// # Errors
    /// `0A000` for triggers that run statements while rows come in, for the session has no part in that.
    pub async fn begin_copy(self: &Arc<Self>, session: &mut Session) -> Result<()> {
        let below = match &self.partitions {
            Some(partitions) => Box::pin(partitions.prepare_all(session)).await?,
            None => Vec::new(),
        };
        if below.iter().chain([self]).any(|rules| rules.triggers.runs_before_rows()) {
            let text =
                format!("COPY into \"{}\", whose triggers run statements before a row is stored", self.table.name);
            return Err(Error::unsupported(text).hint(
                "Load the rows with INSERT, or copy them into a staging table and move them with INSERT … SELECT.",
            ));
        }
        self.begin(session).await
    }

    /// Rows as triggers leave them, with what is computed of them. `new`: what they become; `None` for DELETE.
    ///
    /// # Errors
    /// As `completed`.
    pub(super) async fn left(
        &self,
        session: &mut Session,
        old: Option<&RecordBatch>,
        new: Option<RecordBatch>,
    ) -> Result<Left> {
        let is_delete = new.is_none();
        let is_empty = |rows: &RecordBatch| rows.num_rows() == 0;
        if let Some(rows) = new.as_ref().or(old).filter(|rows| is_empty(rows)) {
            return Ok(Left { rows: rows.clone(), places: None });
        }
        if let Some(partitions) = &self.partitions {
            return Box::pin(partitions.left(session, old, new)).await;
        }
        let left = self.triggers.before(session, old, new).await?;
        match is_delete {
            true => Ok(left),
            false => Ok(Left { rows: self.completed(session, left.rows).await?, ..left }),
        }
    }

    /// As `left` for the rows of a COPY, which come without a session.
    ///
    /// # Errors
    /// As `completed`; `0A000` for a function that needs the session.
    pub fn applied(&self, rows: RecordBatch) -> Result<RecordBatch> {
        if let Some(partitions) = &self.partitions {
            return partitions.applied(&rows);
        }
        let mut rows = self.triggers.applied(rows)?;
        if let Some((places, expressions)) = &self.computed {
            rows = self.with_series_keys(rows)?;
            rows = self.coercion().replaced(&rows, places, &expressions.values_alone(&rows)?)?;
        }
        if let Some(checks) = &self.checks {
            rows = self.with_series_keys(rows)?;
            self.check(&checks.values_alone(&rows)?)?;
        }
        Ok(rows)
    }

    /// Whole rows of the table, with their generated columns.
    ///
    /// # Errors
    /// `23514` for the first row that a constraint does not let in; of evaluating an expression.
    pub async fn completed(&self, session: &mut Session, mut rows: RecordBatch) -> Result<RecordBatch> {
        if let Some((places, expressions)) = &self.computed {
            rows = self.with_series_keys(rows)?;
            let values = expressions.values(session, &rows).await?;
            rows = self.coercion().replaced(&rows, places, &values)?;
        }
        if let Some(checks) = &self.checks {
            rows = self.with_series_keys(rows)?;
            self.check(&checks.values(session, &rows).await?)?;
        }
        Ok(rows)
    }

    /// It runs before and after the generated columns, because each may be made from the other.
    fn with_series_keys(&self, rows: RecordBatch) -> Result<RecordBatch> {
        let Some((place, keys)) = samples::constraint::computed_keys(&self.table, &rows)? else { return Ok(rows) };
        self.coercion().replaced(&rows, &[place], &[keys])
    }

    fn coercion(&self) -> RowCoercion<'_> {
        RowCoercion::new(&self.table, self.context)
    }

    /// Notes what rows refer to that are stored now, and the triggers behind them. `at_commit`: nobody looks before.
    ///
    /// # Errors
    /// Of spooling the keys and rows.
    pub fn written(
        self: &Arc<Self>,
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
        at_commit: bool,
    ) -> Result<()> {
        self.note_references(old, new, at_commit)?;
        self.note_fired(old, new)
    }

    /// The first half of `written`. It includes the row triggers of partitions.
    pub(super) fn note_references(
        &self,
        old: Option<&RecordBatch>,
        new: Option<&RecordBatch>,
        at_commit: bool,
    ) -> Result<()> {
        if let Some(partitions) = &self.partitions {
            partitions.written(old, new, at_commit)?;
        } else if let Some(new) = new {
            for key in self.table.foreign_keys.iter().filter(|key| self.may_set(&key.columns)) {
                let columns = columns_of(&self.table, new, &key.columns)?;
                self.pending.lock().note(&self.table, key, KeyEvent::Referred, columns, at_commit, &self.empty)?;
            }
        }
        Ok(())
    }

    /// The second half of `written`: keeps the rows for the table's own AFTER triggers and transition tables.
    pub(super) fn note_fired(self: &Arc<Self>, old: Option<&RecordBatch>, new: Option<&RecordBatch>) -> Result<()> {
        if self.triggers.need_rows() {
            self.fired.lock().note_rows(self, old, new, &self.empty)?;
        }
        Ok(())
    }

    /// Whether a row that is written may have a new value in one of these columns.
    fn may_set(&self, columns: &[ColumnId]) -> bool {
        let Some(update) = self.event.as_ref().filter(|event| event.writing == Writing::Update) else { return true };
        // A row that moves would escape a deferred check of its former partition.
        columns.iter().any(|column| update.set.contains(column))
            || self.table.is_partitioned()
            || self.table.series_key().is_some()
            || self.table.triggers.iter().any(|trigger| !trigger.after && update.fires(trigger))
    }

    fn check(&self, outcomes: &[ArrayRef]) -> Result<()> {
        let fails = |outcome: &ArrayRef| {
            let outcome = outcome.as_boolean();
            (0..outcome.len()).find(|row| outcome.is_valid(*row) && !outcome.value(*row))
        };
        let failing = outcomes.iter().zip(&self.table.checks);
        let failing = failing.filter_map(|(outcome, check)| Some((fails(outcome)?, &check.name)));
        // PostgreSQL looks at the constraints of a row in the order of their names.
        match failing.min() {
            None => Ok(()),
            Some((_, check)) => {
                let TableDef { schema, name: table, .. } = &*self.table;
                let text = format!("new row for relation \"{table}\" violates check constraint \"{check}\"");
                Err(Error::new(SqlState::CHECK_VIOLATION, text).constraint(check).of_table(schema, table, None))
            }
        }
    }
}

fn has_former_case(session: &Session) -> bool {
    session.cluster.catalog().cluster_version() < catalog::SIMPLE_CASE_VERSION
}

/// As [`RowRules::begin`], where a table may have none.
pub(super) async fn begin(session: &mut Session, rules: Option<&Arc<RowRules>>) -> Result<()> {
    match rules {
        Some(rules) => rules.begin(session).await,
        None => Ok(()),
    }
}

/// As [`RowRules::left`] for new rows, where a table may have none.
pub(super) async fn inserted(
    session: &mut Session,
    rules: Option<&Arc<RowRules>>,
    rows: RecordBatch,
) -> Result<RecordBatch> {
    let Some(rules) = rules else { return Ok(rows) };
    let left = rules.left(session, None, Some(rows)).await?;
    Ok(left.rows)
}

/// As [`RowRules::written`] for new rows, where a table may have none.
pub(super) fn refer(rules: Option<&Arc<RowRules>>, rows: &RecordBatch) -> Result<()> {
    rules.map_or(Ok(()), |rules| rules.written(None, Some(rows), false))
}
