//! A session against a fake server, for what takes minutes on a real clock.

use super::session::{Access, Session};
use crate::pg::tests::fake::SqlServer;
use futures::future::BoxFuture;
use proto::Origin;
use proto::{Result, SqlState};
use service::login::Logins;
use service::{Authentication, Author, Cancels, Connector, SqlSession, Startup};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

struct Trusting(Arc<SqlServer>);

impl Connector for Trusting {
    fn authentication(&self, _: &str, _: &str, _: &Origin) -> Authentication {
        Authentication::Trust
    }

    fn role_oid(&self, _: &str) -> Option<u32> {
        Some(10)
    }

    fn connect(&self, startup: Startup) -> BoxFuture<'_, Result<Box<dyn SqlSession>>> {
        self.0.connect(startup)
    }
}

async fn run(session: &Session, sql: &str) -> Result<()> {
    let mut place = session.place(None, Author::User).await?;
    let tag = place.worker().command(sql, &CancellationToken::new()).await?;
    session.done(place, false, &tag).await
}

#[tokio::test]
async fn the_statement_after_an_abandoned_transaction_fails() {
    let (front, origin) = (Arc::new(Trusting(SqlServer::new())), Origin::default());
    let login = Logins::default().check(&*front, "app", None, "app", &origin).await.unwrap();
    let access = Access {
        front,
        cancels: Cancels::new(Arc::new(proto::SystemRng)),
        seats: Arc::new(Semaphore::new(4)),
        login,
        database: "app".to_owned(),
        application: String::new(),
        origin,
        has_token: true,
    };
    let session = Session::new(access, Duration::ZERO);
    run(&session, "begin").await.unwrap();
    session.sweep(Duration::from_secs(590));
    run(&session, "insert noted").await.unwrap();
    session.sweep(Duration::from_secs(610));
    assert_eq!(run(&session, "insert noted").await.unwrap_err().code, SqlState::NO_ACTIVE_SQL_TRANSACTION);
    run(&session, "begin").await.unwrap();
}
