//! A compiled [`IndexRecipe`]. The store calls it for the rows of a segment, and searches call it for their constants.
//!
//! The key of a sorted value is found by lowering `value < other`. So it is what queries compare, whatever the type.

use super::matching::{Inputs, are_alike, is_numeric};
use super::terms::Terms;
use crate::conditions::Expr;
use crate::fragment::comparisons::constant;
use crate::parameter::metadata_of;
use crate::store::ScanColumn;
use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, new_null_array};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::physical_expr::expressions::{BinaryExpr, Literal};
use definitions::{IndexRecipe, RecipeForm, Settings};
use functions::rows::reshaped;
use lowering::{Evaluator, Surroundings};
use parking_lot::Mutex;
use proto::budget::allowance::Allowance;
use proto::{ColumnId, Error, KeyMaker, KeyPart, SqlState};
use semantics::plans::replace_up;
use std::cell::Cell;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, LazyLock};
use tree::{Column, ColumnRef, Comparison, ExprKind};
use types::numeric::{Numbers, Numeric};
use types::{Collator, TimeZone};

/// With more compiled recipes, a process forgets them all.
const COMPILED_MAX: usize = 4096;
/// What the functions of a recipe may make for one batch of rows.
const BYTES_MAX: usize = 256 << 20;
/// They are interrupted after so many checks, which come at most every 20 ms. A store that closes waits for the batch.
const CHECKS_MAX: u32 = 500;

thread_local! {
    /// How often this thread's latest [`guarded`] work has been checked.
    static CHECKS_COUNT: Cell<u32> = const { Cell::new(0) };
}

pub(crate) struct Recipe {
    pub part: KeyPart,
    /// The item of the index.
    pub(super) value: Expr,
    pub(super) form: Form,
    columns: Vec<ScanColumn>,
    /// After `columns`, it may have one for the other operand of a comparison.
    schema: SchemaRef,
    zone_rules: Option<u64>,
}

pub(super) enum Form {
    Sorted(Key),
    Terms(Terms),
}

pub(super) struct Key {
    of_value: Expr,
    /// It reads only the last column.
    of_other: Expr,
    data_type: DataType,
    /// Only the weights of a text are kept, so values that differ may have equal keys.
    is_collated: bool,
}

/// What computes the values or the terms of a recipe. `None` if this process cannot.
pub fn key_maker(recipe: &str) -> Option<Arc<dyn KeyMaker>> {
    Some(Recipe::compiled(recipe)? as Arc<dyn KeyMaker>)
}

impl Recipe {
    /// `None` also if this process has other rules of time zones than the recipe.
    pub(super) fn of(text: &str) -> Option<Arc<Recipe>> {
        Recipe::compiled(text).filter(|recipe| recipe.has_its_zones())
    }

    fn compiled(text: &str) -> Option<Arc<Recipe>> {
        type Compiled = HashMap<String, Option<Arc<Recipe>>, foldhash::fast::FixedState>;
        static COMPILED: LazyLock<Mutex<Compiled>> = LazyLock::new(Mutex::default);
        if let Some(known) = COMPILED.lock().get(text) {
            return known.clone();
        }
        let recipe = guarded(|| Recipe::compile(text)).map(Arc::new);
        let mut compiled = COMPILED.lock();
        if compiled.len() >= COMPILED_MAX {
            compiled.clear();
        }
        compiled.insert(text.to_owned(), recipe.clone());
        recipe
    }

