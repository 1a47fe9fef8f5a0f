//! Settings of PostgreSQL that protect, limit or change answers, and that this server does not implement. Only values that
//! promise nothing are accepted, so that nobody relies on the others. Hints for a planner and other tuning are not here: they
//! are accepted and change nothing.

use proto::{Error, Result, SqlState};

/// The name, the stored values that promise nothing, and what to do instead.
const UNSERVED: &[(&str, &[&str], &str)] = &[
    ("allow_alter_system", &["on"], "Only superusers can run ALTER SYSTEM."),
    ("archive_mode", &["off"], "There is no archive of the log. Use seriatim backup."),
    ("backslash_quote", &["on", "safe_encoding"], "A backslash can always escape a quote in an E'...' literal."),
    ("createrole_self_grant", &[""], "Grant the new role with GRANT."),
    ("db_user_namespace", &["off"], "Roles belong to the whole cluster."),
    ("exit_on_error", &["off"], "An error never ends the session. In psql, set ON_ERROR_STOP."),
    ("idle_replication_slot_timeout", &["0"], "The flag --slot-age-max limits how far a slot may fall behind."),
    ("max_slot_wal_keep_size", &["-1"], "The flag --slot-age-max limits how far a slot may fall behind."),
    ("oauth_validator_libraries", &[""], "Log in with a password or a certificate."),
    ("old_snapshot_threshold", &["-1"], "Use idle_in_transaction_session_timeout and statement_timeout."),
    ("output_plugin_libraries", &["pgoutput, test_decoding"], "These two plugins are built in, and there is no other."),
    ("reserved_connections", &["0"], "Use superuser_reserved_connections, or limit the connections of roles."),
    ("scram_iterations", &["4096"], "Hash the password in the client, and give ALTER ROLE the result."),
    ("ssl_ciphers", &["HIGH:MEDIUM:+3DES:!aNULL"], "The cipher suites are fixed: ECDHE with AES-GCM or ChaCha20."),
    ("ssl_crl_dir", &[""], "Put all revocation lists into the file that ssl_crl_file names."),
    ("ssl_ecdh_curve", &["prime256v1"], "The curves are fixed: X25519, P-256 and P-384."),
    ("ssl_groups", &["X25519:prime256v1"], "The curves are fixed: X25519, P-256 and P-384."),
    ("ssl_max_protocol_version", &["TLSv1.3"], "TLS 1.3 is always offered."),
    ("ssl_tls13_ciphers", &[""], "The cipher suites are fixed: AES-GCM or ChaCha20."),
    ("synchronized_standby_slots", &[""], "There are no standby servers. A commit is sent only once it is durable."),
    ("synchronous_standby_names", &[""], "There are no standby servers. Give tables a replication factor."),
    ("temp_file_limit", &["-1"], "The flag --spill-mib limits the temporary files of all queries together."),
    ("timezone_abbreviations", &["", "Default"], "Only the default abbreviations are known."),
    ("transform_null_equals", &["off"], "Write IS NULL instead of = NULL."),
];

/// Modules of PostgreSQL whose purpose is to protect. No module can be loaded here.
const PROTECTIVE_LIBRARIES: [&str; 5] = ["credcheck", "passwordcheck", "pgaudit", "safeupdate", "sepgsql"];

/// `name` is spelled as it is defined, and `value` is in its stored form.
///
/// # Errors
/// `0A000` for a value that would have no effect although somebody may rely on it.
pub(super) fn check(name: &str, value: &str) -> Result<()> {
    let hint = match UNSERVED.iter().find(|(unserved, ..)| *unserved == name) {
        Some((_, harmless, hint)) if !harmless.iter().any(|harmless| harmless.eq_ignore_ascii_case(value)) => *hint,
        None if name.ends_with("_preload_libraries") && PROTECTIVE_LIBRARIES.iter().any(|one| value.contains(one)) => {
            "Modules of PostgreSQL cannot be loaded. Remove this one from the list, and enforce its rules outside of the database."
        }
        _ => return Ok(()),
    };
    let message = format!("value \"{value}\" for parameter \"{name}\" is not supported");
    Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message).hint(hint))
}

#[cfg(test)]
mod tests {
    use super::super::{all_definitions, check_setting};
    use super::*;

    #[test]
    fn defaults_are_accepted() {
        for (name, ..) in UNSERVED {
            let definition = all_definitions().iter().find(|definition| definition.name == *name).unwrap();
            assert!(definition.default.is_empty() || check_setting(name, definition.default).is_ok(), "{name}");
        }
    }

    #[test]
    fn a_configuration_file_cannot_promise_what_is_not_done() {
        for (name, value) in [
            ("archive_mode", "on"),
            ("ssl_max_protocol_version", "TLSv1.2"),
            ("temp_file_limit", "1GB"),
            ("shared_preload_libraries", "timescaledb,pgaudit"),
        ] {
            assert_eq!(check_setting(name, value).unwrap_err().code, SqlState::FEATURE_NOT_SUPPORTED, "{name}");
        }
        assert_eq!(check_setting("shared_preload_libraries", "timescaledb,pg_stat_statements"), Ok(()));
    }
}
