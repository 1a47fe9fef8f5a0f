//! FROM: which columns it shows. `JOIN … USING` and `NATURAL JOIN` become `ON`, and their merged columns stand for
//! `coalesce(left, right)`: of an inner or left join that is the left one, so that a look-up by it becomes one by a column.

use super::scope::{Around, Column, FromClause, Named, Scope, Shown, Source, folded, quoted, relation_name};
use super::{Binder, parsed};
use crate::functions::planned::MERGED;
use crate::semantics::rewrite::{call, returns_values, table_factor};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, Join, JoinConstraint, JoinOperator, ObjectName, SelectItem,
    SetExpr, TableAlias, TableAliasColumnDef, TableFactor, TableSampleKind, TableWithJoins, Value,
};
use std::rc::Rc;

/// Whose key a merged column is.
#[derive(Clone, Copy, PartialEq)]
enum Kept {
    Left,
    Right,
    Either,
}

impl Binder<'_> {
    pub(super) fn from(&self, items: &mut [TableWithJoins], around: &Around) -> Result<FromClause> {
        let mut from = FromClause::default();
        for item in items {
            let joined = self.joined(item, around, &from)?;
            from.beside(joined);
        }
        Ok(from)
    }

    /// `before` is what stands left of it, for LATERAL.
    fn joined(&self, item: &mut TableWithJoins, around: &Around, before: &FromClause) -> Result<FromClause> {
        let mut left = self.factor(&mut item.relation, around, before)?;
        for Join { relation, join_operator, .. } in &mut item.joins {
            let mut visible = before.clone();
            visible.beside(left.clone());
            let right = self.factor(relation, around, &visible)?;
            left = self.join(left, right, join_operator, around)?;
        }
        Ok(left)
    }

    fn join(
        &self,
        left: FromClause,
        right: FromClause,
        operator: &mut JoinOperator,
        around: &Around,
    ) -> Result<FromClause> {
        let inner = matches!(operator, JoinOperator::Join(_) | JoinOperator::Inner(_));
        let (constraint, kept) = match operator {
            JoinOperator::Join(constraint)
            | JoinOperator::Inner(constraint)
            | JoinOperator::Left(constraint)
            | JoinOperator::LeftOuter(constraint) => (constraint, Kept::Left),
            JoinOperator::Right(constraint) | JoinOperator::RightOuter(constraint) => (constraint, Kept::Right),
            JoinOperator::FullOuter(constraint) => (constraint, Kept::Either),
            JoinOperator::AsOf { match_condition, constraint } => {
                let both = beside(left.clone(), right.clone());
                self.expression(match_condition, &around.over(&Scope { from: &both, around: around.outer }))?;
                (constraint, Kept::Left)
            }
            _ => return Ok(beside(left, right)),
        };
        let keys = match constraint {
            JoinConstraint::On(condition) => {
                let both = beside(left, right);
                self.expression(condition, &around.over(&Scope { from: &both, around: around.outer }))?;
                return Ok(both);
            }
            JoinConstraint::None => return Ok(beside(left, right)),
            // The planner merges them its own way.
            JoinConstraint::Using(_) | JoinConstraint::Natural if left.opaque || right.opaque => {
                let mut both = beside(left, right);
                both.shown.clear();
                return Ok(both);
            }
            JoinConstraint::Using(names) => {
                let name = |name: &ObjectName| relation_name(name).map(|(_, name)| name);
                let names = names.iter().map(name).collect::<Option<Vec<_>>>();
                names.ok_or_else(|| Error::unsupported("this USING list"))?
            }
            JoinConstraint::Natural => {
                let common = |shown: &&Shown| right.shown.iter().any(|other| other.name == shown.name);
                left.shown.iter().filter(common).map(|shown| shown.name.clone()).collect()
            }
        };
        let (merged, condition) = merged(left, right, &keys, kept)?;
        *constraint = match condition {
            Some(condition) => JoinConstraint::On(condition),
            None if inner => JoinConstraint::None,
            None => JoinConstraint::On(Expr::value(Value::Boolean(true))),
        };
        Ok(merged)
    }

    fn factor(&self, factor: &mut TableFactor, around: &Around, before: &FromClause) -> Result<FromClause> {
        let returns_values = returns_values(factor);
        let mut from = self.relation(factor, around, before)?;
        from.sources.iter_mut().for_each(|source| source.is_value = returns_values);
        Ok(from)
    }

    fn relation(&self, factor: &mut TableFactor, around: &Around, before: &FromClause) -> Result<FromClause> {
        table_factor(factor)?;
        sampled(factor)?;
        let lateral = Scope { from: before, around: around.outer };
        match factor {
            TableFactor::Table { name, alias, args: None, .. } => self.table(name, alias, around),
            TableFactor::Derived { lateral: false, subquery, alias, .. } => {
                let columns = self.query(subquery, around)?;
                self.source(None, alias, None, columns, around)
            }
            TableFactor::Derived { lateral: true, subquery, alias, .. } => {
                let columns = self.query(subquery, &around.over(&lateral))?;
                self.source(None, alias, None, columns, around)
            }
            TableFactor::NestedJoin { table_with_joins, alias: None } => self.joined(table_with_joins, around, before),
            // Under an alias it is a relation of its own, with the columns that the join shows.
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let mut subquery = parsed("SELECT * FROM joined")?;
                if let SetExpr::Select(select) = subquery.body.as_mut() {
                    select.from = vec![(**table_with_joins).clone()];
                }
                let (subquery, alias) = (Box::new(subquery), alias.take());
                *factor = TableFactor::Derived { lateral: false, subquery, alias, sample: None };
                self.factor(factor, around, before)
            }
            TableFactor::Table { name, alias, args: Some(args), .. } => {
                self.arguments(&mut args.args, around, &lateral)?;
                let name = relation_name(name).map(|(_, name)| name);
                self.source(None, alias, name.as_deref(), None, around)
            }
            TableFactor::Function { name, args, alias, .. } => {
                self.arguments(args, around, &lateral)?;
                let name = relation_name(name).map(|(_, name)| name);
                self.source(None, alias, name.as_deref(), None, around)
            }
            TableFactor::UNNEST { alias, array_exprs, .. } => {
                for array in array_exprs {
                    self.expression(array, &around.over(&lateral))?;
                }
                self.source(None, alias, Some("unnest"), None, around)
            }
            _ => Ok(FromClause { opaque: true, ..FromClause::default() }),
        }
    }

    fn arguments(&self, args: &mut [FunctionArg], around: &Around, lateral: &Scope) -> Result<()> {
        for arg in args {
            let (FunctionArg::Unnamed(arg) | FunctionArg::Named { arg, .. } | FunctionArg::ExprNamed { arg, .. }) = arg;
            if let FunctionArgExpr::Expr(value) = arg {
                self.expression(value, &around.over(lateral))?;
            }
        }
        Ok(())
    }

    fn table(&self, name: &mut ObjectName, alias: &mut Option<TableAlias>, around: &Around) -> Result<FromClause> {
        let Some((schema, table)) = relation_name(name) else {
            return Ok(FromClause { opaque: true, ..FromClause::default() });
        };
        if schema.is_none()
            && let Some(Named { actual, columns, uses, .. }) = around.with.get(&table)
        {
            uses.set(uses.get() + 1);
            if *actual != table {
                *name = ObjectName::from(vec![quoted(actual)]);
                let own = || TableAlias { explicit: true, name: quoted(&table), columns: Vec::new(), at: None };
                alias.get_or_insert_with(own);
            }
            return self.source(None, alias, Some(&table), columns.clone(), around);
        }
        let columns = self.relations.columns(schema.as_deref(), &table);
        let row_names = columns.clone();
        let key = self.relations.primary_key(schema.as_deref(), &table);
        let place = |name| row_names.iter().flatten().position(|column| column == name);
        let key = key.iter().map(place).collect::<Option<Vec<_>>>().unwrap_or_default();
        let columns = columns.map(|columns| columns.into_iter().map(Column::of).collect());
        let mut from = self.source(schema, alias, Some(&table), columns, around)?;
        for source in &mut from.sources {
            source.row_names.clone_from(&row_names);
            source.key.clone_from(&key);
        }
        Ok(from)
    }

    /// A relation under its alias, else its `own` name.
    fn source(
        &self,
        schema: Option<String>,
        alias: &mut Option<TableAlias>,
        own: Option<&str>,
        columns: Option<Vec<Column>>,
        around: &Around,
    ) -> Result<FromClause> {
        let name = match (&alias, own) {
            (Some(alias), _) => folded(&alias.name),
            (None, Some(own)) => own.to_owned(),
            (None, None) => String::new(),
        };
        let (schema, columns) = match alias {
            Some(alias) => (None, renamed(&name, &mut alias.columns, columns)?),
            None => (schema, columns),
        };
        let (actual, rows_counted) = (name.clone(), Rc::default());
        let (is_value, row_names, key) = (false, None, Vec::new());
        let mut source = Source { schema, actual, name, columns, is_value, row_names, key, rows_counted };
        let hidden = around.outer.is_some_and(|outer| outer.hides(&source));
        if self.is_column(&source.name) || hidden || source.name.is_empty() {
            self.rename(&mut source, alias);
        }
        Ok(FromClause::of(source))
    }

    /// Gives the relation a name that nothing else has.
    fn rename(&self, source: &mut Source, alias: &mut Option<TableAlias>) {
        source.actual = self.unique(&source.name);
        let name = quoted(&source.actual);
        match alias {
            Some(alias) => alias.name = name,
            None => *alias = Some(TableAlias { explicit: true, name, columns: Vec::new(), at: None }),
        }
    }
}

