//! HTTP over `service`: what agents write, Prometheus' queries, and the console.
//!
//! `server` connections · `seats` admission control · `request` credentials, parameters and bodies · `client` a request's
//! session · `answer` errors as statuses. The endpoints: `influx`, `prometheus` and `console`; `points` stores what the first two bring,
//! within the `series_limit` of their role.
//!
//! Invariants
//! - Each request has a session of its own, as its role and under the access rules. No body is read before its sender is known.
//! - What a request writes is one transaction, which is committed before the answer. A status of 4xx says that sending the same
//!   again is useless; one of 5xx asks for it.
//! - What grows with a request is charged to its client's `memory` before it is allocated. Writes share neither seats nor memory
//!   with other requests, and the writes of one role never get all of either.

mod answer;
mod client;
mod console;
mod influx;
mod memory;
mod points;
mod prometheus;
mod request;
mod seats;
mod series_limit;
mod server;

pub use console::{Imported, Importer, Process, Upload, UploadSession};
pub use points::WriteState;
pub use prometheus::{AdmittedSamples, OwnSession, OwnSessions, TextRow};
pub use server::serve;

use super::worker::Worker;
use answer::{Lines, in_json};
use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::{MethodFilter, any, get, on, post};
use client::Client;
use console::{Call, RequestNumbers, TOKEN_HEADER, Tokens};
use points::WriteContext;
use prometheus::Api;
use proto::Origin;
use proto::{Clock, Error, Result, Rng, SqlState, boxed};
use request::Request;
use seats::{Class, Seats};
use serde_json::json;
use service::login::{Login, Logins};
use service::{Cancels, Connector, Startup, audit};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

#[derive(Clone)]
pub struct HttpOptions {
    pub front: Arc<dyn Connector>,
    pub cancels: Arc<Cancels>,
    pub clock: Arc<dyn Clock>,
    pub rng: Arc<dyn Rng>,
    pub process: Arc<dyn Process>,
    pub uploads: Arc<dyn Importer>,
    pub writes: Arc<WriteState>,
    /// Strangers cannot reach the SQL port: nor may they reach data here.
    pub loopback_only: bool,
}

#[derive(Clone, Copy)]
enum Endpoint {
    Lines(influx::Api),
    RemoteWrite,
    Otlp,
    RemoteRead,
    Promql(Api),
    Console(Call),
}

impl Endpoint {
    fn class(self) -> Class {
        match self {
            Endpoint::Lines(_) | Endpoint::RemoteWrite | Endpoint::Otlp => Class::Write,
            Endpoint::RemoteRead | Endpoint::Promql(_) | Endpoint::Console(Call::Promql(_)) => Class::Query,
            Endpoint::Console(_) => Class::Console,
        }
    }

    /// How the endpoint's protocol answers an error.
    fn failure(self, headers: &HeaderMap) -> fn(&Error) -> Response {
        match self {
            Endpoint::Promql(_) => prometheus::failure,
            Endpoint::Otlp => prometheus::export_failure(headers),
            _ => answer::failure,
        }
    }
}

pub struct Http {
    options: HttpOptions,
    logins: Logins,
    tokens: Tokens,
    request_numbers: RequestNumbers,
    seats: Seats,
}

impl Http {
    pub fn new(options: HttpOptions) -> Arc<Http> {
        Arc::new(Http {
            options,
            logins: Logins::default(),
            tokens: Tokens::default(),
            request_numbers: RequestNumbers::default(),
            seats: Seats::default(),
        })
    }

    /// Records the figures for the console's graphs, until it is dropped.
    #[boxed]
    pub async fn record_samples(self: Arc<Self>) {
        console::record(&self.options.process, &*self.options.clock).await;
    }

