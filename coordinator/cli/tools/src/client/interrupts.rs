//! Ctrl-C cancels the running statement.

use super::connection::Backend;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// What shells report for a process that SIGINT has ended.
const EXIT_CODE: i32 = 130;

/// Listens on a task of its own, because the command may block on its input or its output.
pub struct Interrupts {
    running: watch::Sender<Option<Backend>>,
    was_pressed: Arc<AtomicBool>,
    _listener: JoinSet<()>,
}

impl Interrupts {
    /// Unless the command is interactive, Ctrl-C ends the process if no statement runs, or if it is pressed again.
    pub fn listen(is_interactive: bool) -> std::io::Result<Interrupts> {
        let (mut signals, (running, watched)) = (signal(SignalKind::interrupt())?, watch::channel(None::<Backend>));
        let (was_pressed, mut listener) = (Arc::new(AtomicBool::new(false)), JoinSet::new());
        let pressed = Arc::clone(&was_pressed);
        listener.spawn(async move {
            let mut cancels = JoinSet::new();
            while signals.recv().await.is_some() {
                let (backend, is_repeated) = (watched.borrow().clone(), pressed.swap(true, Ordering::SeqCst));
                if !is_interactive && (is_repeated || backend.is_none()) {
                    std::process::exit(EXIT_CODE);
                }
                while cancels.try_join_next().is_some() {}
                if let Some(backend) = backend {
                    cancels.spawn(async move { backend.cancel().await });
                }
            }
        });
        Ok(Interrupts { running, was_pressed, _listener: listener })
    }

    pub fn begin(&self, backend: &Backend) {
        self.was_pressed.store(false, Ordering::SeqCst);
        self.running.send_replace(Some(backend.clone()));
    }

    pub fn end(&self) {
        self.running.send_replace(None);
    }

    /// Since `begin`.
    pub fn was_pressed(&self) -> bool {
        self.was_pressed.load(Ordering::SeqCst)
    }
}
