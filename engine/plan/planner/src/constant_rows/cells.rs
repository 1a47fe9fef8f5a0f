//! The cells of one column. Those that differ only in their literals or parameters have the same *form*, and are computed together.
//!
//! ```text
//! 1.5::float8, 2::float8, 2.5::float8   =>   x::float8 for the numerics (1.5, 2.5), and x::float8 for the integers (2)
//! ```

use arrow::array::{Array, ArrayRef, AsArray, new_empty_array};
use arrow::compute::interleave;
use datafusion::common::metadata::ScalarAndMetadata;
use datafusion::common::{Result, ScalarValue};
use functions::error::raise;
use functions::rows::reshaped;
use lowering::Ready;
use optimizer::rewrites::fallback::declined;
use std::sync::Arc;
use tree::signatures::Place;
use tree::{Builder, Coercion, Column, Constant, Expr, ExprKind, Volatility};
use types::{ColumnBuilder, Datum, PgType, TimeContext};

/// Each cell is compared with all forms, and each form is compiled. A column with more is left to the planner.
const FORMS_MAX: usize = 16;
/// So is a cell with more parts.
const PARTS_MAX: usize = 64;

/// What one run gives to the cells.
pub(crate) struct Run<'a> {
    pub params: &'a [ScalarAndMetadata],
    pub compile: &'a Compile<'a>,
}

/// Compiles an expression over these inputs.
type Compile<'a> = dyn Fn(&Expr, &[Column]) -> proto::Result<Ready> + 'a;

pub(super) struct Cells {
    groups: Vec<Group>,
    /// For each cell, its group and its position there.
    places: Vec<(usize, usize)>,
    /// The only cell is an array, whose elements are meant.
    is_unnested: bool,
}

/// The cells of one form.
struct Group {
    /// It reads the inputs in the place of literals and parameters.
    form: Expr,
    inputs: Inputs,
    cells_count: usize,
}

#[derive(Default)]
struct Inputs {
    builder: Builder,
    columns: Vec<Column>,
    values: Vec<Input>,
}

enum Input {
    Literals(ArrayRef),
    Parameters(Vec<usize>),
}

impl Cells {
    /// There is at least one cell. `finish` brings a form to the type of the column. `None` unless all cells are constant.
    pub fn of<'a>(cells: impl Iterator<Item = &'a Expr>, finish: impl Fn(Expr) -> Option<Expr>) -> Option<Cells> {
        let (mut by_form, mut places) = (Vec::<Vec<&Expr>>::new(), Vec::new());
        for cell in cells {
            let at = by_form.iter().position(|alike| has_same_form(alike[0], cell, false)).unwrap_or(by_form.len());
            if at == by_form.len() {
                (at < FORMS_MAX && is_constant(cell, &mut 0)).then_some(())?;
                by_form.push(Vec::new());
            }
            places.push((at, by_form[at].len()));
            by_form[at].push(cell);
        }
        let group = |cells: Vec<&Expr>| {
            let mut inputs = Inputs::default();
            let form = finish(inputs.form_of(&cells, false)?)?;
            Some(Group { form, inputs, cells_count: cells.len() })
        };
        Some(Cells { groups: by_form.into_iter().map(group).collect::<Option<_>>()?, places, is_unnested: false })
    }

    /// The elements of an array of one dimension, as values of `ty`.
    pub fn of_array(array: &Expr, ty: &PgType) -> Option<Cells> {
        let (mut casts, mut inner) = (Vec::new(), array);
        let mut element = element_type(array)?;
        while let ExprKind::Cast(value, coercion) = &inner.kind
            && let Some(before) = element_type(value)
        {
            casts.push((element, *coercion));
            (inner, element) = (&**value, before);
        }
        match &inner.kind {
            // The elements of `ARRAY[…]` are cells themselves, however many they are.
            ExprKind::Array(elements) if !elements.is_empty() && is_plain(ty) => Cells::of(elements.iter(), |form| {
                let form = conformed(form, element)?;
                conformed(casts.iter().rev().fold(form, |form, (to, coercion)| cast(form, to, *coercion)), ty)
            }),
            _ => {
                let whole = PgType::Array(Box::new(ty.clone()));
                let cells = Cells::of(std::iter::once(array), |form| conformed(form, &whole))?;
                Some(Cells { is_unnested: true, ..cells })
            }
        }
    }

    /// # Errors
    /// Of computing a cell.
    pub fn values(&self, run: &Run<'_>) -> Result<ArrayRef> {
        let groups = self.groups.iter().map(|group| group.values(run)).collect::<Result<Vec<_>>>()?;
        Ok(match &groups[..] {
            [array] if self.is_unnested => {
                let array = array.as_list::<i32>();
                if array.is_valid(0) { array.value(0) } else { new_empty_array(array.values().data_type()) }
            }
            [only] => Arc::clone(only),
            several => interleave(&several.iter().map(|group| group.as_ref()).collect::<Vec<_>>(), &self.places)?,
        })
    }
}

