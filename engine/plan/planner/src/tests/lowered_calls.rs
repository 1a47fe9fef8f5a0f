//! Every signature of a scalar function can be lowered.

use lowering::lower::alone::check_type;
use tree::signatures::{Argument, CallForm, Kind, all, formulas, resolve_function};
use tree::{Builtin, Call, ColumnRef, Expr, ExprKind};
use types::PgType;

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

    let id = |position: usize| ColumnRef(position as u32);
    let inputs = types.clone();
    let args = types.into_iter().enumerate().map(|(position, ty)| match (function.name, position) {
        ("extract" | "date_part", 0) => Expr::constant(ty, "epoch"),
        ("array_sort", 1..) if ty == PgType::Bool => Expr::boolean(true),
        ("interpolate", 1..) => Expr::null(ty),
        _ => Expr::new(ty, ExprKind::Column(id(position))),
    });
    let call =
        Expr::new(result, ExprKind::Call(Call { function: function.into(), args: args.collect(), variadic: false }));
    check_type(&call, &inputs).map_err(|error| error.to_string())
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
    let paired = ["domain_check", "domain_subject"];
    let scalars = all().filter(|function| {
        function.kind == Kind::Scalar && !paired.contains(&function.name) && !is_rewritten(*function)
    });
    let failures: Vec<String> =
        scalars.filter_map(|function| check(function).err().map(|error| format!("{function}: {error}"))).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
