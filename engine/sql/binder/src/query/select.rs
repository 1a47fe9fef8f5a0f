//! The clauses of a SELECT, in the order in which PostgreSQL analyzes them, so that the same mistake is reported first.

use crate::expr::{fields_of, is_expanded};
use crate::scope::{Clause, Level};
use crate::{Binder, errors};
use proto::{Error, Result, SqlState};
use syntax::ast::{self, ExprKind as Form, ResTarget};
use tree::signatures::Kind;
use tree::{Body, Computed, Expr, ExprKind, Query, Select, SubqueryKind};
use types::PgType;

/// Twice PostgreSQL's limit: an UPDATE of the widest table selects its old and its new row.
const COLUMNS_MAX: usize = 2 * 1664;

/// The outputs of a SELECT while it is bound.
pub(crate) struct Outputs<'a> {
    pub all: Vec<Computed<Expr>>,
    /// How each column of the select list was written; `None` for those of a `*`.
    pub written: Vec<Option<&'a ast::Expr>>,
    /// How the other outputs were written, with their positions. Equal subqueries differ once they are bound.
    pub added: Vec<(ast::Expr, usize)>,
}

impl Outputs<'_> {
    /// Without those that only ORDER BY and DISTINCT ON read.
    pub fn shown(&self) -> &[Computed<Expr>] {
        &self.all[..self.written.len()]
    }
}

