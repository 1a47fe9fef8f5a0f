//! Flight SQL's questions about what there is: catalogs, schemas, tables, keys, types, and the server itself.

use super::keys::{self, Named};
use super::status::{invalid, to_status};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use arrow_flight::sql::metadata::{
    SqlInfoData, SqlInfoDataBuilder, XdbcTypeInfo, XdbcTypeInfoData, XdbcTypeInfoDataBuilder,
};
use arrow_flight::sql::{
    Command, Nullable, Searchable, SqlInfo, SqlNullOrdering, SqlSupportedCaseSensitivity, SqlSupportedTransaction,
    XdbcDataType, XdbcDatetimeSubcode,
};
use proto::flight::{Caller, FlightServer};
use std::sync::LazyLock;
use tonic::Status;

/// What clients ask of the server itself.
static SERVER: LazyLock<SqlInfoData> = LazyLock::new(|| {
    let mut info = SqlInfoDataBuilder::new();
    info.append(SqlInfo::FlightSqlServerName, "Seriatim");
    info.append(SqlInfo::FlightSqlServerVersion, env!("CARGO_PKG_VERSION"));
    info.append(SqlInfo::FlightSqlServerArrowVersion, "1.3");
    info.append(SqlInfo::FlightSqlServerReadOnly, false);
    info.append(SqlInfo::FlightSqlServerSql, true);
    info.append(SqlInfo::FlightSqlServerSubstrait, false);
    info.append(SqlInfo::FlightSqlServerTransaction, SqlSupportedTransaction::Savepoint as i32);
    info.append(SqlInfo::FlightSqlServerCancel, true);
    info.append(SqlInfo::FlightSqlServerBulkIngestion, true);
    info.append(SqlInfo::FlightSqlServerIngestTransactionsSupported, true);
    info.append(SqlInfo::FlightSqlServerStatementTimeout, 0i32);
    info.append(SqlInfo::FlightSqlServerTransactionTimeout, 0i32);
    info.append(SqlInfo::SqlDdlCatalog, true);
    info.append(SqlInfo::SqlDdlSchema, true);
    info.append(SqlInfo::SqlDdlTable, true);
    info.append(SqlInfo::SqlIdentifierCase, SqlSupportedCaseSensitivity::SqlCaseSensitivityLowercase as i32);
    info.append(SqlInfo::SqlIdentifierQuoteChar, "\"");
    // Quoted names are case-sensitive. Flight SQL has no value for that, and each of the others would be wrong.
    info.append(SqlInfo::SqlQuotedIdentifierCase, SqlSupportedCaseSensitivity::SqlCaseSensitivityUnknown as i32);
    info.append(SqlInfo::SqlAllTablesAreSelectable, false);
    info.append(SqlInfo::SqlNullOrdering, SqlNullOrdering::SqlNullsSortedHigh as i32);
    info.append(SqlInfo::SqlSearchStringEscape, "\\");
    info.append(SqlInfo::SqlSchemaTerm, "schema");
    info.append(SqlInfo::SqlCatalogTerm, "database");
    info.append(SqlInfo::SqlProcedureTerm, "procedure");
    info.append(SqlInfo::SqlTransactionsSupported, true);
    info.build().expect("each value has the type that its name asks for")
});

/// Name, type code, digits, and what a literal is put between.
const TYPES: [(&str, XdbcDataType, i32, &str); 13] = [
    ("boolean", XdbcDataType::XdbcBit, 1, ""),
    ("smallint", XdbcDataType::XdbcSmallint, 16, ""),
    ("integer", XdbcDataType::XdbcInteger, 32, ""),
    ("bigint", XdbcDataType::XdbcBigint, 64, ""),
    ("real", XdbcDataType::XdbcReal, 24, ""),
    ("double precision", XdbcDataType::XdbcDouble, 53, ""),
    ("numeric", XdbcDataType::XdbcNumeric, 1000, ""),
    ("text", XdbcDataType::XdbcVarchar, 1 << 30, "'"),
    ("bytea", XdbcDataType::XdbcVarbinary, 1 << 30, "'"),
    ("date", XdbcDataType::XdbcDate, 13, "'"),
    ("time without time zone", XdbcDataType::XdbcTime, 15, "'"),
    ("timestamp without time zone", XdbcDataType::XdbcTimestamp, 29, "'"),
    ("timestamp with time zone", XdbcDataType::XdbcTimestamp, 35, "'"),
];

