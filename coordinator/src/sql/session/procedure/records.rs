//! Records as a whole: `OLD.*`, `NEW IS DISTINCT FROM OLD`, `to_jsonb(NEW)`. Each is spelled out as its fields, which are then
//! read like others.

use crate::sql::session::ddl::object_name;
use crate::sql::session::parse::fold;
use crate::sql::session::write::{parsed_expr, parsed_query, quoted};
use proto::{Error, Result};
use sqlparser::ast::{
    AccessExpr, BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
    Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, Subscript, TableFactor, VisitorMut,
};
use std::ops::ControlFlow;
use syntax::print;
use syntax::walk::{Tree, visit_mut};

/// Those of a trigger, the one array that is counted from 0.
pub const ARGUMENTS: &str = "tg_argv";

/// A variable that is a row.
pub struct Record {
    pub name: String,
    pub fields: Vec<String>,
}

/// Puts their fields in the place of records.
///
/// # Errors
/// `0A000` where a record stands for which that is not done.
pub fn spell_out(tree: &mut impl Tree, records: &[Record]) -> Result<()> {
    if records.is_empty() {
        return Ok(());
    }
    match visit_mut(tree, &mut Speller { records }) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

struct Speller<'a> {
    records: &'a [Record],
}

impl Speller<'_> {
    fn named(&self, name: &ObjectName) -> Option<&Record> {
        let (schema, name) = object_name(name);
        self.records.iter().find(|record| schema.is_none() && record.name == name)
    }

    /// `NEW` or `NEW.*`.
    fn whole(&self, expr: &Expr) -> Option<&Record> {
        match expr {
            Expr::Nested(inner) => self.whole(inner),
            Expr::QualifiedWildcard(name, _) => self.named(name),
            Expr::Identifier(name) => self.records.iter().find(|record| record.name == fold(name)),
            _ => None,
        }
    }

    fn row(&self, expr: &mut Expr) {
        if let Some(record) = self.whole(expr) {
            *expr = Expr::Tuple(record.read());
        }
    }

    /// `to_jsonb(NEW)` as `(SELECT to_jsonb(r) FROM (SELECT new.a AS a, …) AS r)`.
    fn to_json(&self, call: &Function) -> Result<Option<Expr>> {
        let FunctionArguments::List(list) = &call.args else { return Ok(None) };
        let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(first))) = list.args.first() else { return Ok(None) };
        let (_, name) = object_name(&call.name);
        let Some(record) =
            self.whole(first).filter(|_| ["to_json", "to_jsonb", "row_to_json"].contains(&name.as_str()))
        else {
            return Ok(None);
        };
        let rest = list.args[1..].iter().map(|arg| format!(", {}", print(arg))).collect::<String>();
        let items = record.fields.iter().map(|field| format!("{} AS {}", record.field(field), quoted(field)));
        let items = items.collect::<Vec<_>>().join(", ");
        let row = quoted("\u{2063}r");
        let query = parsed_query(&format!("SELECT {name}({row}{rest}) FROM (SELECT {items}) AS {row}"))?;
        Ok(Some(Expr::Subquery(Box::new(query))))
    }

    fn spelled(&self, expr: &mut Expr) -> Result<()> {
        match expr {
            Expr::IsDistinctFrom(left, right) | Expr::IsNotDistinctFrom(left, right) => {
                self.row(left);
                self.row(right);
            }
            Expr::BinaryOp { left, op: BinaryOperator::Eq | BinaryOperator::NotEq, right } => {
                self.row(left);
                self.row(right);
            }
            // A row is NULL when all of it is, and not NULL when nothing of it is.
            Expr::IsNull(inner) | Expr::IsNotNull(inner) => {
                let Some(record) = self.whole(inner) else { return Ok(()) };
                let test = if matches!(expr, Expr::IsNull(_)) { "IS NULL" } else { "IS NOT NULL" };
                let fields = record.fields.iter().map(|field| format!("{} {test}", record.field(field)));
                *expr = parsed_expr(&format!("({})", fields.collect::<Vec<_>>().join(" AND ")))?;
            }
            Expr::Function(call) => {
                if let Some(json) = self.to_json(call)? {
                    *expr = json;
                } else if let FunctionArguments::List(list) = &mut call.args {
                    list.args = std::mem::take(&mut list.args).into_iter().flat_map(|arg| self.argument(arg)).collect();
                }
            }
            Expr::CompoundFieldAccess { root, access_chain } => {
                if let Expr::Identifier(name) = root.as_ref()
                    && fold(name) == ARGUMENTS
                    && let Some(AccessExpr::Subscript(Subscript::Index { index })) = access_chain.first_mut()
                {
                    *index = parsed_expr(&format!("({}) + 1", print(index)))?;
                }
            }
            Expr::Cast { expr: inner, .. } if self.whole(inner).is_some() => {
                return Err(Error::unsupported("a cast of a whole record"));
            }
            _ => {}
        }
        Ok(())
    }

    fn argument(&self, arg: FunctionArg) -> Vec<FunctionArg> {
        match &arg {
            FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) if let Some(record) = self.named(name) => {
                record.read().into_iter().map(|field| FunctionArg::Unnamed(FunctionArgExpr::Expr(field))).collect()
            }
            _ => vec![arg],
        }
    }
}

impl Record {
    fn field(&self, field: &str) -> String {
        format!("{}.{}", quoted(&self.name), quoted(field))
    }

    fn read(&self) -> Vec<Expr> {
        let name = |name: &str| Ident::with_quote('"', name);
        self.fields.iter().map(|field| Expr::CompoundIdentifier(vec![name(&self.name), name(field)])).collect()
    }
}

/// Whether a relation of the SELECT has the name.
fn has_relation(select: &Select, name: &str) -> bool {
    let mut factors = select
        .from
        .iter()
        .flat_map(|from| std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation)));
    factors.any(|factor| match factor {
        TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
            fold(&alias.name) == name
        }
        TableFactor::Table { name: table, .. } => object_name(table).1 == name,
        _ => false,
    })
}

impl VisitorMut for Speller<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        if let SetExpr::Values(values) = &mut *query.body {
            for row in &mut values.rows {
                let spelled = std::mem::take(&mut row.content).into_iter().flat_map(|value| match &value {
                    Expr::QualifiedWildcard(name, _) if let Some(record) = self.named(name) => record.read(),
                    _ => vec![value],
                });
                row.content = spelled.collect();
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        let items = std::mem::take(&mut select.projection).into_iter().flat_map(|item| {
            let record = match &item {
                SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => self.named(name),
                _ => None,
            };
            let Some(record) = record.filter(|record| !has_relation(select, &record.name)) else { return vec![item] };
            let named = record.read().into_iter().zip(&record.fields);
            let named =
                named.map(|(expr, field)| SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', field) });
            named.collect()
        });
        let items = items.collect::<Vec<_>>();
        select.projection = items;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match self.spelled(expr) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }
}
