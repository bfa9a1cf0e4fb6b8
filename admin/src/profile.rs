//! The operator's profile: where the cluster is, who logs in, and whom to trust. It is RocketMQ's `tools.yml` with more
//! keys.

use anyhow::{Context, anyhow};
use client::{AdminOptions, Signing};
use node::access::Secret;
use node::tls::{ClientTls, SecretTls};
use node::yaml::{self, Mistake};
use serde::Deserialize;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Where `baton init` and `baton join` write it.
pub const OF_HOST: &str = "/etc/baton/profile.yml";

const KEYS: [&str; 8] = [
    "namesrvAddr",
    "controllerAddr",
    "clusterName",
    "accessKey",
    "secretKey",
    "secretFile",
    "trustCertPath",
    "controllerAclStrict",
];

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Profile {
    pub namesrv_addr: Option<String>,
    pub controller_addr: Option<String>,
    pub cluster_name: Option<String>,
    access_key: Option<String>,
    secret_key: Option<String>,
    secret_file: Option<PathBuf>,
    trust_cert_path: Option<PathBuf>,
    /// Requests are never signed in RocketMQ's scheme.
    controller_acl_strict: Option<bool>,
}

impl Profile {
    /// Reads the file in `BATON_PROFILE`, or else the first of the usual ones. Without any the profile is empty. `note`
    /// gets what a file says without effect.
    pub fn find(note: fn(&str)) -> anyhow::Result<Profile> {
        if let Some(path) = std::env::var_os("BATON_PROFILE").filter(|it| !it.is_empty()) {
            return Profile::read(path.as_ref(), note).context("BATON_PROFILE");
        }
        let tools = std::env::var_os("ROCKETMQ_HOME").map(|home| Path::new(&home).join("conf/tools.yml"));
        if let Some(path) = tools.filter(|path| path.try_exists().unwrap_or(true)) {
            return Profile::read(&path, note);
        }
        match std::fs::File::open(OF_HOST) {
            // Other users of a server's host have no profile.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
                Ok(Profile::default())
            }
            _ => Profile::read(OF_HOST.as_ref(), note),
        }
    }

    fn read(path: &Path, note: fn(&str)) -> anyhow::Result<Profile> {
        let text = node::text_file::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let advice = "want lines such as `secretKey: 'value'`";
        let (mut profile, remarks) = parse(&text).map_err(|it| anyhow!("{}; {advice}", it.in_file(path)))?;
        remarks.iter().for_each(|it| note(&it.in_file(path)));
        // So a copy of the folder works anywhere.
        for named in [&mut profile.secret_file, &mut profile.trust_cert_path].into_iter().flatten() {
            *named = path.with_file_name("").join(&*named);
        }
        Ok(profile)
    }

    /// Those `given` on the command line, or else those of the environment, or else the profile's.
    pub fn nameservers(&self, given: Option<&str>) -> Vec<String> {
        let variable = std::env::var("NAMESRV_ADDR").ok();
        // The manual writes `-n "$NAMESRV_ADDR"`, which is empty where a profile is used.
        let chosen = given.or(variable.as_deref()).filter(|it| !it.is_empty());
        client::nameservers(chosen.or(self.namesrv_addr.as_deref()).unwrap_or_default())
    }

    /// Whether the [nameservers](Profile::nameservers) in use may be those of the profile's cluster.
    pub fn has_nameservers(&self, given: Option<&str>) -> bool {
        let own = client::nameservers(self.namesrv_addr.as_deref().unwrap_or_default());
        own.is_empty() || self.nameservers(given).iter().all(|address| own.contains(address))
    }

    /// Proves the secret in the handshake, as servers do.
    pub fn as_peer(&self) -> anyhow::Result<Option<ClientTls>> {
        Ok(self.secret()?.map(SecretTls::new).transpose()?.map(ClientTls::from))
    }

    /// `accessKey` and `secretKey`: a user, or a secret that is a password.
    fn login(&self) -> Option<(String, String)> {
        let filled = |it: &Option<String>| it.clone().filter(|it| !it.is_empty());
        filled(&self.access_key).zip(filled(&self.secret_key))
    }

    pub fn secret(&self) -> anyhow::Result<Option<Secret>> {
        let Some(path) = &self.secret_file else { return Ok(None) };
        // Beside a password, `accessKey` is that of a user.
        let name = self.access_key.as_deref().filter(|_| self.login().is_none()).unwrap_or(Secret::USUAL_NAME);
        Secret::from_file(name, path).map(Some).with_context(|| format!("the profile's secretFile {}", path.display()))
    }

    pub fn trust(&self) -> anyhow::Result<Option<ClientTls>> {
        Ok(self.trust_cert_path.as_deref().map(ClientTls::trusting).transpose()?.flatten())
    }

    /// `tls` replaces the profile's trust. The result has no nameservers.
    ///
    /// Any process may have registered as a broker, and could use the signatures that it gets. So brokers get them only
    /// if they prove who they are, or with `signs_for_brokers`.
    pub fn admin_options(&self, tls: Option<ClientTls>, signs_for_brokers: bool) -> anyhow::Result<AdminOptions> {
        let secret = self.secret()?;
        let tls = tls.map_or_else(|| self.trust(), |it| Ok(Some(it)))?.or(self.as_peer()?);
        let is_strict = secret.is_some() || self.controller_acl_strict == Some(true);
        let secret = secret.map(|it| it.credentials());
        let signs_for_brokers = signs_for_brokers || tls.as_ref().is_some_and(ClientTls::checks_servers);
        Ok(AdminOptions {
            broker_credentials: self.login().or(secret.clone()).filter(|_| signs_for_brokers),
            credentials: secret.or(self.login()),
            signing: if is_strict { Signing::ChallengeOnly } else { Signing::Challenge },
            tls,
            ..AdminOptions::default()
        })
    }
}

