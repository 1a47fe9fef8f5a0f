//! `inet` and `cidr`. They are kept as the text that PostgreSQL prints; equal values are written alike.

use super::{CanonicalText, PgType};
use crate::plain::syntax;
use proto::{Error, Result, SqlState};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The function that computes [`Network::key`].
pub const INET_KEY: &str = "inet_key";

pub(super) const INET: CanonicalText = CanonicalText {
    from_text: |text, _, _| Ok(Network::inet(text)?.text(&PgType::Inet)),
    from_binary: |bytes, _| from_binary(&PgType::Inet, bytes),
    write_binary: |text, out| Network::inet(text).map(|network| network.to_binary(&PgType::Inet, out)),
    order_key: Some(INET_KEY),
};

pub(super) const CIDR: CanonicalText = CanonicalText {
    from_text: |text, _, _| Ok(Network::cidr(text)?.full()),
    from_binary: |bytes, _| from_binary(&PgType::Cidr, bytes),
    write_binary: |text, out| Network::inet(text).map(|network| network.to_binary(&PgType::Cidr, out)),
    ..INET
};

/// Address families in the binary form.
const FAMILY_V4: u8 = 2;
const FAMILY_V6: u8 = 3;

/// A host with its network, or a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Network {
    pub address: IpAddr,
    /// Leading bits that are the network's.
    pub bits: u8,
}

impl Network {
    /// # Errors
    /// `22P02`.
    pub fn inet(text: &str) -> Result<Network> {
        read(text, false).ok_or_else(|| syntax("inet", text))
    }

    /// # Errors
    /// `22P02`, also for an address with bits beyond its network.
    pub fn cidr(text: &str) -> Result<Network> {
        let network = read(text, true).ok_or_else(|| syntax("cidr", text))?;
        if network.masked() == network {
            return Ok(network);
        }
        let error = Error::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("invalid cidr value: \"{text}\""));
        Err(error.detail("Value has bits set to right of mask."))
    }

    pub fn is_v4(&self) -> bool {
        self.address.is_ipv4()
    }

    /// Bits of a whole address.
    pub fn width(&self) -> u8 {
        if self.is_v4() { 32 } else { 128 }
    }

    fn number(&self) -> u128 {
        match self.address {
            IpAddr::V4(address) => u128::from(u32::from(address)),
            IpAddr::V6(address) => u128::from(address),
        }
    }

    fn with_number(&self, number: u128) -> Network {
        let address = match self.address {
            IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::from(number as u32)),
            IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::from(number)),
        };
        Network { address, bits: self.bits }
    }

    /// Ones where the host's part is.
    fn host_mask(&self) -> u128 {
        let width = u32::from(self.width());
        let all = if width == 128 { u128::MAX } else { (1 << width) - 1 };
        all.checked_shr(u32::from(self.bits)).unwrap_or(0)
    }

    /// Without the host's part.
    pub fn masked(&self) -> Network {
        self.with_number(self.number() & !self.host_mask())
    }

    pub fn broadcast(&self) -> Network {
        self.with_number(self.number() | self.host_mask())
    }

    pub fn hostmask(&self) -> Network {
        Network { bits: self.width(), ..self.with_number(self.host_mask()) }
    }

    pub fn netmask(&self) -> Network {
        let all = Network { bits: 0, ..*self }.host_mask();
        Network { bits: self.width(), ..self.with_number(all & !self.host_mask()) }
    }

    /// Whether the other's network is this one, or a part of it.
    pub fn contains(&self, other: &Network) -> bool {
        let same_family = self.is_v4() == other.is_v4();
        same_family && other.bits >= self.bits && Network { bits: self.bits, ..*other }.masked() == self.masked()
    }

    /// Bytes in PostgreSQL's order: the common part of both networks, then the larger network, then the hosts.
    pub fn key(&self) -> Vec<u8> {
        let mut key = vec![if self.is_v4() { FAMILY_V4 } else { FAMILY_V6 }];
        key.extend(self.masked().octets());
        key.push(self.bits);
        key.extend(self.octets());
        key
    }

    fn octets(&self) -> Vec<u8> {
        match self.address {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        }
    }

    /// The address alone.
    pub fn host(&self) -> String {
        match self.address {
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => v6_text(address),
        }
    }

    /// With the length of the network, as `cidr` always has it.
    pub fn full(&self) -> String {
        format!("{}/{}", self.host(), self.bits)
    }

    pub fn text(&self, ty: &PgType) -> String {
        match *ty == PgType::Inet && self.bits == self.width() {
            true => self.host(),
            false => self.full(),
        }
    }

    fn to_binary(self, ty: &PgType, out: &mut Vec<u8>) {
        let octets = self.octets();
        let family = if self.is_v4() { FAMILY_V4 } else { FAMILY_V6 };
        out.extend([family, self.bits, u8::from(*ty == PgType::Cidr), octets.len() as u8]);
        out.extend(octets);
    }

    fn from_binary(bytes: &[u8]) -> Option<Network> {
        let [family, bits, _, length, octets @ ..] = bytes else { return None };
        let address = match *family {
            FAMILY_V4 => IpAddr::from(<[u8; 4]>::try_from(octets).ok()?),
            FAMILY_V6 => IpAddr::from(<[u8; 16]>::try_from(octets).ok()?),
            _ => return None,
        };
        let network = Network { address, bits: *bits };
        (usize::from(*length) == octets.len() && *bits <= network.width()).then_some(network)
    }
}

