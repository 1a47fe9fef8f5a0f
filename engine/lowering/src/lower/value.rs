//! A lowered expression together with its field.
//!
//! DataFusion walks a whole expression each time it is asked for its type. A [`Value`] keeps the answer, so that lowering
//! takes time in proportion to the size of a statement.

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{Cast, Placeholder};
use datafusion::logical_expr::{Expr, ExprSchemable, lit};
use functions::internal::column_type::{COLUMN_TYPE, tells};
use functions::text::padding::{WITH_BLANKS, WITHOUT_BLANKS};
use functions::types::{Class, as_records, class};
use functions::{ScalarKind, call};
use proto::budget::allowance;
use semantics::plans::size::expr_bytes;
use semantics::registry::FUNCTIONS;
use std::sync::Arc;
use types::{PG_TYPE, PgType};

#[derive(Debug)]
pub(crate) struct Value {
    pub expr: Expr,
    /// The Arrow type and the PostgreSQL type that DataFusion computes for `expr`. Its name means nothing.
    pub field: FieldRef,
}

/// An operation may copy an operand many times before its result is counted.
impl Clone for Value {
    fn clone(&self) -> Value {
        allowance::count(expr_bytes(&self.expr).unwrap_or(0));
        Value { expr: self.expr.clone(), field: Arc::clone(&self.field) }
    }
}

impl Value {
    /// Asks DataFusion for the field, which walks all of `expr`.
    pub fn new(expr: Expr, schema: &DFSchema) -> Result<Value> {
        let (_, field) = expr.to_field(schema)?;
        Ok(Value { expr, field })
    }

    /// An expression whose Arrow type the caller knows, and which names no PostgreSQL type.
    pub fn of_type(expr: Expr, ty: DataType) -> Value {
        Value { expr, field: Arc::new(Field::new("", ty, true)) }
    }

    pub fn condition(expr: Expr) -> Value {
        Value::of_type(expr, DataType::Boolean)
    }

    pub fn literal(value: impl Into<ScalarValue>) -> Value {
        let value = value.into();
        let field = Arc::new(Field::new("", value.data_type(), value.is_null()));
        Value { expr: Expr::Literal(value, None), field }
    }

    pub fn null(ty: &PgType) -> Result<Value> {
        Ok(Value::literal(ScalarValue::try_from(&ty.arrow())?).typed(ty))
    }

    /// A call of a registered function. Its field is found without a walk through the arguments.
    pub fn call(name: &str, args: Vec<Value>) -> Result<Value> {
        let function = FUNCTIONS.scalar(name).expect("functions called by the planner are registered");
        let stand_in = |arg: &Value| match &arg.expr {
            Expr::Literal(..) => arg.expr.clone(),
            _ => Expr::Placeholder(Placeholder::new_with_field(String::new(), Some(Arc::clone(&arg.field)))),
        };
        let (_, field) = function.call(args.iter().map(stand_in).collect()).to_field(&DFSchema::empty())?;
        Ok(Value { expr: function.call(args.into_iter().map(|arg| arg.expr).collect()), field })
    }

    /// Arrow's own cast. The result does not inherit the PostgreSQL type of its operand.
    pub fn arrow_cast(self, to: &DataType) -> Value {
        // A cast to a field without a name passes its operand's metadata on.
        let name = if self.field.metadata().contains_key(PG_TYPE) { "cast" } else { "" };
        let field = Arc::new(Field::new(name, to.clone(), true));
        Value { expr: Expr::Cast(Cast::new_from_field(Box::new(self.expr), Arc::clone(&field))), field }
    }

    pub fn data_type(&self) -> &DataType {
        self.field.data_type()
    }

    pub fn as_literal(&self) -> Option<&ScalarValue> {
        self.expr.as_literal()
    }

    pub fn is_null_literal(&self) -> bool {
        self.as_literal().is_some_and(ScalarValue::is_null)
    }

