//! Patterns of addresses: `10.0.0.9`, `192.168.*.*`, `192.168.1-9.*`, `10.0.0.{1,2}`, `*`, several separated by
//! `,` or `;`. IPv6 has the same patterns with `:`.

#![expect(clippy::single_range_in_vec_init, reason = "a part of an address is a list of ranges")]

use std::net::{IpAddr, Ipv6Addr};
use std::ops::RangeInclusive;

/// One or more patterns; an address matches any of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AddressPattern(Vec<Segments>);

/// Four or eight parts of an address, each with the numbers that it may be.
type Segments = Vec<Vec<RangeInclusive<u16>>>;

impl AddressPattern {
    /// `None` if the text is no pattern.
    pub(super) fn parse(text: &str) -> Option<AddressPattern> {
        let text = text.trim();
        if text == "*" {
            let every = |count| vec![vec![0..=u16::MAX]; count];
            return Some(AddressPattern(vec![every(4), every(8)]));
        }
        // It stands for every address elsewhere, but would let nobody in.
        if text == "0.0.0.0" {
            return None;
        }
        split(text).into_iter().map(|it| segments(it.trim())).collect::<Option<_>>().map(AddressPattern)
    }

    /// `address` is canonical: an IPv4 address from an IPv6 socket has its own form.
    pub(super) fn matches(&self, address: IpAddr) -> bool {
        let parts = match address {
            IpAddr::V4(it) => it.octets().map(u16::from).to_vec(),
            IpAddr::V6(it) => it.segments().to_vec(),
        };
        let fits = |it: &Segments| {
            let mut pairs = it.iter().zip(&parts);
            it.len() == parts.len() && pairs.all(|(ranges, part)| ranges.iter().any(|it| it.contains(part)))
        };
        self.0.iter().any(fits)
    }
}

/// Splits at each `,` or `;` outside of braces.
fn split(text: &str) -> Vec<&str> {
    let mut depth = 0;
    let is_border = |it: char| {
        depth += i32::from(it == '{') - i32::from(it == '}');
        matches!(it, ',' | ';') && depth == 0
    };
    text.split(is_border).collect()
}

fn segments(text: &str) -> Option<Segments> {
    if !text.contains(':') {
        let parts: Vec<_> = text.split('.').map(|it| ranges(it, 10, 255)).collect::<Option<_>>()?;
        return (parts.len() == 4).then_some(parts);
    }
    if let Ok(address) = text.parse::<Ipv6Addr>() {
        return Some(address.segments().map(|it| vec![it..=it]).to_vec());
    }
    let read = |it: &str| -> Option<Segments> {
        if it.is_empty() { Some(Vec::new()) } else { it.split(':').map(|it| ranges(it, 16, u16::MAX)).collect() }
    };
    let parts = match text.split_once("::") {
        None => read(text)?,
        Some((before, after)) => {
            let (mut parts, after) = (read(before)?, read(after)?);
            let zeros = 8_usize.checked_sub(parts.len() + after.len())?;
            parts.extend(vec![vec![0..=0]; zeros]);
            parts.extend(after);
            parts
        }
    };
    (parts.len() == 8).then_some(parts)
}

/// Reads `*`, `7`, `1-9` or `{1,2}`.
fn ranges(text: &str, radix: u32, most: u16) -> Option<Vec<RangeInclusive<u16>>> {
    let number = |it: &str| u16::from_str_radix(it.trim(), radix).ok().filter(|it| *it <= most);
    if text == "*" {
        return Some(vec![0..=most]);
    }
    if let Some(list) = text.strip_prefix('{').and_then(|it| it.strip_suffix('}')) {
        return list.split(',').map(|it| number(it).map(|it| it..=it)).collect();
    }
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (number(first)?, number(last)?);
    (first <= last).then(|| vec![first..=last])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_their_addresses() {
        for (pattern, address, want) in [
            ("*", "1.2.3.4", true),
            ("*", "fe80::1", true),
            ("10.0.0.9", "10.0.0.9", true),
            ("10.0.0.9", "10.0.0.8", false),
            ("192.168.*.*", "192.168.3.4", true),
            ("192.168.*.*", "192.169.3.4", false),
            ("192.168.1-9.*", "192.168.9.0", true),
            ("192.168.1-9.*", "192.168.10.0", false),
            ("10.0.0.{1,2}", "10.0.0.2", true),
            ("10.0.0.{1,2}", "10.0.0.3", false),
            ("10.0.0.1, 10.0.0.{5,7}", "10.0.0.7", true),
            ("192.168.6.*;10.244.*.*", "10.244.1.1", true),
            ("1050:0:0:0:5:600:300c:326b", "1050::5:600:300c:326b", true),
            ("fe80::*:1-f", "fe80::abcd:c", true),
            ("fe80::*:1-f", "fe80::abcd:10", false),
            ("fe80::1", "10.0.0.1", false),
        ] {
            let parsed = AddressPattern::parse(pattern).expect(pattern);
            assert_eq!(parsed.matches(address.parse().expect("an address")), want, "{pattern} {address}");
        }
        assert_eq!(AddressPattern::parse("0.0.0.0"), None, "`*` means every address");
        for wrong in ["", "10.0.0", "10.0.0.256", "10.0.0.9-1", "a.b.c.d", "10.0.0.{1", "1:2:3", "::1::*", "10.0.0.1,"]
        {
            assert_eq!(AddressPattern::parse(wrong), None, "{wrong}");
        }
    }
}
