//! Cancel keys: each connection gets a process number and a random secret; whoever presents both on another connection
//! stops the statement that runs at that moment. A request that names no one, or comes between statements, does nothing.

use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::{Error, Result, Rng, SqlState};
use resources::interrupt;
use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use subtle::ConstantTimeEq;
use tokio::time::Sleep;
use tokio_util::sync::CancellationToken;

/// The low bits of a pid are a counter. The ten above them are the server's number, less one.
const COUNTER_BITS: u32 = 21;
const COUNTER_MAX: i32 = (1 << COUNTER_BITS) - 1;
const SERVERS_MAX: u64 = 1 << 10;

/// The number of the server that has given out a pid.
pub fn server_of(pid: i32) -> u64 {
    u64::from(pid as u32 >> COUNTER_BITS) + 1
}

/// The open connections of a server.
pub struct Cancels {
    rng: Arc<dyn Rng>,
    open: Mutex<Open>,
    resting: Mutex<Option<CloseResting>>,
}

/// Closes the sessions of a role that a front end keeps open between its clients' calls.
pub type CloseResting = Arc<dyn Fn(&str) -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Default)]
struct Open {
    server_bits: i32,
    counter: i32,
    by_pid: HashMap<i32, Entry>,
}

struct Entry {
    secret: Vec<u8>,
    running: Arc<Running>,
    terminate: CancellationToken,
}

impl Cancels {
    pub fn new(rng: Arc<dyn Rng>) -> Arc<Cancels> {
        Arc::new(Cancels { rng, open: Mutex::default(), resting: Mutex::default() })
    }

    /// Makes later pids unique in the cluster. Servers are numbered from 1 to 1024.
    pub fn set_server(&self, server: u64) {
        assert!((1..=SERVERS_MAX).contains(&server), "a pid has no room for server number {server}");
        self.open.lock().server_bits = (server as i32 - 1) << COUNTER_BITS;
    }

    /// Says how [`Cancels::close_resting`] is done.
    pub fn close_resting_with(&self, close: CloseResting) {
        *self.resting.lock() = Some(close);
    }

    /// Makes room for a role that is at its limit. The clients of resting sessions may be gone.
    pub async fn close_resting(&self, role: &str) {
        let close = self.resting.lock().clone();
        if let Some(close) = close {
            close(role).await;
        }
    }

    /// What `pg_cancel_backend` does: stops the running statement. Whether there is such a connection.
    pub fn cancel_backend(&self, pid: i32) -> bool {
        let open = self.open.lock();
        open.by_pid.get(&pid).inspect(|entry| entry.running.cancel()).is_some()
    }

    /// What `pg_terminate_backend` does: ends the connection. Whether there is such a connection.
    pub fn terminate_backend(&self, pid: i32) -> bool {
        let open = self.open.lock();
        open.by_pid.get(&pid).inspect(|entry| entry.terminate.cancel()).is_some()
    }

    /// A CancelRequest. Says nothing about success, as the wire does not either.
    pub fn request(&self, pid: i32, secret: &[u8]) {
        let open = self.open.lock();
        if let Some(entry) = open.by_pid.get(&pid)
            && bool::from(entry.secret.ct_eq(secret))
        {
            entry.running.cancel();
        }
    }

    /// Enters a connection; it leaves when the returned value is dropped.
    pub fn register(self: &Arc<Self>, secret_bytes: usize, terminate: CancellationToken) -> Registration {
        let mut secret = vec![0; secret_bytes];
        self.rng.fill(&mut secret);
        let running = Arc::new(Running::default());
        let mut open = self.open.lock();
        let pid = loop {
            open.counter = open.counter % COUNTER_MAX + 1;
            let pid = open.server_bits | open.counter;
            if !open.by_pid.contains_key(&pid) {
                break pid;
            }
        };
        let entry = Entry { secret: secret.clone(), running: Arc::clone(&running), terminate };
        open.by_pid.insert(pid, entry);
        Registration { cancels: Arc::clone(self), pid, secret, running }
    }
}

/// A connection's place in the registry.
pub struct Registration {
    cancels: Arc<Cancels>,
    pub pid: i32,
    pub secret: Vec<u8>,
    pub running: Arc<Running>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.cancels.open.lock().by_pid.remove(&self.pid);
    }
}

/// The statement a connection is running, if any.
#[derive(Default)]
pub struct Running(Mutex<Option<CancellationToken>>);

