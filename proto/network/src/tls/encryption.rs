//! What members demand of each other's connections.

use super::{Member, Socket, Tls};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::rustls::{AlertDescription, CertificateError, Error};

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// Without TLS, nothing is demanded.
#[derive(Clone, Default)]
pub struct Encryption {
    tls: Option<Arc<Tls>>,
    /// While a cluster changes over, those who have no TLS yet are served and called, too.
    or_plain: bool,
    /// Machines that may be coordinators; `None`: all.
    coordinators: Option<Arc<dyn Fn(IpAddr) -> bool + Send + Sync>>,
}

/// Who calls, as far as the connection proves it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Caller {
    coordinator: bool,
    node: bool,
}

impl Caller {
    pub(crate) fn is(self, member: Member) -> bool {
        match member {
            Member::Coordinator => self.coordinator,
            Member::Node => self.node,
        }
    }
}

impl Encryption {
    /// `or_plain`: TLS is not demanded.
    pub fn new(tls: Option<Arc<Tls>>, or_plain: bool) -> Encryption {
        Encryption { tls: tls.filter(|tls| tls.has_members()), or_plain, coordinators: None }
    }

    /// Listens to coordinators on these machines only.
    pub fn to_coordinators_of(self, machines: Option<Arc<dyn Fn(IpAddr) -> bool + Send + Sync>>) -> Encryption {
        Encryption { coordinators: machines, ..self }
    }

    pub fn is_on(&self) -> bool {
        self.tls.is_some()
    }

    /// A connection that came in.
    ///
    /// # Errors
    /// Why whoever calls is refused.
    pub(crate) async fn accept(&self, socket: TcpStream) -> io::Result<(Socket, Caller)> {
        let machine = socket.peer_addr()?.ip().to_canonical();
        let may_coordinate = self.coordinators.as_ref().is_none_or(|coordinators| coordinators(machine));
        // Nobody was asked to prove anything.
        let anyone = Caller { coordinator: may_coordinate, node: true };
        let Some(tls) = &self.tls else { return Ok((Socket::Plain(socket), anyone)) };
        let mut first = [0];
        if socket.peek(&mut first).await? == 1 && first != [TLS_HANDSHAKE] {
            return match self.or_plain {
                true => Ok((Socket::Plain(socket), anyone)),
                false => Err(io::Error::other("it speaks no TLS")),
            };
        }
        let socket = tls.accept_member(socket).await?;
        let (coordinator, node) = (socket.proves(Member::Coordinator), socket.proves(Member::Node));
        if !coordinator && !node {
            let names = [Member::Coordinator.name(), Member::Node.name()];
            return Err(io::Error::other(format!("its certificate is for neither {} nor {}", names[0], names[1])));
        }
        Ok((socket, Caller { coordinator: coordinator && may_coordinate, node }))
    }

    /// A client's connection to a data node.
    ///
    /// # Errors
    /// The handshake fails, or a client on another machine speaks no TLS where that is demanded.
    pub(crate) async fn accept_client(&self, socket: TcpStream) -> io::Result<Socket> {
        let Some(tls) = &self.tls else { return Ok(Socket::Plain(socket)) };
        let mut first = [0];
        if socket.peek(&mut first).await? == 1 && first != [TLS_HANDSHAKE] {
            return match self.or_plain || socket.peer_addr()?.ip().is_loopback() {
                true => Ok(Socket::Plain(socket)),
                false => Err(io::Error::other("it speaks no TLS")),
            };
        }
        tls.accept_client(socket).await
    }

    /// Proves to a member on a new connection what this process is, and has it prove the same. `None`: it speaks no TLS, and
    /// may be called without.
    ///
    /// # Errors
    /// Why one side refused the other.
    pub(crate) async fn call(&self, socket: TcpStream, member: Member) -> io::Result<Option<Socket>> {
        let Some(tls) = &self.tls else { return Ok(Some(Socket::Plain(socket))) };
        match tls.call(socket, member).await {
            Err(error) if self.or_plain && speaks_no_tls(&error) => Ok(None),
            called => called.map(Some),
        }
    }
}

/// It answered, and not in TLS.
fn speaks_no_tls(error: &io::Error) -> bool {
    let hung_up = [io::ErrorKind::UnexpectedEof, io::ErrorKind::ConnectionReset, io::ErrorKind::BrokenPipe];
    matches!(tls_error(error), Some(Error::InvalidMessage(_))) || hung_up.contains(&error.kind())
}

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Why a handshake failed, for somebody who does not know TLS.
pub(crate) fn reason(error: &io::Error) -> String {
    let Some(tls) = tls_error(error) else {
        return match error.kind() {
            io::ErrorKind::UnexpectedEof => "the other side hung up: see its log".to_owned(),
            _ => error.to_string(),
        };
    };
    match tls {
        Error::InvalidMessage(_) => "the other side speaks no TLS".to_owned(),
        Error::NoCertificatesPresented => "it shows no certificate".to_owned(),
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "its certificate is of another CA".to_owned()
        }
        Error::InvalidCertificate(wrong) => format!("its certificate is not accepted: {wrong}"),
        Error::AlertReceived(AlertDescription::UnknownCA | AlertDescription::DecryptError) => {
            "the other side knows another CA than that of our certificate".to_owned()
        }
        Error::AlertReceived(alert) => format!("the other side refused us ({alert:?}): see its log"),
        other => other.to_string(),
    }
}
