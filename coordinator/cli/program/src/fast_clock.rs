//! The clock of the soak test, which moves it ahead by writing a number of seconds into a file. Release builds have it too,
//! because their memory and processor time are what the test is about.

use proto::{Clock, SystemClock};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const READ_INTERVAL: Duration = Duration::from_millis(20);

pub struct FastClock {
    real: SystemClock,
    ahead_seconds: AtomicU32,
}

impl FastClock {
    /// A thread reads the file for as long as the clock is used.
    pub fn following(file: PathBuf) -> Arc<FastClock> {
        tracing::warn!(file = %file.display(), "a file sets the clock of this process; that is for tests only");
        let clock = Arc::new(FastClock { real: SystemClock::new(), ahead_seconds: AtomicU32::new(0) });
        clock.read(&file);
        let followed = Arc::downgrade(&clock);
        std::thread::spawn(move || {
            while let Some(clock) = followed.upgrade() {
                clock.read(&file);
                std::thread::sleep(READ_INTERVAL);
            }
        });
        clock
    }

    /// The clock never goes back, so a file that is half written does no harm.
    fn read(&self, file: &Path) {
        let seconds = std::fs::read_to_string(file).ok().and_then(|text| text.trim().parse().ok());
        self.ahead_seconds.fetch_max(seconds.unwrap_or(0), Ordering::SeqCst);
    }
}

impl Clock for FastClock {
    fn now_us(&self) -> i64 {
        self.real.now_us() + i64::from(self.ahead_seconds.load(Ordering::SeqCst)) * 1_000_000
    }

    fn elapsed(&self) -> Duration {
        self.real.elapsed() + Duration::from_secs(self.ahead_seconds.load(Ordering::SeqCst).into())
    }
}