    fn compile(text: &str) -> Option<Recipe> {
        let IndexRecipe { value: stored, types, form, zone_rules } = IndexRecipe::parse(text)?;
        let ids = stored.columns().iter().map(|column| column.id).collect::<Vec<_>>();
        let input = |at: usize, ty| Column { id: ColumnRef(at as u32), name: String::new(), ty };
        let mut inputs = types.into_iter().enumerate().map(|(at, ty)| input(at, ty)).collect::<Vec<_>>();
        (inputs.len() == ids.len()).then_some(())?;
        let place = |id: ColumnId| ids.iter().position(|own| *own == id).expect("it is one of its own columns");
        let mut exprs = vec![stored.over(&|column| inputs[place(column.id)].read()).ok()?];
        if let RecipeForm::Sorted(collation) = &form {
            let other = input(inputs.len(), exprs[0].ty.clone());
            let [left, right] = [exprs[0].clone(), other.read()].map(|mut operand| {
                collation.iter().for_each(|own| operand.apply_collation(tree::COLLATION_KEY, own.name()));
                Box::new(operand)
            });
            exprs.push(tree::Expr::condition(ExprKind::Compare { left, op: Comparison::Lt, right }));
            inputs.push(other);
        }

        let settings = Settings::default();
        let ready = Evaluator::new(&exprs, &inputs, &settings).ok()?.ready(&Surroundings::alone(&settings)).ok()?;
        let (lowered, schema) = ready.into_parts();
        (schema.fields().len() == inputs.len()).then_some(())?;
        let lowered = lowered.into_iter().map(with_folded_constants).collect::<Option<Vec<_>>>()?;
        let fields = ids.iter().zip(schema.fields());
        let columns = fields.map(|(id, field)| ScanColumn { id: *id, field: field.as_ref().clone(), missing: None });
        let columns = columns.collect::<Vec<_>>();
        let own = Inputs { columns: &columns, schema: &schema };
        let (part, form) = match form {
            RecipeForm::Sorted(collation) => {
                let less = lowered.get(1)?.downcast_ref::<BinaryExpr>()?;
                let [of_value, of_other] = [less.left(), less.right()].map(|key| Arc::clone(own.bare(key)));
                let data_type = of_value.data_type(&schema).ok().filter(|ty| !ty.is_nested())?;
                let is_collated = collation.is_some() && data_type == DataType::Utf8;
                (KeyPart::Value(text.into()), Form::Sorted(Key { of_value, of_other, data_type, is_collated }))
            }
            other => (KeyPart::Terms(text.into()), Form::Terms(Terms::of(&other)?)),
        };
        let value = Arc::clone(own.bare(&lowered[0]));
        Some(Recipe { part, value, form, columns, schema, zone_rules })
    }

