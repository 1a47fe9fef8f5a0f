//! The switch of `stop_background_workers`. It is a setting of the database, so it outlasts failovers, and `pg_db_role_setting` shows it.

use crate::{Action, CatalogChange, CatalogState, Job, SettingScope};

const SETTING: &str = "jobs.stopped";

impl CatalogChange {
    pub fn stopping_jobs(database: String, is_stopped: bool) -> CatalogChange {
        let (scope, value) = (SettingScope::Database(database), is_stopped.then(|| "on".to_owned()));
        CatalogChange::SetSetting { scope, name: SETTING.to_owned(), value }
    }
}

impl CatalogState {
    /// Whether the job must not run by itself. The switch is only for the kinds of jobs that TimescaleDB has.
    pub fn is_stopped(&self, job: &Job) -> bool {
        let database = self.job_owner(job).and_then(|(name, _)| self.database(name).ok());
        !matches!(job.action, Action::Backup(_) | Action::Cron(_) | Action::Rules(_))
            && database.is_some_and(|database| database.settings.get(SETTING).is_some_and(|value| value == "on"))
    }
}
