//! The headers of a call: who calls, and for how long it waits.

use std::time::Duration;

pub const CLIENT_ID: &str = "x-mq-client-id";
pub const CLIENT_VERSION: &str = "x-mq-client-version";
pub const LANGUAGE: &str = "x-mq-language";
pub const DATE_TIME: &str = "x-mq-date-time";
pub const AUTHORIZATION: &str = "authorization";
pub const TIMEOUT: &str = "grpc-timeout";
/// From `mqproxy`: the broker appends a send at this epoch or not at all, and forwards it to no successor.
pub const MASTER_EPOCH: &str = "baton-master-epoch";
/// From `mqproxy`: see [`crate::forward::REPEAT_AGE`].
pub const REPEAT_AGE: &str = "baton-repeat-age";
/// From `mqproxy`: see [`crate::forward::POP_ID`].
pub const POP_ID: &str = "baton-pop-id";

/// `MQv2-HMAC-SHA1 Credential=USER[/…], SignedHeaders=x-mq-date-time, Signature=HEX`
///
/// It covers only the time, which SDKs write in their own zones and forms. So whoever reads one can use it for any
/// call, and only TLS protects it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Signature {
    /// Empty if the call names none.
    pub user: String,
    pub(crate) date_time: String,
    pub(crate) mac: Vec<u8>,
}

impl Signature {
    /// A part that cannot be read stays empty, and fits no user.
    pub fn parse(authorization: &str, date_time: &str) -> Signature {
        let parts = authorization.split_once(' ').map_or("", |it| it.1).split(',');
        let part = |prefix| parts.clone().find_map(|it| it.trim().strip_prefix(prefix)).unwrap_or_default();
        let byte = |digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
        Signature {
            user: part("Credential=").split('/').next().unwrap_or_default().to_owned(),
            date_time: date_time.to_owned(),
            mac: part("Signature=").as_bytes().chunks(2).map(byte).collect::<Option<_>>().unwrap_or_default(),
        }
    }
}

/// Reads a value of [`TIMEOUT`], such as `2999m`.
pub fn parse_timeout(text: &str) -> Option<Duration> {
    let (count, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    Some(unit * count.parse().ok()?)
}
