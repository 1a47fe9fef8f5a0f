//! A blocking client of PostgreSQL's protocol, for what `tokio_postgres` cannot send: pipelines, parameters as text, and replication.

use crate::answers::Row;
use anyhow::{Result, ensure};
use bytes::{Buf, BufMut};
use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

pub struct Wire {
    socket: BufReader<TcpStream>,
    unsent: Vec<u8>,
    /// The body of the last message that was read.
    pub body: Vec<u8>,
    /// In PostgreSQL, this is the process that serves the connection.
    pub backend_id: u32,
}

impl Wire {
    /// Logs in as `postgres`, without a password. Each name and value in `settings` ends with a zero.
    pub fn connect(addr: SocketAddr, settings: &str) -> Result<Wire> {
        let socket = TcpStream::connect(addr)?;
        socket.set_nodelay(true)?;
        let socket = BufReader::with_capacity(1 << 16, socket);
        let mut wire = Wire { socket, unsent: Vec::new(), body: Vec::new(), backend_id: 0 };
        wire.send(b"", format!("\0\x03\0\0user\0postgres\0{settings}\0").as_bytes())?;
        ensure!(wire.read()? == b'R' && wire.body == [0; 4], "{addr} asks for a password");
        wire.until_ready()?;
        Ok(wire)
    }

    /// Returns how many rows the command tags count.
    pub fn query(&mut self, sql: &str) -> Result<u64> {
        self.send_query(sql)?;
        self.until_ready()
    }

    pub fn send_query(&mut self, sql: &str) -> Result<()> {
        self.send(b"Q", format!("{sql}\0").as_bytes())
    }

    /// Reads the rows and the command tags that answer a query or a Sync. A line of a `COPY` is a row of one value.
    pub fn answer(&mut self) -> Result<(Vec<Row>, Row)> {
        let (mut rows, mut tags, mut copied) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            match self.read()? {
                b'D' => rows.push(values(&self.body)),
                b'd' => copied.extend_from_slice(&self.body),
                b'C' => tags.push(Some(self.tag()?.to_owned())),
                b'Z' => break,
                _ => {}
            }
        }
        rows.extend(str::from_utf8(&copied)?.lines().map(|line| vec![Some(line.to_owned())]));
        Ok((rows, tags))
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
                b'C' => rows += self.tag()?.rsplit(' ').next().and_then(|count| count.parse().ok()).unwrap_or(0),
                b'K' => self.backend_id = self.body.as_slice().get_u32(),
                _ => {}
            }
        }
    }

    fn tag(&self) -> Result<&str> {
        Ok(str::from_utf8(&self.body)?.trim_end_matches('\0'))
    }
}

/// The values of a DataRow message.
fn values(mut body: &[u8]) -> Row {
    let count = body.get_u16();
    let value = |_| {
        // A NULL has the length -1.
        let length = usize::try_from(body.get_i32()).ok()?;
        Some(String::from_utf8_lossy(&body.copy_to_bytes(length)).into_owned())
    };
    (0..count).map(value).collect()
}
