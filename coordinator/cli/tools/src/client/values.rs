//! What the texts of a result mean, by the types of their columns.

use super::connection::Column;
use tokio_postgres::types::Type;

impl Column {
    pub fn is(&self, types: &[Type]) -> bool {
        types.iter().any(|ty| ty.oid() == self.type_oid)
    }

    pub fn is_number(&self) -> bool {
        self.is(&[Type::INT2, Type::INT4, Type::INT8, Type::FLOAT4, Type::FLOAT8, Type::NUMERIC, Type::OID])
    }

    /// Whether the value is a number other than NaN and infinity, which neither JSON nor a spreadsheet has.
    pub fn is_finite(&self, value: &str) -> bool {
        self.is_number() && value.ends_with(|c: char| c.is_ascii_digit())
    }

    /// The value as JSON on one line. Numbers keep all their digits.
    pub fn json(&self, value: Option<&str>) -> String {
        match value {
            None => "null".to_owned(),
            Some(value) if self.is(&[Type::BOOL]) => (value == "t").to_string(),
            // Within its strings, line breaks are escaped.
            Some(value) if self.is(&[Type::JSON, Type::JSONB]) => value.replace(['\n', '\r'], " "),
            Some(value) if self.is_finite(value) => value.to_owned(),
            Some(value) => json_string(value),
        }
    }
}

pub fn json_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