impl Binder<'_> {
    /// Its level is open already.
    pub(super) fn select(
        &mut self,
        written: &ast::SimpleSelect,
        keys: &[ast::SortBy],
        with_ties: bool,
    ) -> Result<Query> {
        if written.into.is_some() {
            return Err(errors::syntax("SELECT ... INTO is not allowed here"));
        }
        let from = self.in_clause(Clause::From, |binder| binder.sources(&written.from))?;
        self.name_windows(&written.windows)?;
        self.level().clause = Clause::Select;
        let mut outputs = self.select_list(&written.targets)?;
        let filter = self.filter(Clause::Where, written.condition.as_ref())?;

        let has_later_clauses = written.having.is_some() || written.qualify.is_some() || !keys.is_empty();
        if has_later_clauses || written.group_by.is_some() {
            self.level().aliases = outputs.all.clone();
        }
        let having = self.filter(Clause::Having, written.having.as_ref())?;
        let qualify = self.filter(Clause::Qualify, written.qualify.as_ref())?;
        let mut order_by = self.order_by(&mut outputs, keys)?;
        let groups = self.group_by(&mut outputs, written.group_by.as_ref())?;
        let distinct = self.distinct(&mut outputs, written.distinct.as_ref(), &mut order_by, with_ties)?;

        let columns = outputs.shown().iter().map(|output| output.column.clone()).collect();
        let level = self.level();
        let (windows, sets) = (std::mem::take(&mut level.windows), std::mem::take(&mut level.sets));
        let mut select = Select {
            from,
            filter,
            is_barrier: false,
            grouping: None,
            having,
            windows,
            qualify,
            sets,
            outputs: outputs.all,
            distinct,
            locks: Vec::new(),
        };
        self.group(&mut select, groups)?;
        if let Some(from) = &mut select.from {
            self.keep_presences_read(from);
        }
        self.check_recursive_aggregates(&select)?;
        Ok(Query { order_by, ..Query::new(Body::Select(Box::new(select)), columns) })
    }

    /// `SELECT written`, converted by `convert`.
    pub(crate) fn selected(
        &mut self,
        written: &ast::Expr,
        convert: impl FnOnce(&mut Self, Expr) -> Result<Expr>,
    ) -> Result<Query> {
        self.in_level(Level { clause: Clause::Select, ..Level::default() }, |binder| {
            let value = binder.expression(written)?;
            let value = convert(binder, value).map_err(|error| binder.located(error, written))?;
            let outputs = vec![binder.computed(binder.column_name(written), value)];
            let level = binder.level();
            let (windows, sets) = (std::mem::take(&mut level.windows), std::mem::take(&mut level.sets));
            let mut select = Select { windows, sets, outputs, ..Select::default() };
            binder.group(&mut select, super::grouping::Groups::default())?;
            let query = super::selection(select);
            binder.note_query(&query);
            Ok(query)
        })
    }

    fn filter(&mut self, clause: Clause, written: Option<&ast::Expr>) -> Result<Option<Expr>> {
        written.map(|written| self.in_clause(clause, |binder| binder.condition(clause.name(), written))).transpose()
    }

    pub(crate) fn select_list<'a>(&mut self, items: &'a [ResTarget]) -> Result<Outputs<'a>> {
        let mut outputs = Outputs { all: Vec::new(), written: Vec::new(), added: Vec::new() };
        for ResTarget { value: item, name } in items {
            self.environment.catalog.check_interrupt()?;
            let (columns, written) = match (&item.kind, name) {
                (_, Some(name)) => (vec![(name.value.clone(), self.expression(item)?)], Some(item)),
                (Form::Star(None), None) => (self.all_columns()?, None),
                (Form::Star(Some(relation)), None) => (self.columns_of(relation)?, None),
                _ if is_expanded(item) => (named_fields(self.value(item)?)?, None),
                _ => match self.expression(item) {
                    Ok(value) => (vec![(self.output_name(item, &value), value)], Some(item)),
                    Err(error) => (vec![self.with_quoted_label(item, error)?], None),
                },
            };
            for (name, value) in columns {
                let output = self.computed(name, value);
                outputs.all.push(output);
                outputs.written.push(written);
            }
            if outputs.all.len() > COLUMNS_MAX {
                let message = format!("target lists can have at most {COLUMNS_MAX} entries");
                return Err(Error::new(SqlState::TOO_MANY_COLUMNS, message));
            }
        }
        Ok(outputs)
    }

    fn output_name(&self, written: &ast::Expr, value: &Expr) -> String {
        match (&written.kind, &value.kind) {
            (Form::SubLink { .. }, ExprKind::Subquery(subquery)) if subquery.kind == SubqueryKind::Scalar => {
                subquery.query.columns[0].name.clone()
            }
            // `state -> accessor()`
            (Form::Op { op, right, .. }, ExprKind::Call(call))
                if op == "->" && call.function.kind != Kind::Operator =>
            {
                self.column_name(right)
            }
            _ => self.column_name(written),
        }
    }

    /// `*`
    fn all_columns(&mut self) -> Result<Vec<(String, Expr)>> {
        let namespace = &self.level().namespace;
        if namespace.relations.is_empty() {
            return Err(errors::syntax("SELECT * with no tables specified is not valid"));
        }
        let shown = namespace.columns.iter().filter(|column| !column.hidden);
        Ok(shown.map(|column| (column.name.clone(), column.value.clone())).collect())
    }

    /// `t.*`
    fn columns_of(&self, name: &ast::QualifiedName) -> Result<Vec<(String, Expr)>> {
        if let Some(record) = self.record_named(&name.parts()) {
            return named_fields(record);
        }
        let relation = self.relation_named(name.parts()).map_err(|error| errors::at_name(error, name))?;
        let shown = relation.columns.iter().filter(|column| !column.hidden);
        Ok(shown.map(|column| (column.name.clone(), column.value.clone())).collect())
    }

    /// An output that is sorted, grouped or compared cannot wait for its type.
    pub(crate) fn type_output(&mut self, output: &mut Computed<Expr>) -> Result<()> {
        if output.value.ty == PgType::Unknown {
            output.value = self.typed(output.value.clone())?;
            output.column.ty = output.value.ty.clone();
        }
        Ok(())
    }
}

fn named_fields(row: Expr) -> Result<Vec<(String, Expr)>> {
    let PgType::Composite(types) = row.ty.unpacked() else {
        return Err(errors::wrong_object(format!("type {} is not composite", errors::type_name(&row.ty))));
    };
    Ok(types.into_iter().map(|(name, _)| name).zip(fields_of(row)).collect())
}
