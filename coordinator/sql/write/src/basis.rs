//! Whether something that was bound still means the same.

use crate::context::{Circumstances, Session};
use binder::Environment;
use catalog::CatalogState;
use definitions::{Settings, SettingsKey, Stage};
use parking_lot::Mutex;
use planner::Dependencies;
use proto::{Result, Shortcut};
use resources::interrupt::stop_if_interrupted;
use std::sync::{Arc, Weak};

/// What the meaning of something that was bound rests on.
#[derive(Clone)]
pub struct Basis {
    dependencies: Dependencies,
    settings: SettingsKey,
    reads_zone: bool,
    /// It has the time that `'now'` or `'today'` meant.
    reads_clock: bool,
    /// The last catalog in which its names had their meanings under `settings`.
    checked: Arc<Mutex<Weak<CatalogState>>>,
}

impl Basis {
    /// The flags are the binder's.
    pub fn with_time(self, reads_zone: bool, reads_clock: bool) -> Basis {
        Basis { reads_zone, reads_clock, ..self }
    }

    /// Whether the binder would give the session's current statement the same result.
    ///
    /// # Errors
    /// Of rows still on their way to the nodes.
    pub async fn holds(&self, session: &mut Session) -> Result<bool> {
        let (catalog, settings) = (session.catalog().await, session.settings());
        let has_time = !self.reads_clock || self.settings.settings().now_us == settings.now_us;
        let has_settings = self.settings.is_of(&settings);
        if !has_time || !(has_settings || self.tolerates(&settings)) {
            return Ok(false);
        }
        // A transition table may hide a name, and a lookup counts as a read of a SERIALIZABLE transaction.
        let Circumstances { reads_committed, is_part, .. } = session.statement();
        let catalog_decides = has_settings
            && reads_committed
            && !is_part
            && session.state().transition.is_empty()
            && self.dependencies.are_of_present();
        let is_checked = catalog_decides && self.checked.lock().as_ptr() == Arc::as_ptr(&catalog);
        if settings.shortcuts.takes(Shortcut::WriteCaches, is_checked) {
            return Ok(true);
        }
        let holds = self.dependencies.hold(&session.query_context().await?);
        if holds && catalog_decides {
            *self.checked.lock() = Arc::downgrade(&catalog);
        }
        Ok(holds)
    }

    /// The dependencies look all names up again, so the role and the search path may differ.
    fn tolerates(&self, now: &Settings) -> bool {
        let Settings { user, search_path, time_zone, styles, .. } = self.settings.settings().clone();
        let now = Settings { user, search_path, ..now.clone() };
        self.settings.is_of(&if self.reads_zone { now } else { Settings { time_zone, styles, ..now } })
    }
}

/// Calls the binder with the session's catalog.
///
/// # Errors
/// Those of `bind`.
pub async fn bound<T: Send>(
    session: &mut Session,
    bind: impl FnOnce(&Environment) -> Result<T> + Send,
) -> Result<(T, Basis)> {
    let context = session.query_context().await?;
    let bound = session.server().engine.bind_noting(&context, bind);
    stop_if_interrupted().await;
    let ((bound, dependencies), settings) = (bound?, context.settings.key(Stage::Binding));
    Ok((bound, Basis { dependencies, settings, reads_zone: false, reads_clock: false, checked: Arc::default() }))
}
