//! The types that `CREATE TYPE` makes: enums, which are texts out of a list in the order of the list, and ranges.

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
    /// A range type has none.
    pub labels: Vec<String>,
    /// `None` for an enum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range: Option<RangeType>,
}

/// What the spelling of an enum begins with. A NUL ends a string on the wire, so no client can send one.
const MARK: &str = "\0enum\0";
const RANGE_MARK: &str = "\0range\0";

impl From<UserType> for PgType {
    fn from(own: UserType) -> PgType {
        if own.range.is_some() { PgType::UserRange(Box::new(own)) } else { PgType::Enum(Box::new(own)) }
    }
}

impl UserType {
    /// The type with all that belongs to it, as one name: for the metadata of fields and for SQL that we write.
    pub fn spelled(&self) -> String {
        if let Some(range) = self.range {
            return format!("{RANGE_MARK}{}\0{}\0{}\0{}\0", self.oid, self.array_oid, self.name, range.code());
        }
        let labels = self.labels.iter().map(|label| format!("{label}\0")).collect::<String>();
        format!("{MARK}{}\0{}\0{}\0{labels}", self.oid, self.array_oid, self.name)
    }

    pub fn parse(spelled: &str) -> Option<UserType> {
        let of_range = spelled.strip_prefix(RANGE_MARK);
        let mut parts = spelled.strip_prefix(MARK).or(of_range)?.strip_suffix('\0')?.split('\0');
        let (oid, array_oid) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let name = parts.next()?.to_owned();
        let range = if of_range.is_some() { Some(RangeType::from_code(parts.next()?.parse().ok()?)?) } else { None };
        Some(UserType { oid, array_oid, name, labels: parts.map(str::to_owned).collect(), range })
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
            let own = UserType { oid: 16_400, array_oid: 16_401, name: "My state".to_owned(), labels, range: None };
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
