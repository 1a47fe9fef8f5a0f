//! Which changes of a column's type leave its stored values as they are.

use super::{PgType, TimeLimits};

/// The formats up to 3 stored a `numeric` without limits in these decimals, so a node drops their trailing zeros.
const FORMER_NUMERIC: (u16, i16) = (38, 16);

impl PgType {
    /// Whether each value of the `old` type is one of this type, and a node reads it as such from what it has stored.
    pub fn holds(&self, old: &PgType) -> bool {
        use PgType::{Array, Citext, Enum, Numeric, Text, Varbit, Varchar};
        match (self, old) {
            _ if self == old => true,
            (Enum(new), Enum(old)) => new.oid == old.oid && old.labels.iter().all(|label| new.labels.contains(label)),
            (Array(new), Array(old)) => new.holds(old),
            (Text | Varchar(None) | Citext, Text | Varchar(_) | Citext) | (Varbit(None), Varbit(_)) => true,
            (Varchar(Some(new)), Varchar(Some(old))) | (Varbit(Some(new)), Varbit(Some(old))) => new >= old,
            (Numeric(new), Numeric(Some(limits))) => {
                let is_wider = new.is_none_or(|(precision, scale)| precision >= limits.0 && scale == limits.1);
                let is_decimal = new.is_some() && !self.is_wide();
                is_wider && if is_decimal { !old.is_wide() } else { *limits != FORMER_NUMERIC }
            }
            _ => self.unlimited() == old.unlimited() && self.time_limits().allow_all_of(old.time_limits()),
        }
    }

    /// As [`PgType::holds`], where local time is UTC, so that both kinds of timestamps count the same microseconds.
    pub fn holds_in_utc(&self, old: &PgType) -> bool {
        let is_timestamp = |ty: &PgType| matches!(ty.unlimited(), PgType::Timestamp | PgType::Timestamptz);
        self.holds(old) || is_timestamp(self) && is_timestamp(old) && self.time_limits().allow_all_of(old.time_limits())
    }

    fn time_limits(&self) -> TimeLimits {
        if let PgType::Limited(_, limits) = self { *limits } else { TimeLimits::default() }
    }
}
