//! `postgresql.conf` in the data directory, in PostgreSQL's syntax. What it says of the server's start becomes flags, which those
//! of the command line overrule; all else is the default of every session.

use settings::check_setting;
use std::path::{Path, PathBuf};

pub const FILE: &str = "postgresql.conf";
const DEPTH_MAX: usize = 10;

/// A line that sets something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    pub name: String,
    pub value: String,
}

/// The settings of a directory, in the order in which they are given; none without the file.
///
/// # Errors
/// All there are, each with its file and line.
pub fn read(data_dir: &Path) -> Result<Vec<Setting>, Vec<String>> {
    let path = data_dir.join(FILE);
    let (mut settings, mut errors, mut missing) = (Vec::new(), Vec::new(), Vec::new());
    if path.symlink_metadata().is_ok() {
        read_file(&path, 0, &mut settings, &mut errors, &mut missing);
    }
    // A missing folder may have said where the access rules are. Debian's file says that itself, and includes an empty folder.
    match value(&settings, "hba_file") {
        Some(_) => missing.iter().for_each(|folder| tracing::warn!("{folder}")),
        None => errors.append(&mut missing),
    }
    if errors.is_empty() { Ok(settings) } else { Err(errors) }
}

/// The value that counts, which is the last one; `None` also when that is empty.
pub fn value<'a>(settings: &'a [Setting], name: &str) -> Option<&'a str> {
    let last = settings.iter().rev().find(|setting| setting.name == name)?;
    (!last.value.is_empty()).then_some(last.value.as_str())
}

/// `missing` takes the errors about included folders that do not exist.
fn read_file(
    path: &Path,
    depth: usize,
    settings: &mut Vec<Setting>,
    errors: &mut Vec<String>,
    missing: &mut Vec<String>,
) {
    let name = path.display();
    if depth > DEPTH_MAX {
        errors.push(format!("could not open configuration file \"{name}\": maximum nesting depth exceeded"));
        return;
    }
    let text = match std::fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) => {
            errors.push(format!("could not open configuration file \"{name}\": {error}"));
            return;
        }
    };
    for (number, line) in (1..).zip(text.lines()) {
        let setting = match setting(line) {
            Ok(None) => continue,
            Ok(Some(setting)) => setting,
            Err(near) => {
                errors.push(format!("syntax error in file \"{name}\" line {number}, near {near}"));
                continue;
            }
        };
        let other = || {
            let other = PathBuf::from(&setting.value);
            if other.is_absolute() { other } else { path.parent().unwrap_or(Path::new(".")).join(other) }
        };
        match setting.name.as_str() {
            "include" => read_file(&other(), depth + 1, settings, errors, missing),
            "include_if_exists" if !other().exists() => {}
            "include_if_exists" => read_file(&other(), depth + 1, settings, errors, missing),
            "include_dir" => {
                let mut files = match std::fs::read_dir(other()) {
                    Ok(files) => files.flatten().collect::<Vec<_>>(),
                    Err(error) => {
                        let text = format!("could not open configuration directory \"{}\": {error}", other().display());
                        match error.kind() {
                            std::io::ErrorKind::NotFound => missing.push(text),
                            _ => errors.push(text),
                        }
                        continue;
                    }
                };
                files.sort_by_key(std::fs::DirEntry::file_name);
                for file in files.into_iter().map(|file| file.path()) {
                    let hidden = file.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'));
                    if !hidden && file.extension().is_some_and(|extension| extension == "conf") {
                        read_file(&file, depth + 1, settings, errors, missing);
                    }
                }
            }
            _ => match check_setting(&setting.name, &setting.value) {
                Ok(()) => settings.push(setting),
                Err(error) => {
                    let hint = error.hint.map(|hint| format!(". {hint}")).unwrap_or_default();
                    errors.push(format!("{} in file \"{name}\" line {number}{hint}", error.message));
                }
            },
        }
    }
}

