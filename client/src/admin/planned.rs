//! Requests to the controller leader for planned changes (31004–31007). Only Baton's controllers know them.

use super::{Admin, Result};
use proto::code::request;
use proto::header::{DrainRequest, PackedHeader, PauseRequest, RetireRequest, SwitchoverRequest, SwitchoverResponse};
use proto::remoting::Frame;

impl Admin {
    /// BATON_SWITCHOVER (31004): moves mastership to another member of the SyncStateSet, or returns what would happen.
    pub async fn switchover(&self, leader: &str, what: &SwitchoverRequest) -> Result<SwitchoverResponse> {
        self.header(leader, Frame::request(request::BATON_SWITCHOVER).with_header(what)).await
    }

    /// BATON_DRAIN (31005): keeps mastership away from replicas, or allows it again. Returns a line for each replica.
    pub async fn drain(&self, leader: &str, what: &DrainRequest) -> Result<String> {
        self.text(leader, request::BATON_DRAIN, what).await
    }

    /// BATON_PAUSE (31006): pauses automatic elections, or resumes them. Returns a line for each broker set.
    pub async fn pause_elections(&self, leader: &str, what: &PauseRequest) -> Result<String> {
        self.text(leader, request::BATON_PAUSE, what).await
    }

    /// BATON_RETIRE (31007): removes a dead replica for good, or lets it join again. Returns a text about the result.
    pub async fn retire(&self, leader: &str, what: &RetireRequest) -> Result<String> {
        self.text(leader, request::BATON_RETIRE, what).await
    }

    async fn text(&self, leader: &str, code: i32, what: &impl PackedHeader) -> Result<String> {
        let answer = self.succeed(leader, Frame::request(code).with_header(what)).await?;
        Ok(String::from_utf8_lossy(&answer.body).into_owned())
    }
}
