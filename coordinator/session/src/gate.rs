//! The door while leadership comes and goes: open when this coordinator leads, else it says who does. All front ends
//! come in here, so this is where their sessions get the checks of `service::input`.

use super::server::{Load, SqlServer};
use cluster::txn::Coordinator;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use proto::tls::Origin;
use proto::{Error, Result, SqlState};
use service::{Authentication, Connector, SqlSession, Startup, input};
use std::sync::Arc;

pub struct Gate {
    coordinator: Arc<Coordinator>,
    server: RwLock<Option<Arc<SqlServer>>>,
}

impl Gate {
    /// Closed.
    pub fn new(coordinator: Arc<Coordinator>) -> Gate {
        Gate { coordinator, server: RwLock::new(None) }
    }

    /// Clients come in through `server` from now on.
    pub fn open(&self, server: Arc<SqlServer>) {
        *self.server.write() = Some(server);
    }

    /// Turns clients away from now on; those inside are the front's.
    pub fn close(&self) {
        *self.server.write() = None;
    }

    pub fn is_open(&self) -> bool {
        self.server.read().is_some()
    }

    /// `None` while clients are turned away.
    pub fn load(&self) -> Option<Load> {
        self.server.read().as_ref().map(|server| server.load())
    }

    fn front(&self) -> Result<Arc<SqlServer>> {
        self.server.read().clone().ok_or_else(|| self.refusal())
    }

    /// Clients that know several coordinators try the next one on 57P03.
    fn refusal(&self) -> Error {
        let me = self.coordinator.introduce().member;
        let text = match self.coordinator.reported_leader() {
            Some(leader) if leader != me => {
                format!("this is coordinator {me}: connect to coordinator {leader}, which leads")
            }
            Some(_) => "the database system is starting up".to_owned(),
            None => return self.coordinator.roster().no_leader(),
        };
        Error::new(SqlState::CANNOT_CONNECT_NOW, text)
    }
}

impl Connector for Gate {
    fn note_password<'a>(&'a self, user: &'a str, origin: &'a Origin, right: bool) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Ok(server) = self.front() {
                server.note_password(user, origin, right).await;
            }
        })
    }

    fn authentication(&self, user: &str, database: &str, origin: &Origin) -> Authentication {
        match self.front() {
            Ok(server) => server.authentication(user, database, origin),
            Err(refusal) => Authentication::Refuse(refusal),
        }
    }

    fn connect(&self, startup: Startup) -> BoxFuture<'_, Result<Box<dyn SqlSession>>> {
        Box::pin(async move {
            let server = self.front()?;
            input::connect(&*server, startup).await
        })
    }
}
