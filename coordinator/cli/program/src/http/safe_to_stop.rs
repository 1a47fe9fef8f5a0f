//! The routes `/safe-to-stop` and `/safe-to-stop/NODE`. Only the leader knows the answer, so any other member asks it.

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use leader::membership::Coordinator;
use network::tls::Encryption;
use proto::health::StopTarget;
use proto::{NodeName, SqlState};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tools::safe_to_stop::SAFE;

/// The routes need no password, and each question makes the leader call all nodes.
const QUESTIONS_MAX: usize = 4;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

struct StopCheck {
    coordinator: Arc<Coordinator>,
    encryption: Encryption,
    questions: Semaphore,
}

pub fn routes(coordinator: Arc<Coordinator>, encryption: Encryption) -> Router {
    let check = StopCheck { coordinator, encryption, questions: Semaphore::new(QUESTIONS_MAX) };
    Router::new()
        .route("/safe-to-stop", get(of_member))
        .route("/safe-to-stop/{node}", get(of_node))
        .with_state(Arc::new(check))
}

async fn of_member(State(check): State<Arc<StopCheck>>) -> (StatusCode, String) {
    check.answer(StopTarget::Member(check.coordinator.introduce().member)).await
}

async fn of_node(State(check): State<Arc<StopCheck>>, Path(node): Path<String>) -> (StatusCode, String) {
    check.answer(StopTarget::Node(NodeName(node))).await
}

impl StopCheck {
    async fn answer(&self, target: StopTarget) -> (StatusCode, String) {
        let reason = match tokio::time::timeout(ANSWER_TIMEOUT, self.ask_leader(target)).await {
            Ok(Ok(())) => return (StatusCode::OK, format!("{SAFE}\n")),
            Ok(Err(error)) if error.code == SqlState::UNDEFINED_OBJECT => {
                return (StatusCode::NOT_FOUND, "there is no such data node\n".to_owned());
            }
            Ok(Err(error)) if error.code == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {
                error.message + &error.hint.map(|hint| format!("\n{hint}")).unwrap_or_default()
            }
            Ok(Err(_)) | Err(_) => "the leader does not answer".to_owned(),
        };
        (StatusCode::SERVICE_UNAVAILABLE, format!("not {SAFE}: {reason}\n"))
    }

    async fn ask_leader(&self, target: StopTarget) -> proto::Result<()> {
        let _permit = self.questions.acquire().await;
        let peers = self.coordinator.voter_addresses();
        match self.coordinator.reported_leader().and_then(|leader| peers.get(&leader)) {
            Some(address) => network::wire::check_stop_at(address, &self.encryption, target).await,
            None => self.coordinator.check_stop(target).await,
        }
    }
}
