//! Column definitions out of `CREATE TABLE` and `ALTER TABLE`.

use super::sequence::{Numbered, serial_type, settings};
use crate::sql::session::parse::{SequenceSetting, fold};
use engine::{ColumnDef, ColumnSource, PgType};
use proto::{ColumnId, Error, Result, SqlState};
use sqlparser::ast::{ArrayElemTypeDef, ColumnDef as ColumnAst, ColumnOption, DataType, Expr};
use std::ops::ControlFlow;
use syntax::print;

/// Longest identifier PostgreSQL keeps; longer ones are cut there and refused here.
const NAME_BYTES_MAX: usize = 63;

/// # Errors
/// A type nobody knows, a constraint that is not served, a name out of bounds.
pub fn column(ast: &ColumnAst, id: ColumnId) -> Result<ColumnDef> {
    let name = checked_name(fold(&ast.name))?;
    let mut column = ColumnDef {
        id,
        name,
        ty: serial_type(&ast.data_type).map_or_else(|| column_type(&ast.data_type), Ok)?,
        nullable: true,
        default: None,
        missing: None,
        comment: None,
        source: ColumnSource::Given,
    };
    for option in &ast.options {
        match &option.option {
            ColumnOption::Null => column.nullable = true,
            ColumnOption::NotNull => column.nullable = false,
            ColumnOption::Default(expr) => column.default = default_text(expr)?,
            ColumnOption::Collation(_) => {}
            // `keys`, `checks` and `foreign_keys` read them.
            ColumnOption::PrimaryKey(_)
            | ColumnOption::Unique(_)
            | ColumnOption::Check(_)
            | ColumnOption::ForeignKey(_) => {}
            ColumnOption::Generated { generation_expr: Some(expression), .. } => {
                let mut expression = expression;
                while let Expr::Nested(inner) = expression {
                    expression = inner;
                }
                column.source = ColumnSource::Computed(print(expression));
            }
            // `sequence` reads them.
            ColumnOption::Generated { .. } => {}
            other => return Err(unserved(&format!("column option {other}"))),
        }
    }
    if column.default.is_some() && matches!(column.source, ColumnSource::Computed(_)) {
        let text = format!("both default and generation expression specified for column \"{}\"", column.name);
        return Err(Error::new(SqlState::SYNTAX_ERROR, text));
    }
    Ok(column)
}

/// The sequence that the column is to have, if any.
///
/// # Errors
/// Of the sequence's options.
pub fn numbered(ast: &ColumnAst, id: ColumnId) -> Result<Option<Numbered>> {
    let identity = ast.options.iter().find_map(|option| match &option.option {
        ColumnOption::Generated { generated_as, sequence_options, generation_expr: None, .. } => {
            Some((*generated_as, sequence_options))
        }
        _ => None,
    });
    Ok(match (identity, serial_type(&ast.data_type)) {
        (Some((identity, options)), _) => {
            let options = settings(options.as_deref().unwrap_or_default())?;
            Some(Numbered { column: id, identity: Some(identity), options })
        }
        (None, Some(ty)) => {
            let options = vec![SequenceSetting::As(ty)];
            Some(Numbered { column: id, identity: None, options })
        }
        (None, None) => None,
    })
}

/// `None` for `DEFAULT NULL`, which is what a column without a default has.
fn default_text(expr: &Expr) -> Result<Option<String>> {
    check_no_columns(expr)?;
    let text = print(expr);
    Ok((!text.eq_ignore_ascii_case("null")).then_some(text))
}

/// # Errors
/// `0A000` for a default that names a column.
pub fn check_no_columns(default: &Expr) -> Result<()> {
    let found = syntax::walk::visit_expressions(default, |part| match part {
        // Its names are those of its own relations.
        Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => ControlFlow::Break(false),
        Expr::Function(call) if call.args.to_string().contains("=>") => ControlFlow::Break(false),
        Expr::Identifier(name) if !fold(name).starts_with("current_") => ControlFlow::Break(true),
        Expr::CompoundIdentifier(_) => ControlFlow::Break(true),
        _ => ControlFlow::Continue(()),
    });
    match found {
        ControlFlow::Break(true) => {
            Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use column reference in DEFAULT expression"))
        }
        _ => Ok(()),
    }
}

pub fn unserved(what: &str) -> Error {
    Error::unsupported(what)
}