/// `name = value`, `name value`; `None` for a line that says nothing.
///
/// # Errors
/// Where it cannot be understood.
fn setting(line: &str) -> Result<Option<Setting>, String> {
    let line = line.trim();
    if line.is_empty() || line.starts_with('#') {
        return Ok(None);
    }
    let end = line.find(|c: char| !(c.is_alphanumeric() || matches!(c, '_' | '.' | '$'))).unwrap_or(line.len());
    let (name, rest) = line.split_at(end);
    if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) {
        return Err(format!("token \"{}\"", line.split_whitespace().next().unwrap_or_default()));
    }
    let rest = rest.trim_start();
    let rest = rest.strip_prefix('=').unwrap_or(rest).trim_start();
    let (value, rest) = match rest.strip_prefix('\'') {
        Some(quoted) => unquoted(quoted).ok_or("end of line")?,
        None => {
            let end = rest.find(|c: char| c.is_whitespace() || c == '#').unwrap_or(rest.len());
            let (value, rest) = rest.split_at(end);
            let is_plain = |c: char| c.is_alphanumeric() || matches!(c, '_' | '.' | '-' | '+' | ':' | '/' | '$');
            if let Some(strange) = value.chars().find(|c| !is_plain(*c)) {
                return Err(format!("token \"{strange}\""));
            }
            (value.to_owned(), rest)
        }
    };
    let rest = rest.trim_start();
    match rest.is_empty() || rest.starts_with('#') {
        true if value.is_empty() && !line.contains('\'') => Err("end of line".to_owned()),
        true => Ok(Some(Setting { name: name.to_lowercase(), value })),
        false => Err(format!("token \"{}\"", rest.split_whitespace().next().unwrap_or_default())),
    }
}

/// A text up to its closing quote, and what is behind it.
fn unquoted(text: &str) -> Option<(String, &str)> {
    let (mut value, mut characters) = (String::new(), text.char_indices().peekable());
    while let Some((at, c)) = characters.next() {
        match c {
            '\'' if characters.peek().is_some_and(|(_, next)| *next == '\'') => {
                value.extend(characters.next().map(|(_, c)| c))
            }
            '\'' => return Some((value, &text[at + 1..])),
            '\\' => value.push(match characters.next()?.1 {
                'n' => '\n',
                't' => '\t',
                'r' => '\r',
                'b' => '\u{8}',
                'f' => '\u{c}',
                other => other,
            }),
            c => value.push(c),
        }
    }
    None
}

/// What settings say of a process's start, as flags with their values. `address` is the flag of the port that clients know,
/// `default` what it is without them.
///
/// # Errors
/// For addresses that no single listener has.
pub fn flags(settings: &[Setting], address: &str, default: &str) -> Result<Vec<(String, String)>, String> {
    let last = |name: &str| settings.iter().rev().find(|setting| setting.name == name).map(|s| s.value.as_str());
    let mut flags = Vec::new();
    let (host, port) = default.rsplit_once(':').expect("an address has a port");
    if last("listen_addresses").or(last("port")).is_some() {
        let host = match last("listen_addresses").map(str::trim) {
            None => host,
            Some("*" | "0.0.0.0") => "0.0.0.0",
            Some("::") => "[::]",
            Some("" | "localhost") => "127.0.0.1",
            Some(one) if one.parse::<std::net::IpAddr>().is_ok() => one,
            Some(several) => return Err(format!("listen_addresses '{several}': give one address, or '*' for all")),
        };
        let host = if host.contains(':') && !host.starts_with('[') { format!("[{host}]") } else { host.to_owned() };
        flags.push((address.to_owned(), format!("{host}:{}", last("port").unwrap_or(port))));
    }
    if address == "sql-addr" {
        flags.extend(last("max_connections").map(|count| ("connections-max".to_owned(), count.to_owned())));
    }
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As PostgreSQL 15 reads them.
    #[test]
    fn a_line_has_a_name_and_a_value() {
        let good = [
            ("a = 1", "a", "1"),
            ("A 'b c' # d", "a", "b c"),
            ("x.y='it''s \\t'", "x.y", "it's \t"),
            ("work_mem = 16MB# plenty", "work_mem", "16MB"),
            ("a = ''", "a", ""),
        ];
        for (line, name, value) in good {
            let read = setting(line).unwrap().unwrap();
            assert_eq!((read.name.as_str(), read.value.as_str()), (name, value), "{line}");
        }
        assert_eq!(setting("  # a = 1"), Ok(None));
        for line in ["a =", "a = 1 2", "a = 'b", "= 1", "1a = 2", "a = b=c"] {
            assert!(setting(line).is_err(), "{line}");
        }
    }

    #[test]
    fn the_start_of_the_server_is_told_by_flags() {
        let given = |text: &str| text.lines().map(|line| setting(line).unwrap().unwrap()).collect::<Vec<_>>();
        let flags = |text: &str| flags(&given(text), "sql-addr", "127.0.0.1:5433");
        let is = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(flags("listen_addresses = '*'").unwrap(), [is("sql-addr", "0.0.0.0:5433")]);
        assert_eq!(
            flags("port = 5432\nmax_connections = 50").unwrap(),
            [is("sql-addr", "127.0.0.1:5432"), is("connections-max", "50")]
        );
        assert_eq!(flags("listen_addresses = '::1'\nport = 1").unwrap(), [is("sql-addr", "[::1]:1")]);
        assert!(flags("work_mem = 1MB").unwrap().is_empty());
        assert!(flags("listen_addresses = '10.0.0.1, 10.0.0.2'").is_err());
    }
}
