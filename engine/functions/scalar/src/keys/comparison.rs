//! How each type is compared, hashed and ordered.
//!
//! Arrow compares bytes. It tells `1.0` from `1`, and sorts an enum by its labels. Such a type has a *key*: a function whose
//! results Arrow compares as PostgreSQL compares the values. An operator compares the keys, and returns the values.
//!
//! Invariants
//! - [`Key::of`] is the only list of such types. `nested_keys` applies it to elements and fields, and within kernels.
//! - Continuous aggregates store keys of groups and of `count(DISTINCT …)`. A type must keep its key in every later version.

use super::canonical::CANONICAL;
use super::enumeration::ENUM_KEY;
use super::nested_keys::NESTED_KEY;
use crate::ranges::key_name;
use crate::text::padding::WITHOUT_BLANKS;
use crate::types::{NUMERIC, described};
use datafusion::common::ScalarValue;
use types::PgType;
use types::range::RangeType;

pub const NUMERIC_KEY: &str = "trim_scale";
pub const CITEXT_KEY: &str = "lower";
pub(crate) const GEOMETRY_KEY: &str = "geometry_key";
pub(crate) const GEOGRAPHY_KEY: &str = "geography_key";
pub(crate) const VECTOR_KEY: &str = "vector_key";
const INTERVAL_KEY: &str = "interval_key";

#[derive(Debug, Clone, Copy)]
pub struct Key {
    pub function: &'static str,
    /// Equal values are written alike, so they can be hashed and tested for equality without the key.
    pub orders_only: bool,
}

impl Key {
    /// A type that is stored as canonical text declares its key there. Any other must say here how it is compared.
    pub fn of(ty: &PgType) -> Option<Key> {
        use PgType::*;
        let always = |function| Some(Key { function, orders_only: false });
        let for_order = |function| Some(Key { function, orders_only: true });
        match ty {
            Numeric(_) if ty.arrow() == NUMERIC => always(NUMERIC_KEY),
            Interval => always(INTERVAL_KEY),
            Citext => always(CITEXT_KEY),
            Cube | Earth => always(types::pg_type::cube::CUBE_KEY),
            Geometry(_) => for_order(GEOMETRY_KEY),
            Geography(_) => for_order(GEOGRAPHY_KEY),
            Vector(_) => always(VECTOR_KEY),
            Jsonb => always("jsonb_key"),
            Bpchar(None) => always(WITHOUT_BLANKS),
            Enum(_) => for_order(ENUM_KEY),
            Row(_) => always(NESTED_KEY),
            Range(_) | UserRange(_) | Multirange(_) => match ty.ranges()? {
                range @ RangeType::Numeric => always(key_name(range)),
                range => for_order(key_name(range)),
            },
            Limited(ty, _) => Key::of(ty),
            Array(element) if *element.unlimited() == Interval => always(CANONICAL),
            Array(_) | Composite(_) if ty.innermost().1 > 1 || has_keyed_part(ty) => always(NESTED_KEY),
            Array(_) | Composite(_) | Int2Vector | OidVector => None,
            // DataFusion hashes `-0` as `0`, and `=` holds them equal. Other operators use `canonical`.
            Float4 | Float8 => None,
            Bool | Int2 | Int4 | Int8 | Numeric(_) | Date | Time | Timestamp | Timestamptz => None,
            Text | Varchar(_) | Bpchar(Some(_)) | Name | Char | Bytea | Refcursor | Unknown => None,
            Oid | Xid | Regclass | Regtype | Regproc | Regprocedure | Regnamespace | Regrole => None,
            Box2d | Json | Void | Record | State(_) | Polymorphic(_) => None,
            _ => for_order(ty.canonical_text().expect("each other type has an arm above").order_key?),
        }
    }

    /// For sorts and for `<`. Every array and row has one: a NULL within it is last, wherever a sort puts NULL itself.
    pub fn for_order(ty: &PgType) -> Option<Key> {
        match ty {
            PgType::Array(_) | PgType::Composite(_) => {
                Some(Key { function: NESTED_KEY, orders_only: !has_equality_key(ty) })
            }
            _ => Key::of(ty),
        }
    }

    /// For `min`, `max`, `first` and `last`, whose accumulators can order numbers, intervals and texts themselves.
    pub fn for_extremes(ty: &PgType) -> Option<Key> {
        Key::of(ty).filter(|key| ![NUMERIC_KEY, INTERVAL_KEY, CANONICAL, WITHOUT_BLANKS].contains(&key.function))
    }

    /// The function's second argument, if it has one.
    pub fn type_argument(self, ty: &PgType) -> Option<ScalarValue> {
        matches!(self.function, ENUM_KEY | NESTED_KEY).then(|| described(ty).into())
    }
}

/// Whether values of the type, or the elements of such arrays, can be equal although their bytes differ. Two operands may differ
/// in their modifiers, so those do not count.
pub fn has_equality_key(ty: &PgType) -> bool {
    use PgType::{Bpchar, Composite, Float4, Float8, Numeric};
    match ty.innermost().0 {
        Composite(_) | Numeric(_) | Bpchar(_) | Float4 | Float8 => true,
        element => Key::of(element).is_some_and(|key| !key.orders_only),
    }
}

fn has_keyed_part(ty: &PgType) -> bool {
    match ty.innermost().0 {
        PgType::Composite(fields) => fields.iter().any(|(_, ty)| has_keyed_part(ty)),
        ty => Key::of(ty).is_some(),
    }
}
