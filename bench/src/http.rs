//! One HTTP connection that stays open, as those of agents and of Grafana do.

use anyhow::{Result, ensure};
use axum::body::{Body, to_bytes};
use bytes::Bytes;
use hyper::Request;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use std::net::SocketAddr;
use tokio::net::TcpStream;

pub struct Connection(SendRequest<Body>);

impl Connection {
    pub async fn open(addr: SocketAddr) -> Result<Connection> {
        let socket = TcpStream::connect(addr).await?;
        socket.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(socket)).await?;
        tokio::spawn(connection);
        Ok(Connection(sender))
    }

    pub async fn get(&mut self, target: &str) -> Result<Bytes> {
        self.send(Request::get(target).body(Body::empty())?).await
    }

    /// The sum of a metric over all its labels, from the server's page of metrics.
    pub async fn gauge(&mut self, name: &str) -> Result<f64> {
        let (page, mut sum) = (self.get("/metrics").await?, 0.0);
        for rest in str::from_utf8(&page)?.lines().filter_map(|line| line.strip_prefix(name)) {
            sum += rest.rsplit(' ').next().unwrap_or_default().parse::<f64>()?;
        }
        Ok(sum)
    }

    pub async fn remote_write(&mut self, body: Bytes) -> Result<()> {
        self.protobuf("/api/v1/write", body).await
    }

    /// Posts a compressed message, and discards the answer.
    pub async fn protobuf(&mut self, path: &str, body: Bytes) -> Result<()> {
        let request = Request::post(path).header("content-type", "application/x-protobuf");
        self.send(request.header("content-encoding", "snappy").body(body.into())?).await.map(drop)
    }

    /// Line protocol, with times in seconds.
    pub async fn write_lines(&mut self, lines: String) -> Result<()> {
        self.send(Request::post("/write?db=postgres&precision=s").body(lines.into())?).await.map(drop)
    }

    async fn send(&mut self, mut request: Request<Body>) -> Result<Bytes> {
        request.headers_mut().insert("host", "localhost".parse()?);
        self.0.ready().await?;
        let (head, body) = self.0.send_request(request).await?.into_parts();
        let body = to_bytes(Body::new(body), usize::MAX).await?;
        ensure!(head.status.is_success(), "{}: {}", head.status, String::from_utf8_lossy(&body));
        Ok(body)
    }
}
