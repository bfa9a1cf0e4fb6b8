//! BATON_CHANGE_SECRET (31031): one step of `baton rotate-secret`, the same at each kind of server.

use super::Access;
use super::keys::Step;
use crate::remoting::Reply;
use anyhow::Context;
use proto::code::{request, response};
use proto::remoting::Frame;
use serde::{Deserialize, Serialize};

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
    /// Makes the change. The caller has checked [`Access::has_signed`], as `auth::audit::change_secret` does.
    pub fn change_secret(&self, request: Frame) -> Reply {
        let secret = self.wanted.clone();
        let change = move || {
            let SecretChange { step, secret: new } = proto::json::from_slice(&request.body)?;
            secret.context("this server has no secret")?.change(step, &new)
        };
        Reply::Later(Box::pin(async move {
            match crate::task::blocking(change).await.unwrap_or_else(|error| Err(error.into())) {
                Ok(()) => Frame::response(response::SUCCESS),
                Err(why) => Frame::error(response::SYSTEM_ERROR, format!("{why:#}")),
            }
        }))
    }
}