    pub fn routes(self: &Arc<Self>) -> Router {
        let to = |endpoint: Endpoint| {
            let http = Arc::clone(self);
            let methods = match endpoint {
                Endpoint::Promql(_) => MethodFilter::GET.or(MethodFilter::POST),
                _ => MethodFilter::POST,
            };
            on(methods, async move |request: axum::extract::Request| {
                let is_browser = matches!(endpoint, Endpoint::Console(_)) || request.headers().contains_key("origin");
                let failure = endpoint.failure(request.headers());
                let answered = http.handle(endpoint, request).await;
                answer::with_challenge(answered.unwrap_or_else(|error| failure(&error)), is_browser)
            })
        };
        let http = Arc::clone(self);
        let log_out = post(move |headers: HeaderMap| async move {
            http.tokens.revoke(headers.get(TOKEN_HEADER).and_then(|token| token.to_str().ok()).unwrap_or_default());
            StatusCode::NO_CONTENT
        });
        let mut routes = console::files();
        for prefix in ["", "/db/{database}"] {
            let transfers =
                [("write", Endpoint::RemoteWrite), ("read", Endpoint::RemoteRead), ("otlp/v1/metrics", Endpoint::Otlp)];
            for (path, endpoint) in
                transfers.into_iter().chain(Api::PATHS.map(|(path, api)| (path, Endpoint::Promql(api))))
            {
                routes = routes.route(&format!("{prefix}/api/v1/{path}"), to(endpoint));
            }
            routes = routes.route(&format!("{prefix}/v1/metrics"), to(Endpoint::Otlp));
        }
        for (path, api) in Api::PATHS {
            routes = routes.route(&format!("/console/{path}"), to(Endpoint::Console(Call::Promql(api))));
        }
        routes
            .route("/console/login", to(Endpoint::Console(Call::Login)))
            .route("/console/logout", log_out)
            .route("/console/sql", to(Endpoint::Console(Call::Sql)))
            .route("/console/saved", to(Endpoint::Console(Call::Saved)))
            .route("/console/metrics", to(Endpoint::Console(Call::Metrics)))
            .route("/console/history", to(Endpoint::Console(Call::History)))
            .route("/console/import", to(Endpoint::Console(Call::Import)))
            .route("/write", to(Endpoint::Lines(influx::Api::V1AndV2)))
            .route("/api/v2/write", to(Endpoint::Lines(influx::Api::V1AndV2)))
            .route("/api/v3/write_lp", to(Endpoint::Lines(influx::Api::V3)))
            .route("/ping", get(influx::ping))
            .route("/health", get(influx::health))
            .route("/query", any(influx::query))
            .route("/api/v2/query", any(influx::query))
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
        let waiting = gone.clone().drop_guard();
        let (lines, sent) = Lines::channel();
        let is_promql = matches!(endpoint, Endpoint::Promql(_) | Endpoint::Console(Call::Promql(_)));
        let answering = Box::pin(async move {
            let (head, body) = request.into_parts();
            let request = Request(head);
            let (login, database) = self.log_in(endpoint, &request, &origin).await?;
            if matches!(endpoint, Endpoint::Console(_)) {
                self.request_numbers.check_first(&request)?;
            }
            let mut client = self.admit(endpoint, &request, (login.user(), &database), origin, gone).await?;
            login.check_role(&*self.options.front)?;
            let work = async {
                let body = request.body(body, &mut client.memory).await?;
                if matches!(endpoint.class(), Class::Write) {
                    request.check_write_parameters()?;
                }
                points::check_tenant(&mut client, &request).await?;
                let _room = self.seats.room(endpoint.class(), login.user(), body.len()).await?;
                let (state, clock) = (&*self.options.writes, &*self.options.clock);
                let context = WriteContext { request: &request, role: login.user(), database: &database, state, clock };
                match endpoint {
                    Endpoint::Lines(api) => influx::write(&mut client, api, &context, &body).await,
                    Endpoint::RemoteWrite => prometheus::write(&mut client, &context, &body).await,
                    Endpoint::Otlp => prometheus::export(&mut client, &context, &body).await,
                    Endpoint::RemoteRead => prometheus::read(&mut client, &body).await,
                    Endpoint::Promql(api) | Endpoint::Console(Call::Promql(api)) => {
                        client.worker.sql_session().announce_refreshed();
                        prometheus::query(&mut client, api, &request, &body, clock.now_us(), lines).await
                    }
                    Endpoint::Console(Call::Sql) => {
                        console::run(&mut client, &request, &body, &*self.options.process, lines).await
                    }
                    Endpoint::Console(Call::Import) => {
                        console::import(&mut client, &request, body, &*self.options.uploads).await
                    }
                    Endpoint::Console(Call::Metrics) => console::samples(&mut client, &request).await,
                    Endpoint::Console(Call::History) => console::history(&mut client).await,
                    Endpoint::Console(Call::Saved) => console::saved(&mut client, &request, &body).await,
                    Endpoint::Console(Call::Login) => {
                        let token = self.tokens.issue(login, &*self.options.rng, self.options.clock.elapsed());
                        Ok(in_json(StatusCode::OK, &json!({"token": token})))
                    }
                }
            };
            let answered: Result<Response> = work.await;
            // The sender's next request may need this one's place under its role's connection limit.
            client.worker.close().await;
            answered
        });
        let answered = tokio::spawn(proto::cost::Account::default().charging(answering));
        let answer = async move {
            let _waiting = waiting;
            answered.await.map_err(|_| Error::internal("a request stopped on an internal error"))?
        };
        answer::after_lines(sent, if is_promql { "application/json" } else { "application/x-ndjson" }, answer).await
    }