    /// Makes the field tell `ty`, where it would tell another type that matters. The values do not change, but a
    /// `character` may have to be held in its other form.
    pub fn typed(mut self, ty: &PgType) -> Value {
        if as_records(self.data_type()).is_some() || !holds(self.data_type(), ty) {
            return self;
        }
        // The optimizer turns `coalesce` into a CASE, which has no metadata.
        let told = match &self.expr {
            Expr::ScalarFunction(call) if ScalarKind::of(&call.func) == ScalarKind::Coalesce => {
                PgType::from_arrow(self.data_type())
            }
            _ => PgType::from_field(&self.field),
        };
        match told {
            Some(told) if tells(&told, ty) => return self,
            Some(told) if matches!(ty.innermost().0, PgType::Bpchar(_)) => self = self.with_blanks_of(&told, ty),
            _ => {}
        }
        if let PgType::Array(_) = ty {
            let list = with_element(self.data_type(), ty.innermost().0);
            return self.arrow_cast(&list);
        }
        let field = Arc::new(tagged("", self.data_type(), ty));
        let expr = match self.untagged() {
            Expr::Literal(value, _) => {
                let metadata = FieldMetadata::from(field.metadata().clone());
                Expr::Literal(value, (!metadata.is_empty()).then_some(metadata))
            }
            expr => call(COLUMN_TYPE, vec![expr, lit(field.metadata().get(PG_TYPE).cloned().unwrap_or_default())]),
        };
        Value { expr, field }
    }

    /// Adds or removes the trailing blanks of a `character` of the type `from`, or of an array of them, that becomes a `to`.
    pub fn with_blanks_of(self, from: &PgType, to: &PgType) -> Value {
        let arrow = if self.data_type().is_string() { DataType::Utf8 } else { self.data_type().clone() };
        let expr = match (from.innermost().0, to.innermost().0) {
            (PgType::Bpchar(Some(length)), PgType::Bpchar(None) | PgType::Unknown) => {
                call(WITH_BLANKS, vec![self.untagged(), lit(*length)])
            }
            (PgType::Bpchar(None), to) if !matches!(to, PgType::Bpchar(None) | PgType::Unknown) => {
                match self.untagged() {
                    Expr::Literal(ScalarValue::Utf8(text), _) => {
                        return Value::literal(text.as_deref().map(|text| text.trim_end_matches(' ')));
                    }
                    Expr::ScalarFunction(done) if ScalarKind::of(&done.func) == ScalarKind::WithoutBlanks => {
                        Expr::ScalarFunction(done)
                    }
                    texts => call(WITHOUT_BLANKS, vec![texts]),
                }
            }
            _ => return self,
        };
        Value::of_type(expr, arrow)
    }

    /// The expression without the call that [`Value::typed`] has put around it, for places where only the values count.
    pub fn untagged(self) -> Expr {
        match self.expr {
            Expr::ScalarFunction(mut call) if ScalarKind::of(&call.func) == ScalarKind::ColumnType => {
                call.args.swap_remove(0)
            }
            expr => expr,
        }
    }
}

/// Whether lowering may keep values of `ty` in this Arrow type. An array's number of dimensions is not compared.
pub(super) fn holds(arrow: &DataType, ty: &PgType) -> bool {
    match (arrow, ty) {
        (DataType::List(item), PgType::Array(_)) => match item.data_type() {
            inner @ DataType::List(_) => holds(inner, ty),
            element => holds(element, ty.innermost().0),
        },
        (DataType::Struct(_), PgType::Composite(_)) => true,
        (DataType::List(_), PgType::Int2Vector | PgType::OidVector) => true,
        (DataType::Utf8View | DataType::LargeUtf8, _) => ty.arrow() == DataType::Utf8,
        (_, PgType::Numeric(_)) => class(arrow) == Class::Numeric,
        _ => *arrow == ty.arrow(),
    }
}

/// A field that names `ty`, unless its Arrow type says enough.
fn tagged(name: &str, arrow: &DataType, ty: &PgType) -> Field {
    let field = Field::new(name, arrow.clone(), true);
    match PgType::from_arrow(arrow).is_some_and(|own| tells(&own, ty)) {
        true => field,
        false => field.with_metadata([(PG_TYPE, ty.spelled())]),
    }
}

/// The type of a list whose innermost items are of the type `element`.
fn with_element(list: &DataType, element: &PgType) -> DataType {
    let DataType::List(item) = list else { return list.clone() };
    DataType::List(Arc::new(match item.data_type() {
        inner @ DataType::List(_) => Field::new_list_field(with_element(inner, element), true),
        arrow => tagged(Field::LIST_FIELD_DEFAULT_NAME, arrow, element),
    }))
}
