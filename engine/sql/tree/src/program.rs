//! A compiled PL/pgSQL body: a flat list of steps over numbered slots, which hold its variables and intermediate values.
//!
//! A step computes at most one expression, and names it by number. In an expression, `Parameter(i)` is the slot `i`.

use crate::signatures::cast_context;
use crate::{Case, Coercion, Expr, ExprKind};
use serde::{Deserialize, Serialize};
use types::PgType;

/// A body that needs no session, with all its expressions bound. It has no [`Step::Session`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Program {
    /// The function's name.
    pub name: String,
    /// The name and the argument types, for the context of errors.
    pub signature: Option<String>,
    /// Whether a NULL argument makes the result NULL.
    pub strict: bool,
    /// The arguments come first.
    pub slots: Vec<PgType>,
    /// The slot that holds the result at the end.
    pub result: usize,
    pub steps: Vec<Step>,
    pub expressions: Vec<Expr>,
    /// Above 0, the program runs for each element at this depth of the first argument, and the call returns the array of its results.
    #[serde(default)]
    pub element_depth: usize,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Step {
    /// The expression `value` has the type of the target.
    Assign {
        target: Target,
        value: usize,
    },
    Jump(usize),
    /// Jumps if the condition is false or NULL.
    JumpUnless {
        condition: usize,
        to: usize,
    },
    /// The head of a FOR loop over integers: it gives the variable its next value, or jumps to `end`.
    Count {
        range: Range,
        variable: usize,
        end: usize,
    },
    /// RAISE EXCEPTION.
    Raise(Box<Raise>),
    /// An error that is known in advance, and is reported if the step is reached.
    Fail {
        code: String,
        message: String,
        hint: Option<String>,
    },
    /// Begins a block that has EXCEPTION and needs no savepoint. It guards the steps up to its first handler.
    Guard(Box<Guard>),
    /// RAISE without parameters, in a handler of the [`Step::Guard`] at the step `guard`.
    RaiseAgain {
        guard: usize,
    },
    /// Puts an item of GET STACKED DIAGNOSTICS into a slot, in such a handler.
    Diagnose {
        guard: usize,
        item: String,
        slot: usize,
    },
    /// Something that only a session can do, by the number that the compiler gave it.
    Session(usize),
    End,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Target {
    pub slot: usize,
    /// A field of the record in the slot.
    pub field: Option<String>,
    /// The message of the error `22004`, if the value must not be NULL.
    pub if_null: Option<String>,
}

/// The slots of a FOR loop over integers.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Range {
    /// It becomes NULL when the next value would overflow.
    pub next: usize,
    pub last: usize,
    pub by: usize,
    /// It becomes true when the body runs.
    pub has_run: usize,
    pub reverse: bool,
}

/// The EXCEPTION clause of a block.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Guard {
    /// Names of conditions, and the step at which their handler begins.
    pub handlers: Vec<(Vec<String>, usize)>,
    /// The slots of SQLSTATE and SQLERRM.
    pub code: usize,
    pub message: usize,
}

/// A message of RAISE. Its numbers are slots that hold texts.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Raise {
    /// The parts of the format. An argument stands between each two of them.
    pub parts: Vec<String>,
    pub arguments: Vec<usize>,
    /// A code or the name of a condition; `P0001` if there is none.
    pub code: Option<usize>,
    pub detail: Option<usize>,
    pub hint: Option<usize>,
    /// The names of the objects that the error is about.
    pub schema: Option<usize>,
    pub table: Option<usize>,
    pub column: Option<usize>,
    pub constraint: Option<usize>,
}

impl Program {
    /// Whether one of its blocks has EXCEPTION.
    pub fn has_handlers(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Guard(_)))
    }
}

impl Step {
    /// The expression whose value the step needs.
    pub fn expression(&self) -> Option<usize> {
        match self {
            Step::Assign { value: expression, .. } | Step::JumpUnless { condition: expression, .. } => {
                Some(*expression)
            }
            _ => None,
        }
    }
}

impl Target {
    pub fn slot(slot: usize) -> Target {
        Target { slot, field: None, if_null: None }
    }
}

/// The text that the type's output function gives. A cast would spell a boolean out.
pub fn output_text(value: Expr) -> Expr {
    let kind = match value.ty {
        PgType::Text => return value,
        PgType::Bool => {
            let branch = |(truth, text)| (Expr::boolean(truth), Expr::constant(PgType::Text, text));
            let branches = [(true, "t"), (false, "f")].map(branch).into();
            ExprKind::Case(Box::new(Case { operand: Some(value), branches, otherwise: None }))
        }
        // A cast straight to `text` would remove the blanks.
        PgType::Bpchar(_) => {
            let written = Expr::new(PgType::Unknown, ExprKind::Cast(Box::new(value), Coercion::Implicit));
            ExprKind::Cast(Box::new(written), Coercion::Implicit)
        }
        _ => ExprKind::Cast(Box::new(value), Coercion::Implicit),
    };
    Expr::new(PgType::Text, kind)
}

/// A value as PL/pgSQL assigns it to a `ty`: by a cast if there is one, and else through its text. The fields of a row are
/// assigned by position, and missing ones are NULL. A row must be a slot or a column, since it is read for each field.
pub fn assigned(value: Expr, ty: &PgType) -> Expr {
    if value.ty == *ty {
        return value;
    }
    if let (Some(_), Some(wanted)) = (value.ty.row_fields(), ty.row_fields()) {
        let fields = wanted.iter().enumerate().map(|(position, (_, ty))| match field(&value, position) {
            Some(field) => assigned(field, ty),
            None => Expr::null(ty.clone()),
        });
        let (fields, presence) = (fields.collect(), Some(Box::new(value.clone())));
        return row_of(ty, fields, presence).checked(None);
    }
    let has_cast = cast_context(&value.ty, ty).is_some_and(|context| context <= Coercion::Assignment);
    let value = if has_cast { value } else { output_text(value) };
    Expr::new(ty.clone(), ExprKind::Cast(Box::new(value), Coercion::Assignment))
}

/// The field of a row at this position, if it has one.
pub fn field(row: &Expr, position: usize) -> Option<Expr> {
    let (_, ty) = row.ty.row_fields()?.get(position)?;
    // Each assignment to a field would otherwise multiply the size of the row's expression.
    if let (PgType::Row(_), ExprKind::Cast(inner, _)) = (&row.ty, &row.kind)
        && let ExprKind::Row { fields, presence: None } = &inner.kind
        && let Some(own) = fields.get(position).filter(|own| own.ty == *ty)
    {
        return Some(own.clone());
    }
    Some(Expr::new(ty.clone(), ExprKind::Field(Box::new(row.clone()), position)))
}

/// A row of the type `ty`, whose fields have their types already.
pub fn row_of(ty: &PgType, fields: Vec<Expr>, presence: Option<Box<Expr>>) -> Expr {
    let row = Expr::new(ty.unpacked(), ExprKind::Row { fields, presence });
    if row.ty == *ty { row } else { Expr::new(ty.clone(), ExprKind::Cast(Box::new(row), Coercion::Explicit)) }
}

/// The row with another value in one field. If it was NULL, its other fields are.
pub fn with_field(row: &Expr, position: usize, value: Expr) -> Expr {
    let count = row.ty.row_fields().map_or(0, <[_]>::len);
    let mut fields = (0..count).filter_map(|at| field(row, at)).collect::<Vec<_>>();
    fields[position] = value;
    row_of(&row.ty, fields, None)
}
