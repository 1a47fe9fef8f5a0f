//! Binds a statement of a routine whose body is stored. The target of a write counts as a plain table here, because its defaults, its
//! keys and the relations below a view must be those of the time when the statement runs. `from_store` adds them then.

use super::insert::Given;
use super::merge::check_reachable;
use super::target::{TableColumn, Target, Writable};
use crate::query::{Item, in_order_of_use, selection};
use crate::scope::{Clause, Level, Namespace};
use crate::{Binder, Environment, Meaning, Routine, Variables, errors, store_query};
use proto::{ColumnId, Error, Result, TableId};
use syntax::ast::{self, OverridingKind, Statement};
use tree::{
    Assignments, Body, ClauseAction, Column, Cte, CteSpelling, Expr, ExprKind, FromItem, Input, InsertedColumns,
    Overriding, Query, RelationName, Select, StoredAction, StoredClause, StoredConflict, StoredRelation, StoredSet,
    StoredStatement, StoredWrite, WriteParts,
};
use types::PgType;

/// Until the statement is complete, the default of a column is the parameter with this number plus the id of the column.
const FIRST_DEFAULT: usize = 1 << 24;

/// What is known of a write while its clauses are bound.
struct Draft {
    target: Target,
    excluded: Vec<Column>,
    others: Option<FromItem>,
    filter: Option<Expr>,
    values: Vec<Expr>,
}

/// `rows_of` tells for each argument of the routine the relation whose row it is. The statement that `is_last` gives the result.
///
/// # Errors
/// What PostgreSQL reports when it analyzes the statement; `0A000` for what no definition may contain.
pub fn store_statement(
    written: &Statement,
    routine: &Routine,
    rows_of: &[Option<TableId>],
    is_last: bool,
    environment: &Environment,
) -> Result<StoredStatement> {
    let numbered_count = Some(routine.parameters.len());
    let variables = Variables { meaning: Meaning::ToStore, numbered_count, ..routine.variables() };
    let environment = Environment { variables: &variables, ..*environment };
    let mut binder = Binder::new(&environment, &[]);
    let tables = written.with().map(in_order_of_use).transpose()?.unwrap_or_default();
    let count = tables.iter().rposition(|table| table.query.is_write()).map_or(0, |at| at + 1);
    let (mut ctes, mut writes) = (Vec::new(), Vec::new());
    for table in &tables[..count] {
        let (cte, write) = binder.cte_to_store(table, written.with().is_some_and(|with| with.recursive))?;
        ctes.push(cte);
        writes.push(write);
    }
    let rest = written
        .with()
        .map(|with| ast::WithClause { ctes: tables[count..].iter().copied().cloned().collect(), ..*with });
    let (mut query, write) = match written {
        Statement::Select(select) => {
            let query = binder.query_under(rest.as_ref(), select)?;
            (binder.with_result_types(query, is_last.then_some(routine))?, None)
        }
        _ => binder.write_to_store(rest.as_ref(), written).map(|(query, write)| (query, Some(write)))?,
    };
    query.with.splice(..0, ctes);
    let read = query.ctes_read();
    if let Some(cte) = query.with[..count].iter().find(|cte| cte.query.columns.is_empty() && read.contains(&cte.id)) {
        return Err(errors::not_allowed(format!("WITH query \"{}\" does not have a RETURNING clause", cte.name))
            .hint("Add RETURNING to the statement that writes."));
    }
    let inputs = binder.name_inputs(&mut query, rows_of)?;
    Ok(StoredStatement { query: store_query(query, environment.catalog)?, write, writes_in_with: writes, inputs })
}

/// What stands for the default of a column.
pub(super) fn open_default(column: &TableColumn) -> Expr {
    Expr::new(column.ty.clone(), ExprKind::Parameter(FIRST_DEFAULT + column.id.0 as usize))
}

fn is_open_default(value: &Expr) -> bool {
    matches!(value.kind, ExprKind::Parameter(at) if at >= FIRST_DEFAULT)
}

