//! Every signature of a scalar function can be lowered.

use crate::lower::context::{Columns, Statement};
use crate::lower::expression::{domains, scalar};
use crate::lower::relations::Relations;
use crate::lower::value::holds;
use arrow::datatypes::Schema;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{ExprSchemable, LogicalPlan, ident};
use std::sync::Arc;
use tree::signatures::{Argument, CallForm, Kind, all, formulas, resolve_function};
use tree::{Builtin, Call, ColumnRef, Expr, ExprKind, RelationName};
use types::PgType;

struct NoRelations;

impl Relations for NoRelations {
    fn plan(&self, _: &RelationName) -> Result<LogicalPlan> {
        unreachable!("calls read no relations")
    }
}

/// A type that the parameter takes.
fn example(function: &str, parameter: &str) -> PgType {
    let integers = || PgType::Array(Box::new(PgType::Int4));
    match parameter.trim_start_matches("variadic ") {
        "anyarray" | "anycompatiblearray" => integers(),
        _ if function == "array_concat" => integers(),
        "anyelement" if function == "range_of" => PgType::Timestamptz,
        "anyelement" if function.ends_with("_populate_record") => example(function, "record"),
        "any" | "anyelement" | "anycompatible" => PgType::Int4,
        "anyenum" => PgType::Enum(Box::new(types::UserType {
            oid: 16_400,
            array_oid: 16_401,
            name: "e".to_owned(),
            labels: vec!["a".to_owned()],
            ..types::UserType::default()
        })),
        "anyrange" => PgType::Range(types::range::RangeType::Timestamptz),
        "anymultirange" => PgType::Multirange(types::range::RangeType::Timestamptz),
        name if function == "multirange_of"
            && let Some(range) = name.strip_suffix("[]") =>
        {
            example(function, range)
        }
        "char" => PgType::Char,
        "char[]" => PgType::Array(Box::new(PgType::Char)),
        "record" => PgType::Composite(vec![("a".to_owned(), PgType::Int4)]),
        name if name.starts_with("state") => PgType::Bytea,
        name => PgType::parse(name).unwrap_or_else(|| panic!("{name} is a type")),
    }
}

/// Lowers a call whose arguments are columns, except for those that must be constants.
fn check(function: Builtin) -> Result<(), String> {
    let written = function.to_string();
    let parameters = written[function.name.len() + 1..written.len() - 1].split(", ").filter(|name| !name.is_empty());
    let types: Vec<PgType> = parameters.map(|name| example(function.implementation, name)).collect();
    let arguments: Vec<Argument> = types.iter().map(|ty| Argument { name: None, ty }).collect();
    let resolved = resolve_function(function.name, &arguments, CallForm::default());
    let result = resolved.map_err(|error| format!("{error:?}"))?.result;

    let name = |position: usize| format!("c{position}");
    let id = |position: usize| ColumnRef(position as u32);
    let fields: Vec<_> = types.iter().enumerate().map(|(position, ty)| ty.field(&name(position), true)).collect();
    let schema = DFSchema::try_from(Schema::new(fields)).unwrap();
    let columns: Columns = (0..types.len()).map(|position| (id(position), ident(name(position)))).collect();
    let args = types.into_iter().enumerate().map(|(position, ty)| match (function.name, position) {
        ("extract" | "date_part", 0) => Expr::constant(ty, "epoch"),
        ("array_sort", 1..) if ty == PgType::Bool => Expr::boolean(true),
        ("interpolate", 1..) => Expr::null(ty),
        _ => Expr::new(ty, ExprKind::Column(id(position))),
    });
    let call =
        Expr::new(result, ExprKind::Call(Call { function: function.into(), args: args.collect(), variadic: false }));

    let config = Arc::clone(functions::options::config(&definitions::Settings::default()).options());
    let statement = Statement::new(&NoRelations, &config);
    let context = statement.outermost().over_columns(&schema, &columns);
    let value = scalar::expression(&call, &context).map_err(|error| error.to_string())?;
    let computed = value.expr.get_type(&schema).map_err(|error| error.to_string())?;
    match computed == *value.data_type() && holds(&computed, &call.ty) {
        true => Ok(()),
        false => Err(format!("the result is a {computed}, and not a {}", call.ty)),
    }
}

/// The binder replaces these calls with a formula, or adds the default configuration of text search.
fn is_rewritten(function: Builtin) -> bool {
    let takes_configuration = |own: Builtin| own.to_string().contains("(regconfig, ");
    (function.implementation != function.name && formulas().contains_key(function.implementation))
        || (!takes_configuration(function) && all().filter(|own| own.name == function.name).any(takes_configuration))
}

#[test]
fn every_scalar_function_is_lowered_to_its_declared_type() {
    // These two are lowered only together.
    let paired = [domains::CHECK, domains::SUBJECT];
    let scalars = all().filter(|function| {
        function.kind == Kind::Scalar && !paired.contains(&function.name) && !is_rewritten(*function)
    });
    let failures: Vec<String> =
        scalars.filter_map(|function| check(function).err().map(|error| format!("{function}: {error}"))).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
