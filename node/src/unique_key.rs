//! UNIQ_KEY, the message id that users see, in the layout of RocketMQ's clients: tools read the time out of it.
//!
//! ```text
//! ip (4 or 16 bytes) · process id u16 · loader i32 · ms since the month began i32 · counter u16; in upper-case hex
//! ```

use crate::clock::wall_ms;
use bytes::BufMut;
use jiff::Timestamp;
use jiff::tz::Offset;
use proto::upper_hex;
use std::net::IpAddr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, Ordering};

const DAY_MS: i64 = 86_400_000;

/// A key that no other message has, made at this address. A process can make 65,536 a millisecond.
pub fn next(ip: IpAddr) -> String {
    static COUNTER: AtomicU16 = AtomicU16::new(0);
    // Java uses the hash of its class loader to tell apart clients within a process. A random number does the same.
    static ORIGIN: OnceLock<(u16, u32)> = OnceLock::new();
    // Simulations on other threads would share the counter.
    if let Some(number) = crate::random::simulated() {
        return key(ip, (number >> 48) as u16, (number >> 16) as u32, wall_ms(), number as u16);
    }
    let (process, loader) = *ORIGIN.get_or_init(|| (std::process::id() as u16, rand::random()));
    key(ip, process, loader, wall_ms(), COUNTER.fetch_add(1, Ordering::Relaxed))
}

fn key(ip: IpAddr, process: u16, loader: u32, now_ms: i64, counter: u16) -> String {
    let mut bytes = [0; 28];
    let mut free = &mut bytes[..];
    match ip {
        IpAddr::V4(it) => free.put_slice(&it.octets()),
        IpAddr::V6(it) => free.put_slice(&it.octets()),
    }
    free.put_u16(process);
    free.put_u32(loader);
    free.put_u32((now_ms - month_start_ms(now_ms)) as u32);
    free.put_u16(counter);
    let unused = free.len();
    upper_hex(&bytes[..bytes.len() - unused])
}

/// First millisecond of the month that `now_ms` is in. Java counts from local midnight, Baton from UTC's.
fn month_start_ms(now_ms: i64) -> i64 {
    let now = Offset::UTC.to_datetime(Timestamp::from_millisecond(now_ms).unwrap_or_default());
    now_ms - now_ms.rem_euclid(DAY_MS) - i64::from(now.day() - 1) * DAY_MS
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::net::Ipv4Addr;

    #[test]
    fn months_begin_where_the_calendar_says() {
        // 2024-02-29T12:00:00Z, 2024-03-01T00:00:00Z and 2023-12-31T23:59:59.999Z
        assert_eq!(month_start_ms(1_709_208_000_000), 1_706_745_600_000);
        assert_eq!(month_start_ms(1_709_251_200_000), 1_709_251_200_000);
        assert_eq!(month_start_ms(1_704_067_199_999), 1_701_388_800_000);
    }

    #[test]
    fn a_key_has_the_layout_of_javas() {
        let text = key(Ipv4Addr::new(10, 0, 0, 1).into(), 0x1234, 0xABCD_EF01, 1_709_251_200_005, 7);
        assert_eq!(text, "0A0000011234ABCDEF01000000050007");
    }

    #[test]
    fn keys_are_unique() {
        let keys: BTreeSet<_> = (0..10_000).map(|_| next(Ipv4Addr::LOCALHOST.into())).collect();
        assert_eq!(keys.len(), 10_000);
    }
}
