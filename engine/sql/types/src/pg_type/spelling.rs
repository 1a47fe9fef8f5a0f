//! Type names as SQL spells them, read and written.

use super::{PgType, Precision, TYPES, TimeLimits, UserType};
use std::fmt;

impl PgType {
    /// Reads a type name as SQL spells it (`int`, `timestamptz`, `varchar(20)`, `numeric(10,2)`, `float8[]`).
    pub fn parse(name: &str) -> Option<PgType> {
        let name = name.trim();
        if let Some(element) = name.strip_suffix("[]") {
            return Some(PgType::Array(Box::new(PgType::parse(element)?)));
        }
        if let Some(own) = UserType::parse(name) {
            return Some(own.into());
        }
        if let Some(limited) = parse_limited(name) {
            return Some(limited);
        }
        let (base, modifiers) = match name.split_once('(') {
            Some((base, rest)) => (base.trim(), Some(rest.strip_suffix(')')?)),
            None => (name, None),
        };
        let modifier = |text: &str| text.trim().parse::<u32>().ok();
        // `_int4` is the catalog's name of an array.
        if let Some(element) = base.strip_prefix('_').filter(|_| modifiers.is_none()) {
            let element = PgType::named(element).filter(|ty| ty.array_oid() != 0)?;
            return Some(PgType::Array(Box::new(element)));
        }
        let plain = match base.to_ascii_lowercase().as_str() {
            "\"char\"" => PgType::Char,
            "int" => PgType::Int4,
            "float" | "double" => PgType::Float8,
            "decimal" => PgType::Numeric(None),
            "char" => PgType::Bpchar(Some(1)),
            "string" => PgType::Text,
            lower => TYPES.iter().find(|(_, facts)| facts.name == lower || facts.internal_name == lower)?.0.clone(),
        };
        Some(match (plain, modifiers) {
            (PgType::Varchar(_), Some(text)) => PgType::Varchar(Some(modifier(text)?)),
            (PgType::Bpchar(_), Some(text)) => PgType::Bpchar(Some(modifier(text)?)),
            (PgType::Bit(_), Some(text)) => PgType::Bit(Some(modifier(text)?)),
            (PgType::Varbit(_), Some(text)) => PgType::Varbit(Some(modifier(text)?)),
            (PgType::Numeric(_), Some(text)) => {
                let (precision, scale) = text.split_once(',').unwrap_or((text, "0"));
                PgType::Numeric(Some((u16::try_from(modifier(precision)?).ok()?, scale.trim().parse().ok()?)))
            }
            (ty, Some(_)) if ty.row().precision == Precision::BelowMax => return None,
            (ty, Some(text)) => ty.modified_by(&text.split(',').collect::<Vec<_>>()).ok()?,
            (ty, None) => ty,
        })
    }
}

/// `timestamp(3) with time zone`, `timestamptz(3)`, `interval day to second(2)`.
fn parse_limited(name: &str) -> Option<PgType> {
    let lower = name.to_ascii_lowercase();
    let (base, precision, zone) = match lower.split_once('(') {
        Some((base, rest)) => {
            let (digits, zone) = rest.split_once(')')?;
            (base.trim(), Some(digits.trim().parse::<u64>().ok()?), zone.trim())
        }
        None => (lower.as_str(), None, ""),
    };
    let precise = precision.map_or(TimeLimits::default(), TimeLimits::precision);
    if let Some(fields) = base.strip_prefix("interval").filter(|_| zone.is_empty()) {
        let fields = fields.trim();
        let limits = match fields.is_empty() {
            true => precise,
            false => TimeLimits { fields: Some(TimeLimits::fields_named(fields)?), ..precise },
        };
        return Some(PgType::Interval.limited(limits));
    }
    let mut types = TYPES.iter().filter(|(_, facts)| facts.precision != Precision::None);
    let (ty, _) = types.find(|(_, facts)| match zone {
        "" => facts.internal_name == base,
        _ => facts.name.split_once(' ') == Some((base, zone)),
    })?;
    Some(ty.clone().declared_with(precise))
}

/// `format_type` spelling: `character varying(20)`, `double precision[]`.
impl fmt::Display for PgType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // However many dimensions it has.
            PgType::Array(element) if matches!(**element, PgType::Array(_)) => write!(f, "{element}"),
            PgType::Array(element) => write!(f, "{element}[]"),
            PgType::Enum(ty) | PgType::UserRange(ty) | PgType::Row(ty) => f.write_str(&ty.name),
            PgType::Varchar(Some(n)) => write!(f, "character varying({n})"),
            PgType::Bpchar(Some(n)) => write!(f, "character({n})"),
            PgType::Bit(Some(n)) | PgType::Varbit(Some(n)) | PgType::Vector(Some(n)) => {
                write!(f, "{}({n})", self.row().name)
            }
            PgType::Geometry(Some(own @ 1..)) | PgType::Geography(Some(own)) => {
                write!(f, "{}({})", self.row().name, geometry::Modifier(*own))
            }
            PgType::Numeric(Some((precision, scale))) => write!(f, "numeric({precision},{scale})"),
            PgType::Limited(ty, limits) => {
                let name = ty.row().name;
                let (name, zone) = name.split_at(name.find(' ').unwrap_or(name.len()));
                f.write_str(name)?;
                if limits.fields.is_some() {
                    write!(f, " {}", limits.fields_name())?;
                }
                if let Some(digits) = limits.precision {
                    write!(f, "({digits})")?;
                }
                f.write_str(zone)
            }
            other => f.write_str(other.row().name),
        }
    }
}
