//! Writes as monitoring agents send them over HTTP: line protocol, Prometheus' remote write and OTLP.

use super::load::Load;
use crate::connection::{Error, PATIENCE};
use arrow::compute::kernels::cast_utils::string_to_timestamp_nanos;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

pub struct Request {
    path: &'static str,
    headers: &'static str,
    body: Vec<u8>,
}

impl Request {
    pub fn post(self, address: SocketAddr, database: &str) -> Result<(), Error> {
        let Request { path, headers, body } = self;
        let head = format!(
            "POST {path}?db={database} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        let mut response = String::new();
        let exchange = TcpStream::connect(address).and_then(|mut socket| {
            socket.set_read_timeout(Some(PATIENCE))?;
            socket.write_all(&[head.as_bytes(), &body].concat())?;
            socket.read_to_string(&mut response)
        });
        exchange.map_err(Error::broken)?;
        if response.starts_with("HTTP/1.1 20") {
            return Ok(());
        }
        let code = response.split_once("\"sqlstate\":\"").and_then(|(_, rest)| rest.get(..5)).unwrap_or("no SQLSTATE");
        Err(Error { code: code.to_owned(), message: response.lines().last().unwrap_or_default().to_owned() })
    }
}

/// The column `tag` becomes a tag, and the others but `time` become fields.
pub fn lines(load: &Load) -> Request {
    let mut body = String::new();
    for row in load.rows() {
        let (mut tags, mut fields, mut time) = (String::new(), Vec::new(), 0);
        for (name, constant) in load.columns.iter().zip(row) {
            let Some(value) = constant.value else { continue };
            match (name.as_str(), constant.ty) {
                ("time", _) => time = nanoseconds(value),
                ("tag", _) => tags = format!(",tag={value}"),
                (_, "text") => fields.push(format!("{name}={value:?}")),
                (_, "float8" | "bool") => fields.push(format!("{name}={value}")),
                _ => fields.push(format!("{name}={value}i")),
            }
        }
        body += &format!("{}{tags} {} {time}\n", load.table, fields.join(","));
    }
    Request { path: "/write", headers: "Content-Type: text/plain", body: body.into_bytes() }
}

pub fn remote_write(load: &Load) -> Request {
    let series = samples(load).flat_map(|(tag, time, value)| {
        let label =
            |name: &str, value: &str| field(1, &[field(1, name.as_bytes()), field(2, value.as_bytes())].concat());
        // Field 1 has 64 bits, and field 2 is a varint.
        let sample = [&[0x09], value.to_le_bytes().as_slice(), &[0x10], &varint(time as u64 / 1_000_000)].concat();
        field(1, &[label("__name__", "load"), label("tag", tag), field(2, &sample)].concat())
    });
    let body = snap::raw::Encoder::new().compress_vec(&series.collect::<Vec<_>>()).expect("the message is small");
    Request { path: "/api/v1/write", headers: "Content-Type: application/x-protobuf\r\nContent-Encoding: snappy", body }
}

pub fn otlp(load: &Load) -> Request {
    let points = samples(load).map(|(tag, time, value)| {
        let attribute = format!(r#"{{"key":"tag","value":{{"stringValue":"{tag}"}}}}"#);
        format!(r#"{{"attributes":[{attribute}],"timeUnixNano":"{time}","asDouble":{value}}}"#)
    });
    let metric = format!(r#"{{"name":"load","gauge":{{"dataPoints":[{}]}}}}"#, points.collect::<Vec<_>>().join(","));
    let body = format!(r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{metric}]}}]}}]}}"#);
    Request { path: "/v1/metrics", headers: "Content-Type: application/json", body: body.into_bytes() }
}

/// The columns are a label, the time and the value.
fn samples<'a>(load: &Load<'a>) -> impl Iterator<Item = (&'a str, i64, f64)> {
    load.rows().filter_map(|row| Some((row[0].value?, nanoseconds(row[1].value?), row[2].value?.parse().ok()?)))
}

fn nanoseconds(time: &str) -> i64 {
    string_to_timestamp_nanos(time).expect("the time of a row is finite")
}

/// A length-delimited field of protobuf.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    [&[(number << 3) | 2], varint(content.len() as u64).as_slice(), content].concat()
}

fn varint(number: u64) -> Vec<u8> {
    if number < 0x80 { vec![number as u8] } else { [vec![number as u8 | 0x80], varint(number >> 7)].concat() }
}
