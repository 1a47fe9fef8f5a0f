//! The system's time zone rules, read once when the process starts: an update of the system mends them at the next start.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use types::{TimeZone, ZoneFiles};

/// Where PostgreSQL takes them from on most systems.
const DIR: &str = "/usr/share/zoneinfo";
/// Copies of all zones, as POSIX and with leap seconds.
const COPIES: [&str; 2] = ["posix", "right"];
/// The tz database has about 600; a system with a few has none of it.
const ZONES_MIN: usize = 400;
const FILE_BYTES_MAX: u64 = 1 << 16;

/// Has the process compute with the system's rules, where it has them.
pub fn install() {
    let bundled = TimeZone::version();
    match read(Path::new(DIR)) {
        Some(files) => {
            // Releases are named by their year and a letter.
            if files.version.as_str() < bundled {
                let (system, known) = (&files.version, bundled);
                tracing::warn!(
                    system,
                    known,
                    "the system's time zone rules are old; its package tzdata has newer ones"
                );
            }
            files.install();
        }
        None => tracing::info!(version = bundled, "no time zone rules in {DIR}; those that were built in are used"),
    }
}

fn read(dir: &Path) -> Option<ZoneFiles> {
    let mut files = BTreeMap::new();
    add(dir, "", &mut files);
    (files.len() >= ZONES_MIN).then(|| ZoneFiles { version: version(dir), files })
}

/// What cannot be read is no zone.
fn add(dir: &Path, prefix: &str, files: &mut BTreeMap<String, Arc<[u8]>>) {
    let Ok(entries) = std::fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        let Ok(name) = entry.file_name().into_string() else { continue };
        let Ok(metadata) = std::fs::metadata(entry.path()) else { continue };
        if metadata.is_dir() {
            // No zone has more parts than `America/Argentina/Buenos_Aires`.
            if !COPIES.contains(&name.as_str()) && prefix.matches('/').count() < 2 {
                add(&entry.path(), &format!("{prefix}{name}/"), files);
            }
        } else if metadata.len() <= FILE_BYTES_MAX
            && let Ok(bytes) = std::fs::read(entry.path())
            && bytes.starts_with(b"TZif")
        {
            files.insert(format!("{prefix}{name}"), bytes.into());
        }
    }
}

/// `# version 2026f`, the first line of the rules' source; some systems have it in a file of its own.
fn version(dir: &Path) -> String {
    let read = |name: &str| std::fs::read_to_string(dir.join(name)).ok();
    let source = read("tzdata.zi").and_then(|text| Some(text.lines().next()?.strip_prefix("# version ")?.to_owned()));
    source.or_else(|| read("+VERSION")).map_or_else(|| "unknown".to_owned(), |version| version.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_are_read_by_their_paths() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, bytes: &[u8]| {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, bytes).unwrap();
        };
        for number in 0..ZONES_MIN {
            write(&format!("Ocean/Island_{number}"), b"TZif2");
        }
        assert_eq!(read(dir.path()).unwrap().version, "unknown");
        write("tzdata.zi", b"# version 2026f\n# and more");
        write("America/Argentina/Salta", b"TZif2");
        write("right/America/Lima", b"TZif2");
        write("zone.tab", b"AR -2447");
        let found = read(dir.path()).unwrap();
        assert_eq!((found.version.as_str(), found.files.len()), ("2026f", ZONES_MIN + 1));
        assert!(found.files.contains_key("America/Argentina/Salta"));
        assert!(read(&dir.path().join("America")).is_none(), "a few zones are none");
    }
}