/// Name of a column that is true where the relation has a row, and NULL where an outer join found none.
const ROW: &str = "\u{2063}row";

/// Not NULL where the relation has a row, whatever is in it.
pub(super) fn row_there(source: &Source) -> Expr {
    source.rows_counted.set(true);
    Expr::CompoundIdentifier(vec![quoted(&source.actual), quoted(ROW)])
}

/// Gives the relations that [`row_there`] was asked about their further column.
pub(super) fn count_rows(from: &FromClause, items: &mut [TableWithJoins]) -> Result<()> {
    let counted = from.sources.iter().filter(|source| source.rows_counted.get()).map(|source| source.actual.as_str());
    let counted = counted.collect::<Vec<_>>();
    if counted.is_empty() {
        return Ok(());
    }
    for TableWithJoins { relation, joins } in items {
        count_rows_of(&counted, relation)?;
        joins.iter_mut().try_for_each(|join| count_rows_of(&counted, &mut join.relation))?;
    }
    Ok(())
}

fn count_rows_of(counted: &[&str], factor: &mut TableFactor) -> Result<()> {
    let name = match factor {
        TableFactor::NestedJoin { table_with_joins, alias: None } => {
            let TableWithJoins { relation, joins } = table_with_joins.as_mut();
            count_rows_of(counted, relation)?;
            return joins.iter_mut().try_for_each(|join| count_rows_of(counted, &mut join.relation));
        }
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::Function { alias: Some(alias), .. }
        | TableFactor::UNNEST { alias: Some(alias), .. } => folded(&alias.name),
        TableFactor::Table { name, .. } => relation_name(name).map(|(_, name)| name).unwrap_or_default(),
        _ => return Ok(()),
    };
    if !counted.contains(&name.as_str()) {
        return Ok(());
    }
    let mut subquery = parsed("SELECT *, true FROM counted")?;
    if let SetExpr::Select(select) = subquery.body.as_mut() {
        select.from[0].relation = factor.clone();
        select.projection[1] =
            SelectItem::ExprWithAlias { expr: Expr::value(Value::Boolean(true)), alias: quoted(ROW) };
    }
    let alias = Some(TableAlias { explicit: true, name: quoted(name), columns: Vec::new(), at: None });
    let lateral = matches!(factor, TableFactor::Derived { lateral: true, .. });
    *factor = TableFactor::Derived { lateral, subquery: Box::new(subquery), alias, sample: None };
    Ok(())
}

