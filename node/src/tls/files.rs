//! Reads certificates and keys from PEM files.

use super::{Authority, TlsError, expiry};
use crate::text_file;
use std::io::ErrorKind;
use std::time::SystemTime;
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub(super) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// A key of the configuration and the file it names.
#[derive(Clone, Copy)]
pub(super) struct ConfiguredFile<'a> {
    pub(super) key: &'static str,
    pub(super) path: &'a str,
}

impl ConfiguredFile<'_> {
    fn failed(self, why: impl std::fmt::Display) -> TlsError {
        TlsError::File { key: self.key, path: self.path.to_owned(), why: why.to_string() }
    }

    /// The PEM parser would skip a section behind a byte order mark.
    fn text(self) -> Result<String, TlsError> {
        text_file::read(self.path.as_ref()).map_err(|e| match e.kind() {
            ErrorKind::InvalidData => self.failed("want PEM, which is text: `openssl` converts DER and PKCS #12"),
            _ => self.failed(e),
        })
    }

    pub(super) fn certificates(self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(self.text()?.as_bytes()).collect();
        let all = all.map_err(|e| self.failed(e))?;
        if all.is_empty() { Err(self.failed("holds no PEM certificate")) } else { Ok(all) }
    }

    fn private_key(self) -> Result<PrivateKeyDer<'static>, TlsError> {
        PrivateKeyDer::from_pem_slice(self.text()?.as_bytes()).map_err(|e| {
            self.failed(format!(
                "{e}; want an unencrypted PEM key (`openssl pkcs8 -in KEY -out PLAIN` removes a password)"
            ))
        })
    }

    pub(super) fn roots(self) -> Result<RootCertStore, TlsError> {
        let (mut roots, certificates) = (RootCertStore::empty(), self.certificates()?);
        // An authority may stay in the file after its successor has come.
        expiry::note(self.path, expiry::of(&certificates).max());
        for certificate in certificates {
            roots.add(certificate).map_err(|e| self.failed(e))?;
        }
        Ok(roots)
    }

    /// Certificates that all have to be valid.
    fn chain(self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        self.certificates().inspect(|chain| expiry::note(self.path, expiry::of(chain).min()))
    }

    pub(super) fn authority(self) -> Result<Authority, TlsError> {
        let PrivateKeyDer::Pkcs8(key) = self.private_key()? else {
            return Err(self.failed("want its key as PKCS #8: `openssl pkcs8 -topk8 -nocrypt -in KEY` converts it"));
        };
        Ok(Authority { certificate: self.chain()?[0].to_vec(), key: key.secret_pkcs8_der().to_vec() })
    }

    /// A new certificate from the authority in this file. A client that trusts only the root needs the chain up to it.
    pub(super) fn issued_identity(self, names: Vec<String>) -> Result<Identity, TlsError> {
        let (mut chain, key) = self.authority()?.issue(names)?;
        let is_root = |der: &CertificateDer<'_>| {
            x509_parser::parse_x509_certificate(der).is_ok_and(|(_, it)| it.subject() == it.issuer())
        };
        chain.extend(self.certificates()?.into_iter().take_while(|it| !is_root(it)));
        Ok((chain, key))
    }

    /// When the file was last changed. `None` if the file cannot be seen, which counts as a change as well.
    pub(super) fn changed_at(self) -> Option<SystemTime> {
        std::fs::metadata(self.path).and_then(|it| it.modified()).ok()
    }
}

/// The certificate chain and its key; `None` if neither is configured. Fails if only one of them is.
pub(super) fn identity(
    cert: ConfiguredFile<'_>,
    key: ConfiguredFile<'_>,
    password: ConfiguredFile<'_>,
) -> Result<Option<Identity>, TlsError> {
    if !password.path.is_empty() {
        let why = format!(
            "`{}`: encrypted keys are not read: decrypt it (`openssl pkcs8 -in KEY -out PLAIN`), protect it by its \
             file mode, and remove this key",
            password.key
        );
        return Err(TlsError::Refused(why));
    }
    match (cert.path, key.path) {
        ("", "") => Ok(None),
        ("", _) => Err(TlsError::Missing { key: cert.key, why: "a key is configured without its certificate" }),
        (_, "") => Err(TlsError::Missing { key: key.key, why: "a certificate is configured without its key" }),
        _ => Ok(Some((cert.chain()?, key.private_key()?))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_hides_no_certificate_of_a_chain_and_no_key() {
        let made = rcgen::generate_simple_self_signed(["broker".to_owned()]).unwrap();
        let (certificate, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        let saved = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&saved, format!("\u{feff}{certificate}\u{feff}{certificate}\u{feff}{key}")).unwrap();
        let file = ConfiguredFile { key: "tls.server.certPath", path: saved.path().to_str().unwrap() };
        assert_eq!(file.certificates().unwrap().len(), 2);
        assert_eq!(file.private_key().unwrap().secret_der(), made.signing_key.serialize_der());
    }
}
