//! The SEARCH and CYCLE clauses of a recursive query. Each becomes further columns of both terms, which the recursive term
//! computes from those of the row that it has read.

use super::selection;
use crate::expr::{constructed, fields_of};
use crate::scope::Level;
use crate::{Binder, errors};
use proto::{Error, Result, SqlState};
use syntax::ast;
use tree::{ArrayTest, Body, Case, Column, Comparison, CteRef, Expr, ExprKind, FromItem, Query, Rows, Select};
use types::PgType;

/// The columns that the clauses add, in their order.
#[derive(Default)]
pub(super) struct AddedColumns(Vec<(String, Added)>);

/// Each `Vec` has the positions of the columns that the clause names.
enum Added {
    /// The keys of the row and of all that led to it.
    Path(Vec<usize>),
    /// The number of steps that led to the row, and its keys.
    Depth(Vec<usize>),
    /// Whether the keys are on the path in the next column.
    CycleMark { keys: Vec<usize>, marked: Box<Expr>, unmarked: Box<Expr> },
}

impl AddedColumns {
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

impl Binder<'_> {
    /// `columns` are those that the query has without the clauses.
    pub(super) fn added_columns(&mut self, written: &ast::CommonTableExpr, columns: &[Column]) -> Result<AddedColumns> {
        let mut added = Vec::new();
        if let Some(search) = &written.search {
            let keys = positions("search", &search.by, columns)?;
            let sequence = if search.is_breadth_first { Added::Depth(keys) } else { Added::Path(keys) };
            added.push((search.sequence.value.clone(), sequence));
        }
        if let Some(cycle) = &written.cycle {
            let keys = positions("cycle", &cycle.by, columns)?;
            let values = match &cycle.values {
                Some(values) => self.in_level(Level::default(), |binder| binder.expressions(values))?,
                None => vec![Expr::boolean(true), Expr::boolean(false)],
            };
            let mut values = self.unify("CYCLE", values)?.0;
            let (marked, unmarked) = (Box::new(values.remove(0)), Box::new(values.remove(0)));
            added.push((cycle.mark.value.clone(), Added::CycleMark { keys: keys.clone(), marked, unmarked }));
            added.push((cycle.path.value.clone(), Added::Path(keys)));
        }
        for (at, (name, _)) in added.iter().enumerate() {
            if columns.iter().any(|it| it.name == *name) || added[..at].iter().any(|(other, _)| other == name) {
                return Err(errors::syntax(format!("column name \"{name}\" already used in WITH query column list")));
            }
        }
        Ok(AddedColumns(added))
    }

    /// Makes the recursive term pass on the added columns of the row that it reads, behind its own.
    pub(super) fn pass_added(&mut self, term: &mut Query, id: CteRef, added: &AddedColumns) -> Result<()> {
        if added.count() == 0 {
            return Ok(());
        }
        let Body::Select(select) = &mut term.body else {
            return Err(errors::syntax("with a SEARCH or CYCLE clause, the right side of the UNION must be a SELECT"));
        };
        if select.grouping.is_some() {
            return Err(Error::unsupported("GROUP BY in a recursive query with a SEARCH or CYCLE clause")
                .hint("Group the rows in the query that reads the recursive one."));
        }
        let sources = select.from.iter().flat_map(FromItem::sources);
        let Some(read) = sources.into_iter().find(|it| it.rows == Rows::Cte(id)).map(|it| it.columns.clone()) else {
            let place = "must be at the top level of its right-hand SELECT";
            return Err(errors::not_allowed(format!("with a SEARCH or CYCLE clause, the recursive reference {place}")).hint("Name the recursive query directly in the FROM after UNION, or keep the path in an array column yourself."));
        };
        for column in &read[read.len() - added.count()..] {
            let output = self.computed(&column.name, column.read());
            term.columns.push(output.column.clone());
            select.outputs.insert(term.columns.len() - 1, output);
        }
        Ok(())
    }

    /// `term` with the added columns. Beyond its first `width` columns, the recursive term has those of [`Binder::pass_added`].
    pub(super) fn with_added(&mut self, term: Query, width: usize, added: &AddedColumns) -> Result<Query> {
        if added.count() == 0 {
            return Ok(term);
        }
        self.in_level(Level::default(), |binder| {
            let (source, mut select) = (binder.derived(term), Select::default());
            let (own, before) = source.columns.split_at(width);
            select.outputs.extend(own.iter().map(|column| binder.computed(&column.name, column.read())));
            for (at, (name, column)) in added.0.iter().enumerate() {
                let value = binder.added_value(column, own, before.get(at..).unwrap_or_default())?;
                select.outputs.push(binder.computed(name, value));
                if let (Added::CycleMark { marked, .. }, Some(mark)) = (column, before.get(at)) {
                    select.filter = Some(binder.compare(mark.read(), Comparison::NotEq, (**marked).clone())?);
                }
            }
            Ok(selection(Select { from: Some(FromItem::Source(Box::new(source))), ..select }))
        })
    }

    /// `before` has this column and the later ones of the row that led here. It is empty in the non-recursive term.
    fn added_value(&mut self, column: &Added, own: &[Column], before: &[Column]) -> Result<Expr> {
        let (Added::Path(keys) | Added::Depth(keys) | Added::CycleMark { keys, .. }) = column;
        let keys = keys.iter().map(|at| self.cast(own[*at].read(), &own[*at].ty.without_modifiers()));
        let mut keys = keys.collect::<Result<Vec<_>>>()?;
        match (column, before) {
            (Added::Path(_), _) => {
                let row = constructed(keys);
                let step = Expr::new(PgType::Array(Box::new(row.ty.clone())), ExprKind::Array(vec![row]));
                before.first().map_or(Ok(step.clone()), |path| self.operator("||", vec![path.read(), step]))
            }
            (Added::Depth(_), _) => {
                let number = |number| Expr::integer(PgType::Int8, number);
                let depth = before.first().map(|row| fields_of(row.read()).swap_remove(0));
                keys.insert(0, depth.map_or(Ok(number(0)), |depth| self.operator("+", vec![depth, number(1)]))?);
                Ok(constructed(keys))
            }
            (Added::CycleMark { marked, unmarked, .. }, [_, path, ..]) => {
                let (value, array) = (Box::new(constructed(keys)), Box::new(path.read()));
                let is_seen = ExprKind::Quantified { value, op: ArrayTest::Compare(Comparison::Eq), all: false, array };
                let branches = vec![(Expr::condition(is_seen), (**marked).clone())];
                let case = Case { operand: None, branches, otherwise: Some((**unmarked).clone()) };
                Ok(Expr::new(marked.ty.clone(), ExprKind::Case(Box::new(case))))
            }
            (Added::CycleMark { unmarked, .. }, _) => Ok((**unmarked).clone()),
        }
    }
}

fn positions(clause: &str, names: &[ast::Ident], columns: &[Column]) -> Result<Vec<usize>> {
    let mut positions = Vec::new();
    for name in names.iter().map(|name| name.value.as_str()) {
        let missing = || errors::syntax(format!("{clause} column \"{name}\" not in WITH query column list"));
        let position = columns.iter().position(|column| column.name == name).ok_or_else(missing)?;
        if positions.contains(&position) {
            let message = format!("{clause} column \"{name}\" specified more than once");
            return Err(Error::new(SqlState::DUPLICATE_COLUMN, message));
        }
        positions.push(position);
    }
    Ok(positions)
}