/// `TABLESAMPLE BERNOULLI (10)` takes each row with the chance of a tenth. So does SYSTEM: which rows go together is up to the
/// system.
fn sampled(factor: &mut TableFactor) -> Result<()> {
    let TableFactor::Table { args: None, sample, .. } = factor else { return Ok(()) };
    let Some(TableSampleKind::BeforeTableAlias(chosen) | TableSampleKind::AfterTableAlias(chosen)) = sample.take()
    else {
        return Ok(());
    };
    if chosen.seed.is_some() || chosen.bucket.is_some() || chosen.offset.is_some() {
        return Err(Error::unsupported("TABLESAMPLE with REPEATABLE"));
    }
    let percentage = chosen.quantity.map(|quantity| quantity.value.to_string());
    let Some(percentage) = percentage.and_then(|text| text.parse::<f64>().ok()) else {
        return Err(Error::unsupported("TABLESAMPLE with a percentage that is not a literal"));
    };
    if !(0.0..=100.0).contains(&percentage) {
        return Err(Error::new(SqlState::new("2202H"), "sample percentage must be between 0 and 100"));
    }
    filtered(factor, &format!("random() * 100 < {percentage:?}"))
}

/// The rows of a table that fulfil `condition`, under its alias.
fn filtered(factor: &mut TableFactor, condition: &str) -> Result<()> {
    let TableFactor::Table { name, alias, .. } = factor else { return Ok(()) };
    let own = relation_name(name).map(|(_, name)| name).unwrap_or_default();
    let own = || TableAlias { explicit: true, name: quoted(own), columns: Vec::new(), at: None };
    let alias = Some(alias.take().unwrap_or_else(own));
    let mut subquery = parsed(&format!("SELECT * FROM filtered WHERE {condition}"))?;
    if let SetExpr::Select(select) = subquery.body.as_mut() {
        select.from[0].relation = factor.clone();
    }
    *factor = TableFactor::Derived { lateral: false, subquery: Box::new(subquery), alias, sample: None };
    Ok(())
}