/// Also returns what the text says without effect.
fn parse(text: &str) -> Result<(Profile, Vec<Mistake>), Mistake> {
    let (profile, unknown) = yaml::parse::<Profile>(text, &KEYS)?;
    let mut remarks: Vec<_> = unknown.iter().map(|it| it.ignored()).collect();
    let has_key = [&profile.access_key, &profile.secret_key].into_iter().flatten().any(|it| !it.is_empty());
    if has_key && profile.login().is_none() && profile.secret_file.is_none() {
        let why = "requests are not signed: that needs both `accessKey` and `secretKey`".to_owned();
        remarks.push(Mistake { line: None, why });
    }
    Ok((profile, remarks))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_yaml_is_read() {
        for (text, secret) in [
            ("# tools\naccessKey: admin  # who\nsecretKey : \"1234 #5678\" # old\n", "1234 #5678"),
            ("---\r\naccessKey: admin\r\nsecretKey: 0012345678\r\n", "0012345678"),
            ("{\"accessKey\": \"admin\", \"secretKey\": 'it''s'}", "it's"),
            ("accessKey: admin\nsecretKey:\n  on-the-next-line\n", "on-the-next-line"),
        ] {
            let (profile, remarks) = parse(text).unwrap();
            assert_eq!((profile.login(), remarks), (Some(("admin".into(), secret.into())), Vec::new()), "{text}");
        }
        assert_eq!(parse("# nothing\n").map(|(profile, remarks)| (profile.login(), remarks)), Ok((None, Vec::new())));
        assert_eq!(parse("controllerAclStrict: True\n").unwrap().0.controller_acl_strict, Some(true));
    }

    #[test]
    fn brokers_get_signatures_only_if_they_prove_who_they_are() {
        let profile = parse("accessKey: admin\nsecretKey: word\n").unwrap().0;
        let is_signed = |tls| profile.admin_options(tls, false).unwrap().broker_credentials.is_some();
        assert!(!is_signed(None) && !is_signed(ClientTls::insecure().unwrap()));
        assert!(is_signed(ClientTls::from_file(None).unwrap()));
    }

    #[test]
    fn other_nameservers_are_another_cluster() {
        let profile = parse("namesrvAddr: 'a:1;b:1'\n").unwrap().0;
        assert_eq!(["b:1", "staging:1"].map(|it| profile.has_nameservers(Some(it))), [true, false]);
        assert_eq!(profile.nameservers(Some("")), ["a:1", "b:1"]);
    }

    #[test]
    fn what_has_no_effect_is_named() {
        let (tools, remarks) = parse("accessKey: admin\nsecretkey: 12345678\n").unwrap();
        assert_eq!(tools.login(), None);
        expect_test::expect![[r#"
            tools.yml:2: unknown key `secretkey` is ignored; did you mean `secretKey`?
            tools.yml: requests are not signed: that needs both `accessKey` and `secretKey`
        "#]]
        .assert_eq(&remarks.iter().map(|it| it.in_file("tools.yml".as_ref()) + "\n").collect::<String>());
    }

    #[test]
    fn a_mistake_has_its_line_and_shows_no_secret() {
        for text in
            ["accessKey: a\naccessKey: b\n", "accessKey: a\ncontrollerAclStrict: ture\n", "#\nsecretKey=12345678\n"]
        {
            let mistake = parse(text).err().unwrap();
            assert!(mistake.line == Some(2) && !mistake.why.contains("12345678"), "{mistake:?}");
        }
    }
}
