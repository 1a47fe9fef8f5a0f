//! A connection in PostgreSQL's simple protocol. Unlike the client library it tells command tags, the types of columns, the state
//! of the transaction and notices, all in their order.

use crate::client_tls::Encrypted;
use crate::terminal::tell;
use anyhow::{Context, bail, ensure};
use bytes::{Bytes, BytesMut};
use fallible_iterator::FallibleIterator;
use postgres_protocol::authentication::{md5_hash, sasl};
use postgres_protocol::message::backend::{ErrorFields, Message};
use postgres_protocol::message::frontend;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, Host, SslMode};

pub const NO_PASSWORD: &str = "password missing";
const READ_BYTES: usize = 64 << 10;

trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

pub struct Connection {
    socket: Box<dyn Socket>,
    received: BytesMut,
    pub backend: Backend,
    pub database: String,
    pub user: String,
    /// `I` outside of a transaction block, `T` within one, `E` within one that has failed.
    pub status: u8,
    /// The server has answered all of the last statement. After an error of the network, it never will.
    pub is_ready: bool,
}

/// How the session is reached by a second connection.
#[derive(Clone)]
pub struct Backend {
    pub address: SocketAddr,
    host: String,
    mode: SslMode,
    tls: Encrypted,
    /// The pid and its secret.
    key: (i32, i32),
}

/// The transaction or the savepoint of [`Connection::begin_lookups`].
#[must_use]
pub struct Lookups {
    end: &'static str,
}

pub struct Column {
    pub name: String,
    pub type_oid: u32,
}

pub type Row = Vec<Option<String>>;

pub enum Event {
    Columns(Vec<Column>),
    Row(Row),
    /// With the command tag.
    Done(String),
    CopyIn {
        is_binary: bool,
    },
    /// Also begins a stream of replication, during which the client may send too.
    CopyOut {
        is_binary: bool,
    },
    CopyData(Bytes),
    Error(ServerError),
    /// A notice or a notification, as it is shown.
    Notice(String),
    Ready,
}

impl Connection {
    /// Connects to the only host of `config`.
    pub async fn open(config: Config, tls: Encrypted) -> anyhow::Result<Connection> {
        Connection::open_with(config, tls, &[]).await
    }

    /// As `open`, for a session that also takes the commands of logical replication.
    pub async fn open_for_replication(config: Config, tls: Encrypted) -> anyhow::Result<Connection> {
        Connection::open_with(config, tls, &[("replication", "database")]).await
    }

    async fn open_with(config: Config, tls: Encrypted, more: &[(&str, &str)]) -> anyhow::Result<Connection> {
        let limit = config.get_connect_timeout().copied().unwrap_or(Duration::MAX);
        let opened = tokio::time::timeout(limit, Connection::start(&config, tls, more)).await;
        opened.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?
    }

    async fn start(config: &Config, tls: Encrypted, more: &[(&str, &str)]) -> anyhow::Result<Connection> {
        let ([Host::Tcp(host)], [port]) = (config.get_hosts(), config.get_ports()) else { bail!("no host is named") };
        let stream = TcpStream::connect((host.as_str(), *port)).await?;
        stream.set_nodelay(true)?;
        let backend =
            Backend { address: stream.peer_addr()?, host: host.clone(), mode: config.get_ssl_mode(), tls, key: (0, 0) };
        let (socket, binding) = backend.encrypt(stream).await?;
        let (database, user) = (config.get_dbname().unwrap_or_default(), config.get_user().unwrap_or_default());
        let mut parameters = vec![("client_encoding", "UTF8"), ("user", user), ("database", database)];
        parameters.extend(config.get_application_name().map(|name| ("application_name", name)));
        parameters.extend(config.get_options().map(|options| ("options", options)));
        parameters.extend_from_slice(more);
        let (received, database, user) = (BytesMut::new(), database.to_owned(), user.to_owned());
        let mut connection = Connection { socket, received, backend, database, user, status: b'I', is_ready: false };
        connection.send(|out| frontend::startup_message(parameters, out)).await?;
        connection.authenticate(config, binding).await?;
        connection.collect().await?;
        Ok(connection)
    }

