//! How a client recognizes a server's SQL port before it logs in there.
//!
//! An address that the servers use for each other may lead a client elsewhere, as `127.0.0.1` does at the far end of a tunnel. So
//! each process draws a random token, which a client learns from a server that it trusts. The token is no secret: it tells a wrong
//! address from the right one, and only TLS keeps out an attacker on the path.
//!
//! ```text
//! client:  length u32 = 8, TOKEN_REQUEST u16 u16        big-endian, like PostgreSQL's other requests
//! server:  token u64, and the end of the connection
//! ```

use serde::{Deserialize, Serialize};

/// It stands in the place of the protocol's version.
pub const TOKEN_REQUEST: (u16, u16) = (1234, 5800);

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct SqlPort {
    pub number: u16,
    pub token: u64,
}
