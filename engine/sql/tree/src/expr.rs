//! Scalar expressions. Aggregates, window functions and set-returning functions are not among them: their [`Select`]
//! computes them as columns.
//!
//! [`Select`]: crate::Select

use crate::{Builtin, Coercion, Function, Query};
use proto::budget::allowance::Counted;
use serde::{Deserialize, Serialize};
use types::{DomainRef, PgType};

/// Identifies a column within one statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ColumnRef(pub u32);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Expr {
    pub ty: PgType,
    pub kind: ExprKind,
    /// Only copies count. The other expressions are in proportion to the text of their statement.
    #[serde(skip)]
    counted: Counted,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ExprKind {
    /// A column of this query, or of one around it.
    Column(ColumnRef),
    /// `$1` is 0.
    Parameter(usize),
    Constant(Constant),
    /// A scalar function or an operator.
    Call(Call),
    /// Converts a value to the expression's type. Only an explicit cast cuts a text that is too long.
    Cast(Box<Expr>, Coercion),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    /// `value IS [NOT] …`. A row counts as one value here.
    Is {
        value: Box<Expr>,
        test: Test,
        negated: bool,
    },
    /// Both sides have one type. Between rows, two NULL fields are equal and NULL sorts last.
    Compare {
        left: Box<Expr>,
        op: Comparison,
        right: Box<Expr>,
    },
    /// The value and all items have one type.
    InList {
        value: Box<Expr>,
        items: Vec<Expr>,
        negated: bool,
    },
    /// `value op ANY (array)` or `value op ALL (array)`. The value has the type of the array's elements.
    Quantified {
        value: Box<Expr>,
        op: ArrayTest,
        all: bool,
        array: Box<Expr>,
    },
    Case(Box<Case>),
    /// `ARRAY[…]`. The elements have one type, which is an array type if the result has several dimensions.
    Array(Vec<Expr>),
    /// An element of an array, by `integer` subscripts. It is NULL unless there is one for each dimension. The element of an
    /// array of a domain over an array has an array type, whose dimensions do not count.
    Element {
        array: Box<Expr>,
        subscripts: Vec<Expr>,
    },
    /// A slice of an array, by lower and upper `integer` bounds. A missing bound is the array's own.
    Slice {
        array: Box<Expr>,
        bounds: Vec<(Option<Expr>, Option<Expr>)>,
    },
    /// A value of a [`PgType::Composite`], which names the fields. The row is NULL where `presence` is.
    Row {
        fields: Vec<Expr>,
        presence: Option<Box<Expr>>,
    },
    /// The field of a row at this position.
    Field(Box<Expr>, usize),
    Subquery(Box<Subquery>),
    /// A value that must meet the constraints of a domain, or without one those of the domains of its fields. They are looked up
    /// when routines are inlined, so a stored tree follows `ALTER DOMAIN`.
    Checked(Box<Expr>, Option<DomainRef>),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Constant {
    Null,
    Bool(bool),
    /// A `smallint`, `integer` or `bigint`.
    Integer(i64),
    /// A value of any other type, as PostgreSQL writes it in UTC and with ISO styles.
    Text(String),
}

/// The arguments are in the order of the signature, with its defaults filled in.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Call {
    pub function: Function,
    pub args: Vec<Expr>,
    /// The last argument is an array of the variadic ones: `f(VARIADIC array)`.
    pub variadic: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Test {
    Null,
    True,
    False,
    /// All fields of a row are NULL. Negated, none is.
    NullFields,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    Eq,
    NotEq,
    Lt,
    LtEq,
    Gt,
    GtEq,
    Distinct,
    NotDistinct,
}

/// What a value is tested for against each element of an array.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ArrayTest {
    Compare(Comparison),
    /// Another operator that returns a boolean, such as `~~`. The value and the elements have the types that it takes.
    Operator(Builtin),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Case {
    /// With an operand, the first of each pair is a value of its type. Without one it is a condition.
    pub operand: Option<Expr>,
    pub branches: Vec<(Expr, Expr)>,
    pub otherwise: Option<Expr>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Subquery {
    pub kind: SubqueryKind,
    pub query: Query,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum SubqueryKind {
    /// The one column of at most one row.
    Scalar,
    Exists,
    /// `ARRAY(SELECT …)`, in the order of the query.
    Array,
    /// `values op ANY (…)` or `values op ALL (…)`, with one value of its type for each column. Several values come only
    /// as `= ANY` (IN) and `<> ALL` (NOT IN).
    Quantified {
        values: Vec<Expr>,
        op: Comparison,
        all: bool,
    },
}

impl Comparison {
    pub fn symbol(self) -> &'static str {
        match self {
            Comparison::Eq | Comparison::Distinct | Comparison::NotDistinct => "=",
            Comparison::NotEq => "<>",
            Comparison::Lt => "<",
            Comparison::LtEq => "<=",
            Comparison::Gt => ">",
            Comparison::GtEq => ">=",
        }
    }
}

/// Whichever construct copies an operand, the copy counts against the statement's allowance for as long as it exists.
impl Clone for Expr {
    fn clone(&self) -> Expr {
        let text_bytes = if let Some(Constant::Text(text)) = self.as_constant() { text.len() } else { 0 };
        let counted = Counted::new(Expr::BYTES + text_bytes + type_bytes(&self.ty));
        Expr { ty: self.ty.clone(), kind: self.kind.clone(), counted }
    }
}

/// A row of two rows has a type of twice their size, even if it only names a column twice.
fn type_bytes(ty: &PgType) -> usize {
    match ty {
        PgType::Array(element) => type_bytes(element),
        PgType::Composite(fields) => fields.iter().map(|(_, ty)| Expr::BYTES + type_bytes(ty)).sum(),
        PgType::Row(own) => own.attributes().iter().map(|field| size_of_val(field) + type_bytes(&field.1)).sum(),
        PgType::Enum(own) => size_of_val(own.labels.as_slice()),
        _ => 0,
    }
}

impl Expr {
    /// What one part of an expression counts, with its share of the boxes, lists and queries around it.
    pub const BYTES: usize = 600;

    pub fn new(ty: PgType, kind: ExprKind) -> Expr {
        Expr { ty, kind, counted: Counted::default() }
    }

    pub fn null(ty: PgType) -> Expr {
        Expr::new(ty, ExprKind::Constant(Constant::Null))
    }

    pub fn boolean(value: bool) -> Expr {
        Expr::condition(ExprKind::Constant(Constant::Bool(value)))
    }

    pub fn integer(ty: PgType, value: i64) -> Expr {
        Expr::new(ty, ExprKind::Constant(Constant::Integer(value)))
    }

    /// `text` is in the form of [`Constant::Text`].
    pub fn constant(ty: PgType, text: impl Into<String>) -> Expr {
        Expr::new(ty, ExprKind::Constant(Constant::Text(text.into())))
    }

    pub fn condition(kind: ExprKind) -> Expr {
        Expr::new(PgType::Bool, kind)
    }

    /// Whether all of them hold; true for none.
    pub fn all(mut conditions: Vec<Expr>) -> Expr {
        match conditions.len() {
            0 | 1 => conditions.pop().unwrap_or_else(|| Expr::boolean(true)),
            _ => Expr::condition(ExprKind::And(conditions)),
        }
    }

    /// Whether one of them holds; false for none.
    pub fn any(mut conditions: Vec<Expr>) -> Expr {
        match conditions.len() {
            0 | 1 => conditions.pop().unwrap_or_else(|| Expr::boolean(false)),
            _ => Expr::condition(ExprKind::Or(conditions)),
        }
    }

    pub fn negated(self) -> Expr {
        Expr::condition(ExprKind::Not(Box::new(self)))
    }

    pub fn is(self, test: Test, negated: bool) -> Expr {
        Expr::condition(ExprKind::Is { value: Box::new(self), test, negated })
    }

    pub fn checked(self, domain: Option<DomainRef>) -> Expr {
        match domain.is_some() || self.ty.has_domains() {
            true => Expr::new(self.ty.clone(), ExprKind::Checked(Box::new(self), domain)),
            false => self,
        }
    }

    /// Whether it calls a routine or names a domain, whose definitions must be looked up before it is lowered.
    pub fn needs_inlining(&self) -> bool {
        let mut found = false;
        self.visit(&mut |part| {
            found |= match &part.kind {
                ExprKind::Call(call) => call.function.routine().is_some(),
                kind => matches!(kind, ExprKind::Checked(..)),
            }
        });
        found
    }

    pub fn as_column(&self) -> Option<ColumnRef> {
        if let ExprKind::Column(column) = self.kind { Some(column) } else { None }
    }

    pub fn as_constant(&self) -> Option<&Constant> {
        if let ExprKind::Constant(constant) = &self.kind { Some(constant) } else { None }
    }
}
