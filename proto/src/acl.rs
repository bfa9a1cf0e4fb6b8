//! RocketMQ's signature of a request (`AclClientRPCHook`).
//!
//! The signature is the HMAC-SHA1, in Base64, of the values of all extension fields in the order of their keys,
//! followed by the body. It does not include itself.
//!
//! It covers neither the code, nor the time, nor the names of the fields and where they end. So an attacker who has one
//! signed request can repeat it, and build other requests from its parts. [`surplus`] makes the second harder.
//! [`crate::signature`] prevents both.

mod expected;

pub use expected::surplus;

use crate::remoting::{Frame, PackedFields};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;

pub const ACCESS_KEY: &str = "AccessKey";
pub const SIGNATURE: &str = "Signature";

/// Whether an answer comes from access control. RocketMQ answers with NO_PERMISSION from 5.3 on, and before that with
/// the text of its exception.
pub fn is_refusal(code: i32, remark: &str) -> bool {
    code == crate::code::response::NO_PERMISSION || remark.contains("AclException")
}

/// Adds access key and signature. All other extension fields must be there already.
pub fn sign(request: &mut Frame, access_key: &str, secret: &str) {
    request.ext.insert(ACCESS_KEY, access_key);
    let signature = signature(&request.ext, &request.body, secret);
    request.ext.insert(SIGNATURE, signature);
}

/// Whether the request has the right signature. The comparison takes as long for a wrong one.
pub fn verify(request: &Frame, secret: &str) -> bool {
    SigningKey::new(secret).verify(request, &[])
}

/// The signature of these fields and this body. The fields are ordered by the bytes of their keys. For RocketMQ's
/// names, which are ASCII, this is Java's order.
pub fn signature(ext: &PackedFields, body: &[u8], secret: &str) -> String {
    STANDARD.encode(SigningKey::new(secret).mac(ext, body, &[]).finalize().into_bytes())
}

/// Compares in a time that does not depend on where the texts differ.
pub fn is_same_secret(own: &str, given: &str) -> bool {
    let mac = |text: &str| SigningKey::new(own).0.chain_update(text);
    mac(own).verify(&mac(given).finalize().into_bytes()).is_ok()
}

/// A secret, prepared for many requests.
#[derive(Clone)]
pub struct SigningKey(Hmac<Sha1>);

impl SigningKey {
    pub fn new(secret: &str) -> SigningKey {
        SigningKey(Hmac::new_from_slice(secret.as_bytes()).expect("HMAC takes keys of every length"))
    }

    /// As [`verify`], but without the fields in `unsigned`, which were added after the signature.
    pub fn verify(&self, request: &Frame, unsigned: &[&str]) -> bool {
        let given = request.ext.get(SIGNATURE).and_then(|it| STANDARD.decode(it).ok());
        given.is_some_and(|it| self.mac(&request.ext, &request.body, unsigned).verify_slice(&it).is_ok())
    }

    /// Whether this secret has signed a gRPC call.
    pub fn verify_call(&self, signature: &crate::grpc::Signature) -> bool {
        // With any text, each signature of a remoting request would do, which covers the user's name and its fields.
        let is_time = signature.date_time.bytes().all(|it| it.is_ascii_digit() || b"TZ:+-. ".contains(&it));
        is_time && self.0.clone().chain_update(&signature.date_time).verify_slice(&signature.mac).is_ok()
    }

    /// The header `authorization` of a gRPC call whose `x-mq-date-time` has this text.
    pub fn sign_call(&self, user: &str, date_time: &str) -> String {
        let mac = crate::upper_hex(&self.0.clone().chain_update(date_time).finalize().into_bytes());
        format!("MQv2-HMAC-SHA1 Credential={user}, SignedHeaders=x-mq-date-time, Signature={mac}")
    }

    fn mac(&self, ext: &PackedFields, body: &[u8], unsigned: &[&str]) -> Hmac<Sha1> {
        let mut mac = self.0.clone();
        for (_, value) in ext.iter().filter(|(key, _)| *key != SIGNATURE && !unsigned.contains(key)) {
            mac.update(value.as_bytes());
        }
        mac.update(body);
        mac
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_rocketmqs_access_control_are_recognized() {
        let old = "org.apache.rocketmq.acl.common.AclException: No accessKey is configured";
        let answers = [(16, "no"), (1, old), (1, "busy"), (3, "not supported")];
        assert_eq!(answers.map(|it| is_refusal(it.0, it.1)), [true, true, false, false]);
    }

    #[test]
    fn a_request_is_signed_as_java_signs_it() {
        let mut request = Frame::request(105)
            .with_ext("topic", "T")
            .with_ext("acceptStandardJsonOnly", true)
            .with_ext(SIGNATURE, "of an earlier attempt")
            .with_body("body");
        sign(&mut request, "ak", "12345678");
        assert_eq!(&request.ext[SIGNATURE], "SQR3Dv19a6EOORYlXMesozmhUDw=");
        assert!(verify(&request, "12345678"));
        assert!(!verify(&request, "12345679"));
    }

    #[test]
    fn what_is_no_signature_fits_nothing() {
        for given in ["", "no base64!", "AAAA", "SQR3Dv19a6EOORYlXMesozmhUDw"] {
            assert!(!verify(&Frame::request(105).with_ext(SIGNATURE, given), "12345678"), "{given}");
        }
        assert!(!verify(&Frame::request(105), ""));
    }
}
