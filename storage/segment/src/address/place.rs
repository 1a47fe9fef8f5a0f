//! Where a segment's file is.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Place {
    /// The node's data directory.
    #[default]
    Local,
    /// The node's `--tier-dir`.
    Directory,
    /// The object with this key. All replicas share it, and none removes it.
    Object(String),
}

impl Place {
    pub fn is_local(&self) -> bool {
        *self == Place::Local
    }

    pub fn key(&self) -> Option<&str> {
        if let Place::Object(key) = self { Some(key) } else { None }
    }
}