impl Draft {
    /// Returns its position among the values.
    fn keep(&mut self, value: Expr) -> usize {
        self.values.push(value);
        self.values.len() - 1
    }

    fn keep_set(&mut self, set: Assignments) -> StoredSet {
        set.into_iter().map(|(id, value)| (id, (!is_open_default(&value)).then(|| self.keep(value)))).collect()
    }

    fn columns(&self, positions: &[usize], overriding: Option<OverridingKind>) -> InsertedColumns {
        InsertedColumns {
            ids: positions.iter().map(|at| self.target.table.columns[*at].id).collect(),
            overriding: overriding.map(|kind| match kind {
                OverridingKind::System => Overriding::System,
                OverridingKind::User => Overriding::User,
            }),
        }
    }
}

impl Binder<'_> {
    /// An untyped literal that the routine returns is read as a value of that type.
    fn with_result_types(&mut self, query: Query, routine: Option<&Routine>) -> Result<Query> {
        let wanted = routine.map(Routine::column_types).filter(|types| types.len() == query.columns.len());
        let ty = |(at, column): (usize, &Column)| match wanted.as_ref().map(|types| &types[at]) {
            _ if column.ty != PgType::Unknown => column.ty.clone(),
            None | Some(PgType::Void | PgType::Record) => PgType::Text,
            Some(ty) => ty.without_modifiers(),
        };
        let types = query.columns.iter().enumerate().map(ty).collect::<Vec<_>>();
        let query = self.with_types(query, &types)?;
        self.closed(query)
    }

    fn cte_to_store(&mut self, table: &ast::CommonTableExpr, may_recurse: bool) -> Result<(Cte, Option<StoredWrite>)> {
        let name = table.name.value.clone();
        if !table.query.is_write() {
            return Ok((self.cte(name, table, may_recurse)?, None));
        }
        let (query, write) = self.write_to_store(table.query.with(), &table.query)?;
        let id = self.name_rows(&name, table, &query.columns)?;
        let columns = table.columns.iter().map(|column| column.value.clone()).collect();
        let spelling = CteSpelling { columns, materialized: None };
        Ok((Cte { id, name, query, recursive: false, shared: false, spelling }, Some(write)))
    }

    fn write_to_store(&mut self, with: Option<&ast::WithClause>, written: &Statement) -> Result<(Query, StoredWrite)> {
        let mut write = None;
        let query = self.with_scope(with, |binder| {
            let (query, own) = binder.in_level(Level::default(), |binder| binder.parts_of_write(written))?;
            write = Some(own);
            Ok(query)
        })?;
        Ok((query, write.expect("the closure has succeeded")))
    }

    fn parts_of_write(&mut self, written: &Statement) -> Result<(Query, StoredWrite)> {
        let (relation, returning) = match written {
            Statement::Insert(own) => (&own.relation, &own.returning[..]),
            Statement::Update(own) => (&own.relation, &own.returning[..]),
            Statement::Delete(own) => (&own.relation, &own.returning[..]),
            Statement::Merge(own) => (&own.relation, &[][..]),
            _ => return Err(Error::internal("the statement does not write")),
        };
        let (Writable::Table(table) | Writable::View(table), alias) = self.written_target(relation)?;
        let name = RelationName::written(Some(table.schema.as_str()), &table.name);
        let mut target = self.found_target(Writable::Table(table), alias, "")?;
        target.relation.takes_schema = relation.alias.is_none();
        let mut names = target.names();
        let (xmax, scanned) = (self.system_column(&mut names, "xmax", PgType::Xid), self.scanned_columns(&mut names));
        let mut draft = Draft { target, excluded: Vec::new(), others: None, filter: None, values: Vec::new() };
        let action = match written {
            Statement::Insert(insert) => {
                let action = self.insert_to_store(insert, &mut draft)?;
                self.level().namespace = names;
                action
            }
            Statement::Update(update) => {
                self.changed_rows(&update.from, update.condition.as_ref(), names, &mut draft)?;
                let set = self.set_list(&update.set, &mut draft.target)?;
                StoredAction::Update(draft.keep_set(set))
            }
            Statement::Delete(delete) => {
                self.changed_rows(&delete.using, delete.condition.as_ref(), names, &mut draft)?;
                StoredAction::Delete
            }
            Statement::Merge(merge) => self.merge_to_store(merge, names, &mut draft)?,
            _ => return Err(Error::internal("the statement does not write")),
        };
        let returning = self.returned_values(returning)?;
        let Draft { target, excluded, mut others, filter, values } = draft;
        if xmax.is_named() || scanned.ctid.is_named() || scanned.table_oid.is_named() {
            return Err(Error::unsupported("a system column in a body with BEGIN ATOMIC")
                .hint("Write the body as a string: LANGUAGE sql AS $$ … $$."));
        }
        if let Some(others) = &mut others {
            self.keep_presences_read(others);
        }
        let sources = [
            FromItem::relation(&target.bound.alias, name.clone(), target.bound.columns),
            FromItem::relation("excluded", name, excluded),
        ];
        let values = values.into_iter().map(|value| self.computed("value", value)).collect();
        let query = WriteParts::assemble(sources, others, filter, returning, values);
        Ok((query, StoredWrite { is_only: relation.only, action }))
    }

    /// Binds FROM or USING, and WHERE. `names` are those of the target.
    fn changed_rows(
        &mut self,
        from: &[ast::TableRef],
        condition: Option<&ast::Expr>,
        mut names: Namespace,
        draft: &mut Draft,
    ) -> Result<()> {
        draft.others = self.sources(from)?;
        names.extend(std::mem::take(&mut self.level().namespace))?;
        self.level().namespace = names;
        let Some(condition) = condition else { return Ok(()) };
        if matches!(condition.kind, ast::ExprKind::CurrentOfExpr(_)) {
            return Err(Error::unsupported("WHERE CURRENT OF in a body with BEGIN ATOMIC")
                .hint("Write the body as a string: LANGUAGE sql AS $$ … $$."));
        }
        draft.filter = Some(self.in_clause(Clause::Where, |binder| binder.condition("WHERE", condition))?);
        Ok(())
    }

    fn insert_to_store(&mut self, written: &ast::InsertStmt, draft: &mut Draft) -> Result<StoredAction> {
        let (rows, positions) = self.inserted_rows(written, &draft.target)?;
        let Body::Select(select) = rows.body else { return Err(Error::internal("inserted rows are selected")) };
        let mut positions = distinct(positions);
        // These are the identity columns under OVERRIDING USER VALUE, and a select list has no place for DEFAULT.
        positions.retain(|at| select.from.is_none() || !is_open_default(&select.outputs[*at].value));
        let outputs = positions.iter().map(|at| select.outputs[*at].clone()).collect();
        let rows = selection(Select { outputs, ..*select });
        let source = self.in_level(Level::default(), |binder| Ok(binder.derived(rows)))?;
        draft.others = Some(FromItem::Source(Box::new(source)));
        let columns = draft.columns(&positions, written.overriding);
        let Some(clause) = &written.on_conflict else { return Ok(StoredAction::Insert(columns, None)) };
        let arbiters = self.arbiters(clause, &draft.target)?.map(|value| draft.keep(value));
        let mut conflict = StoredConflict { arbiters, set: Vec::new(), condition: None };
        if !clause.set.is_empty() {
            let (excluded, set, condition) = self.update_on_conflict(clause, &mut draft.target)?;
            draft.excluded = excluded;
            conflict.set = draft.keep_set(set);
            conflict.condition = condition.map(|value| draft.keep(value));
        }
        Ok(StoredAction::Insert(columns, Some(conflict)))
    }

    fn merge_to_store(
        &mut self,
        written: &ast::MergeStmt,
        mut names: Namespace,
        draft: &mut Draft,
    ) -> Result<StoredAction> {
        check_reachable(&written.clauses)?;
        let Item { from, names: mut of_source } = self.table_ref(&written.source)?;
        names.extend(of_source.clone())?;
        self.level().namespace = names;
        draft.others = Some(from);
        draft.filter = Some(self.in_clause(Clause::Join, |binder| binder.condition("JOIN/ON", &written.condition))?);
        let mut clauses = Vec::with_capacity(written.clauses.len());
        for clause in &written.clauses {
            clauses.push(match clause.matched {
                true => self.clause_to_store(clause, draft)?,
                false => self.in_namespace(&mut of_source, |binder| binder.clause_to_store(clause, draft))?,
            });
        }
        Ok(StoredAction::Merge(clauses))
    }

    fn clause_to_store(&mut self, written: &ast::MergeWhenClause, draft: &mut Draft) -> Result<StoredClause> {
        let condition = self.when_predicate(written)?.map(|value| draft.keep(value));
        let action = match &written.action {
            ast::MergeAction::Nothing => ClauseAction::Nothing,
            ast::MergeAction::Delete => ClauseAction::Delete,
            ast::MergeAction::Update(set) => {
                let set = self.set_list(set, &mut draft.target)?;
                ClauseAction::Update(draft.keep_set(set))
            }
            ast::MergeAction::Insert { columns, overriding, values } => {
                let (row, positions) = self.in_clause(Clause::Values, |binder| {
                    let given = Given::new(&draft.target, columns, binder.width(values)?, *overriding)?;
                    let cells = binder.cells(values, &given)?;
                    Ok((binder.with_defaults(cells, &given)?, distinct(given.positions)))
                })?;
                let cells = positions.iter().map(|at| draft.keep(row[*at].clone())).collect();
                ClauseAction::Insert(draft.columns(&positions, *overriding), cells)
            }
        };
        Ok(StoredClause { is_matched: written.matched, condition, action })
    }

    /// Makes each parameter a position in the list that it returns.
    fn name_inputs(&self, query: &mut Query, rows_of: &[Option<TableId>]) -> Result<Vec<Input>> {
        let catalog = self.environment.catalog;
        let fields = |argument: usize| -> Vec<Input> {
            let relation = rows_of.get(argument).copied().flatten();
            let stored = relation.and_then(|id| catalog.stored_relation(&RelationName::unchecked(id)));
            let Some(StoredRelation::Id { id, columns }) = stored else { return Vec::new() };
            let field = |column: ColumnId| Input::Field(argument, StoredRelation::Id { id, columns: vec![column] });
            columns.into_iter().map(field).collect()
        };
        let (mut inputs, mut has_other_fields) = (Vec::<Input>::new(), false);
        for expr in query.expressions_mut() {
            expr.rewrite::<Error>(&mut |part| {
                let input = match &part.kind {
                    ExprKind::Parameter(at) if *at < FIRST_DEFAULT => Input::Argument(*at),
                    ExprKind::Parameter(at) => Input::Default(ColumnId((*at - FIRST_DEFAULT) as u32)),
                    ExprKind::Field(row, at) => {
                        let known = if let ExprKind::Parameter(own) = row.kind { fields(own) } else { Vec::new() };
                        let Some(field) = known.into_iter().nth(*at) else {
                            has_other_fields |= row.ty.has_fields();
                            return Ok(true);
                        };
                        field
                    }
                    _ => return Ok(true),
                };
                let at = inputs.iter().position(|other| *other == input).unwrap_or(inputs.len());
                inputs.extend((at == inputs.len()).then_some(input));
                part.kind = ExprKind::Parameter(at);
                Ok(false)
            })?;
        }
        // Such a field is known by its position, and may come from a whole argument. So none of its columns may be dropped.
        if has_other_fields {
            let whole = (0..rows_of.len()).filter(|at| inputs.contains(&Input::Argument(*at)));
            let held = whole.flat_map(fields).collect::<Vec<_>>();
            inputs.extend(held);
        }
        Ok(inputs)
    }
}

/// A column comes several times if its parts get values one by one.
fn distinct(mut positions: Vec<usize>) -> Vec<usize> {
    let mut seen = std::collections::HashSet::new();
    positions.retain(|at| seen.insert(*at));
    positions
}
