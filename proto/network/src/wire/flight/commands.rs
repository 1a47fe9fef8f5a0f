//! What a descriptor or a ticket asks for.

use super::status::invalid;
use arrow_flight::FlightDescriptor;
use arrow_flight::sql::{
    Any, Command, CommandStatementIngest, CommandStatementQuery, TableExistsOption, TableNotExistOption,
};
use prost::Message;
use proto::flight::{Ingest, IngestMode, Query};
use tonic::Status;

pub(super) fn command(descriptor: &FlightDescriptor) -> Result<Command, Status> {
    if descriptor.path.is_empty() {
        return command_or_sql(&descriptor.cmd);
    }
    let names = descriptor.path.iter().map(|name| format!("\"{}\"", name.replace('"', "\"\""))).collect::<Vec<_>>();
    Ok(of_sql(format!("SELECT * FROM {}", names.join("."))))
}

pub(super) fn command_or_sql(bytes: &[u8]) -> Result<Command, Status> {
    match Any::decode(bytes) {
        Ok(any) if any.type_url.contains('/') => Command::try_from(any).map_err(invalid),
        _ => String::from_utf8(bytes.to_vec()).map(of_sql).map_err(|_| invalid("a command that is no SQL")),
    }
}

fn of_sql(query: String) -> Command {
    Command::CommandStatementQuery(CommandStatementQuery { query, transaction_id: None })
}

/// The statement that a command runs for its rows, if it runs one.
pub(super) fn query(command: &Command) -> Option<Query> {
    match command {
        Command::CommandStatementQuery(command) => {
            Some(Query::Text { sql: command.query.clone(), transaction: command.transaction_id.clone() })
        }
        Command::CommandPreparedStatementQuery(command) => {
            Some(Query::Prepared(command.prepared_statement_handle.clone()))
        }
        _ => None,
    }
}

pub(super) fn ingest(command: CommandStatementIngest) -> Result<Ingest, Status> {
    let schema = match (command.temporary, command.schema) {
        (false, schema) => schema,
        (true, schema) if matches!(schema.as_deref(), None | Some("" | "pg_temp")) => Some("pg_temp".to_owned()),
        (true, _) => return Err(invalid("a temporary table cannot be in another schema than pg_temp")),
    };
    let options = command.table_definition_options.unwrap_or_default();
    let mode = match (options.if_not_exist(), options.if_exists()) {
        (_, TableExistsOption::Replace) => IngestMode::Replace,
        (TableNotExistOption::Create, TableExistsOption::Append) => IngestMode::CreateOrAppend,
        (TableNotExistOption::Create, _) => IngestMode::Create,
        _ => IngestMode::Append,
    };
    let catalog = command.catalog.filter(|name| !name.is_empty());
    Ok(Ingest { catalog, schema, table: command.table, mode, transaction: command.transaction_id })
}

/// The table that a descriptor's path names, to be appended to.
pub(super) fn ingest_by_path(path: &[String]) -> Result<Ingest, Status> {
    let mut names = path.iter().rev().cloned();
    let (Some(table), schema, catalog, None) = (names.next(), names.next(), names.next(), names.next()) else {
        return Err(invalid("a path has at most three names: database, schema and table"));
    };
    Ok(Ingest { catalog, schema, table, mode: IngestMode::Append, transaction: None })
}