    async fn authenticate(&mut self, config: &Config, binding: Option<Vec<u8>>) -> anyhow::Result<()> {
        let (request, password) = (self.login_message().await?, config.get_password().context(NO_PASSWORD));
        let offers_binding = match &request {
            Message::AuthenticationSasl(body) => body.mechanisms().any(|name| Ok(name == sasl::SCRAM_SHA_256_PLUS))?,
            _ => false,
        };
        let wanted = config.get_channel_binding();
        let (mechanism, binding) = match binding.filter(|_| wanted != ChannelBinding::Disable) {
            Some(hash) if offers_binding => {
                (sasl::SCRAM_SHA_256_PLUS, sasl::ChannelBinding::tls_server_end_point(hash))
            }
            _ if wanted == ChannelBinding::Require => bail!("the server did not use channel binding"),
            Some(_) => (sasl::SCRAM_SHA_256, sasl::ChannelBinding::unrequested()),
            None => (sasl::SCRAM_SHA_256, sasl::ChannelBinding::unsupported()),
        };
        match request {
            Message::AuthenticationOk => return Ok(()),
            Message::AuthenticationCleartextPassword => {
                let password = password?;
                self.send(|out| frontend::password_message(password, out)).await?;
            }
            Message::AuthenticationMd5Password(body) => {
                let hash = md5_hash(self.user.as_bytes(), password?, body.salt());
                self.send(|out| frontend::password_message(hash.as_bytes(), out)).await?;
            }
            Message::AuthenticationSasl(_) => self.prove(mechanism, sasl::ScramSha256::new(password?, binding)).await?,
            _ => bail!("the server asks for an unknown kind of authentication"),
        }
        ensure!(
            matches!(self.login_message().await?, Message::AuthenticationOk),
            "the server did not confirm the login"
        );
        Ok(())
    }

    async fn prove(&mut self, mechanism: &str, mut scram: sasl::ScramSha256) -> anyhow::Result<()> {
        const UNPROVEN: &str = "the server did not prove that it knows the password";
        self.send(|out| frontend::sasl_initial_response(mechanism, scram.message(), out)).await?;
        let Message::AuthenticationSaslContinue(challenge) = self.login_message().await? else { bail!(UNPROVEN) };
        scram.update(challenge.data())?;
        self.send(|out| frontend::sasl_response(scram.message(), out)).await?;
        let Message::AuthenticationSaslFinal(proof) = self.login_message().await? else { bail!(UNPROVEN) };
        scram.finish(proof.data()).context(UNPROVEN)
    }

    async fn login_message(&mut self) -> anyhow::Result<Message> {
        match self.message().await? {
            Message::ErrorResponse(body) => Err(ServerError::of(body.fields())?.into()),
            message => Ok(message),
        }
    }

    /// Its answer is the events up to [`Event::Ready`].
    pub async fn query(&mut self, sql: &str) -> io::Result<()> {
        self.is_ready = false;
        self.send(|out| frontend::query(sql, out)).await
    }

    /// All rows of a small result.
    pub async fn rows(&mut self, sql: &str) -> anyhow::Result<Vec<Row>> {
        self.query(sql).await?;
        self.collect().await
    }

    /// Keeps users' overloads out of the rest of the open transaction.
    pub async fn use_only_builtins(&mut self) -> anyhow::Result<()> {
        self.rows(&format!("SET LOCAL {} = on", super::BUILTINS_ONLY)).await.map(drop)
    }

    /// Begins queries that the tool has written itself, in a session that may be a user's.
    pub async fn begin_lookups(&mut self) -> anyhow::Result<Lookups> {
        let (begin, end) = match self.status {
            b'I' => ("BEGIN", "ROLLBACK"),
            _ => ("SAVEPOINT seriatim_lookups", "ROLLBACK TO seriatim_lookups; RELEASE seriatim_lookups"),
        };
        self.rows(begin).await?;
        match self.use_only_builtins().await {
            Ok(()) => Ok(Lookups { end }),
            Err(error) => self.end_lookups(Lookups { end }, Err(error)).await,
        }
    }

    /// Leaves the session as `begin_lookups` found it, and returns what the queries have `found`.
    pub async fn end_lookups<T>(&mut self, lookups: Lookups, found: anyhow::Result<T>) -> anyhow::Result<T> {
        if self.is_ready {
            self.rows(lookups.end).await?;
        }
        found
    }

    /// As `rows`, for one query that the tool has written itself.
    pub async fn look_up(&mut self, sql: &str) -> anyhow::Result<Vec<Row>> {
        let lookups = self.begin_lookups().await?;
        let rows = self.rows(sql).await;
        self.end_lookups(lookups, rows).await
    }

    async fn collect(&mut self) -> anyhow::Result<Vec<Row>> {
        let (mut rows, mut failure) = (Vec::new(), None);
        while !self.is_ready {
            match self.next().await? {
                Event::Row(row) => rows.push(row),
                Event::Error(error) => failure = Some(error),
                Event::Notice(text) => tell(&text),
                _ => {}
            }
        }
        failure.map_or(Ok(rows), |error| Err(error.into()))
    }

    /// Sends the next bytes of a COPY. No bytes end it, and an error makes it fail.
    pub async fn copy(&mut self, data: anyhow::Result<Vec<u8>>) -> io::Result<()> {
        self.send(|out| {
            match data {
                Ok(bytes) if bytes.is_empty() => frontend::copy_done(out),
                Ok(bytes) => frontend::CopyData::new(&bytes[..])?.write(out),
                Err(error) => frontend::copy_fail(&format!("{error:#}"), out)?,
            }
            Ok(())
        })
        .await
    }

