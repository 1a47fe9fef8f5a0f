//! The connection to a data node: its receive windows, and how soon its loss is noticed.

use super::error;
use super::framed::FRAME_BYTES_MAX;
use super::members::{CONNECT_TIMEOUT, Connector};
use super::received::DivertingChannel;
use super::tasks::Tasks;
use crate::tls::{Encryption, Member};
use hyper_util::client::legacy::connect::HttpConnector;
use proto::{Error, Result, SqlState};
use std::time::Duration;
use tonic::transport::Endpoint;

/// How long what was sent may stay unacknowledged. It is the peer's system that acknowledges, however busy the peer is: one
/// that does not is cut off. As there is always something to acknowledge, a ping or a probe, it is noticed within two seconds.
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED_MAX: Duration = Duration::from_millis(1200);
/// The operating system probes an idle connection at this interval.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PING_INTERVAL: Duration = Duration::from_millis(500);
/// How long a busy peer may take for the answer to a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(30);
/// Receive window of one result stream: what a slow reader lets a node send ahead. Enough for a gigabyte a second over half a
/// millisecond, and little enough for a thousand streams that nobody reads.
pub(super) const STREAM_WINDOW_BYTES: u32 = 512 << 10;
/// The most there can be. Streams have their own bound, and those that nobody reads must not stop the others.
const CONNECTION_WINDOW_BYTES: u32 = i32::MAX as u32;
/// The same between nodes, where many streams wait, for their reader is busy with others.
pub(super) const PUBLISHED_WINDOW_BYTES: u32 = 256 << 10;

pub(super) fn endpoint(address: &str, stream_window_bytes: u32) -> Result<Endpoint> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|e| {
        Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid node address \"{address}\": {e}"))
    })?;
    Ok(endpoint
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(stream_window_bytes)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_max_header_list_size(error::HEADER_BYTES_MAX)
        // Frames of a stream that was dropped a while ago count as a node's errors, and after 1,024 of them h2 would close the
        // connection. Whoever reads the first rows only, as LIMIT does, drops streams all the time.
        .http2_max_local_error_reset_streams(None::<usize>))
}

/// Connects on first use.
pub(super) fn channel(endpoint: &Endpoint, encryption: &Encryption) -> DivertingChannel {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    connector.set_keepalive(Some(PROBE_INTERVAL));
    connector.set_keepalive_interval(Some(PROBE_INTERVAL));
    // Elsewhere a ping's own time has to pass.
    #[cfg(target_os = "linux")]
    connector.set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX));
    let endpoint = endpoint.clone().executor(Tasks::shared());
    DivertingChannel(endpoint.connect_with_connector_lazy(Connector::new(connector, encryption, Member::Node)))
}