fn read(text: &str, is_cidr: bool) -> Option<Network> {
    let (address, bits) = match text.split_once('/') {
        Some((address, bits)) if !bits.is_empty() && bits.bytes().all(|byte| byte.is_ascii_digit()) => {
            (address, Some(bits.parse::<u8>().ok()?))
        }
        Some(_) => return None,
        None => (text, None),
    };
    if address.contains(':') {
        let address = IpAddr::V6(address.parse().ok()?);
        let bits = bits.unwrap_or(128);
        return (bits <= 128).then_some(Network { address, bits });
    }
    let mut octets = [0_u8; 4];
    let mut given = 0;
    for part in address.split('.') {
        let is_number = !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
        *octets.get_mut(given)? = is_number.then(|| part.parse().ok()).flatten()?;
        given += 1;
    }
    let bits = match bits {
        Some(bits) if bits > 32 || (!is_cidr && usize::from(bits / 8) > given) => return None,
        Some(bits) => bits,
        None if given == 4 => 32,
        None if is_cidr => class_bits(octets[0]).max(given as u8 * 8),
        None => return None,
    };
    Some(Network { address: IpAddr::from(octets), bits })
}

/// The network of an address that names only its first octets, by the classes of old.
fn class_bits(first: u8) -> u8 {
    match first {
        240.. => 32,
        224 => 4,
        225.. => 8,
        192.. => 24,
        128.. => 16,
        _ => 8,
    }
}

/// As `Ipv6Addr` prints it, but for the old form of an IPv4 address.
fn v6_text(address: Ipv6Addr) -> String {
    match address.segments() {
        [0, 0, 0, 0, 0, 0, high, low] if high != 0 => {
            let [a, b] = high.to_be_bytes();
            let [c, d] = low.to_be_bytes();
            format!("::{a}.{b}.{c}.{d}")
        }
        _ => address.to_string(),
    }
}

pub(super) fn invalid_binary(ty: &PgType) -> Error {
    Error::new(SqlState::INVALID_BINARY_REPRESENTATION, format!("invalid address in external \"{ty}\" value"))
}

fn from_binary(ty: &PgType, bytes: &[u8]) -> Result<String> {
    let network = Network::from_binary(bytes).filter(|network| *ty == PgType::Inet || network.masked() == *network);
    network.map(|network| network.text(ty)).ok_or_else(|| invalid_binary(ty))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As PostgreSQL 15 reads and prints them; `None`: it refuses.
    #[test]
    fn addresses_are_read_in_all_their_forms() {
        let cases = [
            (PgType::Inet, "192.168.1.5", Some("192.168.1.5")),
            (PgType::Inet, "192.168.1.5/24", Some("192.168.1.5/24")),
            (PgType::Inet, "192.168.1.5/32", Some("192.168.1.5")),
            (PgType::Inet, "10.1/16", Some("10.1.0.0/16")),
            (PgType::Inet, "10.1", None),
            (PgType::Inet, "10.1/24", None),
            (PgType::Inet, "1.2.3.256", None),
            (PgType::Inet, "1.2.3.4.5", None),
            (PgType::Inet, "1.2.3.4/33", None),
            (PgType::Inet, " 1.2.3.4", None),
            (PgType::Inet, "", None),
            (PgType::Inet, "::1", Some("::1")),
            (PgType::Inet, "2001:DB8:0:0:1::/64", Some("2001:db8:0:0:1::/64")),
            (PgType::Inet, "::ffff:1.2.3.4", Some("::ffff:1.2.3.4")),
            (PgType::Inet, "::1.2.3.4", Some("::1.2.3.4")),
            (PgType::Cidr, "192.168.1", Some("192.168.1.0/24")),
            (PgType::Cidr, "10", Some("10.0.0.0/8")),
            (PgType::Cidr, "128.1", Some("128.1.0.0/16")),
            (PgType::Cidr, "10.1.2.3", Some("10.1.2.3/32")),
            (PgType::Cidr, "10.1.2.3/8", None),
            (PgType::Cidr, "2001:db8::/32", Some("2001:db8::/32")),
        ];
        crate::pg_type::tests::check_canonical_texts(&cases);
        assert!(from_binary(&PgType::Inet, &[2, 32, 0, 4, 1, 2, 3]).is_err());
    }
}