fn beside(mut left: FromClause, right: FromClause) -> FromClause {
    left.beside(right);
    left
}

/// The columns under the names that an alias gives them. It may name fewer than there are; the planner wants all.
pub(super) fn renamed(
    relation: &str,
    names: &mut Vec<TableAliasColumnDef>,
    columns: Option<Vec<Column>>,
) -> Result<Option<Vec<Column>>> {
    if names.is_empty() {
        return Ok(columns);
    }
    let Some(mut columns) = columns else {
        return Ok(Some(names.iter().map(|column| Column::of(folded(&column.name))).collect()));
    };
    if names.len() > columns.len() {
        let (there, named) = (columns.len(), names.len());
        let message = format!("table \"{relation}\" has {there} columns available but {named} columns specified");
        return Err(Error::new(SqlState::new("42P10"), message));
    }
    for (column, alias) in columns.iter_mut().zip(names.iter()) {
        *column = Column::of(folded(&alias.name));
    }
    distinct(&mut columns);
    *names =
        columns.iter().map(|column| TableAliasColumnDef { name: quoted(&column.actual), data_type: None }).collect();
    Ok(Some(columns))
}

/// Sees to it that the planner knows no two of them by one name.
fn distinct(columns: &mut [Column]) {
    for index in 1..columns.len() {
        let (before, rest) = columns.split_at_mut(index);
        if before.iter().any(|column| column.actual == rest[0].actual) {
            rest[0].actual = crate::semantics::numbered_name(&rest[0].name, index);
        }
    }
}

/// Both sides with their keys merged, and the condition that they are equal.
fn merged(left: FromClause, right: FromClause, keys: &[String], kept: Kept) -> Result<(FromClause, Option<Expr>)> {
    let side = |from: &FromClause, side: &str, key: &str| match from.column(key) {
        Ok(Some(expr)) => Ok(expr.clone()),
        Ok(None) => {
            let message = format!("column \"{key}\" specified in USING clause does not exist in {side} table");
            Err(Error::new(SqlState::UNDEFINED_COLUMN, message))
        }
        Err(_) => {
            let message = format!("common column name \"{key}\" appears more than once in {side} table");
            Err(Error::new(SqlState::AMBIGUOUS_COLUMN, message))
        }
    };
    let (mut shown, mut condition) = (Vec::new(), None);
    for key in keys {
        let (a, b) = (side(&left, "left", key)?, side(&right, "right", key)?);
        let equal = binary(a.clone(), BinaryOperator::Eq, b.clone());
        condition = Some(match condition {
            Some(before) => binary(before, BinaryOperator::And, equal),
            None => equal,
        });
        let expr = match kept {
            Kept::Left => call(MERGED, vec![a, b]),
            Kept::Right => call(MERGED, vec![b, a]),
            Kept::Either => call("coalesce", vec![a, b]),
        };
        shown.push(Shown { name: key.clone(), expr });
    }
    let mut both = FromClause { sources: left.sources, shown, opaque: false };
    let rest = |shown: &Shown| !keys.contains(&shown.name);
    both.shown.extend(left.shown.into_iter().filter(rest));
    both.shown.extend(right.shown.into_iter().filter(rest));
    both.sources.extend(right.sources);
    Ok((both, condition))
}

pub(super) fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}
