//! CREATE VIEW and CREATE MATERIALIZED VIEW.

use crate::ast::{
    CommonTableExpr, DdlStmt, DefElem, Ident, QualifiedName, RangeVar, SelectClause, SelectStmt, Statement, ViewStmt,
    WithClause,
};
use crate::parser::Parser;
use proto::Result;

const CHECK_OPTIONS: [(&str, &str); 3] = [
    ("WITH CHECK OPTION", "cascaded"),
    ("WITH CASCADED CHECK OPTION", "cascaded"),
    ("WITH LOCAL CHECK OPTION", "local"),
];

impl Parser<'_> {
    /// It begins at MATERIALIZED, RECURSIVE or VIEW.
    pub(super) fn create_view(&mut self, or_replace: bool, temporary: bool) -> Result<DdlStmt> {
        let materialized = self.eat("MATERIALIZED");
        let is_recursive = !materialized && self.eat("RECURSIVE");
        self.require("VIEW")?;
        let (if_not_exists, name) = (materialized && self.eat("IF NOT EXISTS"), self.object_name()?);
        // An empty list of columns is an extension.
        let columns = if self.eat("( )") { Vec::new() } else { self.enclosed_if_any(Self::ident)? };
        let mut options = self.storage_options()?;
        self.eat("TABLESPACE pg_default");
        let mut query = self.expect("AS", Self::select_stmt)?;
        if is_recursive {
            query = Box::new(recursive(name.last(), columns.clone(), query));
        }
        let location = self.location();
        if !materialized && let Some(check) = self.choose(CHECK_OPTIONS) {
            options.push(DefElem { name: "check_option".to_owned(), value: Some(check.to_owned()), location });
        }
        // Whoever forgets MATERIALIZED in a continuous aggregate gets a better error later.
        let with_data = (materialized || options.iter().any(|option| option.name.contains('.'))) && self.with_data();
        Ok(DdlStmt::View(ViewStmt {
            name,
            or_replace,
            temporary,
            materialized,
            if_not_exists,
            columns,
            options,
            query,
            with_data,
        }))
    }
}

/// `WITH RECURSIVE name (columns) AS (query) SELECT * FROM name`
fn recursive(name: &Ident, columns: Vec<Ident>, query: Box<SelectStmt>) -> SelectStmt {
    let (location, query) = (name.location, Statement::Select(query));
    let cte = CommonTableExpr { name: name.clone(), columns, materialized: None, query, search: None, cycle: None };
    let body = SelectClause::all_of(RangeVar::named(QualifiedName(vec![name.clone()])));
    SelectStmt {
        with: Some(WithClause { recursive: true, ctes: vec![cte], location }),
        ..SelectStmt::new(body, location)
    }
}