static TYPE_INFO: LazyLock<XdbcTypeInfoData> = LazyLock::new(|| {
    let mut info = XdbcTypeInfoDataBuilder::new();
    for (name, ty, size, quote) in TYPES {
        let subcode = match ty {
            XdbcDataType::XdbcDate => Some(XdbcDatetimeSubcode::XdbcSubcodeYear),
            XdbcDataType::XdbcTime => Some(XdbcDatetimeSubcode::XdbcSubcodeTime),
            XdbcDataType::XdbcTimestamp => Some(XdbcDatetimeSubcode::XdbcSubcodeTimestamp),
            _ => None,
        };
        let quote = (!quote.is_empty()).then(|| quote.to_owned());
        info.append(XdbcTypeInfo {
            type_name: name.to_owned(),
            data_type: ty,
            column_size: Some(size),
            literal_prefix: quote.clone(),
            literal_suffix: quote,
            create_params: None,
            nullable: Nullable::NullabilityNullable,
            case_sensitive: name == "text",
            searchable: Searchable::Full,
            unsigned_attribute: Some(false),
            fixed_prec_scale: false,
            auto_increment: Some(false),
            local_type_name: Some(name.to_owned()),
            minimum_scale: None,
            maximum_scale: None,
            sql_data_type: ty,
            datetime_subcode: subcode,
            num_prec_radix: None,
            interval_precision: None,
        });
    }
    info.build().expect("every column is given")
});

fn unknown(command: &Command) -> Status {
    Status::unimplemented(command.type_url().rsplit('.').next().unwrap_or_default().to_owned())
}

/// The columns of the answer.
pub(super) fn schema(command: &Command) -> Result<SchemaRef, Status> {
    Ok(match command.clone() {
        Command::CommandGetCatalogs(command) => command.into_builder().schema(),
        Command::CommandGetDbSchemas(command) => command.into_builder().schema(),
        Command::CommandGetTables(command) => command.into_builder().schema(),
        Command::CommandGetTableTypes(command) => command.into_builder().schema(),
        Command::CommandGetSqlInfo(command) => command.into_builder(&SERVER).schema(),
        Command::CommandGetXdbcTypeInfo(command) => command.into_builder(&TYPE_INFO).schema(),
        Command::CommandGetPrimaryKeys(_) => keys::primary_schema(),
        Command::CommandGetExportedKeys(_)
        | Command::CommandGetImportedKeys(_)
        | Command::CommandGetCrossReference(_) => keys::foreign_schema(),
        other => return Err(unknown(&other)),
    })
}

pub(super) async fn answer(
    server: &dyn FlightServer,
    caller: &Caller,
    command: Command,
) -> Result<RecordBatch, Status> {
    let batch = match command {
        Command::CommandGetCatalogs(command) => {
            let mut catalogs = command.into_builder();
            server.databases(caller).await.map_err(to_status)?.0.into_iter().for_each(|name| catalogs.append(name));
            catalogs.build()
        }
        Command::CommandGetDbSchemas(command) => {
            let (_, database) = server.databases(caller).await.map_err(to_status)?;
            let mut schemas = command.into_builder();
            let names = server.schemas(caller).await.map_err(to_status)?;
            names.into_iter().for_each(|name| schemas.append(&database, name));
            schemas.build()
        }
        Command::CommandGetTables(mut command) => {
            let (_, database) = server.databases(caller).await.map_err(to_status)?;
            // Programs use the names of other databases for a table.
            let kinds = command.table_types.iter().map(|kind| kind.to_ascii_uppercase());
            command.table_types =
                kinds.map(|kind| if kind == "BASE TABLE" { "TABLE".to_owned() } else { kind }).collect();
            let tables = server.tables(caller, command.include_schema).await.map_err(to_status)?;
            let mut builder = command.into_builder();
            for table in tables {
                builder.append(&database, table.schema, table.name, table.kind, &table.columns).map_err(invalid)?;
            }
            builder.build()
        }
        Command::CommandGetTableTypes(command) => {
            let mut kinds = command.into_builder();
            ["MATERIALIZED VIEW", "TABLE", "VIEW"].iter().for_each(|kind| kinds.append(kind));
            kinds.build()
        }
        Command::CommandGetSqlInfo(command) => command.into_builder(&SERVER).build(),
        Command::CommandGetXdbcTypeInfo(command) => command.into_builder(&TYPE_INFO).build(),
        Command::CommandGetPrimaryKeys(command) => {
            let table = Named { catalog: command.catalog, schema: command.db_schema, table: command.table };
            return keys::primary(server, caller, table).await;
        }
        Command::CommandGetImportedKeys(command) => {
            let table = Named { catalog: command.catalog, schema: command.db_schema, table: command.table };
            return keys::foreign(server, caller, Some(table), None).await;
        }
        Command::CommandGetExportedKeys(command) => {
            let table = Named { catalog: command.catalog, schema: command.db_schema, table: command.table };
            return keys::foreign(server, caller, None, Some(table)).await;
        }
        Command::CommandGetCrossReference(command) => {
            let from = Named { catalog: command.fk_catalog, schema: command.fk_db_schema, table: command.fk_table };
            let to = Named { catalog: command.pk_catalog, schema: command.pk_db_schema, table: command.pk_table };
            return keys::foreign(server, caller, Some(from), Some(to)).await;
        }
        other => return Err(unknown(&other)),
    };
    batch.map_err(|error| Status::internal(error.to_string()))
}
