//! The scan of a table whose rows are to be changed (`RelationName::Target`). It has the addresses of the rows as further
//! columns, and may be narrowed to some values of a key. What is done with the addresses is the session's business.

use arrow::array::{Array, ArrayRef};
use arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::ScalarValue;
use datafusion::functions_aggregate::min_max::{MaxAccumulator, MinAccumulator};
use datafusion::logical_expr::{Accumulator, Expr, ident, lit};
use functions::keys::comparison::Key;
use proto::ColumnId;
use proto::data_node::FIELD_ID;
use types::PgType;

/// The columns of an address, in this order: `bigint`, never NULL. No column of a table can have such a name.
pub const ADDRESS: [(&str, ColumnId); 3] =
    [("\0chunk", ColumnId::CHUNK), ("\0part", ColumnId::PART), ("\0row", ColumnId::ROW)];

/// The further columns of a table that is read with its `ctid`.
pub const SYSTEM_COLUMNS: [(&str, types::PgType, ColumnId); 2] =
    [("ctid", types::PgType::Tid, ColumnId::CTID), ("\0tableoid", types::PgType::Oid, ColumnId::TABLE_OID)];

/// Values of one column that a target's scan is limited to.
#[derive(Debug, Clone)]
pub struct Narrowing {
    pub column: String,
    pub to: Values,
}

#[derive(Debug, Clone)]
pub enum Values {
    Among(Vec<ScalarValue>),
    /// Both included.
    Between(ScalarValue, ScalarValue),
}

impl Narrowing {
    /// What `values` can be equal to: themselves when they are few, else their range. `None` when that says nothing, or
    /// too little to be worth a look.
    pub fn to(column: &str, values: &ArrayRef, few: usize) -> Option<Narrowing> {
        let mut distinct: Vec<ScalarValue> = Vec::new();
        for row in 0..values.len() {
            let value = ScalarValue::try_from_array(values, row).ok()?;
            if !value.is_null() && !distinct.contains(&value) {
                distinct.push(value);
            }
            if distinct.len() > few {
                break;
            }
        }
        let to = match distinct.len() <= few {
            true => Values::Among(distinct),
            false => Values::Between(
                folded(MinAccumulator::try_new(values.data_type()).ok()?, values)?,
                folded(MaxAccumulator::try_new(values.data_type()).ok()?, values)?,
            ),
        };
        Some(Narrowing { column: column.to_owned(), to })
    }

    /// What covers both, which are about the same column.
    pub fn union(self, other: Narrowing, mut few: usize) -> Option<Narrowing> {
        let mut all = Vec::new();
        for to in [self.to, other.to] {
            match to {
                Values::Among(values) => all.extend(values),
                Values::Between(least, greatest) => {
                    all.extend([least, greatest]);
                    few = 0;
                }
            }
        }
        Narrowing::to(&self.column, &ScalarValue::iter_to_array(all).ok()?, few)
    }

    /// The condition on a scan with these columns; `None` when it would not be right for the column's type.
    pub(super) fn condition(&self, schema: &Schema) -> Option<Expr> {
        let field = schema.field_with_name(&self.column).ok().filter(|field| has_one_form(field))?;
        let column = ident(&self.column);
        let literal = |value: &ScalarValue| (value.data_type() == *field.data_type()).then(|| lit(value.clone()));
        Some(match &self.to {
            Values::Among(values) => column.in_list(values.iter().map(literal).collect::<Option<_>>()?, false),
            Values::Between(least, greatest) => column.between(literal(least)?, literal(greatest)?),
        })
    }
}

fn folded(mut into: impl Accumulator, values: &ArrayRef) -> Option<ScalarValue> {
    into.update_batch(std::slice::from_ref(values)).ok()?;
    into.evaluate().ok()
}

/// A column that every scan can produce.
pub(crate) fn system_field(name: &str, ty: &PgType, id: ColumnId) -> Field {
    let field = ty.field(name, false);
    let mut metadata = field.metadata().clone();
    metadata.insert(FIELD_ID.to_owned(), id.to_string());
    field.with_metadata(metadata)
}

/// Whether equal values of the column are equal to Arrow too. `1.5` and `1.50` are not, nor are `1 day` and `24:00:00`.
fn has_one_form(field: &Field) -> bool {
    match PgType::from_field(field).as_ref().map(PgType::unlimited) {
        Some(PgType::Numeric(_)) => matches!(field.data_type(), DataType::Decimal128(..)),
        Some(PgType::Float4 | PgType::Float8 | PgType::Array(_)) | None => false,
        Some(ty) => Key::of(ty).is_none_or(|key| key.orders_only),
    }
}
