//! What takes alerts in these tests: a port that keeps its requests, and a real Alertmanager that calls such a port.

use crate::cluster::{Running, free_addrs, scratch_dir};
use axum::http::{HeaderMap, StatusCode, Uri};
use serde_json::{Value, json};
use std::process::Command;
use tempfile::TempDir;
use tokio::sync::{mpsc, oneshot};

pub struct Receiver {
    pub addr: std::net::SocketAddr,
    requests: mpsc::UnboundedReceiver<Request>,
}

/// Its sender gets the status 200 when it is dropped.
pub struct Request {
    pub uri: Uri,
    pub headers: HeaderMap,
    pub body: Value,
    status: oneshot::Sender<StatusCode>,
}

impl Receiver {
    pub async fn start() -> Receiver {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (addr, (sender, requests)) = (listener.local_addr().unwrap(), mpsc::unbounded_channel());
        let routes = axum::Router::new().fallback(move |uri: Uri, headers: HeaderMap, body: String| async move {
            let (status, chosen) = oneshot::channel();
            sender.send(Request { uri, headers, body: serde_json::from_str(&body).unwrap(), status }).ok();
            chosen.await.unwrap_or(StatusCode::OK)
        });
        tokio::spawn(async move { axum::serve(listener, routes).await });
        Receiver { addr, requests }
    }

    pub async fn request(&mut self) -> Request {
        self.requests.recv().await.unwrap()
    }
}

impl Request {
    pub fn answer(self, status: StatusCode) {
        self.status.send(status).ok();
    }
}

/// It listens on loopback, has no peers, and is killed when it is dropped.
pub struct Alertmanager {
    pub url: String,
    webhook: Receiver,
    _process: Running,
    _dir: TempDir,
}

impl Alertmanager {
    pub async fn start() -> Alertmanager {
        let (dir, addr, webhook) = (scratch_dir(), free_addrs(1)[0], Receiver::start().await);
        let configuration = json!({
            "route": {"receiver": "test", "group_by": ["..."], "group_wait": "0s", "group_interval": "200ms"},
            "receivers": [{"name": "test", "webhook_configs": [{"url": format!("http://{}", webhook.addr)}]}],
        });
        std::fs::write(dir.path().join("alertmanager.yml"), configuration.to_string()).unwrap();
        let mut command = Command::new("prometheus-alertmanager");
        command.current_dir(dir.path()).args(["--config.file=alertmanager.yml", "--storage.path=data"]);
        command.args(["--log.level=warn", "--cluster.listen-address=", &format!("--web.listen-address={addr}")]);
        Alertmanager { url: format!("http://{addr}"), webhook, _process: Running(command.spawn().unwrap()), _dir: dir }
    }

    /// The alert in the next call of the webhook, which must have this name and status.
    pub async fn called(&mut self, name: &str, status: &str) -> Value {
        let alert = self.webhook.request().await.body["alerts"][0].clone();
        assert!(alert["labels"]["alertname"] == name && alert["status"] == status, "{alert}");
        alert
    }
}
