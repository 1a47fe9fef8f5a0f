//! How clauses that sqlparser's tree cannot hold travel in it, from the parser to the binder. Each mark has an invisible
//! character that names do not have.

use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident, Insert,
};
use sqlparser::tokenizer::TokenWithSpan;

/// The name of the argument after `VARIADIC`.
pub const VARIADIC: &str = "\u{2063}variadic";

/// The name of the field in `(row).*`.
pub const ALL_FIELDS: &str = "\u{2063}*";

/// Begins the alias in `USING (a) AS alias`, which travels as the last name of the list.
pub const USING_ALIAS: &str = "\u{2063}alias ";

/// Begins the text of a [`Traversal`](crate::Traversal).
pub const TRAVERSAL: &str = "\u{2063}traversal ";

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

/// What becomes of the values that an INSERT gives to identity columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overriding {
    /// They are stored, also where the column is always generated.
    System,
    /// The columns make their own.
    User,
}

impl Overriding {
    /// The clause is kept where Hive has further columns.
    pub fn mark(self, insert: &mut Insert) {
        insert.after_columns = vec![Ident::new(self.clause())];
    }

    pub fn of(insert: &Insert) -> Option<Overriding> {
        let mark = insert.after_columns.first()?;
        [Overriding::System, Overriding::User].into_iter().find(|own| own.clause() == mark.value)
    }

    fn clause(self) -> &'static str {
        match self {
            Overriding::System => "OVERRIDING SYSTEM VALUE",
            Overriding::User => "OVERRIDING USER VALUE",
        }
    }
}

/// sqlparser takes only names after ON CONFLICT. An expression travels as a name that begins with this.
pub const CONFLICT_EXPRESSION: &str = "\0expression ";
/// The same for the condition of a partial index.
pub const CONFLICT_PREDICATE: &str = "\0predicate ";

pub enum ConflictItem {
    Column,
    Expression(Expr),
    Predicate(Expr),
}

/// What a name in the list after ON CONFLICT stands for.
///
/// # Errors
/// `42601` for an expression that cannot be read.
pub fn conflict_item(name: &Ident) -> proto::Result<ConflictItem> {
    // Without spans, so that no error points into a text that the client has not sent.
    let read = |text: &str| {
        let parser = |tokens: Vec<_>| crate::parser_of(tokens.into_iter().map(TokenWithSpan::wrap).collect());
        let expr = crate::bare_tokens(text).map_err(Into::into).and_then(|tokens| parser(tokens).parse_expr());
        expr.map_err(|_| {
            proto::Error::new(proto::SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{text}\""))
        })
    };
    match (name.value.strip_prefix(CONFLICT_EXPRESSION), name.value.strip_prefix(CONFLICT_PREDICATE)) {
        (Some(text), _) => read(text).map(ConflictItem::Expression),
        (_, Some(text)) => read(text).map(ConflictItem::Predicate),
        _ => Ok(ConflictItem::Column),
    }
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

/// The parser cannot read `SET a[1] = x`. It gets `SET a = f(x, 1)` instead, with this name for `f`.
pub const SET_ELEMENT: &str = "set element";

/// The subscript `1:2` there is a call of this name. A bound that is left out is `DEFAULT`.
pub const SLICE: &str = "slice of";
