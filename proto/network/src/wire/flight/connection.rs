//! A client's connection as the gRPC server takes it.

use crate::tls::Socket;
use crate::wire::connection::Connection;
use proto::Origin;
use proto::flight::FlightServer;
use std::sync::Arc;
use tonic::transport::server::Connected;

/// A client's connection, with what ends when it ends.
pub type FlightConnection = Connection<FlightCaller, Box<dyn Send + Sync>>;

pub struct FlightCaller {
    /// Its number, and the server that is told when it closes. A data node keeps nothing for a connection, and has neither.
    served: Option<(u64, Arc<dyn FlightServer>)>,
}

/// What each call knows of its connection.
#[derive(Clone)]
pub struct CallOrigin {
    pub origin: Origin,
    pub connection: u64,
}

impl FlightConnection {
    pub fn new(socket: Socket, held: impl Send + Sync + 'static) -> FlightConnection {
        FlightConnection { socket, _held: Box::new(held), caller: FlightCaller { served: None } }
    }

    pub(super) fn served_by(mut self, server: Arc<dyn FlightServer>, number: u64) -> FlightConnection {
        self.caller.served = Some((number, server));
        self
    }
}

impl Drop for FlightCaller {
    fn drop(&mut self) {
        if let Some((number, server)) = &self.served {
            server.disconnected(*number);
        }
    }
}

impl Connected for FlightConnection {
    type ConnectInfo = CallOrigin;

    fn connect_info(&self) -> CallOrigin {
        CallOrigin {
            origin: self.socket.origin(),
            connection: self.caller.served.as_ref().map_or(0, |(number, _)| *number),
        }
    }
}
