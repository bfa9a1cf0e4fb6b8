//! Reads and makes the bodies of calls.

use bytes::{Buf, Bytes, BytesMut};
use hyper::HeaderMap;
use hyper::body::{Body as _, Frame};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use node::grpc::Response;
use node::remoting::{ConnectionBudget, OutputBudget};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc;
use tonic::Status;
use tonic::body::Body;

/// A flag for compression and a length come before each message.
pub const PREFIX: usize = 5;
/// An answer of up to so many bytes reaches its client whole or not at all. A longer one is not kept in memory.
const READ_AHEAD: usize = 64 * 1024;

async fn next_frame(body: &mut Body) -> Result<Option<Frame<Bytes>>, Status> {
    std::future::poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)).await.transpose()
}

fn too_large(limit: usize) -> Status {
    Status::out_of_range(format!("a message of more than {limit} bytes: send less at once"))
}

/// Reads a request with one message of at most `limit` bytes.
pub async fn read_request(mut body: Body, limit: usize) -> Result<Bytes, Status> {
    let mut read = BytesMut::new();
    while let Some(frame) = next_frame(&mut body).await? {
        read.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
        if read.len() > PREFIX + limit {
            return Err(too_large(limit));
        }
    }
    Ok(read.freeze())
}

/// Reads the beginning of a response, so that a link that breaks in the middle of it loses only an attempt.
/// Without room in `budget` the response stays with the link, whose window then holds the broker back.
pub async fn read_ahead(response: Response, budget: &Arc<OutputBudget>) -> Result<Response, Status> {
    let (head, mut rest) = response.into_parts();
    let mut frames = VecDeque::new();
    let mut bytes = 0;
    while bytes < READ_AHEAD && !budget.is_exhausted() {
        let Some(frame) = next_frame(&mut rest).await? else {
            rest = Body::empty();
            break;
        };
        bytes += frame.data_ref().map_or(0, Bytes::len);
        frames.push_back(frame);
    }
    Ok(Response::from_parts(head, Body::new(Prefixed { frames, rest, _memory: Some(budget.reserve(bytes)) })))
}

fn of_frames(frames: impl Into<VecDeque<Frame<Bytes>>>) -> Body {
    Body::new(Prefixed { frames: frames.into(), rest: Body::empty(), _memory: None })
}

pub fn whole(bytes: Bytes) -> Body {
    of_frames([Frame::data(bytes)])
}

/// The body of a call that has succeeded with one message.
pub fn of_message(message: &impl prost::Message) -> Body {
    let encoded = message.encode_to_vec();
    let framed = [&[0][..], &(encoded.len() as u32).to_be_bytes(), &encoded].concat();
    of_frames([Frame::data(framed.into()), Frame::trailers(trailers(&Status::ok("")))])
}

pub fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    let _has_no_details = status.add_header(&mut trailers);
    trailers
}

pub fn response(body: Body) -> Response {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

struct Prefixed {
    frames: VecDeque<Frame<Bytes>>,
    rest: Body,
    _memory: Option<ConnectionBudget>,
}

impl hyper::body::Body for Prefixed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.frames.pop_front() {
            Some(frame) => Poll::Ready(Some(Ok(frame))),
            None => Pin::new(&mut self.rest).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.frames.is_empty() && self.rest.is_end_stream()
    }
}

/// A body that ends when its sender is dropped.
pub fn channel() -> (mpsc::Sender<Frame<Bytes>>, Body) {
    let (sender, receiver) = mpsc::channel(1);
    (sender, Body::new(Channel(receiver)))
}

struct Channel(mpsc::Receiver<Frame<Bytes>>);

impl hyper::body::Body for Channel {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.0.poll_recv(cx).map(|frame| frame.map(Ok))
    }
}

/// Cuts a stream into whole messages, because half of one must not be followed by another broker's.
pub struct Messages {
    body: Body,
    unread: BytesMut,
    limit: usize,
    /// What has ended the stream.
    pub trailers: Option<HeaderMap>,
}

impl Messages {
    pub fn new(body: Body, limit: usize) -> Messages {
        Messages { body, unread: BytesMut::new(), limit, trailers: None }
    }

    /// The next message with its prefix. Nothing is lost if this is cancelled.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            match self.unread.get(1..PREFIX).map(|mut length| length.get_u32() as usize) {
                Some(length) if length > self.limit => return Err(too_large(self.limit)),
                Some(length) if PREFIX + length <= self.unread.len() => {
                    return Ok(Some(self.unread.split_to(PREFIX + length).freeze()));
                }
                _ => {}
            }
            match next_frame(&mut self.body).await?.map(Frame::into_data) {
                Some(Ok(data)) => self.unread.extend_from_slice(&data),
                Some(Err(other)) => self.trailers = other.into_trailers().ok(),
                None => return Ok(None),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn answers_that_a_client_does_not_read_stay_with_the_link_once_the_budget_is_used_up() {
        let budget = Arc::new(OutputBudget::new(2 * READ_AHEAD));
        let mut unread = Vec::new();
        for _ in 0..5 {
            unread.push(read_ahead(response(whole(vec![0; READ_AHEAD].into())), &budget).await.unwrap());
        }
        assert_eq!(budget.held(), 2 * READ_AHEAD);
        for answer in unread {
            assert_eq!(read_request(answer.into_body(), READ_AHEAD).await.unwrap().len(), READ_AHEAD);
        }
        assert_eq!(budget.held(), 0);
    }
}