    pub(super) fn inputs(&self) -> Inputs<'_> {
        Inputs { columns: &self.columns, schema: &self.schema }
    }

    /// Whether `other` is the item of the index.
    pub(super) fn is_value(&self, other: &Expr, scanned: Inputs<'_>) -> bool {
        self.inputs().is_same(&self.value, scanned.bare(other), scanned)
    }

    /// Whether `other` is the key that it sorts by, and constants of this type can be [`Recipe::kept`].
    pub(super) fn is_key(&self, other: &Expr, constants: &DataType, scanned: Inputs<'_>) -> bool {
        let Form::Sorted(key) = &self.form else { return false };
        are_alike(&key.data_type, constants) && self.inputs().is_same(&key.of_value, scanned.bare(other), scanned)
    }

    /// Whether it sorts by the item itself.
    pub(super) fn has_no_key(&self) -> bool {
        matches!(&self.form, Form::Sorted(key) if self.is_value(&key.of_value, self.inputs()))
    }

    /// Whether rows with equal keys may still be in some order.
    pub fn is_collated(&self) -> bool {
        matches!(&self.form, Form::Sorted(key) if key.is_collated)
    }

    /// Keys as the index has them. Numbers lose their scale, and the keys of a collation all but their weights.
    pub fn kept(&self, keys: &ArrayRef) -> Option<ArrayRef> {
        let kept = if self.is_collated() {
            let keys = keys.as_string_opt::<i32>()?.iter();
            keys.map(|key| key.map_or(Some(None), |key| Collator::weights_of(key).map(Some)))
                .collect::<Option<Vec<_>>>()
        } else if is_numeric(keys.data_type()) {
            let numbers = Numbers::new(keys).ok()?;
            let bytes = |number: Numeric| {
                let mut bytes = Vec::new();
                number.trimmed().write_key(&mut bytes);
                bytes
            };
            (0..keys.len()).map(|row| Some(numbers.get(row).ok()?.map(bytes))).collect()
        } else {
            return Some(Arc::clone(keys));
        };
        Some(Arc::new(BinaryArray::from_iter(kept?)))
    }

    /// The keys of constants that the item itself is compared with.
    pub(super) fn keys_of(&self, constants: &ArrayRef) -> Option<ArrayRef> {
        let (Form::Sorted(key), Some(other)) = (&self.form, self.schema.fields().last()) else { return None };
        other.data_type().equals_datatype(constants.data_type()).then_some(())?;
        let mut columns =
            self.columns.iter().map(|it| new_null_array(it.field.data_type(), constants.len())).collect::<Vec<_>>();
        columns.push(Arc::clone(constants));
        self.evaluated(&key.of_other, &columns).filter(|keys| are_alike(&key.data_type, keys.data_type()))
    }

    /// Those `columns` that are missing at the end are NULL.
    fn evaluated(&self, expr: &Expr, columns: &[ArrayRef]) -> Option<ArrayRef> {
        let rows_count = columns.first()?.len();
        let all = self.schema.fields().iter().enumerate().map(|(at, field)| match columns.get(at) {
            Some(column) => reshaped(column, field.data_type()).ok(),
            None => Some(new_null_array(field.data_type(), rows_count)),
        });
        let batch = proto::batch_of(Arc::clone(&self.schema), all.collect::<Option<_>>()?, rows_count).ok()?;
        expr.evaluate(&batch).ok()?.into_array(rows_count).ok()
    }

    fn has_its_zones(&self) -> bool {
        self.zone_rules.is_none_or(|digest| digest == TimeZone::digest())
    }
}

impl fmt::Debug for Recipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Recipe({})", self.value)
    }
}

impl KeyMaker for Recipe {
    /// Any release may correct a function, or bring other tables of Unicode and ICU.
    fn version(&self) -> String {
        format!("{} {:?}", env!("CARGO_PKG_VERSION"), char::UNICODE_VERSION)
    }

    fn columns(&self) -> Vec<(ColumnId, DataType)> {
        self.columns.iter().map(|column| (column.id, column.field.data_type().clone())).collect()
    }

    fn values(&self, columns: &[ArrayRef]) -> Option<ArrayRef> {
        let compute = || match &self.form {
            Form::Sorted(key) => self.kept(&self.evaluated(&key.of_value, columns)?),
            Form::Terms(terms) => terms.of_values(&self.evaluated(&self.value, columns)?),
        };
        guarded(compute).filter(|_| self.has_its_zones())
    }
}

/// `None` also if the work panics, or takes too much memory or time. It may run on a thread of the store, which a panic would stop.
fn guarded<T>(work: impl FnOnce() -> Option<T>) -> Option<T> {
    CHECKS_COUNT.set(0);
    let check = || match CHECKS_COUNT.replace(CHECKS_COUNT.get() + 1) < CHECKS_MAX {
        true => Ok(()),
        false => Err(Error::new(SqlState::QUERY_CANCELED, "the expression of an index takes too long")),
    };
    Allowance { bytes_max: BYTES_MAX, check }.run(work).ok()?
}

/// The optimizer computes the parts of a query that read no column, and the evaluator does not.
fn with_folded_constants(expr: Expr) -> Option<Expr> {
    let folded = replace_up(expr, |part| {
        let operands = part.children();
        let is_constant = !operands.is_empty() && operands.iter().all(|operand| operand.is::<Literal>());
        let Some(value) = is_constant.then(|| constant(part)).flatten() else { return Ok(None) };
        let field = part.return_field(&Schema::empty())?;
        Ok(Some(Arc::new(Literal::new_with_metadata(value, metadata_of(&field))) as Expr))
    });
    folded.ok()
}
