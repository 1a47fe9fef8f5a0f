//! The JSON of those fields of an alert that have none of their own.

/// An object of names and values.
pub(crate) mod labels {
    use promql::Labels;
    use serde::{Deserialize, Deserializer, Serializer};
    use std::collections::BTreeMap;

    pub(crate) fn serialize<S: Serializer>(labels: &Labels, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(labels.iter())
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Labels, D::Error> {
        let pairs = BTreeMap::<String, String>::deserialize(deserializer)?;
        Ok(Labels::new(pairs.iter().map(|(name, value)| (name.as_str(), value.as_str()))))
    }
}

/// A string as in Prometheus' HTTP API, because a number of JSON cannot be NaN or infinite.
pub(crate) mod value {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(value: &f64, serializer: S) -> Result<S::Ok, S::Error> {
        let mut text = Vec::new();
        promql::write_value(*value, &mut text);
        serializer.serialize_str(&String::from_utf8_lossy(&text))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
        String::deserialize(deserializer)?.parse::<f64>().map_err(D::Error::custom)
    }
}
