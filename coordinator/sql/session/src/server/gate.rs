//! Where all front ends come in, so that their sessions get the checks of `service::input`.

use super::SqlServer;
use futures::future::BoxFuture;
use proto::Origin;
use proto::{Error, Result};
use service::{Authentication, Connector, SqlSession, Startup, input};
use std::sync::Arc;

pub struct Gate {
    server: Arc<SqlServer>,
    check_fit: Box<dyn Fn() -> Result<()> + Send + Sync>,
}

impl Gate {
    /// `refusal` says why the server has no lease, and `check_fit` why it takes no logins although it has one. Clients that know
    /// several servers try the next one on their `57P03`.
    pub fn new(
        server: Arc<SqlServer>,
        refusal: impl Fn() -> Error + Send + Sync + 'static,
        check_fit: impl Fn() -> Result<()> + Send + Sync + 'static,
    ) -> Gate {
        server.shared.registry.refuse_with(refusal);
        Gate { server, check_fit: Box::new(check_fit) }
    }
}

#[deny(clippy::missing_trait_methods, reason = "a default method would hide the server's own")]
impl Connector for Gate {
    fn refresh(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { self.server.refresh().await.and_then(|()| (self.check_fit)()) })
    }

    fn forward_cancel<'a>(&'a self, pid: i32, secret: &'a [u8]) -> BoxFuture<'a, ()> {
        self.server.forward_cancel(pid, secret)
    }

    fn note_password<'a>(&'a self, user: &'a str, origin: &'a Origin, right: bool) -> BoxFuture<'a, ()> {
        self.server.note_password(user, origin, right)
    }

    fn authentication(&self, user: &str, database: &str, origin: &Origin) -> Authentication {
        self.server.authentication(user, database, origin)
    }

    fn token(&self) -> u64 {
        self.server.token()
    }

    fn role_oid(&self, user: &str) -> Option<u32> {
        self.server.role_oid(user)
    }

    fn connect(&self, startup: Startup) -> BoxFuture<'_, Result<Box<dyn SqlSession>>> {
        Box::pin(input::connect(&*self.server, startup))
    }
}