/// # Errors
/// `42622` for a name longer than PostgreSQL keeps, `42601` for an empty one.
pub fn checked_name(name: String) -> Result<String> {
    if name.is_empty() {
        return Err(Error::new(SqlState::SYNTAX_ERROR, "zero-length delimited identifier"));
    }
    if name.len() > NAME_BYTES_MAX {
        let message = format!("identifier \"{name}\" is longer than {NAME_BYTES_MAX} bytes");
        return Err(Error::new(SqlState::new("42622"), message));
    }
    Ok(name)
}

/// # Errors
/// `42704 type "x" does not exist`.
pub fn column_type(ast: &DataType) -> Result<PgType> {
    // The session has replaced the name of an enum by its whole definition.
    if let DataType::Custom(name, _) = ast
        && let Some(own) = types::Enumeration::parse(&super::object_name(name).1)
    {
        return Ok(PgType::Enum(Box::new(own)));
    }
    let ty = match ast {
        DataType::Array(
            ArrayElemTypeDef::SquareBracket(element, _)
            | ArrayElemTypeDef::AngleBracket(element)
            | ArrayElemTypeDef::Qualified(element, _),
        ) => {
            return column_type(element).map(|element| PgType::Array(Box::new(element)));
        }
        // Their precision and scale are checked there.
        DataType::Numeric(_) | DataType::Decimal(_) | DataType::Dec(_) | DataType::Time(..) => {
            return binder::builtin_type(ast);
        }
        other => spelled(&other.to_string()),
    };
    let ty = ty.ok_or_else(|| {
        let name = ast.to_string().to_lowercase();
        Error::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
    })?;
    match ty {
        PgType::Void | PgType::Record | PgType::Unknown => {
            Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, format!("column has pseudo-type {ty}")))
        }
        ty => Ok(ty),
    }
}

/// The spellings that only SQL text has, brought to those `PgType` knows: `float(24)`, `timestamp(3) with time zone`.
fn spelled(text: &str) -> Option<PgType> {
    let lower = text.to_lowercase().replace("pg_catalog.", "");
    if let Some(bits) = lower.strip_prefix("float(").and_then(|rest| rest.strip_suffix(')')) {
        return Some(if bits.parse::<u32>().ok()? <= 24 { PgType::Float4 } else { PgType::Float8 });
    }
    PgType::parse(&lower)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<PgType> {
        let mut parser = syntax::parser(text).unwrap();
        column_type(&parser.parse_data_type().unwrap())
    }

    /// What `\d` shows for a column declared so, on PostgreSQL 15.
    #[test]
    fn spellings_name_the_types_postgres_names() {
        for (text, shown) in [
            ("float", "double precision"),
            ("FLOAT(53)", "double precision"),
            ("float(24)", "real"),
            ("real", "real"),
            ("int", "integer"),
            ("INT8", "bigint"),
            ("bigint", "bigint"),
            ("timestamptz", "timestamp with time zone"),
            ("timestamptz(6)", "timestamp(6) with time zone"),
            ("TIMESTAMP WITH TIME ZONE", "timestamp with time zone"),
            ("timestamp(3) without time zone", "timestamp(3) without time zone"),
            ("time(0)", "time(0) without time zone"),
            ("interval(2)", "interval(2)"),
            ("interval day to second(3)", "interval day to second(3)"),
            ("INTERVAL YEAR", "interval year"),
            ("timestamp", "timestamp without time zone"),
            ("varchar(20)", "character varying(20)"),
            ("character varying", "character varying"),
            ("char(22)", "character(22)"),
            ("char", "character(1)"),
            ("decimal(10,2)", "numeric(10,2)"),
            ("numeric", "numeric"),
            ("numeric(1000,-2)", "numeric(1000,-2)"),
            ("boolean", "boolean"),
            ("bool", "boolean"),
            ("text[]", "text[]"),
            ("double precision[]", "double precision[]"),
            ("int[]", "integer[]"),
            ("int4 ARRAY", "integer[]"),
            ("text array[4]", "text[]"),
            ("jsonb", "jsonb"),
            ("bytea", "bytea"),
            ("uuid", "uuid"),
            ("interval", "interval"),
            ("time", "time without time zone"),
            ("date", "date"),
        ] {
            assert_eq!(parsed(text).map(|ty| ty.to_string()).as_deref(), Ok(shown), "{text}");
        }
        for (text, code) in [("numeric(1001,2)", "22023"), ("numeric(0)", "22023"), ("numeric(38,1001)", "22023")] {
            assert_eq!(parsed(text).unwrap_err().code.as_str(), code, "{text}");
        }
        assert_eq!(parsed("nosuch").unwrap_err().code.as_str(), "42704");
        // It is no type, but a way to write a column.
        assert_eq!(parsed("serial").unwrap_err().code.as_str(), "42704");
    }
}
