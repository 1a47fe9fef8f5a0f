//! Makes a statement of one that a stored body has. No name is looked up. A write gets the defaults, the keys and the views that its
//! target has now, in the same way as one that a client sends.

use super::change::BoundClauses;
use super::conflict::{conflict_update, excluded_names};
use super::insert::Given;
use super::set::check_settable;
use super::target::{Target, Writable};
use super::with::Unfinished;
use crate::scope::{Level, NamedRelation, Role};
use crate::stored::as_expression;
use crate::{Binder, Meaning, errors, whole_rows};
use proto::{ColumnId, Error, Result};
use syntax::ast::{self, OverridingKind};
use tree::{
    Action, Assignments, Body, ClauseAction, Column, Computed, Constant, Cte, Expr, ExprKind, FromEntry, FromItem,
    Input, Insert, InsertedColumns, JoinKind, Merge, MergeAction, MergeClause, Overriding, Query, Reader, RelationName,
    Right, Rows, Select, StoredAction, StoredClause, StoredConflict, StoredRelation, StoredSet, StoredStatement,
    StoredWrite, Write, WriteParts,
};
use types::PgType;

/// The target of a stored write.
struct Opened {
    target: Target,
    /// Those of the table or view that the statement names, in the order of [`Target::settable`].
    ids: Vec<ColumnId>,
    /// The columns for which the statement says DEFAULT.
    defaulted: Vec<ColumnId>,
    excluded: Vec<Column>,
}

impl Opened {
    /// The position in the table of a column that is to get a value.
    fn position(&self, id: ColumnId, right: Right) -> Result<usize> {
        let at = self.ids.iter().position(|own| *own == id).ok_or_else(lost)?;
        self.target.position(&self.target.settable[at].0, right)
    }

    fn given(&self, columns: &InsertedColumns) -> Result<Given<'_>> {
        let positions = columns.ids.iter().map(|id| self.position(*id, Right::Insert)).collect::<Result<Vec<_>>>()?;
        let overriding = columns.overriding.map(|kind| match kind {
            Overriding::System => OverridingKind::System,
            Overriding::User => OverridingKind::User,
        });
        let given = Given::at(&self.target, positions, overriding);
        for (_, at) in columns.ids.iter().zip(&given.positions).filter(|(id, _)| !self.defaulted.contains(id)) {
            given.check(&self.target.table.columns[*at])?;
        }
        Ok(given)
    }
}

