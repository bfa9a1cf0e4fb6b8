//! Which settings are refused at the start, and with which messages. `node/tests/tls.rs` does handshakes over real
//! sockets.

use super::*;

fn refused(settings: Settings) -> String {
    Tls::new(&settings).expect_err("must be refused").to_string()
}

#[test]
fn without_a_certificate_permissive_is_plain_text_and_enforcing_is_an_error() {
    assert!(Tls::new(&Settings::default()).unwrap().server.unwrap().admits_plain());
    let why = refused(Settings { server_mode: Mode::Enforcing, ..Settings::default() });
    expect_test::expect![
        "`tls.server.certPath` is missing: `tls.server.mode=enforcing` needs a certificate and its key"
    ]
    .assert_eq(&why);
}

#[test]
fn what_would_check_nothing_is_refused() {
    let require = Settings { test_mode: true, need_client_auth: ClientAuth::Require, ..Settings::default() };
    assert!(refused(require.clone()).contains("would need no certificate"));
    let require = Settings { server_mode: Mode::Enforcing, ..require };
    assert!(refused(require.clone()).contains("would accept every certificate"));
    assert!(
        refused(Settings { auth_client: true, ..require.clone() }).contains("`tls.server.trustCertPath` is missing")
    );
    let unasked = Settings { need_client_auth: ClientAuth::None, auth_client: true, ..require };
    assert!(refused(unasked).contains("checks nothing"));
}

#[test]
fn any_certificate_is_accepted_only_in_test_mode() {
    let checks = |test_mode, auth_server| {
        let settings = Settings { enable: true, test_mode, auth_server, ..Settings::default() };
        ClientTls::new(&settings).unwrap().unwrap().checks_servers()
    };
    assert_eq!([checks(false, false), checks(true, false), checks(true, true)], [true, false, true]);
}

#[test]
fn a_certificate_is_reported_two_weeks_before_it_expires() {
    let folder = tempfile::tempdir().unwrap();
    let (key, mut params) = (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::default());
    params.not_after = rcgen::date_time_ymd(2001, 9, 9);
    let path = folder.path().join("server.pem").display().to_string();
    std::fs::write(&path, params.self_signed(&key).unwrap().pem() + &key.serialize_pem()).unwrap();
    Tls::new(&Settings { server_cert: path.clone(), server_key: path, ..Settings::default() }).unwrap();
    let expires = first_expiry().unwrap();
    let warning = |days_before: i64| expiry_warning(expires, 1_000 * (expires - days_before * 86_400));
    assert_eq!(warning(15), None);
    assert_eq!(warning(2).unwrap(), "a certificate expires at 2001-09-09T00:00:00Z");
    assert_eq!(warning(-1).unwrap(), "a certificate has expired at 2001-09-09T00:00:00Z");
}

#[test]
fn a_file_that_is_no_certificate_is_named_with_its_key() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("cert.pem");
    std::fs::write(&path, "no certificate\n").unwrap();
    let path = path.display().to_string();
    let it = Settings { server_cert: path.clone(), server_key: path.clone(), ..Settings::default() };
    assert_eq!(refused(it.clone()), format!("`tls.server.certPath={path}`: holds no PEM certificate"));
    assert!(refused(Settings { server_key: String::new(), ..it.clone() }).contains("`tls.server.keyPath` is missing"));
    assert!(refused(Settings { server_key_password: "secret".into(), ..it }).contains("decrypt it"));
}

#[test]
fn the_named_file_sets_everything_but_mode_and_enable() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tls.properties");
    std::fs::write(&path, "tls.test.mode.enable=true\ntls.server.mode=disabled\n").unwrap();
    let it = Settings { config_file: path.display().to_string(), ..Settings::default() };
    let read = it.with_file().unwrap();
    assert!(read.test_mode);
    assert_eq!(read.server_mode, Mode::Permissive);
    assert!(refused(Settings { client_trust: "x".into(), ..it }).contains("move them into that file"));
}
