//! What a host needs to join a cluster, as one word: its kind, its fields in Base64, and a checksum, between dots.

use super::host::Host;
use anyhow::{Context, bail, ensure};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use node::tls::Authority;
use rand::distr::{Alphanumeric, SampleString};
use std::fmt;
use std::str::FromStr;

const SERVER: &str = "baton-server";
const PROXY: &str = "baton-proxy";

pub struct Token {
    pub cluster: Cluster,
    /// `None` for an application's host.
    pub for_servers: Option<ServerKeys>,
}

/// What a proxy may know.
#[derive(Clone)]
pub struct Cluster {
    pub hosts: Vec<Host>,
    /// The authority's certificate, as DER.
    pub certificate: Vec<u8>,
    pub proxy_password: String,
}

pub struct ServerKeys {
    pub secret: String,
    pub admin_password: String,
    /// The authority's key, as DER.
    pub authority_key: Vec<u8>,
}

/// 190 random bits that no file has to quote.
pub fn random_word() -> String {
    Alphanumeric.sample_string(&mut rand::rng(), 32)
}

impl Token {
    pub fn generate(hosts: Vec<Host>) -> anyhow::Result<Token> {
        let Authority { certificate, key } = Authority::generate()?;
        Ok(Token {
            cluster: Cluster { hosts, certificate, proxy_password: random_word() },
            for_servers: Some(ServerKeys { secret: random_word(), admin_password: random_word(), authority_key: key }),
        })
    }

    pub fn is_for_servers(&self) -> bool {
        self.for_servers.is_some()
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Cluster { hosts, certificate, proxy_password } = &self.cluster;
        let hosts = Host::list(hosts);
        let mut fields = vec![hosts.as_bytes(), certificate, proxy_password.as_bytes()];
        if let Some(ServerKeys { secret, admin_password, authority_key }) = &self.for_servers {
            fields.extend([secret.as_bytes(), admin_password.as_bytes(), authority_key]);
        }
        let kind = if self.is_for_servers() { SERVER } else { PROXY };
        let text = fields.iter().fold(kind.to_owned(), |text, field| text + "." + &BASE64.encode(field));
        write!(f, "{text}.{}", checksum(&text))
    }
}

fn checksum(text: &str) -> String {
    format!("{:08x}", crc32fast::hash(text.as_bytes()))
}

/// An error never quotes the token.
impl FromStr for Token {
    type Err = anyhow::Error;

    fn from_str(line: &str) -> anyhow::Result<Token> {
        // The whole printed command may have been pasted.
        let word = line.trim_start_matches('\u{feff}').split_whitespace().last().unwrap_or_default();
        let (text, sum) = word.rsplit_once('.').unwrap_or_default();
        ensure!(sum == checksum(text), "the token is incomplete or changed: copy it again from `baton init`'s output");
        let mut parts = text.split('.');
        let kind = parts.next().unwrap_or_default();
        let fields: Vec<Vec<u8>> = parts.map(|part| BASE64.decode(part)).collect::<Result<_, _>>()?;
        let (common, for_servers) = match (kind, fields.split_first_chunk()) {
            (PROXY, Some((common, []))) => (common, None),
            (SERVER, Some((common, [secret, admin, key]))) => {
                let (secret, admin_password) = (plain_word(secret)?, plain_word(admin)?);
                (common, Some(ServerKeys { secret, admin_password, authority_key: key.clone() }))
            }
            _ => bail!("the token is of another release of Baton: install the same one on all hosts"),
        };
        let [hosts, certificate, proxy_password] = common;
        let hosts = str::from_utf8(hosts)?.split(',').map(str::parse).collect::<Result<_, _>>();
        let (hosts, proxy_password) = (hosts.map_err(anyhow::Error::msg)?, plain_word(proxy_password)?);
        Ok(Token { cluster: Cluster { hosts, certificate: certificate.clone(), proxy_password }, for_servers })
    }
}

/// These words go into files as they are.
fn plain_word(field: &[u8]) -> anyhow::Result<String> {
    let is_plain = |word: &&str| word.bytes().all(|byte| byte.is_ascii_graphic() && !br#""'\"#.contains(&byte));
    let word = str::from_utf8(field).ok().filter(is_plain);
    word.map(str::to_owned).context("the token's secret or a password has blanks or quotes: change it")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_as_it_is_pasted_and_a_damaged_one_is_refused() {
        let text = Token::generate(vec!["10.0.0.1".parse().unwrap()]).unwrap().to_string();
        for pasted in [text.clone(), format!("\u{feff}{text}\r\n"), format!("  baton join {text}")] {
            assert_eq!(pasted.parse::<Token>().unwrap().to_string(), text);
        }
        for damaged in [&text[..text.len() - 1], &text[..200], &text[1..], "", "word"] {
            assert!(damaged.parse::<Token>().is_err(), "{damaged}");
        }
    }

    #[test]
    fn a_proxy_gets_neither_the_secret_nor_a_key() {
        let Token { cluster, for_servers } = Token::generate(vec!["10.0.0.1".parse().unwrap()]).unwrap();
        let (keys, text) = (for_servers.unwrap(), Token { cluster, for_servers: None }.to_string());
        for hidden in [keys.secret.as_bytes(), keys.admin_password.as_bytes(), &keys.authority_key] {
            assert!(!text.contains(&BASE64.encode(hidden)));
        }
        assert!(!text.parse::<Token>().unwrap().is_for_servers());
    }
}
