//! How clauses that sqlparser's tree cannot hold travel in it, from the parser to the binder. Most stand where the tree
//! keeps a clause of another database. A mark in a name has an invisible character. Those marks cannot change, because the
//! texts of views and functions that earlier releases stored may have them.

use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, GroupByWithModifier, Ident,
    Insert, JoinOperator, LockClause, LockType, ObjectName, Setting, TableWithJoins, UnaryOperator,
};

/// Stands before the lower bound of `BETWEEN SYMMETRIC`.
pub const SYMMETRIC: UnaryOperator = UnaryOperator::PGPrefixFactorial;

/// `DROP INDEX CONCURRENTLY` has this where Hive has `PURGE`.
pub const CONCURRENTLY: bool = true;

/// `GROUP BY DISTINCT`
pub const DISTINCT_SETS: GroupByWithModifier = GroupByWithModifier::Totals;

/// `ROWS FROM (f(), g())` is a join of this kind in parentheses. Its first function has the `WITH ORDINALITY`.
pub(crate) const ROWS_FROM: JoinOperator = JoinOperator::ArrayJoin;

/// Whether a join in parentheses is a `ROWS FROM`.
pub fn is_rows_from(joined: &TableWithJoins) -> bool {
    matches!(joined.relation, sqlparser::ast::TableFactor::Function { .. })
        && joined.joins.iter().all(|join| join.join_operator == ROWS_FROM)
}

/// Whether a query says `FOR NO KEY UPDATE`, which travels as `FOR UPDATE` and then `FOR SHARE` of the same relation.
pub fn spares_keys(locks: &[LockClause]) -> bool {
    locks.windows(2).any(|pair| {
        (pair[0].lock_type, pair[1].lock_type) == (LockType::Update, LockType::Share) && pair[0].of == pair[1].of
    })
}

/// The name of the argument after `VARIADIC`.
pub const VARIADIC: &str = "\u{2063}variadic";

/// The name of the field in `(row).*`.
pub const ALL_FIELDS: &str = "\u{2063}*";

/// Begins the alias in `USING (a) AS alias`, which travels as the last name of the list.
pub const USING_ALIAS: &str = "\u{2063}alias ";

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

    /// In a MERGE, the clause is kept where Oracle has a condition.
    pub(crate) fn as_predicate(self) -> Expr {
        Expr::Identifier(Ident::new(self.clause()))
    }

    pub fn of_merge(insert: &sqlparser::ast::MergeInsertExpr) -> Option<Overriding> {
        let mark = insert.insert_predicate.as_ref()?;
        [Overriding::System, Overriding::User].into_iter().find(|own| own.as_predicate() == *mark)
    }

    fn clause(self) -> &'static str {
        match self {
            Overriding::System => "OVERRIDING SYSTEM VALUE",
            Overriding::User => "OVERRIDING USER VALUE",
        }
    }
}

/// A clause whose expressions are kept where ClickHouse has the `settings` of a query or an INSERT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Clause {
    /// A tuple of subscripts for each column that an INSERT names, if one of them has any.
    Subscripts,
    /// The items after ON CONFLICT that are no plain columns.
    ConflictExpression,
    /// The WHERE after those items.
    ConflictPredicate,
    /// The columns of SEARCH, and then the one that it adds.
    DepthFirst,
    BreadthFirst,
    /// The columns of CYCLE, and then the two that it adds.
    Cycle,
    /// Its TO and DEFAULT.
    CycleValues,
}

impl Clause {
    pub(crate) fn add(self, settings: &mut Option<Vec<Setting>>, values: impl IntoIterator<Item = Expr>) {
        for value in values {
            settings.get_or_insert_default().push(Setting { key: self.key(), value });
        }
    }

    pub fn of(self, settings: &Option<Vec<Setting>>) -> impl Iterator<Item = &Expr> {
        settings.iter().flatten().filter(move |setting| setting.key == self.key()).map(|setting| &setting.value)
    }

    fn key(self) -> Ident {
        Ident::new(format!("{self:?}"))
    }
}

/// `name(args)`
pub fn call(name: &str, args: Vec<Expr>) -> Expr {
    let args = args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg))).collect();
    let list = FunctionArgumentList { duplicate_treatment: None, args, clauses: Vec::new() };
    Expr::Function(function_of(vec![Ident::new(name)].into(), FunctionArguments::List(list)))
}

pub(crate) fn function_of(name: ObjectName, args: FunctionArguments) -> Function {
    Function {
        name,
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args,
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    }
}

/// `WHERE CURRENT OF cursor` is kept as the condition `PRIOR cursor` of Oracle.
pub fn current_of(condition: &Expr) -> Option<&Ident> {
    let Expr::Prior(cursor) = condition else { return None };
    if let Expr::Identifier(name) = &**cursor { Some(name) } else { None }
}

/// `SET a[1] = x` is kept as `SET a = f(x, 1)`, with this name for `f`.
pub const SET_ELEMENT: &str = "set element";

/// The subscript `1:2` there is a call of this name. A bound that is left out is `DEFAULT`.
pub const SLICE: &str = "slice of";
