//! Expressions, calls and windows.

use super::{Ident, Location, QualifiedName, SelectStmt, TypeName, keywords};

#[derive(Debug, Clone)]
pub struct Expr {
    pub kind: ExprKind,
    /// That of its operator, or else of its first token.
    pub location: Location,
    pub is_parenthesized: bool,
}

impl Expr {
    /// The expression without a COLLATE clause at its end, and the name in that.
    pub fn split_collation(&self) -> (&Expr, Option<&QualifiedName>) {
        match &self.kind {
            ExprKind::CollateClause { arg, collation } => (&**arg, Some(collation)),
            _ => (self, None),
        }
    }

    pub fn new(kind: ExprKind, location: Location) -> Expr {
        Expr { kind, location, is_parenthesized: false }
    }

    /// `name(args)`
    pub fn call(name: QualifiedName, args: Vec<Expr>) -> Expr {
        let (location, args) = (name.location(), args.into_iter().map(FuncArg::positional).collect());
        Expr::new(ExprKind::FuncCall(Box::new(FuncCall::new(name, args))), location)
    }

    /// The name that it consists of, if that has one part.
    pub fn as_name(&self) -> Option<&str> {
        if let ExprKind::ColumnRef(name) = &self.kind { name.unqualified() } else { None }
    }

    pub fn as_string(&self) -> Option<&str> {
        if let ExprKind::Const(Const::String(text) | Const::National(text)) = &self.kind { Some(text) } else { None }
    }
}

impl PartialEq for Expr {
    fn eq(&self, other: &Expr) -> bool {
        self.kind == other.kind
    }
}

