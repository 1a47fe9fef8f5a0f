//! The options of CREATE DATABASE. Every database is in UTF-8 and sorts text by its bytes, so most options have only one value
//! that can be honoured. Any other is refused by name.

use crate::errors::{invalid_value, syntax_error, undefined_object};
use proto::{Error, Result, SqlState};
use service::Notice;
use syntax::ast::DefElem;

const KNOWN: [&str; 18] = [
    "allow_connections",
    "builtin_locale",
    "collation_version",
    "connection_limit",
    "encoding",
    "icu_locale",
    "icu_rules",
    "is_template",
    "lc_collate",
    "lc_ctype",
    "locale",
    "locale_provider",
    "location",
    "oid",
    "owner",
    "strategy",
    "tablespace",
    "template",
];

/// What the options ask for, beyond what every database has.
#[derive(Default)]
pub struct Wanted {
    pub owner: Option<String>,
    pub template: Option<String>,
    pub notices: Vec<Notice>,
}

/// # Errors
/// `42601` for an option that is unknown or repeated, `0A000` for a value that cannot be honoured.
pub fn read(options: &[DefElem]) -> Result<Wanted> {
    let mut wanted = Wanted::default();
    for (at, DefElem { name, value, location }) in options.iter().enumerate() {
        if !KNOWN.contains(&name.as_str()) {
            return Err(location.mark(syntax_error(format!("option \"{name}\" not recognized"))));
        }
        if options[..at].iter().any(|earlier| earlier.name == *name) {
            return Err(location.mark(syntax_error("conflicting or redundant options")));
        }
        match (name.as_str(), value) {
            ("owner", _) => wanted.owner.clone_from(value),
            ("template", _) => wanted.template.clone_from(value),
            (_, Some(value)) => wanted.notices.extend(check(name, value)?),
            (_, None) => {}
        }
    }
    Ok(wanted)
}

/// A notice says where the database differs from what was asked for.
fn check(name: &str, value: &str) -> Result<Option<Notice>> {
    let refused = |hint: &str| {
        let option = name.replace("connection_limit", "connection limit").to_uppercase();
        Err(Error::unsupported(format!("CREATE DATABASE with {option} {value}")).hint(hint))
    };
    match (name, value.to_lowercase().as_str()) {
        ("encoding", "utf8" | "utf-8" | "utf_8" | "unicode" | "6")
        | ("locale" | "builtin_locale" | "lc_collate" | "lc_ctype", "c.utf-8" | "c.utf8")
        | ("lc_collate", "c" | "posix")
        | ("locale_provider", "libc" | "builtin")
        | ("strategy", "wal_log" | "file_copy")
        | ("tablespace", "pg_default")
        | ("allow_connections", "true" | "on" | "1")
        | ("is_template", "false" | "off" | "0")
        | ("connection_limit", "-1") => Ok(None),
        ("locale" | "builtin_locale" | "lc_ctype", "c" | "posix") => Ok(Some(
            Notice::notice("the database has the locale \"C.UTF-8\"")
                .detail("Text is sorted as in \"C\", but letters outside ASCII have upper and lower case too."),
        )),
        ("location", _) => {
            Ok(Some(Notice::warning(SqlState::FEATURE_NOT_SUPPORTED, "LOCATION is not supported anymore")))
        }
        ("encoding", _) => refused("Every database has the encoding UTF8."),
        ("locale" | "lc_collate" | "lc_ctype" | "locale_provider" | "icu_locale" | "collation_version", _) => refused(
            "Every database has the locale C.UTF-8. For another order, use ALTER DATABASE … SET seriatim.default_collation.",
        ),
        ("connection_limit", _) => refused("Limit the connections of roles instead."),
        ("allow_connections", _) => refused("Revoke the privilege CONNECT instead."),
        ("strategy", _) => Err(invalid_value(format!("invalid create database strategy \"{value}\""))),
        ("tablespace", _) => Err(undefined_object(format!("tablespace \"{value}\" does not exist"))),
        _ => refused("Leave the option out."),
    }
}
