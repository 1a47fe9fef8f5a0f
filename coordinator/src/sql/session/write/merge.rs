//! MERGE: one query over the source and, beside it, the target yields what is to be done for each row: the row's address, the
//! number of the WHEN clause that applies, the row as it is to be and, for triggers, as it is.

use super::assign::{
    RowCoercion, check_literal, check_types, parsed_expr, parsed_query, target_columns, type_literal, type_parameter,
};
use super::change::{Scope, address, columns};
use super::computed::{RowRules, check_given};
use super::conflict::internal;
use super::foreign_keys::{referred_columns, take_away};
use super::new_row::cast_to;
use super::returning::FromColumn;
use super::set::{Assigned, assigned, new_row};
use super::target::{Target, Writing};
use super::triggers::Event;
use super::{Done, Kept};
use crate::sql::session::Session;
use crate::sql::session::ddl::object_name;
use crate::sql::session::expression::calls_volatile;
use crate::sql::session::parse::fold;
use crate::sql::session::query::{self, QueryPlan};
use arrow::array::{Array, AsArray, RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use arrow::datatypes::Int32Type;
use cluster::ingest::{Addresses, Met};
use datafusion::scalar::ScalarValue;
use engine::plan::{PlanNode, Title};
use engine::{ColumnDef, PgType};
use futures::StreamExt;
use proto::{ColumnId, Error, Result, SqlState};
use sqlparser::ast::{
    Expr, Ident, JoinConstraint, JoinOperator, Merge, MergeAction, MergeClause, MergeClauseKind, MergeInsertExpr,
    MergeInsertKind, MergeUpdateKind, Query, SelectItem, SetExpr, Statement, TableWithJoins, VisitorMut, With,
};
use std::ops::ControlFlow;
use syntax::walk;

/// Columns of an address and the clause's number, in front of all others.
const HEAD: usize = 4;

pub struct MergePlan {
    pub target: Target,
    query: QueryPlan,
    /// What each WHEN clause does; `None` is DO NOTHING.
    actions: Vec<Option<Writing>>,
    /// What those are to triggers: at most one of each kind.
    events: Vec<Event>,
    /// Columns that others refer to: read behind the head.
    referred: Vec<ColumnId>,
}

impl MergePlan {
    pub fn params(&self) -> Vec<PgType> {
        self.query.params()
    }

    pub fn query(&self) -> &QueryPlan {
        &self.query
    }

    /// For other sessions too.
    pub fn shared(self) -> Option<MergePlan> {
        Some(MergePlan { query: self.query.shared()?, ..self })
    }

    /// For EXPLAIN.
    pub fn node(&self) -> PlanNode {
        let mut node = PlanNode::new(Title::new("Merge").on(&self.target.table.name));
        let name = |action: &Option<Writing>| action.map_or("DO NOTHING", Writing::command);
        node.tell_text("Actions", self.actions.iter().map(name).collect::<Vec<_>>().join(", "));
        node
    }
}

/// A WHEN clause, and the row it makes.
struct Clause {
    is_matched: bool,
    predicate: Option<Expr>,
    action: Option<Writing>,
    assigned: Vec<Assigned>,
}

/// # Errors
/// What PostgreSQL reports when it analyses a MERGE.
pub(super) async fn prepare(
    session: &mut Session,
    merge: &Merge,
    with: Option<&With>,
    declared: &[Option<PgType>],
) -> Result<MergePlan> {
    if merge.output.is_some() {
        return Err(Error::unsupported("RETURNING of a MERGE"));
    }
    let item = TableWithJoins { relation: merge.table.clone(), joins: Vec::new() };
    let mut target = Target::of(session, &item, Writing::Merge).await?;
    let mut declared = declared.to_vec();
    let clauses = merge.clauses.iter().map(|clause| read(&target, clause, &mut declared));
    let mut clauses = clauses.collect::<Result<Vec<_>>>()?;
    check_reachable(&clauses)?;
    let actions = clauses.iter().map(|clause| clause.action).collect::<Vec<_>>();
    target.note_read_by(&*merge.on);
    for clause in &clauses {
        if let Some(writing) = clause.action {
            target.note_written(writing, clause.assigned.iter().map(|assigned| &assigned.column));
        }
        let exprs = clause.assigned.iter().map(|assigned| &assigned.value).chain(&clause.predicate);
        exprs.filter(|_| clause.is_matched).for_each(|expr| target.note_read_by(expr));
    }
    target.check_rights(session).await?;
    target.refuse_policies(session, "MERGE").await?;
    let own = target.own(session).await?;
    if clauses.iter().any(|clause| !clause.is_matched) {
        let from = [TableWithJoins { relation: merge.source.clone(), joins: Vec::new() }];
        let source = Scope { with, from: &from, selection: None };
        let mut names =
            SourceNames { columns: source.columns(session, &own, &declared).await?, target: &target, depth: 0 };
        for clause in clauses.iter_mut().filter(|clause| !clause.is_matched) {
            let values = clause.assigned.iter_mut().map(|assigned| &mut assigned.value);
            for expr in values.chain(&mut clause.predicate) {
                match walk::visit_mut(expr, &mut names) {
                    ControlFlow::Continue(()) => {}
                    ControlFlow::Break(error) => return Err(error),
                }
            }
        }
    }
    for clause in clauses.iter().filter(|clause| !clause.assigned.is_empty()) {
        let columns = clause.assigned.iter().map(|assigned| assigned.column.clone()).collect::<Vec<_>>();
        let values = clause.assigned.iter().map(|assigned| assigned.value.clone()).collect();
        let plan = query::prepare_with(session, &joined(merge, with, &target, values, None)?, &declared, &own).await?;
        check_types(&columns, &plan)?;
    }
    let catalog = session.catalog().await;
    let referred = referred_columns(&catalog, &target.table);
    let conditions = conditions(&target, &clauses)?;
    let numbers = (0..clauses.len()).map(|number| parsed_expr(&number.to_string()));
    let number = case(&conditions, numbers.collect::<Result<_>>()?)?;
    let mut items = [address(&target)?, vec![number.clone()], columns(&target, &referred)?].concat();
    for column in &target.table.columns {
        let values = clauses.iter().map(|clause| new_value(&target, clause, column));
        items.push(cast_to(column, &case(&conditions, values.collect::<Result<_>>()?)?)?);
    }
    if !target.table.triggers.is_empty() {
        items.extend(new_row(&target, &[])?);
    }
    let event = |writing: Writing| {
        let updates = clauses.iter().filter(|clause| writing == Writing::Update && clause.action == Some(writing));
        Event { writing, set: updates.flat_map(|clause| &clause.assigned).map(|set| set.column.id).collect() }
    };
    let kinds = [Writing::Insert, Writing::Update, Writing::Delete].into_iter();
    let events = kinds.filter(|writing| actions.contains(&Some(*writing))).map(event).collect();
    let statement = joined(merge, with, &target, items, Some(Expr::IsNotNull(Box::new(number))))?;
    let query = query::prepare_with(session, &statement, &declared, &own).await?;
    Ok(MergePlan { target, query, actions, events, referred })
}

fn read(target: &Target, clause: &MergeClause, declared: &mut Vec<Option<PgType>>) -> Result<Clause> {
    let is_matched = match clause.clause_kind {
        MergeClauseKind::Matched => true,
        MergeClauseKind::NotMatched | MergeClauseKind::NotMatchedByTarget => false,
        MergeClauseKind::NotMatchedBySource => {
            return Err(Error::unsupported("WHEN NOT MATCHED BY SOURCE"));
        }
    };
    // Each column asks it anew.
    if clause.predicate.as_ref().is_some_and(calls_volatile) {
        return Err(Error::unsupported("a volatile function in the condition of a WHEN clause"));
    }
    let (action, assigned) = match &clause.action {
        MergeAction::DoNothing { .. } => (None, Vec::new()),
        MergeAction::Delete { .. } => (Some(Writing::Delete), Vec::new()),
        MergeAction::Update(update) => match &update.kind {
            MergeUpdateKind::Set(assignments)
                if update.update_predicate.is_none() && update.delete_predicate.is_none() =>
            {
                (Some(Writing::Update), assigned(target, assignments, declared)?)
            }
            _ => return Err(Error::new(SqlState::SYNTAX_ERROR, "this form of UPDATE is not part of MERGE")),
        },
        MergeAction::Insert(insert) => (Some(Writing::Insert), inserted(target, insert, declared)?),
    };
    Ok(Clause { is_matched, predicate: clause.predicate.clone(), action, assigned })
}

/// The values of INSERT, each with its column.
fn inserted(target: &Target, insert: &MergeInsertExpr, declared: &mut Vec<Option<PgType>>) -> Result<Vec<Assigned>> {
    let syntax = |text: &str| Error::new(SqlState::SYNTAX_ERROR, text);
    let MergeInsertKind::Values(values) = &insert.kind else {
        return Err(syntax("this form of INSERT is not part of MERGE"));
    };
    let [row] = values.rows.as_slice() else { return Err(syntax("MERGE inserts one row of VALUES")) };
    let names = insert.columns.iter().map(|name| object_name(name).1).collect();
    let targets = target_columns(&target.table, names)?;
    if row.content.len() > targets.len() {
        return Err(syntax("INSERT has more expressions than target columns"));
    }
    if row.content.len() < targets.len() && !insert.columns.is_empty() {
        return Err(syntax("INSERT has more target columns than expressions"));
    }
    let assigned = |(value, column): (&Expr, ColumnDef)| {
        let mut value = value.clone();
        if !super::assign::is_default(&value) {
            check_given(&column)?;
        }
        type_parameter(&value, &column.ty, declared);
        check_literal(&value, &column)?;
        type_literal(&mut value, &column)?;
        Ok(Assigned { column, value })
    };
    row.content.iter().zip(targets).map(assigned).collect()
}

/// Names where no row of the target is matched: they mean columns of the source.
struct SourceNames<'a> {
    columns: Vec<FromColumn>,
    target: &'a Target,
    /// In sub-queries names may mean something else.
    depth: usize,
}

