//! Queries, and the items of FROM.

use super::{
    Const, Expr, ExprKind, FuncCall, Ident, Location, QualifiedName, SortBy, Statement, TypeName, WindowDef, keywords,
};

/// Any query: SELECT, VALUES, TABLE or a set operation.
#[derive(Debug, Clone, PartialEq)]
pub struct SelectStmt {
    pub with: Option<WithClause>,
    pub body: SelectClause,
    pub order_by: Vec<SortBy>,
    /// From LIMIT or FETCH.
    pub limit: Option<Expr>,
    pub with_ties: bool,
    pub offset: Option<Expr>,
    pub locks: Vec<LockingClause>,
    pub location: Location,
}

impl SelectStmt {
    pub fn new(body: SelectClause, location: Location) -> SelectStmt {
        let (order_by, locks) = (Vec::new(), Vec::new());
        SelectStmt { with: None, body, order_by, limit: None, with_ties: false, offset: None, locks, location }
    }

    /// Whether it has no clause before or after its body.
    pub fn is_bare(&self) -> bool {
        let is_limited = self.limit.is_some() || self.offset.is_some();
        self.with.is_none() && self.order_by.is_empty() && !is_limited && self.locks.is_empty()
    }

    /// Makes its limit the lesser of its own and `count`. A limit WITH TIES stays as it is, because it is no upper bound.
    pub fn limit_to(&mut self, count: u32) {
        if self.with_ties {
            return;
        }
        let location = self.location;
        let number = |count: u32| Expr::new(ExprKind::Const(Const::Number(count.to_string())), location);
        self.limit = Some(match self.limit.take() {
            None => number(count),
            Some(own) => match &own.kind {
                ExprKind::Const(Const::Number(digits)) if let Ok(own) = digits.parse::<u32>() => number(own.min(count)),
                _ => Expr::call(QualifiedName::of(&["pg_catalog", "least"]), vec![own, number(count)]),
            },
        });
    }