impl Group {
    fn values(&self, run: &Run<'_>) -> Result<ArrayRef> {
        let inputs = self.inputs.values.iter().map(|input| input.values(run.params)).collect::<Result<Vec<_>>>()?;
        if self.form.as_column().is_some() {
            return reshaped(&inputs[0], &self.form.ty.arrow());
        }
        let ready = (run.compile)(&self.form, &self.inputs.columns).map_err(raise)?;
        Ok(ready.evaluate(|at| Ok(Arc::clone(&inputs[at])), self.cells_count).map_err(raise)?.swap_remove(0))
    }
}

impl Inputs {
    /// The `cells` have one form.
    fn form_of(&mut self, cells: &[&Expr], is_in_call: bool) -> Option<Expr> {
        let first = cells[0];
        let values = match &first.kind {
            ExprKind::Constant(_) if varies(first, is_in_call) => Input::Literals(literals(cells)?),
            ExprKind::Parameter(_) => {
                let position = |cell: &&Expr| if let ExprKind::Parameter(at) = cell.kind { Some(at) } else { None };
                Input::Parameters(cells.iter().map(position).collect::<Option<_>>()?)
            }
            kind => {
                let (mut form, is_in_call) = (first.clone(), is_in_call || matches!(kind, ExprKind::Call(_)));
                for (at, operand) in form.children_mut().into_iter().enumerate() {
                    let own = cells.iter().map(|cell| &operands(cell)[at]).collect::<Vec<_>>();
                    *operand = self.form_of(&own, is_in_call)?;
                }
                return Some(form);
            }
        };
        self.values.push(values);
        self.columns.push(self.builder.column("cell", first.ty.clone()));
        self.columns.last().map(Column::read)
    }
}

impl Input {
    fn values(&self, params: &[ScalarAndMetadata]) -> Result<ArrayRef> {
        let positions = match self {
            Input::Literals(values) => return Ok(Arc::clone(values)),
            Input::Parameters(positions) => positions,
        };
        let value =
            |at: &usize| params.get(*at).map(|param| &param.value).ok_or_else(|| declined("a missing parameter"));
        let values = positions.iter().map(value).collect::<Result<Vec<&ScalarValue>>>()?;
        match &values[..] {
            [only] => only.to_array(),
            several => ScalarValue::iter_to_array(several.iter().copied().cloned()),
        }
    }
}

/// The `cells` are literals of one type.
fn literals(cells: &[&Expr]) -> Option<ArrayRef> {
    let ty = &cells[0].ty;
    let mut builder = ColumnBuilder::new(ty, TimeContext::UTC, cells.len());
    for cell in cells {
        match (cell.as_constant()?, ty) {
            (Constant::Null, _) => builder.append_null(),
            (Constant::Bool(value), _) => builder.append_datum(Datum::Bool(*value)).ok()?,
            (Constant::Integer(value), PgType::Int8) => builder.append_datum(Datum::Int8(*value)).ok()?,
            (Constant::Integer(value), PgType::Int4) => {
                builder.append_datum(Datum::Int4((*value).try_into().ok()?)).ok()?
            }
            (Constant::Integer(value), _) => builder.append_str(&value.to_string()).ok()?,
            (Constant::Text(text), _) => builder.append_str(text).ok()?,
        }
    }
    Some(builder.finish())
}

