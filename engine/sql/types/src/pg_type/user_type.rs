//! The types that `CREATE TYPE` makes: enums, which are texts out of a list in the order of the list, ranges with their
//! multiranges, and composite types. A value of a domain has its base type, so a domain is only referred to.

use super::{PgType, RangeType};
use proto::{Error, Result, SqlState};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UserType {
    pub oid: u32,
    /// Of its array type.
    pub array_oid: u32,
    pub name: String,
    /// Only an enum has any.
    pub labels: Vec<String>,
    /// Only a range type and a multirange type have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range: Option<RangeType>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_multirange: bool,
    /// A range type and its multirange type name each other. Before format 21, a range type has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partner: Option<Box<Partner>>,
    /// Only a composite type has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields: Option<Vec<(String, PgType)>>,
    /// One for each field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub domains: Vec<Option<DomainRef>>,
    /// How many fields the oldest stored values have, if fields were added since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fields_min: Option<usize>,
}

/// The parts of a [`UserType`] in which a range type and its multirange type differ.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Partner {
    pub oid: u32,
    pub array_oid: u32,
    pub name: String,
}

/// A domain as the declared type of a column, a field, an argument or a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DomainRef {
    pub oid: u32,
    /// Those of an array of the domain; 0 for the domain itself.
    pub dimensions: usize,
}

impl DomainRef {
    /// The type of the values, given the domain's base type.
    pub fn over(self, base: &PgType) -> PgType {
        (0..self.dimensions).fold(base.clone(), |ty, _| PgType::Array(Box::new(ty)))
    }

    /// That of the domain, or of its array type.
    pub fn type_oid(self) -> u32 {
        if self.dimensions == 0 { self.oid } else { derived_array_oid(self.oid) }
    }
}

/// The catalog gives out only oids below this bit.
const ARRAY_BIT: u32 = 1 << 29;
/// Each level of rows doubles the quotes in a value's text.
const DEPTH_MAX: usize = 10;
/// A type has a copy of the type of each field.
const PARTS_MAX: usize = 10_000;

/// The oid of the array type of a domain, or of a table's row type, which has the table's oid.
pub fn derived_array_oid(element: u32) -> u32 {
    element | ARRAY_BIT
}

/// The inverse of [`derived_array_oid`].
pub fn element_of_derived(oid: u32) -> Option<u32> {
    (oid / ARRAY_BIT == 1).then_some(oid % ARRAY_BIT)
}

/// What the spelling of an enum begins with. A NUL ends a string on the wire, so no client can send one.
const MARK: &str = "\0enum\0";
const RANGE_MARK: &str = "\0range\0";
/// JSON follows it. Types with a partner are spelled so too.
const ROW_MARK: &str = "\0row\0";

impl From<UserType> for PgType {
    fn from(own: UserType) -> PgType {
        match (&own.fields, own.range) {
            (Some(_), _) => PgType::Row(Box::new(own)),
            (None, Some(_)) => PgType::UserRange(Box::new(own)),
            (None, None) => PgType::Enum(Box::new(own)),
        }
    }
}

impl UserType {
    /// Empty unless it is a composite type.
    pub fn attributes(&self) -> &[(String, PgType)] {
        self.fields.as_deref().unwrap_or_default()
    }

    pub fn domain_of(&self, position: usize) -> Option<DomainRef> {
        self.domains.get(position).copied().flatten()
    }

    /// The multirange type of a range type, or the range type of a multirange type.
    pub fn counterpart(&self) -> Option<UserType> {
        let Partner { oid, array_oid, name } = self.partner.as_deref()?.clone();
        let partner = Some(Box::new(Partner { oid: self.oid, array_oid: self.array_oid, name: self.name.clone() }));
        let (range, is_multirange) = (self.range, !self.is_multirange);
        Some(UserType { oid, array_oid, name, range, is_multirange, partner, ..UserType::default() })
    }

    /// The type on which its users depend. A multirange type is a part of its range type, as an array type is of its element.
    pub fn defining_oid(&self) -> u32 {
        self.partner.as_ref().filter(|_| self.is_multirange).map_or(self.oid, |range| range.oid)
    }

    /// Whether it is the row type of a table or a view.
    pub fn is_of_relation(&self) -> bool {
        self.array_oid == derived_array_oid(self.oid)
    }

    /// Whether each value of an earlier version of the composite type is one of this version too.
    pub fn extends(&self, earlier: &UserType) -> bool {
        let (old, new) = (earlier.attributes(), self.attributes());
        let is_kept = |old: &PgType, new: &PgType| old.same_as(new) && old.typmod() == new.typmod();
        (self.fields_min.unwrap_or(new.len())..=new.len()).contains(&old.len())
            && self.domains.starts_with(&earlier.domains)
            && old.iter().zip(new).all(|((_, old), (_, new))| is_kept(old, new))
    }

