//! A blocking client of the Postgres protocol. Sending and receiving are separate, so one thread can keep several servers busy, or
//! leave a statement waiting for a lock.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::fmt;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// A server that is silent for so long hangs.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);
/// A message's tag and length.
const HEADER_BYTES: usize = 5;
/// The SQLSTATE that stands for a connection that broke or hangs.
pub const CONNECTION_FAILURE: &str = "08006";

/// A server that lets the superuser `user` in without a password.
#[derive(Debug, Clone)]
pub struct Server {
    pub address: SocketAddr,
    pub user: String,
}

impl From<SocketAddr> for Server {
    fn from(address: SocketAddr) -> Server {
        Server { address, user: "postgres".to_owned() }
    }
}

pub type Row = Vec<Option<String>>;

/// What the server sent for one request, which may hold several statements.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Answer {
    /// The type oids of the last result that was described.
    pub types: Vec<u32>,
    pub rows: Vec<Row>,
    /// The command tags, such as `UPDATE 2`.
    pub tags: Vec<String>,
    /// The output of `COPY … TO STDOUT`.
    pub copied: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    /// The SQLSTATE.
    pub code: String,
    pub message: String,
}

impl Error {
    pub fn broken(cause: impl fmt::Display) -> Error {
        Error { code: CONNECTION_FAILURE.to_owned(), message: cause.to_string() }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ERROR {}: {}", self.code, self.message)
    }
}

pub type Outcome = Result<Answer, Error>;

/// The result of one statement.
#[derive(Debug, Clone, Default)]
pub struct Completed {
    /// Their names and type oids.
    pub columns: Vec<(String, u32)>,
    pub rows: Vec<Row>,
    /// The output of `COPY … TO STDOUT`.
    pub copied: Option<Vec<u8>>,
    pub tag: String,
}

/// An [`Outcome`] in detail: it keeps the statements apart, and has those that came before an error.
#[derive(Debug, Clone, Default)]
pub struct Reply {
    pub results: Vec<Completed>,
    pub error: Option<Error>,
    /// That of the error, with a line for each routine around it.
    pub context: String,
    /// Each has its severity and its message, as in `NOTICE:  done`.
    pub notices: Vec<String>,
}

impl Reply {
    fn into_outcome(self) -> Outcome {
        let mut answer = Answer::default();
        for result in self.results {
            if !result.columns.is_empty() {
                answer.types = result.columns.iter().map(|(_, oid)| *oid).collect();
            }
            answer.rows.extend(result.rows);
            answer.copied.extend(result.copied.unwrap_or_default());
            answer.tags.push(result.tag);
        }
        self.error.map_or(Ok(answer), Err)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Idle,
    InTransaction,
    Failed,
}

pub struct Connection {
    pub pid: i32,
    /// The state of the transaction after the last outcome.
    pub status: Status,
    /// The channel and the payload of each notification that has arrived.
    pub notifications: Vec<(String, String)>,
    socket: TcpStream,
    unsent: Vec<u8>,
    received: BytesMut,
    /// What has arrived of the next reply, and of its next result.
    reply: Reply,
    result: Completed,
    /// The input of the `COPY … FROM STDIN` that was sent last.
    copy_input: Vec<u8>,
}

impl Connection {
    /// Logs in, with the time zone UTC.
    pub fn open(server: &Server, database: &str) -> Result<Connection, Error> {
        let mut socket = TcpStream::connect(server.address).map_err(Error::broken)?;
        socket.set_nodelay(true).map_err(Error::broken)?;
        let startup = format!("\0\x03\0\0user\0{}\0database\0{database}\0TimeZone\0UTC\0\0", server.user);
        let length = (startup.len() as u32 + 4).to_be_bytes();
        socket.write_all(&[length.as_slice(), startup.as_bytes()].concat()).map_err(Error::broken)?;
        let mut connection = Connection {
            pid: 0,
            status: Status::Idle,
            notifications: Vec::new(),
            socket,
            unsent: Vec::new(),
            received: BytesMut::new(),
            reply: Reply::default(),
            result: Completed::default(),
            copy_input: Vec::new(),
        };
        connection.receive().map(|_| connection)
    }

    /// Sends a simple query and waits for its outcome.
    pub fn query(&mut self, sql: &str) -> Outcome {
        self.send(sql);
        self.receive()
    }

    /// Like `query`, for a statement that must succeed.
    pub fn run(&mut self, sql: &str) -> Answer {
        self.query(sql).unwrap_or_else(|error| panic!("{sql}: {error}"))
    }

    /// Sends a simple query.
    pub fn send(&mut self, sql: &str) {
        self.queue(b'Q', format!("{sql}\0").as_bytes());
        self.flush();
    }

    /// Sends a `COPY … FROM STDIN`. The input follows when the server asks for it.
    pub fn send_copy(&mut self, sql: &str, input: Vec<u8>) {
        self.copy_input = input;
        self.send(sql);
    }

    /// Queues a Parse message that leaves the types of the parameters to the server.
    pub fn parse(&mut self, name: &str, sql: &str) {
        self.queue(b'P', format!("{name}\0{sql}\0\0\0").as_bytes());
    }

