//! Series like those of node_exporter, as requests of remote write.

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::ops::Range;
use std::sync::LazyLock;

pub const HOST_SERIES: usize = 250;
pub const REQUEST_SAMPLES: usize = 2_000;
pub const INTERVAL_S: u64 = 15;
const REGIONS: usize = 5;

type Labels = Vec<(&'static str, String)>;
/// The encoded labels of a series that come before and after `instance`.
type Template = [Vec<u8>; 2];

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
    let all = (0..hosts).flat_map(|host| own.iter().zip(labels_of_host(host)));
    let all = all.map(|(labels, encoded)| Series::new(&labels[0].1, encoded));
    let (mut all, mut rng) = (all.collect::<Vec<_>>(), StdRng::seed_from_u64(42));
    times_s.step_by(interval_s as usize).flat_map(move |time_s| {
        let mut requests = Vec::new();
        for (number, request) in all.chunks_mut(REQUEST_SAMPLES).enumerate() {
            let mut body = Vec::new();
            for (at, series) in (number * REQUEST_SAMPLES..).zip(request) {
                if at % HOST_SERIES < changing {
                    series.value += f64::from(rng.random_range(if series.is_counter { 0..100 } else { -10..11 }));
                }
                let time_ms = time_s * 1000 + offset_ms(at / HOST_SERIES, hosts, interval_s);
                field(&mut body, 1, &with_sample(&series.labels, time_ms, series.value));
            }
            requests.push(compressed(&body));
        }
        requests
    })
}

pub fn instance(host: usize) -> String {
    format!("host-{host}:9100")
}

/// Hosts are scraped one after another, all through the interval.
pub fn offset_ms(host: usize, hosts: usize, interval_s: u64) -> u64 {
    1 + host as u64 * (interval_s * 1000 - 1) / hosts as u64
}

pub fn compressed(body: &[u8]) -> Bytes {
    Bytes::from(snap::raw::Encoder::new().compress_vec(body).expect("a request is small"))
}

/// The encoded labels of each series of a host. Making them is cheap, so millions of series need no memory.
pub fn labels_of_host(host: usize) -> impl Iterator<Item = Vec<u8>> {
    static TEMPLATES: LazyLock<[Vec<Template>; REGIONS]> = LazyLock::new(|| {
        std::array::from_fn(|region| series_of_host().into_iter().map(|labels| template(region, labels)).collect())
    });
    let own = encoded_labels([("instance", instance(host).as_str())]);
    TEMPLATES[host % REGIONS].iter().map(move |[before, after]| [&before[..], &own[..], &after[..]].concat())
}

fn template(region: usize, mut labels: Labels) -> Template {
    labels.push(("job", "node".to_owned()));
    labels.extend([("region", format!("region-{region}")), ("env", "production".to_owned())]);
    labels.sort();
    let (before, after) = labels.split_at(labels.partition_point(|(name, _)| *name < "instance"));
    [before, after].map(|part| encoded_labels(part.iter().map(|(name, value)| (*name, value.as_str()))))
}

impl Series {
    fn new(metric: &str, labels: Vec<u8>) -> Series {
        Series { labels, is_counter: ["_total", "_bucket"].iter().any(|end| metric.ends_with(end)), value: 10_000.0 }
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
