//! Checks the signatures of requests against the secret that controllers, brokers, nameservers and operators share.
//!
//! Baton's processes sign for one connection ([`proto::signature`]), RocketMQ's as in [`proto::acl`]. Each server
//! decides which of its requests need a signature.

mod keys;
mod retirement;
mod rotation;
mod seal;
mod secret;
mod settings;
mod start;

pub use keys::{Keys, OtherKey, Step};
pub(crate) use retirement::Closing;
pub use rotation::SecretChange;
pub use secret::{JavaSignature, Secret};
pub use settings::{Settings, inner_credentials};

use crate::listener::refuse_stranger;
use crate::log_limiter::LogLimiter;
use crate::remoting::server::PeerSigning;
use crate::remoting::{Connection, canonical};
use proto::code::{request, response};
use proto::header::{ChallengeRequest, ChallengeResponse};
use proto::printable;
use proto::remoting::Frame;
use proto::signature::{Agreed, Session};
use std::net::SocketAddr;
use tracing::warn;

/// Checks signatures.
pub struct Access {
    wanted: Option<Secret>,
    /// Addresses (`host:port`) under which others reach this process, besides the address that a connection arrived at.
    names: Vec<String>,
    offers_tls: bool,
    said: LogLimiter,
}

impl Access {
    /// Without a secret no request needs a signature, and strangers get nothing.
    pub fn new(wanted: Option<Secret>, names: Vec<String>) -> Access {
        Access { wanted, names, offers_tls: false, said: LogLimiter::new() }
    }

    /// Peers that have the secret then cannot be made to use plain text.
    pub fn with_tls(self, tls: &crate::tls::Tls) -> Access {
        Access { offers_tls: tls.server.is_some() && tls.secret.is_some(), ..self }
    }

    /// Answers request 31030 (`BATON_CHALLENGE`); `None` for any other request. A peer that asked for a challenge must
    /// sign with it from then on. If it signs this request too, it gets the proof that this process has the secret.
    pub fn challenge(&self, connection: &Connection, command: &Frame) -> Option<Frame> {
        if command.code != request::BATON_CHALLENGE {
            return None;
        }
        let (mut answer, mut remark) = (ChallengeResponse::default(), None);
        match (command.header::<ChallengeRequest>(), &self.wanted) {
            (Err(why), _) => return Some(Frame::error(response::SYSTEM_ERROR, why.to_string())),
            (Ok(asked), _) if self.offers_tls && asked.tried_tls == Some(true) => answer.offers_tls = Some(true),
            (Ok(_), None) => {}
            (Ok(_), Some(_)) if proto::signature::is_signed(command) => {
                if let Some(refusal) = self.refuse(connection, command) {
                    return Some(refusal);
                }
                if let PeerSigning::Session(session) = &*connection.signs.lock() {
                    answer.proof = Some(session.proof());
                }
            }
            (Ok(asked), Some(secret)) => match self.agree(connection, asked, secret) {
                Ok((challenge, session)) => {
                    answer.challenge = Some(challenge);
                    *connection.signs.lock() = PeerSigning::Session(session);
                }
                // The peer can still send requests that need no signature.
                Err(why) => {
                    remark = Some(why.clone());
                    *connection.signs.lock() = PeerSigning::Unfit(why);
                }
            },
        }
        Some(Frame { remark, ..Frame::response(response::SUCCESS).with_header(&answer) })
    }

    /// Whether trusted hosts may send every request, because no secret is set.
    pub fn is_open(&self) -> bool {
        self.wanted.is_none()
    }

    /// Whether the request for a challenge names the secret that is wanted here.
    pub fn knows(&self, hello: &Frame) -> bool {
        let asked = hello.header().map(|it: ChallengeRequest| it.access_key);
        self.wanted.as_ref().is_some_and(|it| asked.as_ref() == Ok(&it.access_key))
    }

    /// Whether a process that knows the secret has signed the request for this connection. False without a secret. Call
    /// this in order of arrival, because signed requests are numbered.
    pub fn has_signed(&self, connection: &Connection, request: &Frame) -> bool {
        match &mut *connection.signs.lock() {
            PeerSigning::Session(session) => session.verify(request).inspect(|_| connection.trust()).is_ok(),
            PeerSigning::Unknown | PeerSigning::Unfit(_) => false,
        }
    }

