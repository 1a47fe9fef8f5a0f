//! One session of a script. It speaks the simple protocol itself, because tokio-postgres does not tell command tags, and
//! `RawClient` blocks its thread.

use super::script::NOTIFIED;
use crate::cluster::Message;
use bytes::{Buf, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::Config;
use tokio_postgres::config::Host;

const PROTOCOL_3_0: &str = "\0\x03\0\0";
const DEFAULT_PORT: u16 = 5432;
/// A message's tag and length.
const HEADER_BYTES: usize = 5;

pub struct Connection {
    socket: TcpStream,
    received: BytesMut,
    pub pid: i32,
    /// A query was sent, and its end has not been read.
    pub is_busy: bool,
    /// The message of the last query's error, if it had one.
    pub error: Option<String>,
    /// The rows so far of a statement that returns rows.
    rows: Option<Vec<String>>,
    /// The result of the last statement that has ended.
    result: Vec<String>,
    notifications: Vec<String>,
}

impl Connection {
    /// Logs in without a password. Gives the server's message if it refuses.
    pub async fn open(server: &Config, database: &str) -> Result<Connection, String> {
        let Some(Host::Tcp(host)) = server.get_hosts().first() else { panic!("scripts run over TCP only") };
        let port = server.get_ports().first().copied().unwrap_or(DEFAULT_PORT);
        let socket = TcpStream::connect((host.as_str(), port)).await.map_err(|error| error.to_string())?;
        socket.set_nodelay(true).unwrap();
        let mut connection = Connection {
            socket,
            received: BytesMut::new(),
            pid: 0,
            is_busy: false,
            error: None,
            rows: None,
            result: Vec::new(),
            notifications: Vec::new(),
        };
        let user = server.get_user().unwrap_or("postgres");
        let startup = format!("{PROTOCOL_3_0}user\0{user}\0database\0{database}\0options\0-c TimeZone=UTC\0\0");
        connection.send(b"", &startup).await;
        connection.result(0).await;
        connection.error.take().map_or(Ok(connection), Err)
    }

    pub async fn query(&mut self, sql: &str) {
        self.send(b"Q", &format!("{sql}\0")).await;
    }

    /// Reads until the query has ended and at least so many notifications have arrived. Gives the lines of the last statement's
    /// result, and then those of the notifications. Nothing is lost if the future is dropped.
    pub async fn result(&mut self, notifications_count: usize) -> Vec<String> {
        while self.is_busy || self.notifications.len() < notifications_count {
            let Some(message) = self.receive().await else {
                if self.is_busy && self.error.is_none() {
                    self.result = vec!["closed".to_owned()];
                    self.error = Some("the server has closed the connection".to_owned());
                }
                self.is_busy = false;
                break;
            };
            self.apply(&message);
        }
        self.take_lines()
    }

    /// What has arrived so far.
    pub fn take_lines(&mut self) -> Vec<String> {
        let texts = self.result.drain(..).chain(self.notifications.drain(..)).collect::<Vec<_>>();
        // A script cannot keep blanks at the end of a line.
        texts.iter().flat_map(|text| text.split('\n')).map(|line| line.trim_end().to_owned()).collect()
    }

    async fn send(&mut self, tag: &[u8], body: &str) {
        (self.is_busy, self.error) = (true, None);
        let length = u32::try_from(body.len() + 4).unwrap().to_be_bytes();
        // If the server has closed the connection, reading tells so, after the error that the server sent first.
        let _ = self.socket.write_all(&[tag, length.as_slice(), body.as_bytes()].concat()).await;
    }

    /// `None` when the server has closed the connection.
    async fn receive(&mut self) -> Option<Message> {
        loop {
            if self.received.len() >= HEADER_BYTES {
                let end = 1 + (&self.received[1..]).get_u32() as usize;
                if self.received.len() >= end {
                    let frame = self.received.split_to(end);
                    return Some(Message { tag: char::from(frame[0]), body: frame[HEADER_BYTES..].to_vec() });
                }
            }
            if self.socket.read_buf(&mut self.received).await.ok()? == 0 {
                return None;
            }
        }
    }

    fn apply(&mut self, message: &Message) {
        let mut body = message.body.as_slice();
        match message.tag {
            'R' => assert_eq!(body.get_u32(), 0, "the server must not ask for a password"),
            'K' => self.pid = body.get_i32(),
            // The rows of a query begin, or those of `COPY … TO STDOUT`.
            'T' | 'H' => self.rows = Some(Vec::new()),
            'D' => {
                let values = message.values().into_iter().map(|value| text(value.as_deref().unwrap_or(b"NULL")));
                self.rows.get_or_insert_default().push(values.collect::<Vec<_>>().join("|"));
            }
            'd' => self.rows.get_or_insert_default().push(text(body).trim_end_matches('\n').replace('\t', "|")),
            'C' => {
                self.result = match self.rows.take() {
                    Some(rows) if rows.is_empty() => vec!["(no rows)".to_owned()],
                    Some(rows) => rows,
                    None => vec![message.text()],
                };
            }
            'E' => {
                self.result = vec![format!("ERROR {}", message.field('C').unwrap_or_default())];
                (self.rows, self.error) = (None, message.field('M'));
            }
            // The sender's pid comes before the channel and the payload.
            'A' => self.notifications.push(format!("{NOTIFIED} {}", text(&body[4..]).replace('\0', " "))),
            'Z' => self.is_busy = false,
            _ => {}
        }
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