impl Running {
    /// A statement starts; a later cancel reaches the returned token.
    pub fn start(&self) -> CancellationToken {
        let token = CancellationToken::new();
        *self.0.lock() = Some(token.clone());
        token
    }

    pub fn end(&self) {
        *self.0.lock() = None;
    }

    fn cancel(&self) {
        if let Some(token) = &*self.0.lock() {
            token.cancel();
        }
    }
}

/// A statement's cancel request and its timeout, whichever comes first.
pub struct Cancellation {
    requested: CancellationToken,
    timeout: Option<Pin<Box<Sleep>>>,
}

impl Cancellation {
    /// The timeout runs from here.
    pub fn start(requested: CancellationToken, timeout: Option<Duration>) -> Cancellation {
        Cancellation { requested, timeout: timeout.map(|timeout| Box::pin(tokio::time::sleep(timeout))) }
    }

    /// Drops `work` when the statement is cancelled, and lets its planning find that out.
    ///
    /// # Errors
    /// `57014`.
    pub async fn guard<T>(&mut self, work: impl Future<Output = T>) -> Result<T> {
        let (requested, deadline) = (self.requested.clone(), self.timeout.as_ref().map(|timeout| timeout.deadline()));
        let reason = move || match deadline {
            _ if requested.is_cancelled() => Err(canceled("user request")),
            Some(deadline) if !deadline.elapsed().is_zero() => Err(canceled("statement timeout")),
            _ => Ok(()),
        };
        let expired = async {
            match &mut self.timeout {
                Some(timeout) => timeout.await,
                None => std::future::pending().await,
            }
        };
        let timed = pin!(async {
            tokio::select! {
                biased;
                () = expired => Err(canceled("statement timeout")),
                done = interrupt::scope(reason, work) => Ok(done),
            }
        });
        let timed = pin!(proto::serving::polled(timed));
        unless_cancelled(&self.requested, timed).await.unwrap_or_else(|| Err(canceled("user request")))
    }
}

pub fn canceled(reason: &str) -> Error {
    Error::new(SqlState::QUERY_CANCELED, format!("canceling statement due to {reason}"))
}

/// `work` is not polled once the token is cancelled. Work that is ready at once never joins the token's waiters.
pub async fn unless_cancelled<F: Future>(token: &CancellationToken, mut work: Pin<&mut F>) -> Option<F::Output> {
    let mut cancelled = pin!(token.cancelled());
    poll_fn(|context| match (!token.is_cancelled()).then(|| work.as_mut().poll(context)) {
        Some(Poll::Ready(done)) => Poll::Ready(Some(done)),
        _ => cancelled.as_mut().poll(context).map(|()| None),
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::SystemRng;

    #[test]
    fn only_the_right_secret_stops_the_running_statement() {
        let cancels = Cancels::new(Arc::new(SystemRng));
        let one = cancels.register(4, CancellationToken::new());
        let two = cancels.register(32, CancellationToken::new());
        assert_ne!(one.pid, two.pid);
        let statement = one.running.start();
        cancels.request(one.pid, &two.secret);
        cancels.request(two.pid, &one.secret);
        cancels.request(one.pid, &one.secret[..3]);
        assert!(!statement.is_cancelled());
        cancels.request(one.pid, &one.secret.clone());
        assert!(statement.is_cancelled());
    }

    #[test]
    fn a_pid_names_its_server_also_after_the_counter_has_wrapped() {
        for server in [1, 2, SERVERS_MAX] {
            let cancels = Cancels::new(Arc::new(SystemRng));
            cancels.set_server(server);
            let first = cancels.register(4, CancellationToken::new());
            cancels.open.lock().counter = COUNTER_MAX - 1;
            let pids = [(); 2].map(|()| cancels.register(4, CancellationToken::new()).pid);
            assert_eq!(pids, [first.pid + (COUNTER_MAX - 1), first.pid + 1]);
            assert_eq!(pids.map(server_of), [server; 2]);
        }
    }

    #[test]
    fn a_request_between_statements_does_not_reach_the_next_one() {
        let cancels = Cancels::new(Arc::new(SystemRng));
        let one = cancels.register(4, CancellationToken::new());
        one.running.start();
        one.running.end();
        cancels.request(one.pid, &one.secret.clone());
        assert!(!one.running.start().is_cancelled());
        let pid = one.pid;
        drop(one);
        assert!(!cancels.cancel_backend(pid));
    }
}
