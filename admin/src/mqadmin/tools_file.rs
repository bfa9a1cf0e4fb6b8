//! Reads the operator's keys from `$ROCKETMQ_HOME/conf/tools.yml`.

use anyhow::{Context, anyhow};
use client::Signing;
use node::yaml::{self, Mistake};
use serde::Deserialize;
use std::io::ErrorKind;
use std::path::Path;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Tools {
    /// `accessKey` and `secretKey`. Without them requests are not signed.
    pub credentials: Option<(String, String)>,
    /// With `controllerAclStrict: true`, requests are never signed in RocketMQ's scheme.
    pub signing: Signing,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Written {
    access_key: Option<String>,
    secret_key: Option<String>,
    controller_acl_strict: Option<bool>,
}

/// Without the file, requests are not signed.
pub(super) fn read(note: fn(&str)) -> anyhow::Result<Tools> {
    let Some(home) = std::env::var_os("ROCKETMQ_HOME") else { return Ok(Written::default().into()) };
    let path = Path::new(&home).join("conf/tools.yml");
    let text = match node::text_file::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        read => read.with_context(|| format!("cannot read {}", path.display()))?,
    };
    let advice = "want lines such as `secretKey: 'value'`";
    let (tools, remarks) = parse(&text).map_err(|it| anyhow!("{}; {advice}", it.in_file(&path)))?;
    remarks.iter().for_each(|it| note(&it.in_file(&path)));
    Ok(tools)
}

/// Also returns what the text says without effect.
fn parse(text: &str) -> Result<(Tools, Vec<Mistake>), Mistake> {
    let (written, unknown) = yaml::parse::<Written>(text, &["accessKey", "secretKey", "controllerAclStrict"])?;
    let mut remarks: Vec<_> = unknown.iter().map(|it| it.ignored()).collect();
    let has_key = [&written.access_key, &written.secret_key].into_iter().flatten().any(|it| !it.is_empty());
    let tools = Tools::from(written);
    if has_key && tools.credentials.is_none() {
        let why = "requests are not signed: that needs both `accessKey` and `secretKey`".to_owned();
        remarks.push(Mistake { line: None, why });
    }
    Ok((tools, remarks))
}

impl From<Written> for Tools {
    fn from(written: Written) -> Tools {
        let filled = |it: Option<String>| it.filter(|it| !it.is_empty());
        Tools {
            credentials: filled(written.access_key).zip(filled(written.secret_key)),
            signing: match written.controller_acl_strict {
                Some(true) => Signing::ChallengeOnly,
                _ => Signing::Challenge,
            },
        }
    }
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
            let tools = Tools { credentials: Some(("admin".into(), secret.into())), signing: Signing::Challenge };
            assert_eq!(parse(text), Ok((tools, Vec::new())), "{text}");
        }
        assert_eq!(parse("# nothing\n"), Ok((Written::default().into(), Vec::new())));
        assert_eq!(parse("controllerAclStrict: True\n").unwrap().0.signing, Signing::ChallengeOnly);
    }

    #[test]
    fn what_has_no_effect_is_named() {
        let (tools, remarks) = parse("accessKey: admin\nsecretkey: 12345678\n").unwrap();
        assert_eq!(tools.credentials, None);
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
            let mistake = parse(text).unwrap_err();
            assert!(mistake.line == Some(2) && !mistake.why.contains("12345678"), "{mistake:?}");
        }
    }
}
