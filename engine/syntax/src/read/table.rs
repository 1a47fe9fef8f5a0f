//! CREATE TABLE and CREATE INDEX. Clauses about PostgreSQL's files mean nothing here, and are skipped.

use super::cursor::{Cursor, Read, set_once};
use super::foreign::skip_table_options;
use super::query::query;
use crate::parse::{Command, LikeTable, TableOption, fold};
use sqlparser::ast::helpers::stmt_create_table::CreateTableBuilder;
use sqlparser::ast::{
    ColumnDef, ColumnOption, ColumnOptionDef, CreateTable, CreateTableOptions, DataType, Expr, ForValues, Ident,
    OnCommit, PartitionBoundValue, SqlOption, Statement, Value, WithData,
};
use sqlparser::parser::Parser;

pub(super) fn is_temporary(parser: &mut Parser<'_>) -> bool {
    let _ = parser.eat("LOCAL") || parser.eat("GLOBAL");
    parser.eat("TEMP") || parser.eat("TEMPORARY")
}

pub(super) fn create(parser: &mut Parser<'_>) -> Read<Statement> {
    match table_command(parser)? {
        Command::Sql(statement) => Ok(statement),
        _ => parser.stop(),
    }
}

pub(crate) fn table_command(parser: &mut Parser<'_>) -> Read<Command> {
    parser.require("CREATE")?;
    // This is an extension. A table that exists is still an error, so no rows are lost.
    parser.eat("OR REPLACE");
    let (temporary, unlogged) = (is_temporary(parser), parser.eat("UNLOGGED"));
    parser.require("TABLE")?;
    let (if_not_exists, name) = (parser.eat("IF NOT EXISTS"), parser.parse_object_name(false)?);
    let mut table = CreateTable { temporary, unlogged, if_not_exists, ..CreateTableBuilder::new(name).build() };
    table.partition_of = parser.eat("PARTITION OF").then(|| parser.parse_object_name(false)).transpose()?;
    parser.eat("ON CLUSTER").then(|| parser.parse_identifier()).transpose()?;
    // Only the columns of a query are named without types.
    let has_names = parser.sees("(") && (parser.sees_at(2, ",") || parser.sees_at(2, ")"));
    let needs_query = table.partition_of.is_none() && (has_names || !(parser.sees("(") || parser.is_at_end()));
    if has_names && needs_query {
        table.columns = parser.enclosed(untyped_column)?;
    } else if !parser.eat("( )") && parser.sees("(") {
        parser.enclosed(|parser| element(parser, &mut table))?;
    }
    if table.partition_of.is_some() {
        table.for_values = Some(partition_bound(parser)?);
    } else if parser.eat("INHERITS") {
        table.inherits = Some(parser.enclosed(|parser| parser.parse_object_name(false))?);
    }
    skip_table_options(parser)?;
    table.partition_by = parser.expr_after("PARTITION BY")?.map(Box::new);
    let options = storage_clauses(parser)?;
    if !options.is_empty() {
        table.table_options = CreateTableOptions::With(options);
    }
    skip_table_options(parser)?;
    table.on_commit = parser.choose([
        ("ON COMMIT DROP", OnCommit::Drop),
        ("ON COMMIT DELETE ROWS", OnCommit::DeleteRows),
        ("ON COMMIT PRESERVE ROWS", OnCommit::PreserveRows),
    ]);
    // TABLESPACE is among them.
    skip_table_options(parser)?;
    let mut executed = None;
    // As an extension, the list may repeat the names and types of the query's columns.
    let is_plain = table.constraints.is_empty()
        && table.columns.iter().all(|column| column.options.iter().all(|own| own.option == ColumnOption::Null));
    if needs_query || (is_plain && table.partition_of.is_none() && parser.sees("AS")) {
        parser.require("AS")?;
        if parser.eat("EXECUTE") {
            let name = fold(&parser.parse_identifier()?);
            executed = Some((name, if parser.sees("(") { parser.enclosed(Parser::parse_expr)? } else { Vec::new() }));
        } else {
            table.query = Some(query(parser)?);
        }
        let data = parser.choose([("WITH DATA", true), ("WITH NO DATA", false)]);
        let _ = parser.eat("AND STATISTICS") || parser.eat("AND NO STATISTICS");
        table.with_data = data.map(|data| WithData { data, statistics: None });
    }
    Ok(match executed {
        Some((name, arguments)) => Command::TableAsExecute { create: Box::new(table), name, arguments },
        None => Command::Sql(Statement::CreateTable(table)),
    })
}

