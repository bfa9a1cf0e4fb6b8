//! Signs the requests of one connection, as agreed with the server when the connection was opened.

use super::{ClientConnection, ClientOptions, Signing};
use parking_lot::Mutex;
use proto::code::{request, response};
use proto::header::{ChallengeRequest, ChallengeResponse};
use proto::remoting::Frame;
use proto::signature::{Agreed, Session};
use std::net::SocketAddr;

pub(super) enum Signer {
    Nobody,
    RocketMq { access_key: String, secret: String },
    Session(Mutex<Session>),
}

/// What the shared secret has done for a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encryption {
    BySecret,
    NotOffered,
    /// There is no secret, or certificates are used.
    NotTried,
}

impl Signer {
    /// Gives a new connection its signer. Asks the server for a challenge, if `options` say so. Fails if the
    /// server does not answer, or does not prove what [`Signing::Mutual`] demands.
    ///
    /// A client that has tried TLS in vain says so. A server that offers it then refuses plain text. The signed
    /// request for its proof repeats that, so an attacker in between cannot make a strict client use plain text.
    pub(super) async fn agree(
        connection: &mut ClientConnection,
        reached: SocketAddr,
        encryption: Encryption,
        options: &ClientOptions,
    ) -> Result<(), String> {
        let tried_tls = encryption == Encryption::NotOffered;
        let credentials = options.secret.as_ref().map(|it| it.secret.credentials()).or(options.credentials.clone());
        let is_needed = |_: &_| options.signing != Signing::Unsigned || tried_tls;
        let Some((access_key, secret)) = credentials.filter(is_needed) else { return Ok(()) };
        if options.signing == Signing::RocketMq {
            connection.signer = Signer::RocketMq { access_key, secret };
            return Ok(());
        }
        let hello = ChallengeRequest {
            access_key,
            nonce: proto::signature::text(rand::random()),
            dialled: connection.address.clone(),
            reached: crate::remoting::canonical(reached),
            tried_tls: tried_tls.then_some(true),
        };
        let asked = Frame::request(request::BATON_CHALLENGE).with_header(&hello);
        let answer = connection.start(asked.clone(), options.connect_timeout).await.map_err(|e| e.to_string())?;
        if header(&answer).offers_tls == Some(true) {
            return Err("it offers TLS with the shared secret, but the handshake has failed".to_owned());
        }
        if options.signing == Signing::Unsigned {
            return Ok(());
        }
        let ChallengeRequest { access_key, nonce, dialled, reached, .. } = hello;
        let Some(challenge) = header(&answer).challenge else {
            // RocketMQ's servers do not know the request.
            if options.signing == Signing::Challenge && answer.code != response::SUCCESS {
                connection.signer = Signer::RocketMq { access_key, secret };
            }
            // A server that has the secret, and does not demand it yet, has proved it in the handshake.
            let is_unproven = options.signing.needs_proof() && encryption != Encryption::BySecret;
            return if is_unproven { Err(unproven(&answer)) } else { Ok(()) };
        };
        let session = Session::new(&secret, &Agreed { access_key, nonce, challenge, dialled, reached });
        connection.signer = Signer::Session(Mutex::new(session));
        if !options.signing.needs_proof() {
            return Ok(());
        }
        let answer = connection.start(asked, options.connect_timeout).await.map_err(|e| e.to_string())?;
        match (&connection.signer, header(&answer).proof) {
            (Signer::Session(session), Some(proof)) if session.lock().is_proof(&proof) => {}
            _ => return Err(unproven(&answer)),
        }
        if options.signing == Signing::ProofOnly {
            connection.signer = Signer::Nobody;
        }
        Ok(())
    }

    /// Signs the request and hands it to `send`. Requests leave in the order of their signatures.
    pub(super) fn signed<T>(&self, mut request: Frame, send: impl FnOnce(&Frame) -> T) -> T {
        match self {
            Signer::Nobody => send(&request),
            Signer::RocketMq { access_key, secret } => {
                proto::acl::sign(&mut request, access_key, secret);
                send(&request)
            }
            Signer::Session(session) => {
                let mut session = session.lock();
                session.sign(&mut request);
                send(&request)
            }
        }
    }
}

/// A refusal has neither of the fields.
fn header(answer: &Frame) -> ChallengeResponse {
    answer.header().unwrap_or_default()
}

fn unproven(answer: &Frame) -> String {
    const LONGEST_REMARK: usize = 300;
    let remark = answer.remark.iter().flat_map(|it| it.chars()).filter(|it| !it.is_control()).take(LONGEST_REMARK);
    let said =
        if answer.remark.is_some() { format!(". It says: {}", String::from_iter(remark)) } else { String::new() };
    format!(
        "it does not prove that it has the shared secret: give it that secret, or here use `controllerSecretKey` \
         without `controllerAclStrict`{said}"
    )
}
