//! tokio's runtime for tests, with a limit: a test that hangs fails under its name, and the others go on. Tests name it in
//! their attribute (`crate = "crate::watched"`), and the attribute's own code finds here what it looks for in tokio.

pub use tokio::pin;

pub mod runtime {
    use std::future::Future;
    use std::io;
    use std::sync::mpsc::{RecvTimeoutError, channel};
    use std::time::Duration;

    /// Four tests share the machine.
    const TEST_MAX: Duration = Duration::from_secs(600);
    /// Of all scripts, beside three other runs of them.
    const SCRIPTS_MAX: Duration = Duration::from_secs(2100);
    /// They take many minutes as a whole.
    const KILLPOINTS_MAX: Duration = Duration::from_secs(1500);
    /// As long as it is told to.
    const LONG_RUN_MAX: Duration = Duration::from_hours(6);
    /// These variables tell a generator how long to run.
    const BUDGETS: [&str; 2] = ["SERIATIM_SECONDS", "SERIATIM_STATEMENTS"];
    /// A differential test with more rounds than this is a long run.
    const ROUNDS_MAX: u64 = 8;
    /// One that blocks its thread cannot be left: after so much more the process ends.
    const BLOCKED_MAX: Duration = Duration::from_secs(60);

    pub struct Builder(tokio::runtime::Builder);

    pub struct Runtime(tokio::runtime::Runtime);

    impl Builder {
        pub fn new_multi_thread() -> Builder {
            Builder(tokio::runtime::Builder::new_multi_thread())
        }

        pub fn new_current_thread() -> Builder {
            Builder(tokio::runtime::Builder::new_current_thread())
        }

        pub fn enable_all(mut self) -> Builder {
            self.0.enable_all();
            self
        }

        /// # Errors
        /// When the system gives no threads.
        pub fn build(mut self) -> io::Result<Runtime> {
            self.0.build().map(Runtime)
        }
    }

    impl Runtime {
        #[expect(clippy::print_stderr, reason = "the process ends before the test could fail")]
        pub fn block_on<T>(self, test: impl Future<Output = T>) -> T {
            let name = std::thread::current().name().unwrap_or("a test").to_owned();
            let rounds = dice::number("SERIATIM_ROUNDS");
            let test_max = match name.split("::").next() {
                _ if BUDGETS.iter().any(|variable| std::env::var_os(variable).is_some()) => LONG_RUN_MAX,
                Some("killpoints") => KILLPOINTS_MAX,
                Some("slt" | "interleavings" | "compat") => SCRIPTS_MAX,
                Some("flight") if name.contains("scripts_") => SCRIPTS_MAX,
                Some("mixed_load" | "applications") => LONG_RUN_MAX,
                Some("soak") if !name.contains("::small_") => LONG_RUN_MAX,
                Some("continuous" | "differential" | "histories" | "positions")
                    if rounds.is_some_and(|rounds| rounds > ROUNDS_MAX) =>
                {
                    LONG_RUN_MAX
                }
                Some("replicas") if std::env::var_os("SERIATIM_FAULTS").is_some() => LONG_RUN_MAX,
                _ => TEST_MAX,
            };
            let blocked_max = test_max + BLOCKED_MAX;
            let (done, waiting) = channel::<()>();
            let watched = name.clone();
            std::thread::spawn(move || {
                if waiting.recv_timeout(blocked_max) == Err(RecvTimeoutError::Timeout) {
                    eprintln!("{watched} blocks its thread for {blocked_max:?}");
                    std::process::exit(101);
                }
            });
            let outcome = self.0.block_on(async { tokio::time::timeout(test_max, test).await });
            drop(done);
            outcome.unwrap_or_else(|_| {
                // Its end would wait for whatever blocks.
                proto::shutdown::in_background(self.0);
                panic!("{name} hangs: it is not done after {test_max:?}");
            })
        }
    }
}
