//! Functions that are named with a schema which is not there: PostgreSQL says so, and not that there is no such function.

use crate::sql::pgcatalog;
use catalog::CatalogState;
use proto::{Error, SqlState};
use sqlparser::ast::{Expr, ObjectName, Statement, TableFactor, Visitor};
use std::ops::ControlFlow;
use syntax::walk;

/// `3F000` for the first function of a schema that the database has not.
pub(super) fn missing(catalog: &CatalogState, database: &str, statement: &Statement) -> Option<Error> {
    let database = catalog.database(database).ok()?;
    let is_there = |schema: &str| pgcatalog::is_system_schema(schema) || database.schemas.contains_key(schema);
    match walk::visit(statement, &mut Functions { is_there: &is_there }) {
        ControlFlow::Break(schema) => {
            Some(Error::new(SqlState::INVALID_SCHEMA_NAME, format!("schema \"{schema}\" does not exist")))
        }
        ControlFlow::Continue(()) => None,
    }
}

struct Functions<'a> {
    is_there: &'a dyn Fn(&str) -> bool,
}

impl Functions<'_> {
    fn check(&self, name: &ObjectName) -> ControlFlow<String> {
        match super::ddl::object_name(name).0 {
            Some(schema) if !(self.is_there)(&schema) => ControlFlow::Break(schema),
            _ => ControlFlow::Continue(()),
        }
    }
}

impl Visitor for Functions<'_> {
    type Break = String;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<String> {
        match expr {
            Expr::Function(call) => self.check(&call.name),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<String> {
        match factor {
            TableFactor::Function { name, .. } | TableFactor::Table { name, args: Some(_), .. } => self.check(name),
            _ => ControlFlow::Continue(()),
        }
    }
}
