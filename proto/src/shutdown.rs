//! Shuts a runtime down without waiting for its threads, and without detaching them.
//!
//! tokio's `shutdown_background` tells the threads to end, and then drops their handles, which detaches them. glibc's `pthread_detach`
//! reads a thread's descriptor after it has marked the thread as detached (bug 19951). The descriptor is part of the stack, so the
//! process crashes if the thread ends and its stack is unmapped in between. Never drop the handle of a thread that may be ending.

use std::mem::{self, ManuallyDrop};
use std::thread;
use tokio::runtime::Runtime;

/// Returns at once, also within a task. Another thread cancels the runtime's tasks, and joins its threads however long they block.
///
/// It is meant for a process that is stopping: the stack of that thread is never freed, and if the system gives no thread, the
/// runtime goes on until the process exits.
pub fn in_background(runtime: Runtime) {
    // A spawn that fails would drop the runtime here, where blocking may be forbidden.
    let runtime = ManuallyDrop::new(runtime);
    let joining =
        thread::Builder::new().name("shutdown".to_owned()).spawn(move || drop(ManuallyDrop::into_inner(runtime)));
    mem::forget(joining);
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::runtime::Builder;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn tasks_are_cancelled_while_a_thread_still_blocks() {
        let runtime = Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let (begin, begun) = oneshot::channel();
        let (release, released) = oneshot::channel::<()>();
        let blocked = runtime.spawn_blocking(move || {
            begin.send(()).unwrap();
            released.blocking_recv().unwrap();
        });
        let endless = runtime.spawn(std::future::pending::<()>());
        begun.await.unwrap();
        in_background(runtime);
        assert!(endless.await.unwrap_err().is_cancelled());
        release.send(()).unwrap();
        blocked.await.unwrap();
    }
}