    /// # Errors
    /// `42P16` if the composite type contains itself, `54000` if it is too large, and `0A000` for a field that it cannot hold.
    pub fn check_fields(&self) -> Result<()> {
        let (name, mut parts_count) = (&self.name, 0);
        let mut pending = self.attributes().iter().map(|(_, ty)| (ty, 1)).collect::<Vec<_>>();
        while let Some((ty, depth)) = pending.pop() {
            parts_count += 1;
            match ty {
                _ if depth > DEPTH_MAX || parts_count > PARTS_MAX => {
                    let text = format!("type {name} has more than {DEPTH_MAX} levels or {PARTS_MAX} fields");
                    return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
                }
                PgType::Row(own) if own.oid == self.oid => {
                    let text = format!("composite type {name} cannot be made a member of itself");
                    return Err(Error::new(SqlState::INVALID_TABLE_DEFINITION, text));
                }
                PgType::Row(own) => pending.extend(own.attributes().iter().map(|(_, ty)| (ty, depth + 1))),
                PgType::Array(element) => pending.push((&**element, depth + 1)),
                // Only a plan can look up the name of an object.
                ty if ty.is_object() || matches!(ty, PgType::Record | PgType::Composite(_)) => {
                    return Err(Error::unsupported(format!("a field of type {ty} in the composite type {name}"))
                        .hint("Declare the field as text or oid."));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The type with all that belongs to it, as one name: for the metadata of fields and for SQL that we write.
    pub fn spelled(&self) -> String {
        if self.fields.is_some() || self.partner.is_some() {
            return format!("{ROW_MARK}{}", serde_json::to_string(self).expect("types are plain data"));
        }
        if let Some(range) = self.range {
            return format!("{RANGE_MARK}{}\0{}\0{}\0{}\0", self.oid, self.array_oid, self.name, range.code());
        }
        let labels = self.labels.iter().map(|label| format!("{label}\0")).collect::<String>();
        format!("{MARK}{}\0{}\0{}\0{labels}", self.oid, self.array_oid, self.name)
    }

    pub fn parse(spelled: &str) -> Option<UserType> {
        if let Some(json) = spelled.strip_prefix(ROW_MARK) {
            return serde_json::from_str(json).ok();
        }
        let of_range = spelled.strip_prefix(RANGE_MARK);
        let mut parts = spelled.strip_prefix(MARK).or(of_range)?.strip_suffix('\0')?.split('\0');
        let (oid, array_oid) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let name = parts.next()?.to_owned();
        let range = if of_range.is_some() { Some(RangeType::from_code(parts.next()?.parse().ok()?)?) } else { None };
        Some(UserType {
            oid,
            array_oid,
            name,
            labels: parts.map(str::to_owned).collect(),
            range,
            ..UserType::default()
        })
    }

    /// SQL as a client may see it: with the names alone.
    pub fn shown(sql: &str) -> Cow<'_, str> {
        let Some((before, rest)) = sql.split_once(&format!("\"{MARK}")) else { return Cow::Borrowed(sql) };
        let Some((spelled, after)) = rest.split_once("\0\"") else { return Cow::Borrowed(sql) };
        let name = spelled.split('\0').nth(2).unwrap_or_default();
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        let name = if name.chars().all(is_plain) { name.to_owned() } else { format!("\"{name}\"") };
        Cow::Owned(format!("{before}{name}{}", UserType::shown(after)))
    }

    /// Where the label stands.
    ///
    /// # Errors
    /// `22P02` when it is none of them.
    pub fn place(&self, label: &str) -> Result<usize> {
        self.labels.iter().position(|own| own == label).ok_or_else(|| {
            let text = format!("invalid input value for enum {}: \"{label}\"", self.name);
            Error::new(SqlState::INVALID_TEXT_REPRESENTATION, text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_is_all_there_in_its_spelling() {
        for labels in [&["ok", "not ok", "a\"b[]"][..], &[""], &[]] {
            let labels = labels.iter().map(|label| (*label).to_owned()).collect();
            let own =
                UserType { oid: 16_400, array_oid: 16_401, name: "My state".to_owned(), labels, ..UserType::default() };
            assert_eq!(UserType::parse(&own.spelled()).as_ref(), Some(&own));
            let sql = format!("'x'::\"{0}\" = ANY ('{{}}'::\"{0}\"[])", own.spelled().replace('"', "\"\""));
            assert_eq!(UserType::shown(&sql), "'x'::\"My state\" = ANY ('{}'::\"My state\"[])");
            for ty in [PgType::Enum(Box::new(own.clone())), PgType::Array(Box::new(PgType::Enum(Box::new(own))))] {
                assert_eq!(PgType::from_field(&ty.field("c", true)).as_ref(), Some(&ty));
                assert_eq!(PgType::parse(&ty.spelled()), Some(ty));
            }
        }
    }
}
