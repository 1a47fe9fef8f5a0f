//! `json_populate_recordset(NULL::readings, $1)` in FROM is `json_to_recordset($1)` with the columns of that table or view.

use super::Session;
use super::ddl::object_name;
use catalog::{CatalogState, Relation};
use engine::{ColumnDef, PgType};
use proto::{Error, Result};
use sqlparser::ast::{
    DataType, Expr, FunctionArg, FunctionArgExpr, Ident, ObjectName, TableAlias, TableAliasColumnDef, TableFactor,
    Value,
};

/// In the names of all four functions.
pub(super) const NAME: &str = "_populate_record";

/// Whether it was such a call.
///
/// # Errors
/// `0A000` for a first argument that is not NULL.
pub(super) fn rewrite(session: &Session, catalog: &CatalogState, factor: &mut TableFactor) -> Result<bool> {
    let (name, args, alias) = match factor {
        TableFactor::Table { name, args: Some(args), alias, .. } => (name, &mut args.args, alias),
        TableFactor::Function { name, args, alias, .. } => (name, args, alias),
        _ => return Ok(false),
    };
    let function = object_name(name).1;
    if !matches!(function.split_once(NAME), Some(("json" | "jsonb", "" | "set"))) || args.len() != 2 {
        return Ok(false);
    }
    let ty = match &args[0] {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Cast {
            expr, data_type: DataType::Custom(ty, _), ..
        })) if matches!(&**expr, Expr::Value(null) if null.value == Value::Null) => object_name(ty),
        _ => return Err(Error::unsupported(format!("{function} of anything but NULL::table"))),
    };
    let own = || TableAlias { explicit: true, name: Ident::new(&function), columns: Vec::new(), at: None };
    let columns = match session.find(catalog, &ty) {
        Some(Relation::Table(table)) => &table.columns[..],
        Some(Relation::View(view)) => &view.columns[..],
        // The statement lists them.
        _ if ty.1 == "record" => &[],
        _ => return Ok(false),
    };
    let alias = alias.get_or_insert_with(own);
    if !columns.is_empty() {
        if !alias.columns.is_empty() {
            return Err(Error::unsupported(format!("other names for the columns of {function}")));
        }
        alias.columns = columns.iter().map(listed).collect::<Result<_>>()?;
    }
    args.remove(0);
    *name = ObjectName::from(vec![Ident::new(function.replace(NAME, "_to_record"))]);
    Ok(true)
}

fn listed(column: &ColumnDef) -> Result<TableAliasColumnDef> {
    // A cast would cut what is too long. The column that it is stored in refuses it.
    let ty = match column.ty {
        PgType::Varchar(_) | PgType::Bpchar(_) => &PgType::Varchar(None),
        _ => &column.ty,
    };
    let ty = syntax::parser(&ty.in_sql()).and_then(|mut parser| parser.parse_data_type());
    let data_type = Some(ty.map_err(|error| Error::internal(error.to_string()))?);
    Ok(TableAliasColumnDef { name: Ident::with_quote('"', &column.name), data_type })
}
