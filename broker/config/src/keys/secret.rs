//! The secret and the users that a broker's file names.

use super::{Config, ConfigProblem};
use node::access::Secret;
use proto::body::UserInfo;

/// As the key's text holds it.
#[derive(serde::Deserialize)]
struct InitUser {
    username: String,
    password: String,
}

impl InitUser {
    fn parse(key: &'static str, text: &str) -> Result<Option<InitUser>, ConfigProblem> {
        match serde_json::from_str::<InitUser>(text) {
            _ if text.trim().is_empty() => Ok(None),
            Ok(user) if !user.username.is_empty() && !user.password.is_empty() => Ok(Some(user)),
            _ => Err(ConfigProblem::InitUser(key)),
        }
    }

    fn of_type(self, user_type: &str) -> UserInfo {
        let (username, password, user_type) = (Some(self.username), Some(self.password), Some(user_type.to_owned()));
        UserInfo { username, password, user_type, ..UserInfo::default() }
    }
}

impl Config {
    /// The users that a broker with access control 2.0 always has: the operators' first, the one with which RocketMQ's
    /// slaves and proxies sign, and that of Baton's proxies.
    pub fn init_users(&self) -> Result<Vec<UserInfo>, ConfigProblem> {
        if !self.has_users() {
            return Ok(Vec::new());
        }
        let first = InitUser::parse("initAuthenticationUser", &self.init_authentication_user)?;
        let proxy = InitUser::parse("initProxyUser", &self.init_proxy_user)?;
        let secret = self.secret()?;
        if let Some((user, secret)) = first.as_ref().zip(secret.as_ref())
            && user.username == secret.access_key
            && !(secret.is_password() && user.password == secret.keys().current)
        {
            return Err(ConfigProblem::InitUserHasSecretsName);
        }
        let of_secret = secret.filter(Secret::is_password).map(|it| it.credentials());
        let super_users =
            first.into_iter().chain(of_secret.map(|(username, password)| InitUser { username, password }));
        Ok(super_users.map(|it| it.of_type("Super")).chain(proxy.map(|it| it.of_type("Normal"))).collect())
    }

    /// The secret with which this broker signs and encrypts.
    pub fn secret(&self) -> Result<Option<Secret>, ConfigProblem> {
        match node::access::inner_credentials(&self.inner_client_authentication_credentials) {
            Ok(Some((name, key))) => Ok(Some(self.access.fixed_secret(&name, &key))),
            Ok(None) => self.access.secret().map_err(ConfigProblem::Access),
            Err(why) => Err(ConfigProblem::Access(why)),
        }
    }

    /// The name of [`Config::secret`], and its present key.
    pub fn credentials(&self) -> Result<Option<(String, String)>, ConfigProblem> {
        Ok(self.secret()?.map(|it| it.credentials()))
    }

    /// The secret that controllers and slaves have to sign with, if they have to. With access control for clients they
    /// have to, because nobody else may speak for them.
    pub fn wanted_secret(&self) -> Result<Option<Secret>, ConfigProblem> {
        if !self.access.demands_secret() {
            return Ok(self.secret()?.filter(|_| self.has_access_control()));
        }
        let secret = self.access.secret().map_err(ConfigProblem::Access)?.or(self.secret()?);
        secret.map(Some).ok_or(ConfigProblem::NoCredentials("controllerSecretKey"))
    }
}
