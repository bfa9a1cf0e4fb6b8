//! The encoded frames that wait for a connection's socket.
//!
//! Small frames share one buffer, so that one system call writes many. A large body is written from where it is: a copy
//! of megabytes would take milliseconds, and as much memory again.

use bytes::{Buf, Bytes, BytesMut};
use proto::remoting::Frame;
use std::collections::VecDeque;

/// From so many bytes on, a copy of a body costs more than another system call.
const LARGE_BODY: usize = 128 * 1024;

#[derive(Default)]
pub(super) struct Output {
    /// Large bodies, and the bytes before each. None is empty.
    parts: VecDeque<Bytes>,
    bytes_in_parts: usize,
    /// What follows the parts.
    pub(super) buffer: BytesMut,
}

impl Output {
    /// Bytes that are not written yet.
    pub(super) fn len(&self) -> usize {
        self.bytes_in_parts + self.buffer.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds a frame of `most` bytes at most. Otherwise adds nothing, and fails with the frame's size.
    pub(super) fn push(&mut self, command: Frame, most: usize) -> Result<(), usize> {
        let at = self.buffer.len();
        let size = command.encode_head(&mut self.buffer);
        if size > most {
            self.buffer.truncate(at);
            return Err(size);
        }
        if command.body.len() < LARGE_BODY {
            self.buffer.extend_from_slice(&command.body);
        } else {
            self.bytes_in_parts += self.buffer.len() + command.body.len();
            self.parts.extend([self.buffer.split().freeze(), command.body]);
        }
        Ok(())
    }
}

impl Buf for Output {
    fn remaining(&self) -> usize {
        self.len()
    }

    fn chunk(&self) -> &[u8] {
        self.parts.front().map_or(&self.buffer[..], |it| it)
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(part) = self.parts.front_mut() {
            let taken = count.min(part.len());
            part.advance(taken);
            self.bytes_in_parts -= taken;
            count -= taken;
            if !part.is_empty() {
                return;
            }
            self.parts.pop_front();
        }
        self.buffer.advance(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(size: usize) -> Frame {
        Frame::response(0).with_body(vec![size as u8; size])
    }

    #[test]
    fn frames_leave_in_their_order_however_much_the_socket_takes() {
        for step in [1_000, LARGE_BODY, usize::MAX] {
            let (mut output, mut expected, mut written) = (Output::default(), BytesMut::new(), Vec::new());
            for size in [3, LARGE_BODY + 1, LARGE_BODY, 0, 5] {
                answer(size).encode(&mut expected);
                output.push(answer(size), usize::MAX).unwrap();
            }
            while !output.is_empty() {
                assert_eq!(output.len(), expected.len() - written.len());
                written.extend(output.copy_to_bytes(step.min(output.len())));
            }
            assert!(written == expected);
        }
    }

    #[test]
    fn a_large_body_is_not_copied_and_a_frame_that_is_too_large_leaves_nothing() {
        let (mut output, large) = (Output::default(), answer(LARGE_BODY));
        let size = output.push(large.clone(), LARGE_BODY).unwrap_err();
        assert!(output.is_empty());
        output.push(large.clone(), size).unwrap();
        output.advance(size - LARGE_BODY);
        assert_eq!(output.chunk().as_ptr(), large.body.as_ptr());
    }
}
