//! When the certificates in this process's files run out. Metrics and `doctor` warn before that.

use parking_lot::Mutex;
use proto::remoting::Frame;
use std::collections::BTreeMap;
use tokio_rustls::rustls::pki_types::CertificateDer;

/// Under this name a server's answers tell [`first_expiry`].
pub const EXPIRY_KEY: &str = "batonCertificateExpires";
const WARNING_SECONDS: i64 = 14 * 86_400;

/// By the path of each file, as it was last read.
static EXPIRIES: Mutex<BTreeMap<String, i64>> = Mutex::new(BTreeMap::new());

/// In seconds since 1970. `None` without certificates.
pub fn first_expiry() -> Option<i64> {
    EXPIRIES.lock().values().min().copied()
}

pub fn with_expiry(answer: Frame) -> Frame {
    first_expiry().into_iter().fold(answer, |answer, time| answer.with_ext(EXPIRY_KEY, time))
}

/// A sentence for operators, if that time is near or over.
pub fn expiry_warning(expires: i64, now_ms: i64) -> Option<String> {
    let time = jiff::Timestamp::from_second(expires).ok()?;
    match expires - now_ms / 1_000 {
        ..0 => Some(format!("a certificate has expired at {time}")),
        0..WARNING_SECONDS => Some(format!("a certificate expires at {time}")),
        _ => None,
    }
}

pub(super) fn note(path: &str, expires: Option<i64>) {
    EXPIRIES.lock().extend(expires.map(|time| (path.to_owned(), time)));
}

pub(super) fn of<'a>(certificates: &'a [CertificateDer<'_>]) -> impl Iterator<Item = i64> + 'a {
    let parsed = certificates.iter().filter_map(|der| x509_parser::parse_x509_certificate(der).ok());
    parsed.map(|(_, certificate)| certificate.validity().not_after.timestamp())
}
