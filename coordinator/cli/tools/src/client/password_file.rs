//! libpq's password file: lines of `host:port:database:role:password`, where `*` stands for any.

use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

/// The password of the first line that matches.
pub(super) fn look_up(wanted: [&str; 4]) -> Option<String> {
    let path =
        std::env::var_os("PGPASSFILE").map(PathBuf::from).or_else(|| Some(std::env::home_dir()?.join(".pgpass")))?;
    if std::fs::metadata(&path).ok()?.permissions().mode() & 0o077 != 0 {
        let _ = writeln!(
            std::io::stderr(),
            "warning: {} is ignored, because others can access it; use chmod 600",
            path.display()
        );
        return None;
    }
    let text = std::fs::read_to_string(path).ok()?;
    let matches =
        |fields: &Vec<String>| fields.iter().zip(wanted).all(|(field, wanted)| field == "*" || field == wanted);
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.map(fields).filter(matches).find_map(|fields| fields.into_iter().nth(wanted.len()))
}

fn fields(line: &str) -> Vec<String> {
    let (mut fields, mut field, mut characters) = (Vec::new(), String::new(), line.chars());
    while let Some(character) = characters.next() {
        match character {
            ':' => fields.push(std::mem::take(&mut field)),
            '\\' => field.push(characters.next().unwrap_or('\\')),
            other => field.push(other),
        }
    }
    fields.push(field);
    fields
}
