//! Who has sent a request. Only this crate reads a user's name from a request, and only it can vouch for one.

use crate::directory::Directory;
use crate::user::User;
use node::access::Access;
use node::remoting::Connection;
use proto::acl::ACCESS_KEY;
use proto::remoting::Frame;
use smallvec::SmallVec;
use std::fmt;
use std::sync::Arc;

/// The result of authentication. Rights, limits and the audit log know a sender by nothing else.
///
/// The default is an anonymous sender.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Principal {
    /// UTF-8. Inline, because each send has a principal.
    name: Option<SmallVec<u8, 64>>,
    proof: Proof,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Proof {
    /// Access control is off, a whitelist admits the request, or it was refused. The name is only a claim.
    #[default]
    None,
    /// The shared secret. A replica that forwards a request vouches for the client's name with it.
    Secret,
    /// The key of an account of access control 1.0.
    Account,
    /// The password of a user of access control 2.0.
    User,
}

impl Principal {
    pub(crate) fn new(name: Option<&str>, proof: Proof) -> Principal {
        Principal { name: name.map(|name| name.as_bytes().into()), proof }
    }

    pub(crate) fn of(request: &Frame, proof: Proof) -> Principal {
        Principal::new(request.ext.get(ACCESS_KEY), proof)
    }

    /// The sender of a request whose signature nobody has checked.
    pub fn unauthenticated(request: &Frame) -> Principal {
        Principal::of(request, Proof::None)
    }

    /// Admits a request that needs the shared secret, if there is one. See [`Access::refuse`].
    pub fn by_secret(access: &Access, connection: &Connection, request: &Frame) -> Result<Principal, Frame> {
        let proof = if access.is_open() { Proof::None } else { Proof::Secret };
        access.refuse(connection, request).map_or_else(|| Ok(Principal::of(request, proof)), Err)
    }

    /// Admits a request that trusted hosts need not sign. See [`Access::refuse_stranger`].
    pub fn by_address(access: &Access, connection: &Connection, request: &Frame) -> Result<Principal, Frame> {
        access.refuse_stranger(connection, request).map_or_else(|| Ok(Principal::unauthenticated(request)), Err)
    }

    /// `None` unless the shared secret has signed the request for this connection. See [`Access::has_signed`].
    pub fn by_session(access: &Access, connection: &Connection, request: &Frame) -> Option<Principal> {
        access.has_signed(connection, request).then(|| Principal::of(request, Proof::Secret))
    }

    /// The name that the sender has given. Grant nothing for it unless [`Principal::is_authenticated`].
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref().map(|name| str::from_utf8(name).expect("it was a str"))
    }

    pub fn is_authenticated(&self) -> bool {
        self.proof != Proof::None
    }

    /// Whether this process has checked the password of a user of access control 2.0.
    pub fn is_user(&self) -> bool {
        self.proof == Proof::User
    }

    /// The present entry for [`Principal::name`].
    pub fn user_in<'a>(&self, directory: &'a Directory) -> Option<&'a Arc<User>> {
        directory.user(self.name()?)
    }

    /// This result, unless only `other`, which is for the same request, is authenticated.
    pub fn or(self, other: Principal) -> Principal {
        if !self.is_authenticated() && other.is_authenticated() { other } else { self }
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Principal").field("name", &self.name()).field("proof", &self.proof).finish()
    }
}
