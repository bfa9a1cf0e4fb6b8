//! The bodies of mqbench's messages. Each names its run, producer and sequence number.
//!
//! ```text
//! offset  0        4        8          12
//!         "BTNB"   run      producer   sequence   filling …
//!         u32      u32      u32        u64        0x2E
//! ```

/// Size of the mark in bytes. No message of mqbench is smaller.
pub const MARK_SIZE: usize = 20;
const MAGIC: &[u8; 4] = b"BTNB";
const FILLING: u8 = b'.';

/// Identifies one message of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageId {
    /// A random number for each run, so that messages of earlier runs are not counted.
    pub run: u32,
    pub producer: u32,
    /// Counts from 0 without gaps, in the order of the sends.
    pub sequence: u64,
}

impl MessageId {
    /// Returns a body of `size` bytes, but at least [`MARK_SIZE`].
    pub fn body(self, size: usize) -> Vec<u8> {
        let mut out = vec![FILLING; size.max(MARK_SIZE)];
        out[..4].copy_from_slice(MAGIC);
        out[4..8].copy_from_slice(&self.run.to_be_bytes());
        out[8..12].copy_from_slice(&self.producer.to_be_bytes());
        out[12..MARK_SIZE].copy_from_slice(&self.sequence.to_be_bytes());
        out
    }

    /// Reads the mark of a body. Returns `None` if mqbench did not write the body, or if it is damaged.
    pub fn read(body: &[u8]) -> Option<MessageId> {
        let (mark, filling) = body.split_first_chunk::<MARK_SIZE>()?;
        if &mark[..4] != MAGIC || filling.iter().any(|it| *it != FILLING) {
            return None;
        }
        Some(MessageId {
            run: u32::from_be_bytes(mark[4..8].try_into().ok()?),
            producer: u32::from_be_bytes(mark[8..12].try_into().ok()?),
            sequence: u64::from_be_bytes(mark[12..20].try_into().ok()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_mark_survives(run: u32, producer: u32, sequence: u64, size in 0usize..200) {
            let mark = MessageId { run, producer, sequence };
            let body = mark.body(size);
            prop_assert_eq!(body.len(), size.max(MARK_SIZE));
            prop_assert_eq!(MessageId::read(&body), Some(mark));
        }

        #[test]
        fn any_bytes_are_read_without_panic(bytes: Vec<u8>) {
            let _ = MessageId::read(&bytes);
        }
    }

    #[test]
    fn a_damaged_body_is_not_ours() {
        let mut body = MessageId { run: 1, producer: 2, sequence: 3 }.body(64);
        body[63] = 0;
        assert_eq!(MessageId::read(&body), None);
        assert_eq!(MessageId::read(&body[..19]), None);
    }
}
