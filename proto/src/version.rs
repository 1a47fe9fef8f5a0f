//! Which releases can run in one cluster.
//!
//! A build speaks two versions of the wire: its own, and that of the release before it. The catalog's *cluster version* says
//! which one is in use. Messages, log records and files are written as that version has them, so the older build can come back
//! until `seriatim.finalize_upgrade()` raises it. Plans are the exception: a node runs only those of its own build.

use crate::{Error, Result, SqlState};
use serde::{Deserialize, Deserializer};
use std::cell::RefCell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Version 25 is that of release 0.5.0.
pub const WIRE: Window = Window { previous: 25, current: 26 };

/// The newest release of TimescaleDB whose interface this build serves. A cluster goes on reporting that of its founder.
pub const TIMESCALEDB: &str = "2.32.3";

static BUILD: OnceLock<&str> = OnceLock::new();
static POSES_AS_NEXT_RELEASE: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// It is `Some` within [`additions_read_by`].
    static ADDITIONS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// The versions of the wire or of a stored format that this build can write.
#[derive(Debug, Clone, Copy)]
pub struct Window {
    /// Until the upgrade to this release is finalized.
    pub previous: u32,
    pub current: u32,
}

impl Window {
    pub fn oldest(self) -> u32 {
        if POSES_AS_NEXT_RELEASE.load(Ordering::Relaxed) { self.current } else { self.previous }
    }

    pub fn newest(self) -> u32 {
        self.current + u32::from(POSES_AS_NEXT_RELEASE.load(Ordering::Relaxed))
    }

    /// The version to write in a cluster of this version.
    pub fn at(self, cluster_version: u32) -> u32 {
        if cluster_version < protocol() { self.oldest() } else { self.newest() }
    }
}

/// The release and the commit of this program, as in `0.4.0 (1a2b3c4)`.
pub fn build() -> &'static str {
    BUILD.get().copied().unwrap_or(env!("CARGO_PKG_VERSION"))
}

/// The binary calls this at its start. If this crate knew the commit itself, each commit would compile all crates again.
pub fn set_build(build: &'static str) {
    BUILD.get_or_init(|| build);
}

/// The wire version with which this build introduces itself.
pub fn protocol() -> u32 {
    WIRE.newest()
}

/// The types and functions that `read` deserializes, and that the previous release lacks. This finds them wherever they are stored.
pub fn additions_read_by(read: impl FnOnce()) -> Vec<String> {
    ADDITIONS.set(Some(Vec::new()));
    read();
    ADDITIONS.take().unwrap_or_default()
}

/// A deserializer calls this when it has read something that the previous release lacks.
pub fn note_addition(name: std::fmt::Arguments) {
    ADDITIONS.with_borrow_mut(|additions| {
        if let Some(names) = additions {
            names.push(name.to_string());
        }
    });
}

/// Deserializes a field that the previous release lacks, and that is left out while it has its default.
pub fn added_field<'de, T: Deserialize<'de>, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    note_addition(format_args!("a new clause or option"));
    T::deserialize(from)
}

/// For tests of upgrades: moves every window on by one version. To be called before anything is opened.
pub fn pose_as_next_release() {
    POSES_AS_NEXT_RELEASE.store(true, Ordering::Relaxed);
}

/// Whether the process `who` may take part. A caller that does not know the cluster version refuses only builds that are too old
/// for it, and is itself checked by the other side.
///
/// # Errors
/// 55000 with the remedy as its hint.
pub fn check(who: &str, its_protocol: u32, cluster_version: Option<u32>) -> Result<()> {
    let needed = cluster_version.unwrap_or(WIRE.oldest());
    let hint = if its_protocol < needed {
        "Run the newer release of Seriatim there. After an upgrade is finalized, the older release cannot come back."
    } else if cluster_version.is_some() && its_protocol > needed + 1 {
        "Upgrade one release at a time, and call seriatim.finalize_upgrade() after each."
    } else {
        return Ok(());
    };
    let text = format!("{who} has wire version {its_protocol}, which is incompatible with version {needed}");
    Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, text).hint(hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_admits_builds_of_its_version_and_of_the_next() {
        assert_eq!([29, 30, 31, 32].map(|its| check("it", its, Some(30)).is_ok()), [false, true, true, false]);
        assert!(check("it", WIRE.oldest() - 1, None).is_err() && check("it", protocol() + 1, None).is_ok());
    }
}