    /// Its rows, if it is VALUES and nothing else.
    pub fn bare_values(&self) -> Option<&[Vec<Expr>]> {
        if let (SelectClause::Values(rows), true) = (&self.body, self.is_bare()) { Some(rows) } else { None }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub enum SelectClause {
    Select(Box<SimpleSelect>),
    Values(Vec<Vec<Expr>>),
    SetOperation(Box<SetOperation>),
    Parenthesized(Box<SelectStmt>),
}

impl SelectClause {
    /// `SELECT * FROM relation`
    pub fn all_of(relation: RangeVar) -> SelectClause {
        let location = relation.name.location();
        let targets = vec![ResTarget { value: Expr::new(ExprKind::Star(None), location), name: None }];
        let from = vec![TableRef::RangeVar(Box::new(relation))];
        SelectClause::Select(Box::new(SimpleSelect { targets, from, location, ..SimpleSelect::default() }))
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct SetOperation {
    pub left: SelectClause,
    pub op: SetOperator,
    pub all: bool,
    /// The extension `UNION BY NAME`.
    pub by_name: bool,
    pub right: SelectClause,
    pub location: Location,
}

keywords!(SetOperator { Union = "UNION", Intersect = "INTERSECT", Except = "EXCEPT" });

#[derive(Debug, Clone, Default, PartialEq)]
pub struct SimpleSelect {
    pub distinct: Option<DistinctClause>,
    pub targets: Vec<ResTarget>,
    pub into: Option<SelectInto>,
    pub from: Vec<TableRef>,
    pub condition: Option<Expr>,
    pub group_by: Option<GroupClause>,
    pub having: Option<Expr>,
    pub windows: Vec<(Ident, WindowDef)>,
    pub qualify: Option<Expr>,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub enum DistinctClause {
    Rows,
    On(Vec<Expr>),
}

/// An item of a select list or of RETURNING.
#[derive(Debug, Clone, PartialEq)]
pub struct ResTarget {
    pub value: Expr,
    pub name: Option<Ident>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct SelectInto {
    pub name: QualifiedName,
    pub temporary: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum GroupClause {
    /// The extension `GROUP BY ALL`.
    All,
    Items {
        distinct: bool,
        items: Vec<GroupingSet>,
    },
}

/// A row such as `(a, b)` stands for several keys.
#[derive(Debug, Clone, PartialEq)]
pub enum GroupingSet {
    Empty,
    Simple(Expr),
    Rollup(Vec<Expr>),
    Cube(Vec<Expr>),
    Sets(Vec<GroupingSet>),
}

#[derive(Debug, Clone, PartialEq)]
pub struct LockingClause {
    pub strength: LockClauseStrength,
    /// Those after OF.
    pub relations: Vec<QualifiedName>,
    pub wait: Option<LockWaitPolicy>,
    pub location: Location,
}

keywords!(LockClauseStrength {
    Update = "FOR UPDATE",
    NoKeyUpdate = "FOR NO KEY UPDATE",
    Share = "FOR SHARE",
    KeyShare = "FOR KEY SHARE",
});
keywords!(LockWaitPolicy { Error = "NOWAIT", Skip = "SKIP LOCKED" });

#[derive(Debug, Clone, PartialEq)]
pub struct WithClause {
    pub recursive: bool,
    pub ctes: Vec<CommonTableExpr>,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub struct CommonTableExpr {
    pub name: Ident,
    pub columns: Vec<Ident>,
    pub materialized: Option<bool>,
    /// A query or a write.
    pub query: Statement,
    pub search: Option<CteSearchClause>,
    pub cycle: Option<CteCycleClause>,
}

/// `SEARCH DEPTH FIRST BY a, b SET sequence`
#[derive(Debug, Clone, PartialEq)]
pub struct CteSearchClause {
    pub is_breadth_first: bool,
    pub by: Vec<Ident>,
    pub sequence: Ident,
}

/// `CYCLE a, b SET mark [TO 'Y' DEFAULT 'N'] USING path`
#[derive(Debug, Clone, PartialEq)]
pub struct CteCycleClause {
    pub by: Vec<Ident>,
    pub mark: Ident,
    pub values: Option<[Expr; 2]>,
    pub path: Ident,
}

#[derive(Debug, Clone, PartialEq)]
pub enum TableRef {
    RangeVar(Box<RangeVar>),
    RangeTableSample { relation: Box<RangeVar>, percentage: Expr, seed: Option<String> },
    RangeSubselect { lateral: bool, query: Box<SelectStmt>, alias: Option<Alias> },
    RangeFunction(Box<RangeFunction>),
    RowsFrom { functions: Vec<RangeFunction>, ordinality: bool, alias: Option<Alias> },
    JoinExpr(Box<JoinExpr>),
}

/// A relation that a query reads or a statement writes to.
#[derive(Debug, Clone, PartialEq)]
pub struct RangeVar {
    pub name: QualifiedName,
    pub only: bool,
    /// The extension `FOR SYSTEM_TIME AS OF`.
    pub as_of: Option<Expr>,
    /// That clause says `CHANGES SINCE` instead of `AS OF`.
    pub shows_changes: bool,
    pub alias: Option<Alias>,
}

impl RangeVar {
    pub fn named(name: QualifiedName) -> RangeVar {
        RangeVar { name, only: false, as_of: None, shows_changes: false, alias: None }
    }
}

/// A function in FROM is lateral whether or not it says so.
#[derive(Debug, Clone, PartialEq)]
pub struct RangeFunction {
    pub call: FuncCall,
    pub ordinality: bool,
    /// In `f() AS (a integer)`, it has the name of the function.
    pub alias: Option<Alias>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Alias {
    pub name: Ident,
    pub columns: Vec<AliasColumn>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct AliasColumn {
    pub name: Ident,
    pub type_name: Option<TypeName>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct JoinExpr {
    pub left: TableRef,
    pub kind: JoinType,
    pub right: TableRef,
    /// That of an ASOF JOIN.
    pub match_condition: Option<Expr>,
    pub qual: JoinQual,
    pub alias: Option<Alias>,
    pub location: Location,
}

keywords!(
    /// Those after `Cross` are extensions.
    JoinType {
        Inner = "JOIN",
        Left = "LEFT JOIN",
        Right = "RIGHT JOIN",
        Full = "FULL JOIN",
        Cross = "CROSS JOIN",
        LeftSemi = "LEFT SEMI JOIN",
        RightSemi = "RIGHT SEMI JOIN",
        LeftAnti = "LEFT ANTI JOIN",
        RightAnti = "RIGHT ANTI JOIN",
        AsOf = "ASOF JOIN",
    }
);

#[derive(Debug, Clone, PartialEq)]
pub enum JoinQual {
    None,
    Natural,
    On(Expr),
    Using { columns: Vec<Ident>, alias: Option<Ident> },
}
