//! Queries. The fields of a [`Select`] are in the order of evaluation, and each step may read the columns of earlier ones.

use crate::{Call, ColumnRef, CteSpelling, Expr, Function, JoinSpelling, RelationName, RowLock, StoredRelation};
use serde::{Deserialize, Serialize};
use types::PgType;

/// Introduces a column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Column {
    pub id: ColumnRef,
    /// Need not be unique.
    pub name: String,
    pub ty: PgType,
}

/// A column and what computes it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Computed<T> {
    pub column: Column,
    pub value: T,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Query {
    /// Each may read those before it.
    pub with: Vec<Cte>,
    pub body: Body,
    /// The result. For a [`Select`], these are the first of its outputs; the body of any other query introduces them.
    pub columns: Vec<Column>,
    /// Over the columns of the body. For a [`Select`], each key is one of its outputs, perhaps in a collation: see
    /// [`Expr::uncollated`].
    pub order_by: Vec<SortKey>,
    /// A `bigint` that reads no column of this query; NULL is no offset.
    pub offset: Option<Expr>,
    /// As `offset`.
    pub limit: Option<Expr>,
    /// The limit also admits the peers of its last row.
    pub with_ties: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Body {
    Select(Box<Select>),
    /// Each cell has the type of its column.
    Values(Vec<Vec<Expr>>),
    SetOperation(Box<SetOperation>),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SortKey {
    pub expr: Expr,
    pub descending: bool,
    pub nulls_first: bool,
}

/// The columns of both sides have the types of the result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SetOperation {
    pub operator: SetOperator,
    pub all: bool,
    pub left: Query,
    pub right: Query,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetOperator {
    Union,
    Intersect,
    Except,
}

/// Identifies a query of a WITH within one statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CteRef(pub u32);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Cte {
    pub id: CteRef,
    pub name: String,
    pub query: Query,
    /// The query is a UNION whose right side reads it, once.
    pub recursive: bool,
    /// It is read more than once and must be computed once: it says MATERIALIZED, or might give other rows again.
    pub shared: bool,
    #[serde(default)]
    pub spelling: CteSpelling,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Select {
    /// `None` is one row without columns.
    pub from: Option<FromItem>,
    pub filter: Option<Expr>,
    /// No expression of a query around it may be computed for the rows that `filter` leaves out. Stored trees have none.
    #[serde(skip)]
    pub is_barrier: bool,
    /// Later steps read only the columns of the grouping, and no longer those of `from`.
    pub grouping: Option<Grouping>,
    pub having: Option<Expr>,
    pub windows: Vec<Computed<WindowCall>>,
    pub qualify: Option<Expr>,
    /// Set-returning functions of the select list. Those of one level run side by side, and may read earlier levels.
    pub sets: Vec<Vec<SetCall>>,
    /// The select list, and then the keys of ORDER BY and DISTINCT ON that are not in it.
    pub outputs: Vec<Computed<Expr>>,
    pub distinct: Distinct,
    /// They apply to the rows that the query gives, after its limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locks: Vec<RowLock>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub enum Distinct {
    #[default]
    No,
    All,
    /// Keeps the first row for each value of these outputs. An ORDER BY begins with them, in this order, as far as it goes.
    On(Vec<ColumnRef>),
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Grouping {
    /// Two keys may have equal expressions only if there are `sets`.
    pub keys: Vec<Computed<Expr>>,
    /// Two or more grouping sets, as positions in `keys`; `None` groups by all keys. Sets may be empty, and may repeat.
    pub sets: Option<Vec<Vec<usize>>>,
    /// No two are equal, unless they are volatile.
    pub aggregates: Vec<Computed<Aggregate>>,
    /// Calls of `GROUPING(…)`, with positions in `keys`. They are integers.
    pub masks: Vec<Computed<Vec<usize>>>,
    /// How many of the last keys were not written, and follow from a primary key among the others.
    #[serde(default)]
    pub implied_count: usize,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Aggregate {
    pub function: Function,
    /// None for `count(*)`. For an ordered-set aggregate, the direct arguments.
    pub args: Vec<Expr>,
    pub distinct: bool,
    /// For an ordered-set aggregate, the keys of WITHIN GROUP.
    pub order_by: Vec<SortKey>,
    pub filter: Option<Expr>,
    pub ignore_nulls: bool,
}

impl Aggregate {
    /// For a user's aggregate: the arguments of its final function, and those of its transition function.
    pub fn direct_and_aggregated(&self) -> (&[Expr], Vec<Expr>) {
        match self.function.is_own_ordered_set() {
            true => (&self.args[..], self.order_by.iter().map(|key| key.expr.clone()).collect()),
            false => (&[][..], self.args.clone()),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WindowCall {
    /// An aggregate or a window function. It has no `order_by`.
    pub call: Aggregate,
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<SortKey>,
    /// `None` is the default: from the start of the partition to the last peer of the row.
    pub frame: Option<Frame>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Frame {
    pub units: FrameUnits,
    pub start: FrameBound,
    pub end: FrameBound,
    pub exclusion: Option<Exclusion>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FrameUnits {
    Rows,
    Range,
    Groups,
}

/// An offset reads no column. It is a `bigint` for ROWS and GROUPS; for RANGE it is a number or an interval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum FrameBound {
    Unbounded,
    Preceding(Expr),
    CurrentRow,
    Following(Expr),
}

/// Rows of its frame that a window function does not see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Exclusion {
    CurrentRow = 1,
    /// The current row and its peers.
    Group,
    /// Its peers alone.
    Ties,
}

/// A call of a function that yields rows, or in FROM of any function.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SetCall {
    pub call: Call,
    /// Those of the signature, or of the column definition list of a function that returns `record`.
    pub columns: Vec<Column>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum FromItem {
    Source(Box<FromEntry>),
    Join(Box<Join>),
}

/// The right side may read columns of the left one (LATERAL), unless it is a right or a full join.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Join {
    pub kind: JoinKind,
    pub left: FromItem,
    pub right: FromItem,
    /// `None` matches all rows.
    pub condition: Option<Expr>,
    #[serde(default)]
    pub spelling: Option<Box<JoinSpelling>>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
    /// A left join with the nearest row that fulfils this comparison.
    AsOf(Expr),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FromEntry {
    /// Its alias or its own name. It need not be unique.
    pub name: String,
    pub rows: Rows,
    /// One for each column of `rows`, in their order, under the names that the alias gives them.
    pub columns: Vec<Column>,
    /// A further column that is always true, so that it is NULL where an outer join has found no row.
    pub presence: Option<ColumnRef>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Rows {
    /// A table or a view.
    Relation(RelationName),
    /// The same in a stored definition. The source has only the columns that are read, and `relation` identifies these.
    Stored {
        relation: StoredRelation,
        has_alias: bool,
    },
    Query(Query),
    Cte(CteRef),
    /// The columns of all calls, side by side, and then the number of each row if there is `ordinality`.
    Functions {
        calls: Vec<SetCall>,
        ordinality: bool,
    },
}

impl Column {
    pub fn read(&self) -> Expr {
        Expr::new(self.ty.clone(), crate::ExprKind::Column(self.id))
    }
}

impl FromItem {
    /// A join that was not written as one.
    pub fn join(kind: JoinKind, left: FromItem, right: FromItem, condition: Option<Expr>) -> FromItem {
        FromItem::Join(Box::new(Join { kind, left, right, condition, spelling: None }))
    }
}

impl Query {
    pub fn locks(&self) -> &[RowLock] {
        if let Body::Select(select) = &self.body { &select.locks } else { &[] }
    }

    /// A query without WITH, ORDER BY and LIMIT.
    pub fn new(body: Body, columns: Vec<Column>) -> Query {
        Query { with: Vec::new(), body, columns, order_by: Vec::new(), offset: None, limit: None, with_ties: false }
    }
}

impl SetCall {
    /// Whether it evaluates PromQL, and so reads tables that the query does not name.
    pub fn evaluates_promql(&self) -> bool {
        let function = &self.call.function;
        function.routine().is_none() && matches!(function.implementation, "promql" | "promql_request")
    }

    /// Whether FROM shows the fields of its rows as columns. A row among the several results of a routine stays one column, and so
    /// does one in a column definition list.
    pub fn shows_fields(&self) -> bool {
        let function = &self.call.function;
        self.columns.iter().any(|column| column.ty.row_fields().is_some())
            && match function.routine() {
                Some(_) => self.columns.len() == 1,
                None => function.result_columns() != [(None, &PgType::Record)],
            }
    }
}
