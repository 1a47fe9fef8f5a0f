//! What an export of InfluxDB 1 has besides its points.

/// The database and the retention policy that its comments give to the lines after them. Other files leave both empty.
#[derive(Clone, Default, PartialEq)]
pub struct Section {
    pub database: String,
    pub policy: String,
}

impl Section {
    pub fn read_comment(&mut self, line: &[u8]) {
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
        let parts = [("# CONTEXT-DATABASE:", &mut self.database), ("# CONTEXT-RETENTION-POLICY:", &mut self.policy)];
        for (prefix, part) in parts {
            if let Some(name) = line.trim_ascii().strip_prefix(prefix.as_bytes()) {
                *part = String::from_utf8_lossy(name.trim_ascii()).into_owned();
            }
        }
    }

    pub fn name(&self) -> String {
        format!("{}/{}", self.database, self.policy)
    }
}

/// An export begins with these.
pub fn is_statement(line: &[u8]) -> bool {
    line.starts_with(b"CREATE DATABASE ") || line.starts_with(b"CREATE RETENTION POLICY ")
}
