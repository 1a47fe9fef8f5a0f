//! How clauses that sqlparser's tree cannot hold travel in it, from the parser to the binder. Each mark has an invisible
//! character that names do not have.

use sqlparser::ast::{Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident};

/// The name of the argument after `VARIADIC`.
pub const VARIADIC: &str = "\u{2063}variadic";

const SEPARATOR: char = '\u{2063}';

/// The name of a window whose frame has an EXCLUDE: 1 for CURRENT ROW, 2 for GROUP, 3 for TIES. `window` may be empty.
pub fn exclusion_name(window: &str, exclusion: u8) -> String {
    format!("{window}{SEPARATOR}{exclusion}")
}

/// What [`exclusion_name`] was given.
pub fn exclusion_of(name: &str) -> Option<(&str, u8)> {
    let (window, exclusion) = name.rsplit_once(SEPARATOR)?;
    Some((window, exclusion.parse().ok().filter(|exclusion| (1..=3).contains(exclusion))?))
}

/// `name(args)`
pub fn call(name: &str, args: Vec<Expr>) -> Expr {
    let args = args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg))).collect();
    Expr::Function(Function {
        name: vec![Ident::new(name)].into(),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses: Vec::new() }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}