    /// Nothing is lost if the future is dropped.
    ///
    /// # Errors
    /// When the session has ended.
    pub async fn next(&mut self) -> anyhow::Result<Event> {
        loop {
            return Ok(match self.message().await? {
                Message::RowDescription(body) => {
                    let columns =
                        body.fields().map(|it| Ok(Column { name: it.name().to_owned(), type_oid: it.type_oid() }));
                    Event::Columns(columns.collect()?)
                }
                Message::DataRow(body) => {
                    Event::Row(body.ranges().map(|range| Ok(range.map(|range| text(&body.buffer()[range])))).collect()?)
                }
                Message::CommandComplete(body) => Event::Done(body.tag()?.to_owned()),
                Message::CopyInResponse(body) => Event::CopyIn { is_binary: body.format() == 1 },
                Message::CopyOutResponse(body) => Event::CopyOut { is_binary: body.format() == 1 },
                Message::CopyData(body) => Event::CopyData(body.into_bytes()),
                Message::ErrorResponse(body) => match ServerError::of(body.fields())? {
                    error if error.field(b'S') == "FATAL" => return Err(error.into()),
                    error => Event::Error(error),
                },
                Message::NoticeResponse(body) => Event::Notice(ServerError::of(body.fields())?.to_string()),
                Message::NotificationResponse(body) => {
                    Event::Notice(format!("Notification on channel \"{}\": {}", body.channel()?, body.message()?))
                }
                Message::ReadyForQuery(body) => {
                    (self.status, self.is_ready) = (body.status(), true);
                    Event::Ready
                }
                Message::BackendKeyData(body) => {
                    self.backend.key = (body.process_id(), body.secret_key());
                    continue;
                }
                _ => continue,
            });
        }
    }

    async fn message(&mut self) -> anyhow::Result<Message> {
        loop {
            // The library does not know CopyBothResponse, which has the fields of CopyOutResponse.
            if self.received.first() == Some(&b'W') {
                self.received[0] = b'H';
            }
            if let Some(message) = Message::parse(&mut self.received)? {
                return Ok(message);
            }
            self.received.reserve(READ_BYTES);
            ensure!(self.socket.read_buf(&mut self.received).await? > 0, "the server has closed the connection");
        }
    }

    async fn send(&mut self, write: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> io::Result<()> {
        let mut out = BytesMut::new();
        write(&mut out)?;
        self.socket.write_all(&out).await?;
        self.socket.flush().await
    }
}

impl Backend {
    /// Also gives what a password can be bound to.
    async fn encrypt(&self, mut stream: TcpStream) -> anyhow::Result<(Box<dyn Socket>, Option<Vec<u8>>)> {
        if self.mode != SslMode::Disable {
            let mut request = BytesMut::new();
            frontend::ssl_request(&mut request);
            stream.write_all(&request).await?;
            if stream.read_u8().await? == b'S' {
                let stream = self.tls.0.connect(&self.host, stream).await.context("the TLS handshake failed")?;
                let binding = network::tls::channel_binding(&stream);
                return Ok((Box::new(stream), binding));
            }
            ensure!(self.mode == SslMode::Prefer, "the server does not support TLS");
        }
        Ok((Box::new(stream), None))
    }

    /// Asks the server to cancel the session's statement.
    pub async fn cancel(&self) -> anyhow::Result<()> {
        let ((mut socket, _), mut request) =
            (self.encrypt(TcpStream::connect(self.address).await?).await?, BytesMut::new());
        frontend::cancel_request(self.key.0, self.key.1, &mut request);
        socket.write_all(&request).await?;
        socket.flush().await?;
        // The server closes the connection when it has acted.
        let _ = socket.read_u8().await;
        Ok(())
    }
}

/// An error or a notice, by the codes of its fields.
#[derive(Debug)]
pub struct ServerError {
    fields: BTreeMap<u8, String>,
    /// The place in the statement, as it is shown.
    place: String,
}

impl ServerError {
    fn of(fields: ErrorFields<'_>) -> io::Result<ServerError> {
        let fields = fields.map(|field| Ok((field.type_(), text(field.value_bytes())))).collect()?;
        Ok(ServerError { fields, place: String::new() })
    }

    fn field(&self, code: u8) -> &str {
        self.fields.get(&code).map_or("", String::as_str)
    }

    pub fn code(&self) -> &str {
        self.field(b'C')
    }

    pub fn message(&self) -> &str {
        self.field(b'M')
    }

    /// It then shows the line of the statement that it points to.
    pub fn placed(self, sql: &str) -> ServerError {
        let place =
            self.field(b'P').parse().map(|position| crate::terminal::pointer(sql, position)).unwrap_or_default();
        ServerError { place, ..self }
    }
}

impl fmt::Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = format!("{}: {}", self.field(b'S'), self.message());
        if matches!(self.field(b'S'), "ERROR" | "FATAL") {
            text += &format!(" [{}]{}", self.code(), self.place);
        }
        for (label, code) in [("DETAIL", b'D'), ("HINT", b'H'), ("CONTEXT", b'W')] {
            text.extend(self.fields.get(&code).map(|more| format!("\n{label}: {more}")));
        }
        f.write_str(&crate::terminal::escaped(&text))
    }
}

impl std::error::Error for ServerError {}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