    /// Who sends the request, and for which database.
    async fn log_in(&self, endpoint: Endpoint, request: &Request, origin: &Origin) -> Result<(Login, String)> {
        let front = &*self.options.front;
        let database = |user: &str| request.database().unwrap_or_else(|| user.to_owned());
        // A token cannot be exchanged for a new one, or it would never expire.
        let takes_token = matches!(endpoint, Endpoint::Console(call) if call != Call::Login);
        let login = match request.header(TOKEN_HEADER).filter(|_| takes_token) {
            Some(token) => {
                let login = self.tokens.find(token, self.options.clock.elapsed())?;
                front.refresh().await?;
                login.check(front, &database(login.user()), origin)?;
                login
            }
            None => {
                let (user, password) = request.credentials()?;
                self.logins.check(front, &user, password, &database(&user), origin).await?
            }
        };
        if !login.gave_password() {
            request.check_own_page(origin)?;
        }
        let database = database(login.user());
        Ok((login, database))
    }

    /// Opens the session that a request runs in.
    async fn admit(
        &self,
        endpoint: Endpoint,
        request: &Request,
        (user, database): (&str, &str),
        origin: Origin,
        gone: CancellationToken,
    ) -> Result<Client> {
        let author = console::author(request)
            .filter(|author| matches!(endpoint, Endpoint::Console(Call::Sql)) && author != user);
        let mut client = self.open(endpoint.class(), request, user.to_owned(), database, &origin, &gone).await?;
        let Some(author) = author else { return Ok(client) };
        let allowed = console::check_may_plan_as(&mut client, &author).await;
        client.worker.close().await;
        allowed?;
        audit::plans_as(user, &author, database, &origin);
        // A session of the author's own: after SET ROLE, its functions could go back to the viewer's role.
        self.open(endpoint.class(), request, author, database, &origin, &gone).await
    }

    async fn open(
        &self,
        class: Class,
        request: &Request,
        user: String,
        database: &str,
        origin: &Origin,
        gone: &CancellationToken,
    ) -> Result<Client> {
        let HttpOptions { front, cancels, .. } = &self.options;
        let (database, origin, gone) = (database.to_owned(), origin.clone(), gone.clone());
        let (seats, terminated) = (self.seats.seat(class, &user).await?, CancellationToken::new());
        let memory = self.seats.memory(class, &user);
        let registration = cancels.register(4, terminated.clone());
        let options = [(
            "application_name".to_owned(),
            request.header("user-agent").unwrap_or_default().chars().take(63).collect(),
        )];
        let sql_session =
            front.connect(Startup { user, database, options: options.into(), origin, pid: registration.pid }).await?;
        let worker = Worker::new(sql_session, registration, terminated, seats);
        Ok(Client { worker, gone, memory, schema: points::SCHEMA.into() })
    }
}
