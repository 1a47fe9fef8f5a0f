//! CREATE VIEW.

use super::cursor::{Cursor, Read};
use super::query::{cte_of, query, query_of, select_all};
use super::table::{is_temporary, option, storage_clauses};
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    CreateTableOptions, CreateView, Ident, ObjectName, Query, SetExpr, Statement, TableAliasColumnDef, ViewColumnDef,
    With,
};
use sqlparser::parser::Parser;

/// `WITH CHECK OPTION` becomes the option `check_option`, as in PostgreSQL.
pub(super) fn create(parser: &mut Parser<'_>) -> Read<Statement> {
    parser.require("CREATE")?;
    let (or_replace, temporary) = (parser.eat("OR REPLACE"), is_temporary(parser));
    let materialized = parser.eat("MATERIALIZED");
    let is_recursive = !materialized && parser.eat("RECURSIVE");
    parser.require("VIEW")?;
    let (if_not_exists, name) = (parser.eat("IF NOT EXISTS"), parser.parse_object_name(false)?);
    // This place of IF NOT EXISTS, empty parentheses, COPY GRANTS and CLUSTER BY are extensions.
    let if_not_exists = if_not_exists || parser.eat("IF NOT EXISTS");
    parser.eat("COPY GRANTS");
    let columns =
        if !parser.eat("( )") && parser.sees("(") { parser.enclosed(Parser::parse_identifier)? } else { Vec::new() };
    parser.eat("COPY GRANTS");
    let mut options = storage_clauses(parser)?;
    parser.expr_after("CLUSTER BY")?;
    parser.eat("TABLESPACE pg_default");
    parser.require("AS")?;
    let mut query = query(parser)?;
    if is_recursive && let Some(own) = name.0.last().and_then(|part| part.as_ident()) {
        query = recursive(own, &columns, query);
    }
    let checks = [
        ("WITH CHECK OPTION", "cascaded"),
        ("WITH CASCADED CHECK OPTION", "cascaded"),
        ("WITH LOCAL CHECK OPTION", "local"),
    ];
    if !materialized && let Some(check) = parser.choose(checks) {
        options.push(option("check_option".to_owned(), Some(check.to_owned())));
    }
    Ok(Statement::CreateView(CreateView {
        or_alter: false,
        or_replace,
        materialized,
        secure: false,
        name,
        name_before_not_exists: false,
        columns: columns.into_iter().map(|name| ViewColumnDef { name, data_type: None, options: None }).collect(),
        query,
        options: if options.is_empty() { CreateTableOptions::None } else { CreateTableOptions::With(options) },
        cluster_by: Vec::new(),
        comment: None,
        with_no_schema_binding: false,
        if_not_exists,
        temporary,
        copy_grants: false,
        to: None,
        params: None,
    }))
}

/// `WITH RECURSIVE name (columns) AS (query) SELECT * FROM name`
fn recursive(name: &Ident, columns: &[Ident], query: Box<Query>) -> Box<Query> {
    let columns = columns.iter().map(|name| TableAliasColumnDef { name: name.clone(), data_type: None }).collect();
    let cte_tables = vec![cte_of(name.clone(), columns, query)];
    let with = With { with_token: AttachedToken::empty(), recursive: true, cte_tables };
    let relation = super::from::table_of(ObjectName::from(vec![name.clone()]), Vec::new());
    query_of(Some(with), Box::new(SetExpr::Select(select_all(relation))))
}
