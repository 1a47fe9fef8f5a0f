//! The time at the start of a UUID: 48 bits of milliseconds since 1970. UUIDs are kept as lower-case texts, which sort by it.

const MILLISECONDS_MAX: i64 = (1 << 48) - 1;

/// In microseconds, whatever the version. `None` for a text that does not begin like a stored UUID.
pub fn prefix_us(uuid: &str) -> Option<i64> {
    let start = uuid.as_bytes().get(..13).filter(|start| start[8] == b'-')?;
    let milliseconds = start[..8].iter().chain(&start[9..]).try_fold(0_i64, |sum, digit| match *digit {
        b'0'..=b'9' => Some(sum * 16 + i64::from(digit - b'0')),
        b'a'..=b'f' => Some(sum * 16 + i64::from(digit - b'a') + 10),
        _ => None,
    });
    Some(milliseconds? * 1000)
}

/// `None` unless the UUID is of version 7.
pub fn time_us(uuid: &str) -> Option<i64> {
    let bytes = uuid.as_bytes();
    let is_version_7 = bytes.len() == 36 && bytes[14] == b'7' && b"89ab".contains(&bytes[19]);
    prefix_us(uuid).filter(|_| is_version_7)
}

/// No UUID of this time or a later one is lower.
pub fn lowest(us: i64) -> String {
    format!("{}-0000-0000-000000000000", prefix(us))
}

/// No UUID of this time or an earlier one is higher.
pub fn highest(us: i64) -> String {
    format!("{}-ffff-ffff-ffffffffffff", prefix(us))
}

fn prefix(us: i64) -> String {
    let milliseconds = (us / 1000).clamp(0, MILLISECONDS_MAX);
    format!("{:08x}-{:04x}", milliseconds >> 16, milliseconds & 0xffff)
}
