//! HTTP over `service`: what agents write, what Prometheus reads back, and the console.
//!
//! `server` connections · `request` credentials, parameters and bodies · `client` a request's
//! session · `answer` errors as statuses. The endpoints: `influx`, `prometheus` and `console`; `points` stores what the first two bring.
//!
//! Invariants
//! - Each request has a session of its own, as its role and under the access rules. No body is read before its sender is known.
//! - What a request writes is one transaction, which is committed before the answer. A status of 4xx says that sending the same
//!   again is useless; one of 5xx asks for it.

mod answer;
mod client;
mod console;
mod influx;
mod points;
mod prometheus;
mod request;
mod server;

pub use server::serve;

use super::worker::Worker;
use axum::Router;
use axum::response::Response;
use axum::routing::{any, get, post};
use client::Client;
use proto::tls::Origin;
use proto::{Clock, Error, Result, SqlState};
use request::{BODY_BYTES_MAX, Request};
use service::login::Logins;
use service::{Cancels, Connector, Startup, audit};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// Requests that are read or run at a time. Others wait, for so long.
const REQUESTS_MAX: usize = 16;
const WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct HttpOptions {
    pub front: Arc<dyn Connector>,
    pub cancels: Arc<Cancels>,
    pub clock: Arc<dyn Clock>,
    /// This coordinator's number, and how many there are.
    pub member: (u64, usize),
    /// Strangers cannot reach the SQL port: nor may they reach data here.
    pub loopback_only: bool,
}

#[derive(Clone, Copy)]
enum Endpoint {
    Lines(influx::Api),
    RemoteWrite,
    RemoteRead,
    Sql,
}

pub struct Http {
    options: HttpOptions,
    logins: Logins,
    seats: Arc<Semaphore>,
    /// Bytes of the bodies that are being taken apart, which needs many times as much.
    room: Arc<Semaphore>,
}

impl Http {
    pub fn new(options: HttpOptions) -> Arc<Http> {
        let [seats, room] = [REQUESTS_MAX, BODY_BYTES_MAX].map(Semaphore::new).map(Arc::new);
        Arc::new(Http { options, logins: Logins::default(), seats, room })
    }

    pub fn routes(self: &Arc<Self>) -> Router {
        let to = |endpoint| {
            let http = Arc::clone(self);
            post(async move |request: axum::extract::Request| {
                let is_browser = matches!(endpoint, Endpoint::Sql) || request.headers().contains_key("origin");
                let answered = http.handle(endpoint, request).await;
                answer::with_challenge(answered.unwrap_or_else(|error| answer::failure(&error)), is_browser)
            })
        };
        console::files()
            .route("/console/sql", to(Endpoint::Sql))
            .route("/write", to(Endpoint::Lines(influx::Api::V1AndV2)))
            .route("/api/v2/write", to(Endpoint::Lines(influx::Api::V1AndV2)))
            .route("/api/v3/write_lp", to(Endpoint::Lines(influx::Api::V3)))
            .route("/ping", get(influx::ping))
            .route("/health", get(influx::health))
            .route("/query", any(influx::query))
            .route("/api/v2/query", any(influx::query))
            .route("/api/v1/write", to(Endpoint::RemoteWrite))
            .route("/api/v1/read", to(Endpoint::RemoteRead))
    }

    async fn handle(self: Arc<Self>, endpoint: Endpoint, request: axum::extract::Request) -> Result<Response> {
        let origin = request.extensions().get::<Origin>().filter(|origin| origin.peer.is_some()).cloned();
        let origin = origin.ok_or_else(|| Error::new(SqlState::CONNECTION_FAILURE, "the client has gone"))?;
        if self.options.loopback_only && origin.peer.is_some_and(|peer| !peer.ip().to_canonical().is_loopback()) {
            return Err(Error::new(
                SqlState::INSUFFICIENT_PRIVILEGE,
                "only clients of this machine are served: --sql-addr is a loopback address",
            ));
        }
        // A task of its own: a commit runs to its end when the sender has gone.
        let gone = CancellationToken::new();
        let _waiting = gone.clone().drop_guard();
        let answered = tokio::spawn(async move {
            let (head, body) = request.into_parts();
            let request = Request(head);
            let mut client = self.admit(endpoint, &request, origin, gone).await?;
            let work = async {
                let body = request.body(body).await?;
                let _room = waited_for(&self.room, body.len()).await?;
                match endpoint {
                    Endpoint::Lines(api) => {
                        influx::write(&mut client, api, &request, &body, self.options.clock.now_us()).await
                    }
                    Endpoint::RemoteWrite => prometheus::write(&mut client, &request, &body).await,
                    Endpoint::RemoteRead => prometheus::read(&mut client, &body).await,
                    Endpoint::Sql => console::run(&mut client, &request, &body, self.options.member).await,
                }
            };
            let answered: Result<Response> = work.await;
            // The sender's next request may need this one's place under its role's connection limit.
            client.worker.close().await;
            answered
        });
        answered.await.map_err(|_| Error::internal("a request stopped on an internal error"))?
    }

    /// Logs the sender in, and opens the session that its request runs in.
    async fn admit(
        &self,
        endpoint: Endpoint,
        request: &Request,
        origin: Origin,
        gone: CancellationToken,
    ) -> Result<Client> {
        let (user, password) = request.credentials()?;
        let database = request.database().unwrap_or_else(|| user.clone());
        if !self.logins.check(&*self.options.front, &user, password, &database, &origin).await?.gave_password() {
            request.check_own_page(&origin)?;
        }
        let author = console::author(request).filter(|author| matches!(endpoint, Endpoint::Sql) && *author != user);
        let mut client = self.open(request, user.clone(), &database, &origin, &gone).await?;
        let Some(author) = author else { return Ok(client) };
        let allowed = console::check_may_plan_as(&mut client, &author).await;
        client.worker.close().await;
        allowed?;
        audit::plans_as(&user, &author, &database, &origin);
        // A session of the author's own: after SET ROLE, its functions could go back to the viewer's role.
        self.open(request, author, &database, &origin, &gone).await
    }

    async fn open(
        &self,
        request: &Request,
        user: String,
        database: &str,
        origin: &Origin,
        gone: &CancellationToken,
    ) -> Result<Client> {
        let HttpOptions { front, cancels, .. } = &self.options;
        let (database, origin, gone) = (database.to_owned(), origin.clone(), gone.clone());
        let (seat, terminated) = (waited_for(&self.seats, 1).await?, CancellationToken::new());
        let registration = cancels.register(4, terminated.clone());
        let options = [(
            "application_name".to_owned(),
            request.header("user-agent").unwrap_or_default().chars().take(63).collect(),
        )];
        let sql_session =
            front.connect(Startup { user, database, options: options.into(), origin, pid: registration.pid }).await?;
        Ok(Client { worker: Worker::new(sql_session, registration, terminated, vec![seat]), gone })
    }
}

async fn waited_for(permits: &Arc<Semaphore>, count: usize) -> Result<OwnedSemaphorePermit> {
    let permit = tokio::time::timeout(WAIT_MAX, Arc::clone(permits).acquire_many_owned(count as u32)).await;
    permit
        .ok()
        .and_then(Result::ok)
        .ok_or_else(|| Error::new(SqlState::TOO_MANY_CONNECTIONS, "too many requests at a time"))
}