#[derive(Debug, Clone, PartialEq)]
pub enum ExprKind {
    Const(Const),
    /// `$1`
    ParamRef(u32),
    ColumnRef(QualifiedName),
    /// `t.*`, or the `*` of a select list.
    Star(Option<QualifiedName>),
    /// `a[1].b` and `(a).b`
    Indirection {
        arg: Box<Expr>,
        path: Vec<Selector>,
    },
    /// `!=` is given as `<>`, `==` as `=`, and `OPERATOR(pg_catalog.+)` as `+`.
    Op {
        /// That of `OPERATOR(schema.op)`.
        schema: Option<Box<Ident>>,
        left: Box<Expr>,
        op: String,
        right: Box<Expr>,
    },
    PrefixOp {
        schema: Option<Box<Ident>>,
        op: String,
        arg: Box<Expr>,
    },
    /// `left op ANY (array)` or `left op ALL (array)`
    OpQuantified {
        test: Box<Quantified>,
        array: Box<Expr>,
    },
    /// Two or more operands with the same operator between them.
    BoolExpr {
        op: BoolOp,
        args: Vec<Expr>,
    },
    Not(Box<Expr>),
    NullTest {
        arg: Box<Expr>,
        negated: bool,
    },
    BooleanTest {
        arg: Box<Expr>,
        test: Truth,
        negated: bool,
    },
    /// `IS [NOT] DISTINCT FROM`
    Distinct {
        left: Box<Expr>,
        right: Box<Expr>,
        negated: bool,
    },
    Between {
        arg: Box<Expr>,
        low: Box<Expr>,
        high: Box<Expr>,
        symmetric: bool,
        negated: bool,
    },
    In {
        arg: Box<Expr>,
        list: Vec<Expr>,
        negated: bool,
    },
    Like {
        arg: Box<Expr>,
        kind: LikeKind,
        pattern: Box<Expr>,
        escape: Option<Box<Expr>>,
        negated: bool,
    },
    Overlaps {
        left: Box<Expr>,
        right: Box<Expr>,
    },
    TypeCast {
        arg: Box<Expr>,
        type_name: Box<TypeName>,
        form: CastForm,
    },
    CollateClause {
        arg: Box<Expr>,
        collation: QualifiedName,
    },
    CaseExpr {
        arg: Option<Box<Expr>>,
        whens: Vec<CaseWhen>,
        otherwise: Option<Box<Expr>>,
    },
    ArrayExpr(Vec<Expr>),
    /// Without the word ROW, it has at least two fields.
    RowExpr {
        fields: Vec<Expr>,
        has_keyword: bool,
    },
    /// As in PostgreSQL, `EXTRACT(…)`, `AT TIME ZONE` and the like are calls of functions in `pg_catalog`.
    FuncCall(Box<FuncCall>),
    /// A function without parentheses, such as `current_date`.
    SqlValueFunction(String),
    SubLink {
        kind: SubLinkKind,
        query: Box<SelectStmt>,
    },
    /// `DEFAULT`
    SetToDefault,
    /// `CURRENT OF cursor`, which is the whole condition of an UPDATE or DELETE.
    CurrentOfExpr(Ident),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Const {
    Null,
    Boolean(bool),
    /// Its digits, with the minus before them.
    Number(String),
    String(String),
    /// `N'…'`
    National(String),
    /// As it is written: `B'01'`.
    BitString(String),
}

#[derive(Debug, Clone, PartialEq)]
pub enum Selector {
    Field(Ident),
    Star,
    Indices(Indices),
}

#[derive(Debug, Clone, PartialEq)]
pub enum Indices {
    Index(Expr),
    Slice(Option<Expr>, Option<Expr>),
}

/// `left op ANY` or `left op ALL`. LIKE is given as its operator.
#[derive(Debug, Clone, PartialEq)]
pub struct Quantified {
    pub left: Expr,
    /// That of `OPERATOR(schema.op)`.
    pub schema: Option<Box<Ident>>,
    pub op: String,
    pub all: bool,
    /// It was written as NOT IN, which negates a user's `=` and does not call that user's `<>`.
    pub is_not_in: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum SubLinkKind {
    Scalar,
    Exists,
    Array,
    /// IN is `= ANY`, and NOT IN is `<> ALL`.
    Quantified(Box<Quantified>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CastForm {
    /// `CAST(a AS t)` or `a::t`
    Cast,
    /// `t 'a'`
    Literal,
    /// The extension `TRY_CAST(a AS t)`.
    Try,
}

#[derive(Debug, Clone, PartialEq)]
pub struct CaseWhen {
    pub condition: Expr,
    pub result: Expr,
}

keywords!(BoolOp { And = "AND", Or = "OR" });
keywords!(Truth { True = "TRUE", False = "FALSE", Unknown = "UNKNOWN" });
keywords!(LikeKind { Like = "LIKE", ILike = "ILIKE", Similar = "SIMILAR TO" });

impl LikeKind {
    pub fn operator(self, negated: bool) -> &'static str {
        let operators = match self {
            LikeKind::Like => ["~~", "!~~"],
            LikeKind::ILike => ["~~*", "!~~*"],
            LikeKind::Similar => ["~", "!~"],
        };
        operators[usize::from(negated)]
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct FuncCall {
    pub name: QualifiedName,
    pub args: Vec<FuncArg>,
    /// `count(*)`, which has no arguments.
    pub has_star: bool,
    pub distinct: bool,
    pub order_by: Vec<SortBy>,
    pub within_group: Vec<SortBy>,
    pub filter: Option<Expr>,
    pub null_treatment: Option<NullTreatment>,
    pub over: Option<Over>,
}

impl FuncCall {
    pub fn new(name: QualifiedName, args: Vec<FuncArg>) -> FuncCall {
        let (order_by, within_group, filter, null_treatment, over) = Default::default();
        FuncCall { name, args, has_star: false, distinct: false, order_by, within_group, filter, null_treatment, over }
    }

    /// Whether it has a clause that only aggregates and window functions take.
    pub fn has_clauses(&self) -> bool {
        let is_sorted = !self.order_by.is_empty() || !self.within_group.is_empty();
        self.distinct || is_sorted || self.filter.is_some() || self.null_treatment.is_some() || self.over.is_some()
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct FuncArg {
    pub name: Option<Ident>,
    pub value: Expr,
    pub is_variadic: bool,
}

impl FuncArg {
    pub fn positional(value: Expr) -> FuncArg {
        FuncArg { name: None, value, is_variadic: false }
    }
}

keywords!(NullTreatment { Ignore = "IGNORE NULLS", Respect = "RESPECT NULLS" });

#[derive(Debug, Clone, PartialEq)]
pub struct SortBy {
    pub expr: Expr,
    pub direction: Option<SortByDir>,
    pub nulls_first: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SortByDir {
    Asc,
    Desc,
    Using(String),
}

#[derive(Debug, Clone, PartialEq)]
pub enum Over {
    Name(Ident),
    Window(Box<WindowDef>),
}

#[derive(Debug, Clone, PartialEq)]
pub struct WindowDef {
    /// The window that it adds to.
    pub base: Option<Ident>,
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<SortBy>,
    pub frame: Option<FrameClause>,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq)]
pub struct FrameClause {
    pub units: FrameUnits,
    pub start: FrameBound,
    pub end: Option<FrameBound>,
    pub exclusion: Option<FrameExclusion>,
}

/// A bound without an offset is UNBOUNDED.
#[derive(Debug, Clone, PartialEq)]
pub enum FrameBound {
    CurrentRow,
    Preceding(Option<Expr>),
    Following(Option<Expr>),
}

keywords!(FrameUnits { Rows = "ROWS", Range = "RANGE", Groups = "GROUPS" });
keywords!(FrameExclusion { CurrentRow = "EXCLUDE CURRENT ROW", Group = "EXCLUDE GROUP", Ties = "EXCLUDE TIES" });