impl VisitorMut for SourceNames<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match expr {
            _ if self.depth > 0 => {}
            Expr::Identifier(name) => {
                let name = fold(name);
                let mut found = self.columns.iter().filter(|column| column.name == name);
                if let (Some(FromColumn { relation: Some(relation), .. }), None) = (found.next(), found.next()) {
                    *expr = Expr::CompoundIdentifier([relation, &name].map(|part| Ident::with_quote('"', part)).into());
                }
            }
            Expr::CompoundIdentifier(parts) if parts.first().map(fold).as_ref() == Some(&self.target.alias) => {
                let text = format!("invalid reference to FROM-clause entry for table \"{}\"", self.target.alias);
                return ControlFlow::Break(Error::new(SqlState::UNDEFINED_TABLE, text));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// # Errors
/// 42601 for a clause behind one of its kind that takes all rows.
fn check_reachable(clauses: &[Clause]) -> Result<()> {
    for (place, clause) in clauses.iter().enumerate() {
        let takes_all = |before: &Clause| before.is_matched == clause.is_matched && before.predicate.is_none();
        if clauses[..place].iter().any(takes_all) {
            let text = "unreachable WHEN clause specified after unconditional WHEN clause";
            return Err(Error::new(SqlState::SYNTAX_ERROR, text));
        }
    }
    Ok(())
}

/// When each clause applies, unless one before it does.
fn conditions(target: &Target, clauses: &[Clause]) -> Result<Vec<Expr>> {
    let (address, _) = engine::plan::target::ADDRESS[0];
    let condition = |clause: &Clause| {
        let is_null = if clause.is_matched { "IS NOT NULL" } else { "IS NULL" };
        let mut condition = parsed_expr(&format!("{} {is_null} AND (true)", target.column(address)))?;
        if let (Some(predicate), Expr::BinaryOp { right, .. }) = (&clause.predicate, &mut condition)
            && let Expr::Nested(inner) = right.as_mut()
        {
            **inner = predicate.clone();
        }
        Ok(condition)
    };
    clauses.iter().map(condition).collect()
}

/// `CASE WHEN <condition> THEN <value> … END`.
fn case(conditions: &[Expr], values: Vec<Expr>) -> Result<Expr> {
    let branches = vec!["WHEN true THEN NULL"; conditions.len()].join(" ");
    let mut case = parsed_expr(&format!("CASE {branches} END"))?;
    if let Expr::Case { conditions: branches, .. } = &mut case {
        for ((branch, condition), value) in branches.iter_mut().zip(conditions).zip(values) {
            (branch.condition, branch.result) = (condition.clone(), value);
        }
    }
    Ok(case)
}

/// What the clause makes of a column.
fn new_value(target: &Target, clause: &Clause, column: &ColumnDef) -> Result<Expr> {
    let given = clause.assigned.iter().find(|assigned| assigned.column.id == column.id);
    match (clause.action, given) {
        (_, Some(assigned)) => cast_to(column, &assigned.value),
        (Some(Writing::Update), None) => parsed_expr(&target.column(&column.name)),
        (Some(Writing::Insert), None) => {
            cast_to(column, &parsed_expr(&format!("({})", column.default.as_deref().unwrap_or("NULL")))?)
        }
        _ => parsed_expr("NULL"),
    }
}

/// `SELECT <items> FROM <source> LEFT JOIN <target> ON … WHERE <selection>`.
fn joined(
    merge: &Merge,
    with: Option<&With>,
    target: &Target,
    items: Vec<Expr>,
    selection: Option<Expr>,
) -> Result<Statement> {
    let keeps_all = merge.clauses.iter().any(|clause| clause.clause_kind != MergeClauseKind::Matched);
    let join = if keeps_all { "LEFT JOIN" } else { "JOIN" };
    let mut query = parsed_query(&format!("SELECT 1 FROM source {join} {} ON true", target.in_from()))?;
    query.with = with.cloned();
    if let SetExpr::Select(select) = &mut *query.body {
        let named = |(n, expr)| SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', format!("c{n}")) };
        select.projection = items.into_iter().enumerate().map(named).collect();
        select.selection = selection;
        for from in &mut select.from {
            from.relation = merge.source.clone();
            for join in &mut from.joins {
                if let JoinOperator::Join(on) | JoinOperator::Left(on) = &mut join.join_operator {
                    *on = JoinConstraint::On((*merge.on).clone());
                }
            }
        }
    }
    Ok(Statement::Query(Box::new(query)))
}

/// # Errors
/// 21000 for a row of the target that is to be changed twice; of the query and of the nodes. The transaction is then to be
/// rolled back.
pub(super) async fn run(session: &mut Session, plan: &MergePlan, params: &[ScalarValue]) -> Result<Done> {
    let table = &plan.target.table;
    plan.target.refuse_policies(session, "MERGE").await?;
    let mut rules = Vec::new();
    for event in &plan.events {
        rules.extend(RowRules::of(session, table, Some(event)).await?.map(|of_event| (event.writing, of_event)));
    }
    RowRules::begin_all(session, &rules.iter().map(|(_, rules)| rules).collect::<Vec<_>>()).await?;
    let own = plan.target.own(session).await?;
    let (_, mut stream) = query::rows_with(session, &plan.query, params, &own).await?;
    let (coercion, width) = (RowCoercion::new(table, session.times()?), table.columns.len());
    let kept = Kept::new(session, false);
    // What triggers write is not to be met.
    let mut batches = Vec::new();
    while let Some(batch) = stream.next().await {
        let batch = batch?;
        kept.count(&batch)?;
        batches.push(batch);
    }
    let (mut met, mut count) = (Met::default(), 0);
    let (mut removed, mut rows) = (Vec::new(), Vec::new());
    for batch in batches {
        for (number, action) in plan.actions.iter().enumerate() {
            let Some(writing) = *action else { continue };
            let mut chosen = chosen(&batch, number)?;
            if chosen.num_rows() == 0 {
                continue;
            }
            if writing != Writing::Insert && met.first(&Addresses::of(&chosen)?).len() < chosen.num_rows() {
                let hint = "Ensure that not more than one source row matches any one target row.";
                let text = "MERGE command cannot affect row a second time";
                return Err(Error::new(SqlState::CARDINALITY_VIOLATION, text).hint(hint));
            }
            let part = |nth: usize| {
                let first = HEAD + plan.referred.len() + nth * width;
                coercion.fit(&chosen.project(&(first..first + width).collect::<Vec<_>>()).map_err(internal)?)
            };
            let mut new = (writing != Writing::Delete).then(|| part(0)).transpose()?;
            let mut old = (writing != Writing::Insert && !table.triggers.is_empty()).then(|| part(1)).transpose()?;
            let rules = rules.iter().find(|(of, _)| *of == writing).filter(|_| new.is_some() || old.is_some());
            if let Some((_, rules)) = rules {
                let left = rules.left(session, old.as_ref(), new).await?;
                new = (writing != Writing::Delete).then_some(left.rows);
                if let Some(places) = left.places {
                    chosen = take_record_batch(&chosen, &places).map_err(internal)?;
                    old = old.map(|old| take_record_batch(&old, &places)).transpose().map_err(internal)?;
                }
                rules.written(old.as_ref(), new.as_ref(), false)?;
            }
            count += chosen.num_rows() as u64;
            if writing != Writing::Insert && chosen.num_rows() > 0 {
                removed.push(Addresses::of(&chosen)?);
                let old = plan.referred.iter().copied().zip(chosen.columns()[HEAD..].iter().cloned());
                take_away(session, table, &old.collect::<Vec<_>>(), new.as_ref()).await?;
            }
            rows.extend(new);
        }
    }
    let transaction = session.transaction();
    let mut transaction = transaction.lock().await;
    match removed.is_empty() {
        true => {
            for rows in rows {
                transaction.write(table, rows).await?;
            }
        }
        false => transaction.replace(table, &Addresses::all(removed.iter()), rows).await?,
    }
    transaction.flush().await?;
    Ok(Done { rows: count, kept })
}

/// The rows for one clause.
fn chosen(batch: &RecordBatch, number: usize) -> Result<RecordBatch> {
    let numbers = batch.column(HEAD - 1).as_primitive_opt::<Int32Type>();
    let numbers = numbers.ok_or_else(|| Error::internal("a clause's number is an integer"))?;
    let is_of = |row: &u32| numbers.is_valid(*row as usize) && numbers.value(*row as usize) as usize == number;
    let rows = (0..batch.num_rows() as u32).filter(is_of).collect::<UInt32Array>();
    take_record_batch(batch, &rows).map_err(internal)
}
