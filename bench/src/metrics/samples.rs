//! Series like those of node_exporter, as requests of remote write.

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::ops::Range;

pub const HOST_SERIES: usize = 250;
pub const REQUEST_SAMPLES: usize = 2_000;
pub const INTERVAL_S: u64 = 15;

type Labels = Vec<(&'static str, String)>;

pub struct Scrapes {
    pub hosts: usize,
    pub samples: usize,
    pub start_s: u64,
    pub end_s: u64,
    /// Packed bodies, in order of time.
    pub requests: Vec<Bytes>,
}

struct Series {
    labels: Vec<u8>,
    is_counter: bool,
    value: f64,
}

impl Scrapes {
    pub fn new(series_count: u32, scrapes: u32, end_s: u64) -> Scrapes {
        let (hosts, start_s) = (series_count as usize / HOST_SERIES, end_s - u64::from(scrapes) * INTERVAL_S);
        let requests = requests(hosts, start_s..end_s, INTERVAL_S, HOST_SERIES).collect();
        Scrapes { hosts, samples: hosts * HOST_SERIES * scrapes as usize, start_s, end_s, requests }
    }
}

/// Packed bodies, in order of time. The first `changing` series of each host change their values, and the others stand still.
pub fn requests(hosts: usize, times_s: Range<u64>, interval_s: u64, changing: usize) -> impl Iterator<Item = Bytes> {
    let own = series_of_host();
    let all = (0..hosts).flat_map(|host| own.iter().map(move |labels| Series::new(host, labels.clone())));
    let (mut all, mut rng) = (all.collect::<Vec<_>>(), StdRng::seed_from_u64(42));
    times_s.step_by(interval_s as usize).flat_map(move |time_s| {
        let mut requests = Vec::new();
        for (number, request) in all.chunks_mut(REQUEST_SAMPLES).enumerate() {
            let mut body = Vec::new();
            for (at, series) in (number * REQUEST_SAMPLES..).zip(request) {
                if at % HOST_SERIES < changing {
                    series.value += f64::from(rng.random_range(if series.is_counter { 0..100 } else { -10..11 }));
                }
                // Hosts are scraped one after another, all through the interval.
                let offset_ms = 1 + (at / HOST_SERIES) as u64 * (interval_s * 1000 - 1) / hosts as u64;
                field(&mut body, 1, &with_sample(&series.labels, time_s * 1000 + offset_ms, series.value));
            }
            requests.push(Bytes::from(snap::raw::Encoder::new().compress_vec(&body).expect("a request is small")));
        }
        requests
    })
}

pub fn instance(host: usize) -> String {
    format!("host-{host}:9100")
}

impl Series {
    fn new(host: usize, mut labels: Labels) -> Series {
        let is_counter = ["_total", "_bucket"].iter().any(|end| labels[0].1.ends_with(end));
        labels.extend([("instance", instance(host)), ("job", "node".to_owned())]);
        labels.extend([("region", format!("region-{}", host % 5)), ("env", "production".to_owned())]);
        labels.sort();
        Series {
            labels: encoded_labels(labels.iter().map(|(name, value)| (*name, value.as_str()))),
            is_counter,
            value: 10_000.0,
        }
    }
}

/// The start of a series' message. The labels must be sorted.
pub fn encoded_labels<'a>(labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<u8> {
    let mut encoded = Vec::new();
    for (name, value) in labels {
        let mut label = Vec::new();
        field(&mut label, 1, name.as_bytes());
        field(&mut label, 2, value.as_bytes());
        field(&mut encoded, 1, &label);
    }
    encoded
}

/// The whole message.
pub fn with_sample(labels: &[u8], time_ms: u64, value: f64) -> Vec<u8> {
    let mut sample = [&[0x09][..], &value.to_le_bytes(), &[0x10]].concat();
    varint(&mut sample, time_ms);
    let mut message = labels.to_vec();
    field(&mut message, 2, &sample);
    message
}

/// Each begins with the name of its metric.
fn series_of_host() -> Vec<Labels> {
    let mut all = Vec::new();
    let mut add = |names: &str, dimensions: &[(&'static str, &str)]| {
        let mut made = vec![Labels::new()];
        for (label, values) in [("__name__", names)].iter().chain(dimensions) {
            let extended = |labels: Labels| {
                values.split(' ').map(move |value| [&labels[..], &[(*label, value.to_owned())]].concat())
            };
            made = made.into_iter().flat_map(extended).collect();
        }
        all.extend(made);
    };
    add("node_cpu_seconds_total", &[("cpu", "0 1 2 3"), ("mode", "idle iowait irq nice softirq steal system user")]);
    add("node_network_receive_bytes_total node_network_transmit_bytes_total", &[("device", "lo eth0 eth1 docker0")]);
    add("node_disk_read_bytes_total node_disk_written_bytes_total", &[("device", "sda sdb nvme0n1 dm-0")]);
    add("node_filesystem_avail_bytes node_filesystem_size_bytes", &[("mountpoint", "/ /boot /var /home")]);
    add("node_memory_MemTotal_bytes node_memory_MemAvailable_bytes node_load1", &[]);
    add("http_request_duration_seconds_bucket", &[("handler", "/ /api"), ("le", "0.01 0.05 0.1 0.25 0.5 1 5 +Inf")]);
    let other = |at| vec![("__name__", format!("node_other_{}_total", at / 5)), ("kind", format!("kind-{}", at % 5))];
    all.extend((all.len()..HOST_SERIES).map(other));
    all
}

/// Appends a field of protobuf that has a length.
pub fn field(message: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    message.push(number << 3 | 2);
    varint(message, bytes.len() as u64);
    message.extend(bytes);
}

pub fn varint(message: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        message.push(value as u8 | 0x80);
        value >>= 7;
    }
    message.push(value as u8);
}
