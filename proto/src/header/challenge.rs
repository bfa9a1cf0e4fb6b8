//! Headers of BATON_CHALLENGE (31030). Baton's processes send it first on a connection for which they sign
//! ([`crate::signature`]).

use super::header;

header! {
    /// BATON_CHALLENGE (31030).
    pub struct ChallengeRequest {
        access_key: String = "accessKey",
        nonce: String = "nonce",
        /// The server's address in the client's configuration.
        dialled: String = "dialledAddress",
        /// The server's address by the client's socket.
        reached: String = "reachedAddress",
        /// The client has connected in plain text, because this server seemed to know no TLS with the secret.
        tried_tls: Option<bool> = "triedTls",
    }
    pub struct ChallengeResponse {
        /// Absent if this server needs no signature, or would accept none on this connection. In the second case the
        /// remark says why, and so does the refusal of a later request.
        challenge: Option<String> = "challenge",
        /// In the answer to a signed request, instead of a challenge: the server's proof that it has the secret.
        proof: Option<String> = "proof",
        /// The answer to `triedTls` of a server that does know it. It then gives neither challenge nor proof.
        offers_tls: Option<bool> = "offersTls",
    }
}