    /// Whether the peer has asked for a challenge, so that it means to sign with the shared secret.
    pub fn has_asked_for_challenge(&self, connection: &Connection) -> bool {
        !matches!(*connection.signs.lock(), PeerSigning::Unknown)
    }

    fn agree(&self, here: &Connection, asked: ChallengeRequest, secret: &Secret) -> Result<(String, Session), String> {
        if asked.access_key != secret.access_key {
            return Err(format!("its accessKey `{}` is not the one wanted here", printable(&asked.access_key)));
        }
        check_destination(&asked.dialled, &asked.reached, here.local, &self.names)?;
        let challenge = proto::signature::text(rand::random());
        let agreed = Agreed {
            access_key: asked.access_key,
            nonce: asked.nonce,
            challenge: challenge.clone(),
            dialled: asked.dialled,
            reached: asked.reached,
        };
        here.close_after(secret.retirement());
        let keys = secret.keys();
        Ok((challenge, Session::accepting(&keys.current, keys.other(), &agreed)))
    }

    /// Like [`Access::refuse`], for a request that trusted hosts may send without a signature.
    pub fn refuse_stranger(&self, connection: &Connection, request: &Frame) -> Option<Frame> {
        let names_secret = |secret: &Secret| request.ext.get(proto::acl::ACCESS_KEY) == Some(&secret.access_key);
        match connection.is_stranger() {
            false => None,
            true if self.has_asked_for_challenge(connection) || self.wanted.as_ref().is_some_and(names_secret) => {
                self.refuse(connection, request)
            }
            true => Some(refuse_stranger(connection.source.ip())),
        }
    }

    /// The refusal of a request without a valid signature; `None` if the request may be executed. Call this in order of
    /// arrival, because signed requests are numbered.
    pub fn refuse(&self, connection: &Connection, request: &Frame) -> Option<Frame> {
        let Some(secret) = &self.wanted else {
            return connection.is_stranger().then(|| refuse_stranger(connection.source.ip()));
        };
        let Some(why) = secret.refusal(connection, request) else {
            connection.trust();
            return None;
        };
        let peer = connection.source;
        self.said.log(|suppressed| warn!(%peer, code = request.code, why, suppressed, "refused a request"));
        let remark = format!(
            "request {} needs a signature, and {why}: tools take the secret from their profile or \
             $ROCKETMQ_HOME/conf/tools.yml, Java brokers from innerClientAuthenticationCredentials, Baton from \
             secretFile or controllerSecretKey",
            request.code
        );
        Some(Frame::error(response::NO_PERMISSION, remark))
    }
}

/// Fails if a signature was made for another address. A program there could have passed this process's challenge on.
///
/// The peer has `dialled` a configured address, and `reached` an IP address. Its connection has arrived `here`. `names`
/// are further addresses of this process.
pub fn check_destination(dialled: &str, reached: &str, here: SocketAddr, names: &[String]) -> Result<(), String> {
    let here = canonical(here);
    if reached == here || names.iter().any(|it| it == dialled) {
        return Ok(());
    }
    let (dialled, reached) = (printable(dialled), printable(reached));
    Err(format!(
        "it was meant for {dialled} ({reached}), but this process is {here}: if it is reached there through a \
         published port or a proxy, write `publishedAddresses={dialled}` into its file"
    ))
}

impl Secret {
    /// Why the request is refused. RocketMQ's signature does not count on a connection with a challenge.
    fn refusal(&self, connection: &Connection, request: &Frame) -> Option<String> {
        match &mut *connection.signs.lock() {
            PeerSigning::Session(session) => return session.verify(request).err().map(|why| why.to_string()),
            PeerSigning::Unfit(why) => return Some(why.clone()),
            PeerSigning::Unknown => {}
        }
        match request.ext.get(proto::acl::ACCESS_KEY) {
            None => Some("it carries no AccessKey".to_owned()),
            Some(given) if *given != self.access_key => {
                Some(format!("its AccessKey `{}` is not the one wanted here", printable(given)))
            }
            Some(_) if !self.keys().accepted().any(|it| proto::acl::verify(request, it)) => {
                Some("its Signature does not fit the secret".to_owned())
            }
            Some(_) if self.java == JavaSignature::Refused => {
                Some("RocketMQ's signature is refused here (controllerAclStrict=true, in tools.yml too)".to_owned())
            }
            Some(_) => proto::acl::surplus(request)
                .map(|why| format!("RocketMQ's signature does not do, which can be cut into other requests: {why}")),
        }
    }
}

#[cfg(test)]
mod tests;
