//! Requests that have arrived in a row, and go through the handler together.

use super::unanswered::RequestInfo;
use proto::remoting::Frame;

/// These bound the time by which a pipeline lengthens its connection's turn, and the memory that no budget counts yet.
const MOST_REQUESTS: usize = 32;
const MOST_BYTES: usize = 128 * 1024;

/// Requests that are decoded, and not handled yet.
#[derive(Default)]
pub(super) struct Pipeline {
    pub requests: Vec<Frame>,
    /// One for each request.
    pub infos: Vec<RequestInfo>,
    bytes: usize,
}

impl Pipeline {
    pub fn push(&mut self, request: Frame, info: RequestInfo) {
        self.requests.push(request);
        self.infos.push(info);
        self.bytes += info.size;
    }

    pub fn is_full(&self) -> bool {
        self.requests.len() >= MOST_REQUESTS || self.bytes >= MOST_BYTES
    }
}