    /// Queues the messages that run a prepared statement, with parameters and results as text.
    pub fn execute(&mut self, name: &str, parameters: &[Option<String>]) {
        let mut values = (parameters.len() as u16).to_be_bytes().to_vec();
        for parameter in parameters {
            values.put_i32(parameter.as_ref().map_or(-1, |text| text.len() as i32));
            values.put_slice(parameter.as_deref().unwrap_or_default().as_bytes());
        }
        self.execute_encoded(name, false, &values);
    }

    /// Like `execute`. `values` has the number of parameters, and then the length and the bytes of each.
    pub fn execute_encoded(&mut self, name: &str, is_binary: bool, values: &[u8]) {
        let formats = [0, 1, 0, u8::from(is_binary)];
        self.queue(b'B', &[format!("\0{name}\0").as_bytes(), &formats, values, &[0, 0]].concat());
        self.queue(b'D', b"P\0");
        self.queue(b'E', &[0; 5]);
    }

    /// Sends the queued messages as one request.
    pub fn sync(&mut self) {
        self.queue(b'S', &[]);
        self.flush();
    }

    /// Waits for the outcome of the oldest request.
    pub fn receive(&mut self) -> Outcome {
        self.poll(PATIENCE).ok_or_else(|| Error::broken("the server does not answer"))?.into_outcome()
    }

    /// Like `receive`, but gives `None` once the server has been silent for `timeout`, which must not be zero. Nothing is lost then.
    pub fn poll(&mut self, timeout: Duration) -> Option<Reply> {
        self.socket.set_read_timeout(Some(timeout)).expect("the timeout is not zero");
        let mut buffer = [0; 16 << 10];
        loop {
            while let Some((tag, body)) = self.next_message() {
                self.apply(tag, body);
                if tag == b'Z' {
                    return Some(self.take_reply());
                }
            }
            match self.socket.read(&mut buffer) {
                Ok(count @ 1..) => self.received.extend_from_slice(&buffer[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => (),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => return None,
                _ => {
                    self.reply.error.get_or_insert_with(|| Error::broken("the server closed the connection"));
                    return Some(self.take_reply());
                }
            }
        }
    }

    fn take_reply(&mut self) -> Reply {
        self.result = Completed::default();
        std::mem::take(&mut self.reply)
    }

    fn queue(&mut self, tag: u8, body: &[u8]) {
        self.unsent.put_u8(tag);
        self.unsent.put_u32(body.len() as u32 + 4);
        self.unsent.put_slice(body);
    }

    fn flush(&mut self) {
        // If the server has closed the connection, reading tells so, after the error that the server sent first.
        let _ = self.socket.write_all(&self.unsent);
        self.unsent.clear();
    }

    fn next_message(&mut self) -> Option<(u8, Bytes)> {
        let mut header = self.received.get(..HEADER_BYTES)?;
        let (tag, end) = (header.get_u8(), 1 + header.get_u32() as usize);
        (self.received.len() >= end).then(|| (tag, self.received.split_to(end).freeze().slice(HEADER_BYTES..)))
    }

    fn apply(&mut self, tag: u8, mut body: Bytes) {
        match tag {
            b'R' => assert_eq!(body.get_u32(), 0, "the server must not ask for a password"),
            b'K' => self.pid = body.get_i32(),
            b'Z' => {
                self.status = match body[0] {
                    b'I' => Status::Idle,
                    b'T' => Status::InTransaction,
                    _ => Status::Failed,
                };
            }
            b'G' => {
                let input = std::mem::take(&mut self.copy_input);
                self.queue(b'd', &input);
                self.queue(b'c', &[]);
                self.flush();
            }
            b'E' if self.reply.error.is_none() => {
                self.reply.error = Some(Error { code: field(&body, b'C'), message: field(&body, b'M') });
                self.reply.context = field(&body, b'W');
            }
            b'N' => self.reply.notices.push(format!("{}:  {}", field(&body, b'S'), field(&body, b'M'))),
            b'A' => {
                let _sender = body.get_i32();
                self.notifications.push((string(&mut body), string(&mut body)));
            }
            b'T' => self.result.columns = (0..body.get_u16()).map(|_| column(&mut body)).collect(),
            b'D' => self.result.rows.push((0..body.get_u16()).map(|_| value(&mut body)).collect()),
            b'H' => self.result.copied = Some(Vec::new()),
            b'd' => self.result.copied.get_or_insert_default().extend_from_slice(&body),
            b'C' => self.reply.results.push(Completed { tag: string(&mut body), ..std::mem::take(&mut self.result) }),
            _ => (),
        }
    }
}

/// A field of an error or a notice.
fn field(body: &[u8], code: u8) -> String {
    text(body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(&[code])).unwrap_or_default())
}

fn column(body: &mut Bytes) -> (String, u32) {
    // After the name come the table (4 bytes), column (2), type (4), size (2), modifier (4) and format (2).
    (string(body), body.split_to(18).slice(6..).get_u32())
}

fn string(body: &mut Bytes) -> String {
    let length = body.iter().position(|byte| *byte == 0).expect("a string ends with a zero");
    text(&body.split_to(length + 1)[..length])
}

fn value(body: &mut Bytes) -> Option<String> {
    usize::try_from(body.get_i32()).ok().map(|length| text(&body.split_to(length)))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