/// Whether it has one value throughout a run, which the evaluator computes without a session.
fn is_constant(cell: &Expr, parts_count: &mut usize) -> bool {
    *parts_count += 1;
    let is_known = match &cell.kind {
        ExprKind::Constant(_) | ExprKind::Parameter(_) | ExprKind::Cast(..) | ExprKind::Array(_) => true,
        ExprKind::Call(call) => call
            .function
            .builtin()
            .is_some_and(|it| it.place == Place::Anywhere && it.volatility != Volatility::Volatile),
        _ => false,
    };
    is_known
        && *parts_count <= PARTS_MAX
        && is_plain(&cell.ty)
        && operands(cell).iter().all(|operand| is_constant(operand, parts_count))
}

/// Whether a plan holds values of the type as a table does.
fn is_plain(ty: &PgType) -> bool {
    let ty = ty.innermost().0;
    !matches!(ty, PgType::Unknown | PgType::Record | PgType::Composite(_) | PgType::Row(_) | PgType::State(_))
        && !ty.is_object()
        && ty.vector_element().is_none()
}

/// `first` is constant.
fn has_same_form(first: &Expr, cell: &Expr, mut is_in_call: bool) -> bool {
    let is_alike = match (&first.kind, &cell.kind) {
        (ExprKind::Constant(a), ExprKind::Constant(b)) => varies(first, is_in_call) || a == b,
        (ExprKind::Parameter(_), ExprKind::Parameter(_)) => true,
        (ExprKind::Cast(_, a), ExprKind::Cast(_, b)) => a == b,
        (ExprKind::Array(a), ExprKind::Array(b)) => a.len() == b.len(),
        (ExprKind::Call(a), ExprKind::Call(b)) => {
            is_in_call = true;
            a.function == b.function && (a.args.len(), a.variadic) == (b.args.len(), b.variadic)
        }
        _ => false,
    };
    is_alike
        && first.ty == cell.ty
        && operands(first).iter().zip(operands(cell)).all(|(a, b)| has_same_form(a, b, is_in_call))
}

/// Whether the cells of one form may differ in this literal. A text in a call may decide how that is lowered, as the name of a field
/// or of a collation does.
fn varies(literal: &Expr, is_in_call: bool) -> bool {
    !is_in_call || literal.ty != PgType::Text
}

/// As [`Expr::children`] for a constant cell, without making a list.
fn operands(cell: &Expr) -> &[Expr] {
    match &cell.kind {
        ExprKind::Cast(value, _) => std::slice::from_ref(&**value),
        ExprKind::Call(call) => &call.args,
        ExprKind::Array(elements) => elements,
        _ => &[],
    }
}

/// `None` unless it is an array of one dimension.
fn element_type(array: &Expr) -> Option<&PgType> {
    if let (element, 1) = array.ty.innermost() { Some(element) } else { None }
}

/// `value` as a `ty`, if it has that type apart from its modifiers. A `character` would lose its blanks with its length.
pub(super) fn conformed(value: Expr, ty: &PgType) -> Option<Expr> {
    if value.ty == *ty {
        return Some(value);
    }
    let is_alike = value.ty.without_modifiers() == *ty && !matches!(ty.innermost().0, PgType::Bpchar(_));
    is_alike.then(|| cast(value, ty, Coercion::Implicit))
}

fn cast(value: Expr, to: &PgType, coercion: Coercion) -> Expr {
    Expr::new(to.clone(), ExprKind::Cast(Box::new(value), coercion))
}