impl Binder<'_> {
    /// As [`Binder::open_query`], for a whole statement, which may be a stored one.
    pub(crate) fn outermost_query(&mut self, written: &ast::SelectStmt) -> Result<Query> {
        let Some(Unfinished::Query(mut query)) = self.stored_parts()?.and_then(|mut parts| parts.pop()) else {
            return self.open_query(written);
        };
        if matches!(self.environment.variables.meaning, Meaning::Stored { wants_one_row: true, .. }) {
            limit_to_one(&mut query);
        }
        Ok(*query)
    }

    /// The statement, after the parts of its WITH that run before it. `None` unless it is a stored one.
    pub(super) fn stored_parts(&mut self) -> Result<Option<Vec<Unfinished>>> {
        let variables = self.environment.variables;
        let Meaning::Stored { body, position, .. } = &variables.meaning else { return Ok(None) };
        let stored = body.statements()?.get(*position).ok_or_else(|| Error::internal("a body lacks a statement"))?;
        let (mut query, mut targets) = self.adopt_statement(stored)?;
        let (read, last) = (query.ctes_read(), targets.pop().flatten());
        let ctes = query.with.drain(..targets.len()).collect::<Vec<_>>();
        let (mut parts, mut earlier) = (Vec::new(), Vec::<Cte>::new());
        for ((cte, target), write) in ctes.into_iter().zip(targets).zip(&stored.writes_in_with) {
            let (id, name, mut columns) = (cte.id, cte.name.clone(), cte.query.columns.clone());
            let part = match target.zip(write.as_ref()) {
                Some((target, write)) => {
                    let write = self.stored_write(cte.query, write, target, &earlier)?;
                    columns = write.returning.as_ref().map(|own| own.query.columns.clone()).unwrap_or_default();
                    Unfinished::Write(Box::new(write))
                }
                None if read.contains(&id) => {
                    let query = Query { with: vec![cte], ..self.all_of(&name, Rows::Cte(id), &columns)? };
                    Unfinished::Query(Box::new(query.under(&earlier)))
                }
                None => continue,
            };
            let query = self.all_of(&name, Rows::Relation(RelationName::Rows(parts.len() as u32)), &columns)?;
            self.collations.note_copies(&query.columns, &columns);
            earlier.push(Cte { id, name, query, recursive: false, shared: false, spelling: Default::default() });
            parts.push(part);
        }
        parts.push(match last.zip(stored.write.as_ref()) {
            Some((target, write)) => Unfinished::Write(Box::new(self.stored_write(query, write, target, &earlier)?)),
            None => Unfinished::Query(Box::new(query.under(&earlier))),
        });
        Ok(Some(parts))
    }

    /// Its query with the ids of this statement. Also one entry for each of [`StoredStatement::writes_in_with`], and one for itself.
    fn adopt_statement(&mut self, stored: &StoredStatement) -> Result<(Query, Vec<Option<Opened>>)> {
        // The tree may have COLLATE clauses, and has the keys of the default collation that it was bound with.
        (self.collations.are_used, self.collations.is_stored) = (true, true);
        let mut values = stored.inputs.iter().map(|input| self.input(input)).collect::<Result<Vec<_>>>()?;
        let (mut query, mut targets) = (stored.query.query.clone(), Vec::new());
        for (at, write) in stored.writes_in_with.iter().chain([&stored.write]).enumerate() {
            let own = if at < stored.writes_in_with.len() { &mut query.with[at].query } else { &mut query };
            targets.push(match write {
                Some(write) => Some(self.in_level(Level::default(), |binder| {
                    binder.open_target(own, write, &stored.inputs, &mut values)
                })?),
                None => None,
            });
        }
        let query = as_expression(query, |expr| self.adopt(expr, Reader::Session, &|at| values.get(at).cloned()))?;
        self.note_query(&query);
        Ok((query, targets))
    }

    /// A default is NULL here, because only the target knows it.
    fn input(&self, input: &Input) -> Result<Expr> {
        let argument = |at: usize| {
            let variable = self.environment.variables.all.get(at).ok_or_else(lost)?;
            Ok::<_, Error>(Expr::new(variable.ty.clone(), ExprKind::Parameter(at)))
        };
        let (row, id, columns) = match input {
            Input::Argument(at) => return argument(*at),
            Input::Field(at, StoredRelation::Id { id, columns }) => (argument(*at)?, *id, columns),
            Input::Field(_, StoredRelation::System { .. }) => return Err(lost()),
            Input::Default(_) => return Ok(Expr::null(PgType::Text)),
        };
        let now = self.environment.catalog.stored_relation(&RelationName::unchecked(id));
        let Some(StoredRelation::Id { columns: all, .. }) = now else { return Err(lost()) };
        let position = all.iter().position(|own| columns.contains(own)).ok_or_else(lost)?;
        tree::program::field(&row, position).ok_or_else(lost)
    }

    /// Takes the target and `excluded` out of the query of a write. Their columns and the defaults become further `values`, which
    /// the query then reads as parameters.
    fn open_target(
        &mut self,
        query: &mut Query,
        write: &StoredWrite,
        inputs: &[Input],
        values: &mut Vec<Expr>,
    ) -> Result<Opened> {
        let parts = WriteParts::of(query).ok_or_else(lost)?;
        let found = self.environment.catalog.writable(&RelationName::unchecked(parts.table))?.ok_or_else(lost)?;
        let (Writable::Table(named) | Writable::View(named)) = &found;
        let ids = named.columns.iter().map(|column| column.id).collect::<Vec<_>>();
        let mut target = self.found_target(found, parts.target.name.clone(), write.action.command())?;
        if write.is_only {
            self.leave_out_children(&mut target);
        }
        let (excluded, _) = self.row_of_table(&target.table, "excluded");
        let rows = [target.relation.clone(), excluded_names(&target, &excluded)];
        let (sources, others) = ([parts.target.clone(), parts.excluded.clone()], parts.others.cloned());
        if let Body::Select(select) = &mut query.body {
            select.from = others;
        }
        for (source, row) in sources.iter().zip(&rows) {
            read_as_parameters(query, source, &ids, row, values);
        }
        let mut opened = Opened { target, ids, defaulted: Vec::new(), excluded };
        for expr in query.expressions_mut() {
            expr.rewrite::<Error>(&mut |part| {
                if let ExprKind::Parameter(at) = &mut part.kind
                    && let Some(Input::Default(id)) = inputs.get(*at)
                {
                    let position = opened.position(*id, Right::Insert)?;
                    values.push(self.default_of(&opened.target.table.columns[position])?);
                    opened.defaulted.push(*id);
                    *at = values.len() - 1;
                }
                Ok(true)
            })?;
        }
        Ok(opened)
    }

    /// `query` holds its parts, and `earlier` are the parts of the statement that have run before it.
    fn stored_write(
        &mut self,
        query: Query,
        stored: &StoredWrite,
        mut opened: Opened,
        earlier: &[Cte],
    ) -> Result<Write> {
        let Body::Select(select) = query.body else { return Err(lost()) };
        let Select { from: others, filter, mut outputs, .. } = *select;
        let values = outputs.split_off(query.columns.len()).into_iter().map(|own| own.value).collect::<Vec<_>>();
        let write = self.in_level(Level::default(), |binder| {
            others.iter().flat_map(FromItem::sources).for_each(|source| binder.note_as_input(source));
            let outputs = outputs.into_iter().map(|Computed { column, value }| binder.computed(column.name, value));
            let outputs = outputs.collect();
            let mut returning = binder.returning_of(outputs, &mut opened.target);
            let action = match &stored.action {
                StoredAction::Insert(columns, conflict) => {
                    binder.stored_insert(columns, others, conflict.as_ref(), &values, &mut opened)?
                }
                StoredAction::Merge(clauses) => binder.stored_merge(clauses, others, filter, &values, &mut opened)?,
                StoredAction::Update(set) => {
                    let set = Some(binder.stored_set(set, &values, &mut opened)?);
                    let clauses = BoundClauses { set, others, filter, cursor: None, returning };
                    return binder.change_of(opened.target, None, clauses);
                }
                StoredAction::Delete => {
                    opened.target.note_written(Right::Delete, []);
                    let clauses = BoundClauses { set: None, others, filter, cursor: None, returning };
                    return binder.change_of(opened.target, None, clauses);
                }
            };
            binder.return_drawn_numbers(&opened.target, &action, returning.as_mut())?;
            Ok(Write { with: Vec::new(), target: opened.target.bound, action, returning })
        })?;
        super::checked(Write { with: earlier.iter().cloned().chain(query.with).collect(), ..write })
    }

    /// Lets RETURNING carry the columns of a source beside the target.
    fn note_as_input(&mut self, source: &FromEntry) {
        let named = source.columns.iter().map(|column| (column.id, column.name.as_str()));
        for (id, name) in named.chain(source.presence.map(|id| (id, "presence"))) {
            let level = self.depth();
            let facts = self.facts_mut(id);
            (facts.level, facts.role, facts.label) = (level, Role::Input, format!("{}.{name}", source.name));
        }
        self.presences.extend(source.presence);
    }

    fn stored_set(&mut self, set: &StoredSet, values: &[Expr], opened: &mut Opened) -> Result<Assignments> {
        let (mut assignments, mut positions) = (Assignments::new(), Vec::new());
        for (id, at) in set {
            let position = opened.position(*id, Right::Update)?;
            let column = &opened.target.table.columns[position];
            if positions.contains(&position) {
                return Err(errors::syntax(format!("multiple assignments to same column \"{}\"", column.name)));
            }
            let value = match at {
                Some(at) => check_settable(column).map(|()| values[*at].clone())?,
                None => self.default_to_set(&opened.target, column)?,
            };
            assignments.push((column.id, value));
            positions.push(position);
        }
        opened.target.note_written(Right::Update, positions);
        opened.target.note_read(assignments.iter().map(|(_, value)| value));
        Ok(assignments)
    }

    fn stored_insert(
        &mut self,
        columns: &InsertedColumns,
        source: Option<FromItem>,
        conflict: Option<&StoredConflict>,
        values: &[Expr],
        opened: &mut Opened,
    ) -> Result<Action> {
        let Some(FromItem::Source(source)) = source else { return Err(lost()) };
        let Rows::Query(Query { body: Body::Select(mut select), .. }) = source.rows else { return Err(lost()) };
        let cells = std::mem::take(&mut select.outputs).into_iter().map(|output| output.value).collect();
        let given = opened.given(columns)?;
        let rows = self.in_level(Level::default(), |binder| binder.whole_rows(*select, cells, &given))?;
        let positions = given.positions;
        opened.target.note_written(Right::Insert, positions);
        let Some(stored) = conflict else { return Ok(Action::Insert(Box::new(Insert { rows, conflict: None }))) };
        let (arbiters, updates) = (stored.arbiters.clone().map(|at| values[at].clone()), !stored.set.is_empty());
        let mut conflict = self.conflict_on(arbiters, updates, &mut opened.target)?;
        if updates {
            let set = self.stored_set(&stored.set, values, opened)?;
            let (excluded, condition) = (opened.excluded.clone(), stored.condition.map(|at| values[at].clone()));
            conflict.update = Some(conflict_update(&mut opened.target, excluded, set, condition));
        }
        Ok(Action::Insert(Box::new(Insert { rows, conflict: Some(conflict) })))
    }

    fn stored_merge(
        &mut self,
        stored: &[StoredClause],
        source: Option<FromItem>,
        on: Option<Expr>,
        values: &[Expr],
        opened: &mut Opened,
    ) -> Result<Action> {
        opened.target.bound.needs.push((Right::Select, Vec::new()));
        opened.target.note_read(&on);
        let on = Expr::all(opened.target.conditions.drain(..).chain(on).collect());
        let mut clauses = Vec::with_capacity(stored.len());
        for clause in stored {
            let predicate = clause.condition.map(|at| values[at].clone());
            let condition = self.when_condition(clause.is_matched, predicate, &mut opened.target)?;
            let action = match &clause.action {
                ClauseAction::Nothing => MergeAction::Nothing,
                ClauseAction::Delete => {
                    opened.target.note_written(Right::Delete, []);
                    MergeAction::Delete
                }
                ClauseAction::Update(set) => MergeAction::Update(self.stored_set(set, values, opened)?),
                ClauseAction::Insert(columns, cells) => {
                    let given = opened.given(columns)?;
                    let row = self.with_defaults(cells.iter().map(|at| values[*at].clone()).collect(), &given)?;
                    let positions = given.positions;
                    opened.target.note_written(Right::Insert, positions);
                    MergeAction::Insert(row)
                }
            };
            clauses.push(MergeClause { condition, action });
        }
        let kind = if stored.iter().all(|clause| clause.is_matched) { JoinKind::Inner } else { JoinKind::Left };
        let from = FromItem::join(kind, source.ok_or_else(lost)?, opened.target.bound.source(), Some(on));
        Ok(Action::Merge(Box::new(Merge { from, clauses })))
    }
}