fn element(parser: &mut Parser<'_>, table: &mut CreateTable) -> Read<()> {
    if parser.sees("LIKE") {
        table.columns.push(LikeTable::read(parser)?);
    } else if let Some(constraint) = parser.parse_optional_table_constraint()? {
        table.constraints.push(constraint);
        skip_storage(parser)?;
        // A new table has no rows to validate.
        parser.eat("NOT VALID");
    } else if table.partition_of.is_some() {
        table.columns.push(inherited_column(parser)?);
    } else {
        table.columns.push(parser.parse_column_def()?);
    }
    Ok(())
}

/// The column of a partition has its parent's type.
fn inherited_column(parser: &mut Parser<'_>) -> Read<ColumnDef> {
    let mut column = untyped_column(parser)?;
    parser.eat("WITH OPTIONS");
    while !parser.sees_any(&[",", ")"]) {
        let name = parser.eat("CONSTRAINT").then(|| parser.parse_identifier()).transpose()?;
        let Some(option) = parser.parse_optional_column_option()? else { return parser.stop() };
        column.options.push(ColumnOptionDef { name, option });
    }
    Ok(column)
}

fn untyped_column(parser: &mut Parser<'_>) -> Read<ColumnDef> {
    Ok(ColumnDef { name: parser.parse_identifier()?, data_type: DataType::Unspecified, options: Vec::new() })
}

pub(crate) fn partition_bound(parser: &mut Parser<'_>) -> Read<ForValues> {
    fn limit(parser: &mut Parser<'_>) -> Read<PartitionBoundValue> {
        let infinite = [("MINVALUE", PartitionBoundValue::MinValue), ("MAXVALUE", PartitionBoundValue::MaxValue)];
        parser.choose(infinite).map_or_else(|| parser.parse_expr().map(PartitionBoundValue::Expr), Ok)
    }
    if parser.eat("FOR VALUES IN") {
        parser.enclosed(Parser::parse_expr).map(ForValues::In)
    } else if parser.eat("FOR VALUES FROM") {
        let from = parser.enclosed(limit)?;
        parser.require("TO")?;
        Ok(ForValues::From { from, to: parser.enclosed(limit)? })
    } else if parser.eat("FOR VALUES WITH") {
        let (mut modulus, mut remainder) = (None, None);
        parser.enclosed(|parser| match parser.choose([("MODULUS", &mut modulus), ("REMAINDER", &mut remainder)]) {
            Some(number) => set_once(number, parser.parse_literal_uint()?),
            None => parser.stop(),
        })?;
        let (Some(modulus), Some(remainder)) = (modulus, remainder) else { return parser.stop() };
        Ok(ForValues::With { modulus, remainder })
    } else {
        parser.require("DEFAULT").map(|()| ForValues::Default)
    }
}

/// `[USING heap] [WITH (…) | WITHOUT OIDS]`
pub(super) fn storage_clauses(parser: &mut Parser<'_>) -> Read<Vec<SqlOption>> {
    parser.eat("USING heap");
    if parser.eat("WITHOUT OIDS") || parser.eat("WITH ( )") || !parser.eat("WITH") {
        return Ok(Vec::new());
    }
    Ok(TableOption::read_list(parser)?.into_iter().map(|TableOption { name, value }| option(name, value)).collect())
}

pub(super) fn option(name: String, value: Option<String>) -> SqlOption {
    let key = Ident::with_quote('"', name);
    match value {
        Some(text) => SqlOption::KeyValue { key, value: Expr::value(Value::SingleQuotedString(text)) },
        None => SqlOption::Ident(key),
    }
}

/// Skips how a column is compressed, and how the index of a key is stored.
pub(crate) fn skip_storage(parser: &mut Parser<'_>) -> Read<()> {
    for clause in ["COMPRESSION pglz", "COMPRESSION lz4", "COMPRESSION DEFAULT", "NULLS DISTINCT"] {
        parser.eat(clause);
    }
    if parser.sees("WITH (") {
        storage_clauses(parser)?;
    }
    parser.eat("USING INDEX TABLESPACE pg_default");
    Ok(())
}

pub(super) fn create_index(parser: &mut Parser<'_>) -> Read<Statement> {
    parser.require("CREATE")?;
    // An index lasts as long as its table, whatever is written here.
    for word in ["LOCAL", "GLOBAL", "TEMP", "TEMPORARY"] {
        parser.eat(word);
    }
    let is_unique = parser.eat("UNIQUE");
    parser.require("INDEX")?;
    let mut index = parser.parse_create_index(is_unique)?;
    if index.predicate.is_none() && parser.eat("TABLESPACE pg_default") {
        index.predicate = parser.expr_after("WHERE")?;
    }
    Ok(Statement::CreateIndex(index))
}
