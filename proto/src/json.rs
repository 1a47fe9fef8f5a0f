//! For `#[serde(with = "proto::json")]`: a field that travels as JSON inside a binary message. Definitions need it, because
//! they leave out fields that have their default, and a binary format cannot tell which.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

pub fn serialize<T: Serialize, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&serde_json::to_string(value).map_err(<S::Error as ser::Error>::custom)?)
}

pub fn deserialize<'de, T: DeserializeOwned, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    // The log and backups read these types from bytes too, and each kind of reader is compiled by itself.
    serde_json::from_slice(String::deserialize(deserializer)?.as_bytes()).map_err(de::Error::custom)
}
