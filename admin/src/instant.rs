//! Reads the times that options take. Pure, but for the clock of [`parse`].

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

/// What an error says.
pub const FORMS: &str = "`now`, a time ago such as -1h or -2d12h, 2027-01-04T09:30:00Z, '2027-01-04 09:30', \
                         yyyy-MM-dd#HH:mm:ss:SSS, or milliseconds since 1970 (13 digits, or 0)";

/// Returns milliseconds since 1970. A time that names no zone is in `zone`.
pub fn parse(text: &str, zone: &TimeZone) -> Option<i64> {
    parse_at(text, zone, node::clock::wall_ms())
}

fn parse_at(text: &str, zone: &TimeZone, now_ms: i64) -> Option<i64> {
    if let Ok(millis) = text.parse() {
        return is_instant(millis).then_some(millis);
    }
    if text == "now" {
        return Some(now_ms);
    }
    if let Some(ago) = text.strip_prefix('-') {
        // Brokers take a time before 1970 for the end of a queue.
        return Some(now_ms.saturating_sub(span_ms(ago)?).max(0));
    }
    let local = || Some(civil(text)?.to_zoned_datetime(zone.clone()).ok()?.timestamp());
    text.parse::<Timestamp>().ok().or_else(local).map(Timestamp::as_millisecond)
}

/// Whether a number is a time between 2001 and 2286, or one that scripts write for the beginning or the end. Others are
/// rather seconds, microseconds or a date.
fn is_instant(millis: i64) -> bool {
    let is_end = millis == i64::MAX || millis > 1_000_000_000_000 && millis.to_string().bytes().all(|it| it == b'9');
    is_end || matches!(millis, -1..=1 | 1_000_000_000_000..10_000_000_000_000)
}

/// Such as `90s` or `2d12h`.
fn span_ms(text: &str) -> Option<i64> {
    let part = |part: &str| {
        let (number, unit) = part.split_at_checked(part.len() - 1)?;
        let units = [("s", 1_000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
        Some(i64::from(number.parse::<u32>().ok()?) * units.into_iter().find(|it| it.0 == unit)?.1)
    };
    let parts = text.split_inclusive(char::is_alphabetic).map(part);
    parts.reduce(|sum, part| sum?.checked_add(part?))?
}

fn civil(text: &str) -> Option<DateTime> {
    // A date alone would mean its midnight, which is easily a day too early.
    let (seconds, millis) = text.rsplit_once(':')?;
    if !text.contains('#') {
        return text.parse().ok();
    }
    let millis = millis.parse().ok().filter(|it| (0..1000).contains(it))?;
    DateTime::strptime("%Y-%m-%d#%H:%M:%S", seconds).ok()?.checked_add(SignedDuration::from_millis(millis)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_799_055_000_250;

    fn read(text: &str) -> Option<i64> {
        parse_at(text, &TimeZone::fixed(jiff::tz::offset(8)), NOW)
    }

    #[test]
    fn a_time_is_read_as_people_logs_and_tools_write_it() {
        let with_zone = ["now", "2027-01-04T09:30:00.250Z", "2027-01-04 10:30:00.25+01:00", "1799055000250"];
        for text in with_zone.into_iter().chain(["2027-01-04#17:30:00:250", "2027-01-04 17:30:00.250"]) {
            assert_eq!(read(text), Some(NOW), "{text}");
        }
        assert_eq!(read("2027-01-04 17:30"), Some(NOW - 250));
        let ago = ["-90s", "-5m", "-1h", "-2d12h"].map(|it| NOW - read(it).expect(it));
        assert_eq!(ago, [90_000, 300_000, 3_600_000, 216_000_000]);
        assert_eq!(read("-99999d"), Some(0));
    }

    #[test]
    fn what_is_easily_meant_otherwise_is_refused() {
        let numbers = ["20261225180000", "202612251800", "20261225", "1798223799", "1798223799000000", "3600", "-5"];
        for text in numbers.into_iter().chain(["2027-01-04", "yesterday", "", "-", "1h", "-h", "-1h5", "-1é", "-1ms"])
        {
            assert_eq!(read(text), None, "{text}");
        }
        for millis in [-1, 0, 1, 1_798_223_799_000, 99_999_999_999_999, i64::MAX] {
            assert_eq!(read(&millis.to_string()), Some(millis));
        }
    }
}
