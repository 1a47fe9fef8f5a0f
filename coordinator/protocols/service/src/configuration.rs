//! What the server's own files say, and how it learns that they have changed. Who reads them is told by
//! [`ConfigurationFiles`]; a file with an error changes nothing.

use super::access::{Access, Line, Rules, Surroundings};
use parking_lot::RwLock;
use std::fmt;
use std::sync::Arc;

/// `name`, `value`.
type Settings = Vec<(String, String)>;

/// What files say.
pub struct Configured {
    pub rules: Rules,
    pub surroundings: Surroundings,
    /// Defaults of all sessions.
    pub settings: Settings,
}

pub trait ConfigurationFiles: Send + Sync + 'static {
    /// May wait for the disk and for a name server.
    ///
    /// # Errors
    /// All there are, each with its file and line.
    fn read(&self) -> Result<Configured, Vec<String>>;

    /// The access rules as their file has them now, wrong ones included.
    fn access_lines(&self) -> Vec<Line>;
}

pub struct Configuration {
    files: Box<dyn ConfigurationFiles>,
    pub access: Access,
    settings: RwLock<Arc<Settings>>,
}

impl fmt::Debug for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Configuration").finish_non_exhaustive()
    }
}

/// No files: everybody who has a password comes in.
struct Nothing;

impl ConfigurationFiles for Nothing {
    fn read(&self) -> Result<Configured, Vec<String>> {
        let surroundings = Surroundings::default();
        Ok(Configured { rules: Access::usual(false), surroundings, settings: Vec::new() })
    }

    fn access_lines(&self) -> Vec<Line> {
        Vec::new()
    }
}

impl Default for Configuration {
    fn default() -> Self {
        Configuration { files: Box::new(Nothing), access: Access::default(), settings: RwLock::default() }
    }
}

impl Configuration {
    /// Without files: everybody on this machine comes in.
    pub fn trusting() -> Configuration {
        let access = Access::new(Access::trusting(), Surroundings::default());
        Configuration { access, ..Configuration::default() }
    }

    /// # Errors
    /// Those of the files.
    pub fn open(files: impl ConfigurationFiles) -> Result<Configuration, Vec<String>> {
        let Configured { rules, surroundings, settings } = files.read()?;
        let settings = RwLock::new(Arc::new(settings));
        Ok(Configuration { files: Box::new(files), access: Access::new(rules, surroundings), settings })
    }

    /// Reads the files again. New sessions and logins go by what they say.
    ///
    /// # Errors
    /// Those of the files; then all stays as it was.
    pub fn reload(&self) -> Result<(), Vec<String>> {
        let read = self.files.read().inspect_err(|errors| {
            for error in errors {
                tracing::error!("{error}");
            }
            tracing::error!("the configuration stays as it was");
        });
        let Configured { rules, surroundings, settings } = read?;
        self.access.set(rules, surroundings);
        *self.settings.write() = Arc::new(settings);
        tracing::info!("the configuration files were read again");
        Ok(())
    }

    pub fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.settings.read())
    }

    /// Of a setting that is the server's, as the files have it.
    pub fn setting(&self, name: &str) -> Option<String> {
        let settings = self.settings();
        settings.iter().rev().find(|(known, _)| known == name).map(|(_, value)| value.clone())
    }

    pub fn access_lines(&self) -> Vec<Line> {
        self.files.access_lines()
    }
}