/// Adds the columns of `row` to the `values`, and lets the query read these instead of the columns of `source`. `ids` identify the
/// columns of `row`. A whole row gets the columns that the relation has now.
fn read_as_parameters(
    query: &mut Query,
    source: &FromEntry,
    ids: &[ColumnId],
    row: &NamedRelation,
    values: &mut Vec<Expr>,
) {
    let Rows::Stored { relation: StoredRelation::Id { columns: read, .. }, .. } = &source.rows else { return };
    let first = values.len();
    values.extend(row.columns.iter().map(|column| column.value.clone()));
    let position = |value: &Expr| {
        let at = source.columns.iter().position(|column| value.as_column() == Some(column.id))?;
        ids.iter().position(|id| *id == read[at])
    };
    for expr in query.expressions_mut() {
        expr.visit_mut(&mut |part| {
            if whole_rows::found_fields(part, position).is_some() {
                let fields = row.columns.iter().zip(first..).map(|(own, at)| {
                    (own.field_name.clone(), Expr::new(own.value.ty.clone(), ExprKind::Parameter(at)))
                });
                whole_rows::renew(part, fields.collect());
            }
            if let Some(at) = position(part) {
                part.kind = ExprKind::Parameter(first + at);
            }
        });
    }
}

/// Later rows then have no effects and are not locked. A limit that is computed, or that has ties, stays as it is.
fn limit_to_one(query: &mut Query) {
    let is_higher = |limit: &Expr| matches!(limit.as_constant(), Some(Constant::Integer(2..) | Constant::Null));
    if !query.with_ties && query.limit.as_ref().is_none_or(is_higher) {
        query.limit = Some(Expr::integer(PgType::Int8, 1));
    }
}

fn lost() -> Error {
    errors::undefined_table("a relation or a column that the body of a routine uses no longer exists")
}
