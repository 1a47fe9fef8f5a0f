//! The versions of PostgreSQL and TimescaleDB that a session reports. Programs check them, and choose their catalog queries by them.
//! They change nothing about the SQL that is understood.

use crate::Variables;
use crate::definitions::{POSTGRES_VERSION, TIMESCALEDB_VERSION};

impl Variables {
    /// An upgraded cluster keeps the versions that its programs know.
    pub fn use_first_versions(&mut self, postgres: &str, timescaledb: &str) {
        for (name, version) in [(POSTGRES_VERSION, postgres), (TIMESCALEDB_VERSION, timescaledb)] {
            if self.raw(name) != version {
                self.set_base(name, version);
            }
        }
    }

    /// Fixes the version once all first settings are known. `pg_dump` refuses a server that is newer than itself, but reads any older
    /// one. So it gets 15, unless the client has `chosen` a version when it connected.
    pub fn report_version<'a>(&mut self, mut chosen: impl Iterator<Item = &'a String>) {
        if matches!(self.raw("application_name"), "pg_dump" | "pg_dumpall")
            && !chosen.any(|name| name.eq_ignore_ascii_case(POSTGRES_VERSION))
        {
            self.set_base(POSTGRES_VERSION, "15");
        }
        if self.raw(POSTGRES_VERSION) == "15" {
            self.set_base("server_version", "15.18");
            self.set_base("server_version_num", "150018");
        }
    }

    /// Whether the session has the settings with which the output of every `pg_dump` begins.
    pub fn is_loading_dump(&self) -> bool {
        !self.is_on("check_function_bodies") && self.search_path(self.current_user()).is_empty()
    }

    /// Whether `pg_constraint` has a row for each `NOT NULL`.
    pub fn lists_not_null_constraints(&self) -> bool {
        self.raw(POSTGRES_VERSION) == "18"
    }
}
