//! Answers a read that waits for messages as a broker does when it has none. Pure.

use proto::code::{request, response};
use proto::header::{NotificationResponse, PopMessageResponse, PullMessageResponse};
use proto::remoting::Frame;

/// What the answer needs of the request.
#[derive(Clone, Copy)]
pub enum WaitingRead {
    Pull { offset: i64 },
    Pop,
    Notification,
}

impl WaitingRead {
    pub fn of(command: &Frame) -> Option<WaitingRead> {
        match command.code {
            request::PULL_MESSAGE | request::LITE_PULL_MESSAGE => {
                Some(WaitingRead::Pull { offset: command.ext.get("queueOffset")?.parse().ok()? })
            }
            request::POP_MESSAGE | request::POP_LITE_MESSAGE => Some(WaitingRead::Pop),
            request::NOTIFICATION => Some(WaitingRead::Notification),
            _ => None,
        }
    }

    pub fn without_messages(self) -> Frame {
        let nothing = |code| Frame::error(code, "no message: mqproxy is stopping");
        match self {
            WaitingRead::Pull { offset } => {
                let header =
                    PullMessageResponse { next_begin_offset: offset, max_offset: offset, ..Default::default() };
                nothing(response::PULL_NOT_FOUND).with_header(&header)
            }
            WaitingRead::Pop => nothing(response::POLLING_TIMEOUT).with_header(&PopMessageResponse::default()),
            WaitingRead::Notification => {
                Frame::response(response::SUCCESS).with_header(&NotificationResponse::default())
            }
        }
    }
}
