//! A certificate authority of one's own. Each server that has it issues its certificate itself, so none runs out.

use super::files::{ConfiguredFile, Identity};
use super::{TlsError, provider};
use jiff::{Timestamp, ToSpan, tz::TimeZone};
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use rcgen::{DistinguishedName, KeyUsagePurpose};
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use tokio_rustls::rustls::{self, RootCertStore};

/// Clients keep an authority for as long as the cluster lives.
const AUTHORITY_DAYS: i64 = 100 * 365;
const CERTIFICATE_DAYS: i64 = 90;

/// Both parts are DER.
pub struct Authority {
    pub certificate: Vec<u8>,
    pub key: Vec<u8>,
}

impl Authority {
    pub fn generate() -> Result<Authority, TlsError> {
        let key = KeyPair::generate()?;
        // Clients find an authority by its name, and may trust several.
        let mut params = valid_for(AUTHORITY_DAYS, &format!("Baton {:08x}", rand::random::<u32>()), Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(Authority { certificate: params.self_signed(&key)?.der().to_vec(), key: key.serialize_der() })
    }

    pub fn read(path: &std::path::Path) -> Result<Authority, TlsError> {
        ConfiguredFile { key: "tls.server.authorityPath", path: &path.to_string_lossy() }.authority()
    }

    /// The text of a file for `tls.server.authorityPath`.
    pub fn pem(&self) -> String {
        certificate_pem(&self.certificate) + &pem::encode(&pem::Pem::new("PRIVATE KEY", self.key.clone()))
    }

    /// A new key, and its certificate for these host names and addresses.
    pub(super) fn issue(&self, names: Vec<String>) -> Result<Identity, TlsError> {
        let certificate = CertificateDer::from(self.certificate.as_slice());
        let issuer = Issuer::from_ca_cert_der(&certificate, KeyPair::try_from(self.key.as_slice())?)?;
        let (key, mut params) = (KeyPair::generate()?, valid_for(CERTIFICATE_DAYS, "Baton server", names)?);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        let issued = params.signed_by(&key, &issuer)?;
        self.verify(issued.der()).map_err(|why| {
            TlsError::Refused(format!(
                "`tls.server.authorityPath`: clients would refuse what this authority issues ({why}). Its key has to \
                 belong to its first certificate, whose name may have each part, such as DC, only once. Or issue \
                 certificates yourself, and use `tls.server.certPath`"
            ))
        })?;
        Ok((vec![issued.der().clone()], PrivateKeyDer::Pkcs8(key.serialize_der().into())))
    }

    fn verify(&self, issued: &CertificateDer<'_>) -> Result<(), rustls::Error> {
        let (mut roots, algorithms) = (RootCertStore::empty(), provider().signature_verification_algorithms.all);
        roots.add(self.certificate.as_slice().into())?;
        verify_server_cert_signed_by_trust_anchor(&issued.try_into()?, &roots, &[], UnixTime::now(), algorithms)
    }
}

pub fn certificate_pem(der: &[u8]) -> String {
    pem::encode(&pem::Pem::new("CERTIFICATE", der))
}

/// It begins yesterday, because a client's clock may be behind.
fn valid_for(days: i64, subject: &str, names: Vec<String>) -> Result<CertificateParams, TlsError> {
    let day = |from_today: i64| {
        let date = Timestamp::now().to_zoned_datetime(TimeZone::UTC).date().saturating_add(from_today.days());
        rcgen::date_time_ymd(date.year().into(), date.month() as u8, date.day() as u8)
    };
    let mut params = CertificateParams::new(names)?;
    (params.not_before, params.not_after) = (day(-1), day(days));
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, subject);
    Ok(params)
}

impl From<rcgen::Error> for TlsError {
    fn from(error: rcgen::Error) -> TlsError {
        TlsError::Refused(format!("cannot make a certificate: {error}"))
    }
}
