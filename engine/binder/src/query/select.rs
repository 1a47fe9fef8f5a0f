//! The clauses of a SELECT, in the order in which PostgreSQL analyzes them, so that the same mistake is reported first.

use crate::expr::{fields_of, is_expanded};
use crate::names::{bare, folded, parts};
use crate::scope::{Clause, Level};
use crate::{Binder, errors};
use proto::{Error, Result, SqlState};
use sqlparser::ast::{self, SelectItem, SelectItemQualifiedWildcardKind};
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
    pub(super) fn select(&mut self, written: &ast::Select, keys: &[ast::OrderByExpr]) -> Result<Query> {
        check_clauses(written)?;
        let from = self.in_clause(Clause::From, |binder| binder.sources(&written.from))?;
        self.name_windows(&written.named_window)?;
        self.level().clause = Clause::Select;
        let mut outputs = self.select_list(&written.projection)?;
        let filter = self.filter(Clause::Where, written.selection.as_ref())?;

        let has_later_clauses = written.having.is_some() || written.qualify.is_some() || !keys.is_empty();
        if has_later_clauses || !matches!(&written.group_by, ast::GroupByExpr::Expressions(keys, _) if keys.is_empty())
        {
            self.level().aliases = outputs.all.clone();
        }
        let having = self.filter(Clause::Having, written.having.as_ref())?;
        let qualify = self.filter(Clause::Qualify, written.qualify.as_ref())?;
        let mut order_by = self.order_by(&mut outputs, keys)?;
        let groups = self.group_by(&mut outputs, &written.group_by)?;
        let distinct = self.distinct(&mut outputs, written.distinct.as_ref(), &mut order_by)?;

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
            Ok(super::selection(select))
        })
    }

    fn filter(&mut self, clause: Clause, written: Option<&ast::Expr>) -> Result<Option<Expr>> {
        written.map(|written| self.in_clause(clause, |binder| binder.condition(clause.name(), written))).transpose()
    }

    pub(crate) fn select_list<'a>(&mut self, items: &'a [SelectItem]) -> Result<Outputs<'a>> {
        let mut outputs = Outputs { all: Vec::new(), written: Vec::new(), added: Vec::new() };
        for item in items {
            self.environment.catalog.check_interrupt()?;
            let (columns, written) = match item {
                SelectItem::UnnamedExpr(written) => match bare(written) {
                    ast::Expr::QualifiedWildcard(name, _) => (self.columns_of(name)?, None),
                    row if is_expanded(row) => (named_fields(self.value(row)?)?, None),
                    _ => match self.expression(written) {
                        Ok(value) => (vec![(self.output_name(written, &value), value)], Some(written)),
                        Err(error) => (vec![self.with_quoted_label(written, error)?], None),
                    },
                },
                SelectItem::ExprWithAlias { expr, alias } => {
                    (vec![(folded(alias), self.expression(expr)?)], Some(expr))
                }
                SelectItem::Wildcard(_) => (self.all_columns()?, None),
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                    (self.columns_of(name)?, None)
                }
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(row), _) => {
                    (named_fields(self.value(row)?)?, None)
                }
                SelectItem::ExprWithAliases { .. } => return Err(errors::syntax("syntax error at or near \"(\"")),
            };
            for (name, value) in columns {
                let output = self.computed(name, value);
                if let Some(ast::Expr::Cast { data_type, .. }) = written.map(bare) {
                    self.output_casts.push((output.column.id, data_type.clone()));
                }
                outputs.all.push(output);
                outputs.written.push(written);
            }
            if outputs.all.len() > COLUMNS_MAX {
                let message = format!("target lists can have at most {COLUMNS_MAX} entries");
                return Err(Error::new(SqlState::new("54011"), message));
            }
        }
        Ok(outputs)
    }

    fn output_name(&self, written: &ast::Expr, value: &Expr) -> String {
        match (bare(written), &value.kind) {
            (ast::Expr::Subquery(_), ExprKind::Subquery(subquery)) if subquery.kind == SubqueryKind::Scalar => {
                subquery.query.columns[0].name.clone()
            }
            // `state -> accessor()`
            (ast::Expr::BinaryOp { op: ast::BinaryOperator::Arrow, right, .. }, ExprKind::Call(call))
                if call.function.kind != Kind::Operator =>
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
    fn columns_of(&self, name: &ast::ObjectName) -> Result<Vec<(String, Expr)>> {
        if let Some(record) = self.record_named(&parts(name)) {
            return named_fields(record);
        }
        let relation = self.relation_named(parts(name)).map_err(|error| errors::at_name(error, name))?;
        let shown = relation.columns.iter().filter(|column| !column.hidden);
        Ok(shown.map(|column| (column.name.clone(), column.value.clone())).collect())
    }

    /// An output that is sorted, grouped or compared cannot wait for its type.
    pub(crate) fn settle_output(&mut self, output: &mut Computed<Expr>) -> Result<()> {
        if output.value.ty == PgType::Unknown {
            output.value = self.typed(output.value.clone())?;
            output.column.ty = output.value.ty.clone();
        }
        Ok(())
    }
}

fn named_fields(row: Expr) -> Result<Vec<(String, Expr)>> {
    let PgType::Composite(types) = row.ty.clone() else {
        return Err(errors::wrong_object(format!("type {} is not composite", errors::type_name(&row.ty))));
    };
    Ok(types.into_iter().map(|(name, _)| name).zip(fields_of(row)).collect())
}

/// The parser also reads the clauses of other databases.
fn check_clauses(select: &ast::Select) -> Result<()> {
    let foreign = [
        ("TOP", select.top.is_some()),
        ("EXCLUDE", select.exclude.is_some()),
        ("LATERAL", !select.lateral_views.is_empty()),
        ("CONNECT", !select.connect_by.is_empty()),
        ("CLUSTER", !select.cluster_by.is_empty()),
        ("DISTRIBUTE", !select.distribute_by.is_empty()),
        ("SORT", !select.sort_by.is_empty()),
    ];
    match foreign.iter().find(|(_, is_there)| *is_there) {
        Some((word, _)) => Err(errors::syntax(format!("syntax error at or near \"{word}\""))),
        None if select.into.is_some() => Err(errors::syntax("SELECT ... INTO is not allowed here")),
        None => Ok(()),
    }
}
