//! BATON_CHANGE_SECRET (31031): one step of `baton rotate-secret`, the same at each kind of server.

use super::Access;
use super::keys::Step;
use crate::audit::{self, Admission};
use crate::remoting::{Connection, Reply};
use proto::code::{request, response};
use proto::remoting::Frame;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The request's body. Send it only over an encrypted connection.
#[derive(Serialize, Deserialize)]
pub struct SecretChange {
    pub step: Step,
    pub secret: String,
}

impl SecretChange {
    pub fn request(&self) -> Frame {
        Frame::request(request::BATON_CHANGE_SECRET).with_body(proto::json::to_vec(self))
    }
}

impl Access {
    /// Only those who have the present secret change it.
    pub fn change_secret(&self, connection: &Arc<Connection>, request: Frame) -> Reply {
        let Some(secret) = self.wanted.clone().filter(|_| self.has_signed(connection, &request)) else {
            let refusal = Frame::error(response::NO_PERMISSION, "only the present secret's signature changes it");
            return audit::logged(connection, request, Admission::Refused, |_| Reply::Now(refusal));
        };
        let change = move |request: Frame| {
            let SecretChange { step, secret: new } = proto::json::from_slice(&request.body)?;
            secret.change(step, &new)
        };
        audit::logged(connection, request, Admission::Signed, |request| {
            Reply::Later(Box::pin(async move {
                match crate::task::blocking(move || change(request)).await.unwrap_or_else(|error| Err(error.into())) {
                    Ok(()) => Frame::response(response::SUCCESS),
                    Err(why) => Frame::error(response::SYSTEM_ERROR, format!("{why:#}")),
                }
            }))
        })
    }
}
