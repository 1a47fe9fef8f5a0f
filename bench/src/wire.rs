//! A blocking client of PostgreSQL's protocol, for what `tokio_postgres` cannot send: pipelines and replication.

use anyhow::{Result, ensure};
use bytes::BufMut;
use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

pub struct Wire {
    socket: BufReader<TcpStream>,
    unsent: Vec<u8>,
    /// The body of the last message that was read.
    pub body: Vec<u8>,
}

impl Wire {
    /// Logs in as `postgres`, without a password. Each name and value in `settings` ends with a zero.
    pub fn connect(addr: SocketAddr, settings: &str) -> Result<Wire> {
        let socket = TcpStream::connect(addr)?;
        socket.set_nodelay(true)?;
        let mut wire = Wire { socket: BufReader::with_capacity(1 << 16, socket), unsent: Vec::new(), body: Vec::new() };
        wire.send(b"", format!("\0\x03\0\0user\0postgres\0{settings}\0").as_bytes())?;
        ensure!(wire.read()? == b'R' && wire.body == [0; 4], "{addr} asks for a password");
        wire.until_ready()?;
        Ok(wire)
    }

    /// Returns how many rows the command tags count.
    pub fn query(&mut self, sql: &str) -> Result<u64> {
        self.send(b"Q", format!("{sql}\0").as_bytes())?;
        self.until_ready()
    }

    /// Queues a Parse message.
    pub fn parse(&mut self, name: &str, sql: &str) {
        self.queue(b"P", format!("{name}\0{sql}\0\0\0").as_bytes());
    }

    /// Queues Bind, Describe and Execute, as libpq does.
    pub fn execute(&mut self, name: &str, parameters: &[String]) {
        let mut bind = format!("\0{name}\0\0\0").into_bytes();
        bind.put_u16(parameters.len() as u16);
        for parameter in parameters {
            bind.put_u32(parameter.len() as u32);
            bind.put_slice(parameter.as_bytes());
        }
        bind.put_u16(0);
        self.queue(b"B", &bind);
        self.queue(b"D", b"P\0");
        self.queue(b"E", &[0; 5]);
    }

    /// Sends what is queued, and returns how many rows the command tags count.
    pub fn sync(&mut self) -> Result<u64> {
        self.send(b"S", &[])?;
        self.until_ready()
    }

    pub fn send(&mut self, kind: &[u8], body: &[u8]) -> Result<()> {
        self.queue(kind, body);
        self.socket.get_mut().write_all(&self.unsent)?;
        self.unsent.clear();
        Ok(())
    }

    /// Returns the kind of the next message.
    pub fn read(&mut self) -> Result<u8> {
        let mut header = [0; 5];
        self.socket.read_exact(&mut header)?;
        let [kind, length @ ..] = header;
        self.body.resize(u32::from_be_bytes(length) as usize - 4, 0);
        self.socket.read_exact(&mut self.body)?;
        ensure!(kind != b'E', "{}", String::from_utf8_lossy(&self.body).replace('\0', " "));
        Ok(kind)
    }

    fn queue(&mut self, kind: &[u8], body: &[u8]) {
        self.unsent.put_slice(kind);
        self.unsent.put_u32(body.len() as u32 + 4);
        self.unsent.put_slice(body);
    }

    fn until_ready(&mut self) -> Result<u64> {
        let mut rows = 0;
        loop {
            match self.read()? {
                b'Z' => return Ok(rows),
                b'C' => {
                    let last = str::from_utf8(&self.body)?.trim_end_matches('\0').rsplit(' ').next();
                    rows += last.and_then(|count| count.parse().ok()).unwrap_or(0);
                }
                _ => {}
            }
        }
    }
}
