//! How the client commands encrypt: libpq's `sslmode`, and [`ClientTls`] in the words of the client library.

use crate::client::connection::{NO_PASSWORD, ServerError};
use anyhow::{Context as _, bail};
use network::tls::{ClientStream, ClientTls, channel_binding};
use std::future::{Future, poll_fn};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::config::SslMode as Negotiation;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_postgres::{AsyncMessage, Client, Config};

/// Where libpq looks for CAs when none are named, below the home directory.
const USUAL_CA_FILE: &str = ".postgresql/root.crt";

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// `place` is for messages.
///
/// # Errors
/// When there is no server, it is not what the mode demands, or it does not let one in.
pub async fn connect(config: &Config, mode: SslMode, ca_file: Option<&Path>, place: &str) -> anyhow::Result<Client> {
    negotiate(config, mode, ca_file, place, attempt).await
}

/// As [`connect`], for any kind of connection.
pub async fn negotiate<T, F: Future<Output = anyhow::Result<T>>>(
    config: &Config,
    mode: SslMode,
    ca_file: Option<&Path>,
    place: &str,
    attempt: fn(Config, Encrypted) -> F,
) -> anyhow::Result<T> {
    let tls = Encrypted(tls_for(mode, ca_file)?);
    let (first, second) = match mode {
        SslMode::Disable => (Negotiation::Disable, None),
        SslMode::Allow => (Negotiation::Disable, Some(Negotiation::Require)),
        SslMode::Prefer => (Negotiation::Prefer, Some(Negotiation::Disable)),
        SslMode::Require | SslMode::VerifyCa | SslMode::VerifyFull => (Negotiation::Require, None),
    };
    let attempt = |negotiation: Negotiation| {
        let mut config = config.clone();
        config.ssl_mode(negotiation);
        attempt(config, tls.clone())
    };
    let connected = match (attempt(first).await, second) {
        (Err(error), Some(second)) if may_depend_on_tls(&error) => {
            attempt(second).await.map_err(|later| if may_depend_on_tls(&later) { error } else { later })
        }
        (connected, _) => connected,
    };
    let remedy = match &connected {
        Err(error) if lacks_password(error) => " without a password (put it into PGPASSWORD or ~/.pgpass)",
        Err(error) if refusal(error).is_some_and(|(_, message)| message.ends_with("no encryption")) => {
            " without TLS (if the cluster has certificates, name its CA with --ca-file)"
        }
        _ => "",
    };
    connected.with_context(|| format!("cannot connect to {place}{remedy}"))
}

/// The client library has only its words for that.
pub fn lacks_password(error: &anyhow::Error) -> bool {
    error.root_cause().to_string() == NO_PASSWORD
}

/// The SQLSTATE and the message of an error that the server has sent.
fn refusal(error: &anyhow::Error) -> Option<(&str, &str)> {
    let of_library = error.downcast_ref::<tokio_postgres::Error>().and_then(|error| error.as_db_error());
    let own = error.downcast_ref::<ServerError>().map(|error| (error.code(), error.message()));
    own.or(of_library.map(|error| (error.code().code(), error.message())))
}

/// The handshake failed, or no access rule admits such a connection.
fn may_depend_on_tls(error: &anyhow::Error) -> bool {
    let is_silent =
        error.root_cause().downcast_ref::<io::Error>().is_some_and(|it| it.kind() == io::ErrorKind::TimedOut);
    !is_silent
        && !lacks_password(error)
        && refusal(error).is_none_or(|(code, _)| code == SqlState::INVALID_AUTHORIZATION_SPECIFICATION.code())
}

/// A tool's statements are its own, so their notices are not shown. The exception says that a continuous aggregate does not count
/// the rows that the tool has written, and gives the refresh that does.
pub async fn attempt(config: Config, tls: Encrypted) -> anyhow::Result<Client> {
    let (client, mut connection) = config.connect(tls).await?;
    tokio::spawn(async move {
        while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
            if let AsyncMessage::Notice(notice) = message
                && let Some(remedy) = notice.hint().filter(|hint| hint.contains("refresh_continuous_aggregate"))
            {
                // Users choose the names in it, and a terminal must not take one for a command.
                let text = format!("note: {}. {remedy}", notice.message()).replace(char::is_control, " ");
                let _ = writeln!(io::stderr(), "{text}");
            }
        }
    });
    Ok(client)
}

fn tls_for(mode: SslMode, ca_file: Option<&Path>) -> anyhow::Result<ClientTls> {
    let usual = std::env::var_os("HOME").map(|home| PathBuf::from(home).join(USUAL_CA_FILE));
    let file = match (mode, ca_file.or(usual.as_deref().filter(|usual| usual.exists()))) {
        (SslMode::VerifyCa | SslMode::VerifyFull, None) => {
            bail!("this sslmode checks the server's certificate: name its CA with --ca-file or PGSSLROOTCERT")
        }
        (SslMode::Disable, _) | (_, None) => return Ok(ClientTls::for_any_host(None)?),
        (_, Some(file)) => file,
    };
    let text = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let tls = match mode {
        SslMode::VerifyFull => ClientTls::trusting(&text),
        _ => ClientTls::for_any_host(Some(text.as_slice())),
    };
    tls.with_context(|| format!("cannot use {}", file.display()))
}

#[derive(Clone)]
pub struct Encrypted(pub ClientTls);

/// To one host.
pub struct ToHost(ClientTls, String);

pub struct Stream<S>(ClientStream<S>);

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> MakeTlsConnect<S> for Encrypted {
    type Stream = Stream<S>;
    type TlsConnect = ToHost;
    type Error = io::Error;

    fn make_tls_connect(&mut self, host: &str) -> io::Result<ToHost> {
        Ok(ToHost(self.0.clone(), host.to_owned()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> TlsConnect<S> for ToHost {
    type Stream = Stream<S>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Stream<S>>> + Send>>;

    fn connect(self, stream: S) -> Self::Future {
        Box::pin(async move { self.0.connect(&self.1, stream).await.map(Stream) })
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> TlsStream for Stream<S> {
    fn channel_binding(&self) -> ChannelBinding {
        channel_binding(&self.0).map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Stream<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        pin!(&mut self.0).poll_read(context, to)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        pin!(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        pin!(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        pin!(&mut self.0).poll_shutdown(context)
    }
}
