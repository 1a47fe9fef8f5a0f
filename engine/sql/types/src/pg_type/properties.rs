//! What the other crates ask about a type: its facts, its modifiers and its parts.

use super::limits::PRECISION_MAX;
use super::{
    CanonicalBytes, CanonicalText, Category, Facts, PgType, Precision, RangeType, TYPES, TimeLimits, UserType,
    listed_facts,
};
use arrow::datatypes::DECIMAL128_MAX_PRECISION;

impl PgType {
    /// Every type but arrays, without modifiers.
    pub fn all() -> impl Iterator<Item = PgType> {
        TYPES.iter().map(|row| row.0.clone())
    }

    /// The built-in type that has this name in `pg_type`.
    pub fn named(internal_name: &str) -> Option<PgType> {
        TYPES.iter().find(|(_, facts)| facts.internal_name == internal_name).map(|(ty, _)| ty.clone())
    }

    /// `None` for arrays and user-defined types.
    fn facts(&self) -> Option<&'static Facts> {
        let plain = match self {
            PgType::Numeric(_) => &PgType::Numeric(None),
            PgType::Varchar(_) => &PgType::Varchar(None),
            PgType::Bpchar(_) => &PgType::Bpchar(None),
            PgType::Bit(_) => &PgType::Bit(None),
            PgType::Varbit(_) => &PgType::Varbit(None),
            PgType::Geometry(_) => &PgType::Geometry(None),
            PgType::Geography(_) => &PgType::Geography(None),
            PgType::Vector(_) => &PgType::Vector(None),
            PgType::Composite(_) => &PgType::Record,
            PgType::State(_) => &PgType::Bytea,
            other => other.unlimited(),
        };
        listed_facts(plain)
    }

    pub(super) fn row(&self) -> &'static Facts {
        self.facts().expect("every built-in type has a row")
    }

    pub fn category(&self) -> Category {
        match self {
            PgType::Array(_) => Category::Array,
            PgType::Enum(_) => Category::Enum,
            PgType::Row(_) => Category::Composite,
            PgType::Range(_) | PgType::UserRange(_) => Category::Range,
            scalar => scalar.row().category,
        }
    }

    /// `pg_type.typispreferred`.
    pub fn is_preferred(&self) -> bool {
        self.facts().is_some_and(|facts| facts.is_preferred)
    }

    /// Whether the nodes keep Bloom filters for an indexed column of this type.
    pub fn has_bloom_filters(&self) -> bool {
        matches!(self, PgType::Enum(_)) || self.facts().is_some_and(|facts| facts.has_bloom_filters)
    }

    /// Whether it may be declared with a number of decimals of seconds.
    pub fn has_precision(&self) -> bool {
        self.facts().is_some_and(|facts| facts.precision != Precision::None)
    }

    /// Its forms, if it is stored as canonical text.
    pub fn canonical_text(&self) -> Option<&'static CanonicalText> {
        self.facts()?.canonical_text
    }

    /// Its forms, if it is stored as bytes that are no `bytea`.
    pub fn canonical_bytes(&self) -> Option<&'static CanonicalBytes> {
        self.facts()?.canonical_bytes
    }

    pub fn oid(&self) -> u32 {
        match self {
            PgType::Array(element) => element.array_oid(),
            PgType::Enum(ty) | PgType::UserRange(ty) | PgType::Row(ty) => ty.oid,
            scalar => scalar.row().oid,
        }
    }

    pub fn from_oid(oid: u32) -> Option<PgType> {
        TYPES.iter().filter(|_| oid != 0).find_map(|(ty, facts)| match oid {
            o if o == facts.oid => Some(ty.clone()),
            o if o == facts.array_oid => Some(PgType::Array(Box::new(ty.clone()))),
            _ => None,
        })
    }

    /// The OID of the array type over this one; 0 when there is none.
    pub fn array_oid(&self) -> u32 {
        match self {
            // However many dimensions it has.
            PgType::Array(element) => element.array_oid(),
            PgType::Enum(ty) | PgType::UserRange(ty) | PgType::Row(ty) => ty.array_oid,
            scalar => scalar.row().array_oid,
        }
    }

    /// Whether it is an object identifier type such as `regclass`: an oid that is read and shown as a name.
    pub fn is_object(&self) -> bool {
        use PgType::{Regclass, Regnamespace, Regproc, Regprocedure, Regrole, Regtype};
        matches!(self, Regclass | Regtype | Regproc | Regprocedure | Regnamespace | Regrole)
    }

    #[inline]
    pub fn is_integer(&self) -> bool {
        matches!(self, PgType::Int2 | PgType::Int4 | PgType::Int8)
    }

    pub fn is_polymorphic(&self) -> bool {
        matches!(self, PgType::Polymorphic(_))
    }

    /// The type of the elements of `int2vector` or `oidvector`.
    pub fn vector_element(&self) -> Option<&'static PgType> {
        match self {
            PgType::Int2Vector => Some(&PgType::Int2),
            PgType::OidVector => Some(&PgType::Oid),
            _ => None,
        }
    }

    pub fn as_range(&self) -> Option<RangeType> {
        self.ranges().filter(|_| self.as_multirange().is_none())
    }

    pub fn as_multirange(&self) -> Option<RangeType> {
        match self {
            PgType::Multirange(range) => Some(*range),
            PgType::UserRange(own) if own.is_multirange => own.range,
            _ => None,
        }
    }

    /// The type of its ranges, if it is a range or a multirange.
    pub fn ranges(&self) -> Option<RangeType> {
        match self {
            PgType::Range(range) | PgType::Multirange(range) => Some(*range),
            PgType::UserRange(own) => own.range,
            _ => None,
        }
    }

    /// The multirange type of a range type, or the range type of a multirange type.
    pub fn counterpart(&self) -> Option<PgType> {
        match self {
            PgType::Range(range) => Some(PgType::Multirange(*range)),
            PgType::Multirange(range) => Some(PgType::Range(*range)),
            PgType::UserRange(own) => own.counterpart().map(PgType::from),
            _ => None,
        }
    }

    /// Whether it is the user-defined type with this oid, its multirange type, or an array of either.
    pub fn is_defined_by(&self, oid: u32) -> bool {
        self.innermost().0.as_user_type().is_some_and(|own| own.defining_oid() == oid)
    }

    /// Whether it has a length, to which an explicit cast cuts a value, and which any other cast checks.
    pub fn has_length(&self) -> bool {
        use PgType::{Bit, Bpchar, Varbit, Varchar};
        matches!(self, Varchar(Some(_)) | Bpchar(Some(_)) | Bit(Some(_)) | Varbit(Some(_)))
    }

    pub fn as_user_type(&self) -> Option<&UserType> {
        if let PgType::Enum(own) | PgType::UserRange(own) | PgType::Row(own) = self { Some(own) } else { None }
    }

    /// Whether it is a range of dates or timestamps, or an array of them. A session may show other texts than the column holds.
    pub fn has_time_ranges(&self) -> bool {
        self.innermost().0.ranges().is_some_and(RangeType::has_times)
    }

    /// Types that are text in Arrow only: each has texts of its own, and checks what it is given.
    pub fn has_own_text(&self) -> bool {
        matches!(self, PgType::Enum(_) | PgType::Row(_) | PgType::Json | PgType::Jsonb | PgType::Citext)
            || self.unlimited().canonical_text().is_some()
            || self.ranges().is_some()
    }

    /// The name that `parse` reads whoever asks: of a user's own type, all there is to it.
    pub fn spelled(&self) -> String {
        match self {
            PgType::Enum(ty) | PgType::UserRange(ty) | PgType::Row(ty) => ty.spelled(),
            PgType::Array(element) => format!("{}[]", element.spelled()),
            // PostGIS does not show this modifier, although it forbids Z.
            PgType::Geometry(Some(0)) => "geometry(Geometry)".to_owned(),
            other => other.to_string(),
        }
    }

    /// The same for SQL that we write ourselves.
    pub fn in_sql(&self) -> String {
        match self {
            PgType::Enum(ty) | PgType::UserRange(ty) | PgType::Row(ty) => {
                format!("\"{}\"", ty.spelled().replace('"', "\"\""))
            }
            PgType::Bit(None) => super::bits::ANY_LENGTH.to_owned(),
            PgType::Array(element) => format!("{}[]", element.in_sql()),
            other => other.to_string(),
        }
    }

    /// A `numeric` whose limits no Arrow decimal has: it is kept as one without limits, and each value is limited.
    pub fn is_wide(&self) -> bool {
        matches!(self, PgType::Numeric(Some((precision, scale)))
            if *precision > DECIMAL128_MAX_PRECISION.into() || !(0..=*precision as i16).contains(scale))
    }

    /// Without the limits of a type about time: what its values are, and how they are read and shown.
    pub fn unlimited(&self) -> &PgType {
        match self {
            PgType::Limited(ty, _) => ty,
            other => other,
        }
    }

    /// The type whose values are to be limited, if this one has limits, or its elements.
    pub fn without_limits(&self) -> Option<PgType> {
        match self {
            PgType::Limited(ty, _) => Some(*ty.clone()),
            ty if ty.is_wide() => Some(PgType::Numeric(None)),
            ty if ty.own_modifier().is_some() => Some(ty.with_own_modifier(None)),
            PgType::Array(element) => Some(PgType::Array(Box::new(element.without_limits()?))),
            _ => None,
        }
    }

    /// The type without a length, a precision or a scale, as parameters have it.
    pub fn without_modifiers(&self) -> PgType {
        match self.unlimited() {
            PgType::Varchar(_) => PgType::Varchar(None),
            PgType::Bpchar(_) => PgType::Bpchar(None),
            PgType::Bit(_) => PgType::Bit(None),
            PgType::Varbit(_) => PgType::Varbit(None),
            PgType::Numeric(_) => PgType::Numeric(None),
            PgType::Array(element) => PgType::Array(Box::new(element.without_modifiers())),
            other => other.with_own_modifier(None),
        }
    }

    /// The type that clients and tables see.
    pub fn external(&self) -> PgType {
        match self {
            PgType::Composite(_) => PgType::Record,
            PgType::State(_) => PgType::Bytea,
            PgType::Array(element) => PgType::Array(Box::new(element.external())),
            other => other.clone(),
        }
    }

    /// Whether it is a [`PgType::Composite`] or an array of them, which no table stores.
    pub fn has_fields(&self) -> bool {
        matches!(self.innermost().0, PgType::Composite(_))
    }

    /// The fields of a row, whether its type has a name or not.
    pub fn row_fields(&self) -> Option<&[(String, PgType)]> {
        match self {
            PgType::Composite(fields) => Some(fields),
            PgType::Row(own) => Some(own.attributes()),
            _ => None,
        }
    }

    /// With a [`PgType::Composite`] in the place of a [`PgType::Row`], also within an array. The fields stay as they are.
    pub fn unpacked(&self) -> PgType {
        match self {
            PgType::Row(own) => PgType::Composite(own.attributes().to_vec()),
            PgType::Array(element) => PgType::Array(Box::new(element.unpacked())),
            other => other.clone(),
        }
    }

    /// Whether some field at any depth is declared with a domain.
    pub fn has_domains(&self) -> bool {
        let PgType::Row(own) = self.innermost().0 else { return false };
        own.domains.iter().any(Option::is_some) || own.attributes().iter().any(|(_, ty)| ty.has_domains())
    }

    /// Whether the types are equal apart from modifiers, the names of fields and an enum's labels. A state is a `bytea` here.
    pub fn same_as(&self, other: &PgType) -> bool {
        match (self.unlimited(), other.unlimited()) {
            (PgType::Array(left), PgType::Array(right)) => left.same_as(right),
            (PgType::Enum(a), PgType::Enum(b))
            | (PgType::UserRange(a), PgType::UserRange(b))
            | (PgType::Row(a), PgType::Row(b)) => a.oid == b.oid,
            (PgType::Range(left), PgType::Range(right)) | (PgType::Multirange(left), PgType::Multirange(right)) => {
                left == right
            }
            (PgType::Composite(left), PgType::Composite(right)) => {
                left.len() == right.len() && left.iter().zip(right).all(|((_, left), (_, right))| left.same_as(right))
            }
            (PgType::Bytea | PgType::State(_), PgType::Bytea | PgType::State(_)) => true,
            (left, right) => std::mem::discriminant(left) == std::mem::discriminant(right),
        }
    }

    /// The type below all dimensions of an array, and how many there are.
    pub fn innermost(&self) -> (&PgType, usize) {
        match self {
            PgType::Array(element) => {
                let (innermost, dimensions) = element.innermost();
                (innermost, dimensions + 1)
            }
            other => (other, 0),
        }
    }

    /// With limits, where there are any.
    pub fn limited(self, limits: TimeLimits) -> PgType {
        match limits == TimeLimits::default() {
            true => self,
            false => PgType::Limited(Box::new(self), limits),
        }
    }

    /// The type that a declaration with these limits stands for.
    pub fn declared_with(self, limits: TimeLimits) -> PgType {
        let is_dropped = self.row().precision == Precision::BelowMax && limits.precision == Some(PRECISION_MAX);
        if is_dropped { self } else { self.limited(limits) }
    }

    /// `pg_attribute.atttypmod`.
    pub fn typmod(&self) -> i32 {
        match self {
            PgType::Varchar(Some(n)) | PgType::Bpchar(Some(n)) => *n as i32 + 4,
            PgType::Bit(Some(n)) | PgType::Varbit(Some(n)) => *n as i32,
            PgType::Numeric(Some((precision, scale))) => ((*precision as i32) << 16 | (*scale as i32 & 0x7ff)) + 4,
            // PostgreSQL has no such modifier. With it `format_type` shows all dimensions, and a dump keeps them.
            PgType::Array(element) if matches!(**element, PgType::Array(_)) && element.typmod() < 0 => {
                element.typmod() - 1
            }
            PgType::Array(element) => element.typmod(),
            PgType::Limited(ty, limits) => match **ty {
                PgType::Interval => limits.interval_modifier(),
                _ => limits.precision.map_or(-1, i32::from),
            },
            other => other.own_modifier().map_or(-1, u32::cast_signed),
        }
    }

    /// `pg_type.typlen`; -1 for a variable length.
    #[expect(clippy::len_without_is_empty, reason = "the width of a type, not of a collection")]
    pub fn len(&self) -> i16 {
        match self {
            PgType::Array(_) | PgType::UserRange(_) | PgType::Row(_) => -1,
            PgType::Enum(_) => 4,
            scalar => scalar.row().len,
        }
    }

    /// `pg_type.typname`: `int4`, `_int4`.
    pub fn internal_name(&self) -> String {
        match self {
            PgType::Array(element) if matches!(**element, PgType::Array(_)) => element.internal_name(),
            PgType::Array(element) => format!("_{}", element.internal_name()),
            PgType::Enum(ty) | PgType::UserRange(ty) | PgType::Row(ty) => ty.name.clone(),
            scalar => scalar.row().internal_name.to_owned(),
        }
    }
}
